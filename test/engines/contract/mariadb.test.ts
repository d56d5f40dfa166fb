// @module-tag mariadb
import { mysqlContract } from './mysql-world.ts'

mysqlContract({ flavor: 'mariadb' })
