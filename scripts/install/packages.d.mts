/** Runs `npm ci` in a folder of the repository, unless its lock file is already installed. */
export function installPackage(folder: string, onInstall?: () => void): Promise<void>

/** Loads a dependency of the package in that folder, installing it first if necessary. */
export function requireFrom(folder: string, name: string): Promise<unknown>
