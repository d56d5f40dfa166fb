/** The package archive of a Debian or Ubuntu system. */
export interface Archive {
  distribution: 'debian' | 'ubuntu'
  /** The system's own release. */
  codename: string
  uri: string
  keyring: string | undefined
}

export function systemArchive(root?: string): Archive
