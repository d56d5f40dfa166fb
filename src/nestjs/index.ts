export { Locked, type LockedDecorator } from './locked.ts'
export {
  HOLDFAST,
  HoldfastModule,
  type HoldfastModuleAsyncOptions,
  type HoldfastModuleOptions,
} from './module.ts'
export { Scheduled, type ScheduledDecorator } from './scheduled.ts'
