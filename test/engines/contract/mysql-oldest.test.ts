// @module-tag full
import { describe } from 'vitest'
import { mysqlContract } from './mysql-contract.ts'

describe('MySQL 8.0', { tags: ['mysql-8.0'] }, () => mysqlContract({ flavor: 'mysql-8.0' }))
