// @module-tag mysql
// @module-tag mariadb
import { handoverTests } from '../contract/handover.ts'
import { describeFlavors } from './support.ts'

describeFlavors(({ database }) => handoverTests(async () => (await database()).url))
