// @module-tag mongodb
import { handoverTests } from '../contract/handover.ts'
import { sharedServer } from './support.ts'

const server = sharedServer()

handoverTests(() => server.newUrl())
