// @module-tag mysql
import { mysqlContract } from './mysql-contract.ts'

mysqlContract({ flavor: 'mysql' })
