import { Logger } from '@valkey/valkey-glide'

// GLIDE's native logger writes past the test runner, even for errors that tests provoke.
Logger.init('off')

export { GlideClient, GlideClusterClient } from '@valkey/valkey-glide'
