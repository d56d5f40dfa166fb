export { type Drivers, registerDrivers } from '../system/drivers.ts'
