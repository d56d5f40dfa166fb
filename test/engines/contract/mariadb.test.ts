// @module-tag full
// @module-tag mariadb
import { mysqlContract } from './mysql-contract.ts'

mysqlContract({ flavor: 'mariadb' })
