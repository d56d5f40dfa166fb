import type * as Glide from '@valkey/valkey-glide'

// GLIDE has no build for Windows, where a file must still load to list its tests as not run.
const glide = (
  process.platform === 'win32' ? {} : await import('@valkey/valkey-glide')
) as typeof Glide

// GLIDE's native logger writes past the test runner, even for errors that tests provoke.
glide.Logger?.init('off')

export const GlideClient: typeof Glide.GlideClient = glide.GlideClient
export const GlideClusterClient: typeof Glide.GlideClusterClient = glide.GlideClusterClient
export type GlideClusterClient = Glide.GlideClusterClient
