/** What a recipe gets as `holdfast/nestjs`: the built module, with each job watched. */
import * as real from 'holdfast/nestjs'
import { LEAD_MS, watch } from './watch.ts'

export { HOLDFAST, HoldfastModule, Locked } from 'holdfast/nestjs'

export function Scheduled(...[name, options]: Parameters<typeof real.Scheduled>) {
  return (target: object, key: string, descriptor: PropertyDescriptor): void => {
    descriptor.value = watch(name, options, descriptor.value, LEAD_MS)
    real.Scheduled(name, options)(target, key, descriptor)
  }
}
