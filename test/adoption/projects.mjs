/**
 * Typical projects, generated or written with default settings and no Holdfast-specific
 * configuration. `$TARBALL` is the packed package, and `$CLONE` a bare clone of the repository.
 */
import { bundlers } from './bundlers.mjs'
import { clients } from './clients.mjs'
import { deployments } from './deployments.mjs'
import { frameworks } from './frameworks.mjs'
import { managers } from './managers.mjs'
import { programsAndTests } from './programs.mjs'

export const projects = [
  ...programsAndTests,
  ...bundlers,
  ...managers,
  ...clients,
  ...frameworks,
  ...deployments,
]
