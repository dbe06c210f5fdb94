// A real lab for tests: temporary homes, but the jars come from kdr's normal cache, so later runs are fast.
import { mkdtempSync, realpathSync, rmSync } from 'node:fs'
import { homedir, tmpdir } from 'node:os'
import { join } from 'node:path'
import { getLabStateFile } from '../../src/lab/labs.ts'
import { startLab, takeLabDown } from '../../src/lab/lifecycle.ts'
import type { LabUpOptions } from '../../src/lab/setup-claims.ts'
import type { LabVersion } from '../../src/model/lab.ts'
import { recordLabsFolder } from './leftovers.ts'

export const KDR_CACHE_FOLDER = join(process.env.XDG_CACHE_HOME ?? join(homedir(), '.cache'), 'kdr')

export interface RealLab {
  readonly name: string
  readonly home: string
  readonly folder: string
  readonly stateFile: string
  readonly options: LabUpOptions
  down(): Promise<void>
}

/** Creates the folders and options of a lab, without starting it. */
export const prepareRealLab = (kafka: LabVersion, more: Partial<LabUpOptions> = {}): RealLab => {
  const home = realpathSync(mkdtempSync(join(tmpdir(), "kdr lab's-")))
  recordLabsFolder(home, home)
  const name = more.name ?? `t${kafka}`
  const options: LabUpOptions = {
    name,
    platform: 'process',
    kafka,
    home,
    cache: KDR_CACHE_FOLDER,
    kafkaHome: process.env.KAFKA_HOME ?? null,
    progress: () => {},
    signal: new AbortController().signal,
    ...more,
  }
  const folder = join(home, name)
  const down = async () => {
    await takeLabDown(name, home).catch((error) => {
      if (error.code !== 'lab-not-found') throw error
    })
    rmSync(home, { recursive: true, force: true })
  }
  return { name, home, folder, stateFile: getLabStateFile(folder), options, down }
}

export const startRealLab = async (kafka: LabVersion, more: Partial<LabUpOptions> = {}): Promise<RealLab> => {
  const lab = prepareRealLab(kafka, more)
  await startLab(lab.options)
  return lab
}
