// Samples of the files that earlier releases of kdr wrote. Never regenerate them. They are packed, so that no formatter
// changes hashed content.
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { createTempFolder, removeFolder } from '../helpers/temp-folder.ts'

/**
 * The folder inside each archive, by the name of the archive. Most folders are named after the commit that wrote them.
 * An archive is named after its version, except for 7d68559: that commit lies between 0.1.0 and 0.2.0.
 */
const SAMPLE_FOLDERS = {
  '0.1.0': '246e94d',
  '7d68559': '7d68559',
  '0.2.0': '1cfabf4',
  '0.2.0-merged-full': 'merged-full',
  '0.3.0': '63d993d',
  '0.3.0-encrypted': '.',
  '0.4.0': '314776c',
  '0.4.0-new-formats': '0.4.0',
  '0.5.0': '4c46868',
  '0.5.0-new-formats': '0.5.0',
  '0.6.0': '3592ef1',
  '0.6.0-new-formats': '0.6.0',
  '0.7.0': '21d41e3',
  '0.7.0-new-formats': '0.7.0',
  '0.8.0': 'b738e50',
  '0.8.0-new-formats': '0.8.0',
  '0.9.0': '4573b94',
  '0.9.0-new-formats': '0.9.0',
  '0.10.0': 'b60cd66',
  '0.10.0-new-formats': '0.10.0',
  '0.10.0-open-topics': '0.10.0',
  '0.11.0': 'cc0e675',
  '0.11.0-new-formats': '0.11.0',
  '0.11.0-unfinished': '0.11.0',
  '0.12.0-new-formats': '0.12.0',
} as const

/** The releases whose samples include a configuration file and an unfinished run on a real cluster. */
export const EARLY_RELEASES = ['0.1.0', '7d68559'] as const
export type EarlyRelease = (typeof EARLY_RELEASES)[number]

/** Runs that were killed right after they had started a broker. */
export const UNFINISHED_RUNS = {
  '0.1.0': { run: '20261218-171924-single-broker-fb80de', broker: 3 },
  '7d68559': { run: '20261226-022833-single-broker-64b15b', broker: 2 },
} as const

export interface ReleasedSamples {
  readonly folder: string
  remove(): void
}

export const unpackReleasedSamples = (name: keyof typeof SAMPLE_FOLDERS): ReleasedSamples => {
  const home = createTempFolder('released')
  execFileSync('tar', ['-xzf', join(import.meta.dirname, `${name}.tar.gz`), '-C', home])
  return { folder: join(home, SAMPLE_FOLDERS[name]), remove: () => removeFolder(home) }
}
