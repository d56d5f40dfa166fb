// @module-tag mysql
import { mysqlContract } from './mysql-world.ts'

mysqlContract({ flavor: 'mysql' })
