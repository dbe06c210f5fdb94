// Backups through bin/kdr.js: an empty lab, the corpus, and a store in a folder.
import { mkdirSync, readdirSync } from 'node:fs'
import path from 'node:path'
import { findLab } from '../../src/lab/labs.ts'
import type { LabControllerMode } from '../../src/lab/properties.ts'
import type { LabVersion } from '../../src/model/lab.ts'
import { type Corpus, type CorpusSnapshot, openCorpus } from './corpus/corpus.ts'
import { createSandbox, type KdrResult, type KdrSandbox, startCustomLab } from './harness.ts'
import { expectExit, RESTORE_GRANTS } from './kdr-run.ts'

/** Matches archives only: the lock has a partial file too, before kdr reads the cluster. */
export const isWritingArchive = async (store: string): Promise<boolean> =>
  readdirSync(store).some((name) => name.includes('.tar') && name.includes('.partial'))

/** Enough for a restore into new topics, which deletes nothing and loses nothing. */
/** Topics with LogAppendTime at the source, and topics with offsets that hold no record. */
export const ALLOWED_DIFFERENCES = {
  stamped: ['corpus.stamped'],
  mapped: ['corpus.transactions', 'corpus.compacted', 'corpus.open'],
} as const

interface BackupCreatedJson {
  readonly name: string
  readonly type: string
  readonly status: string
  readonly topics: number
  readonly records: number
  readonly bytes: number
  readonly gaps: readonly unknown[]
  readonly forcedFull: string | null
  readonly incomplete: readonly string[]
}

interface RestoreJson {
  readonly records: number
  readonly topics: number
  readonly offsets: 'preserved' | 'mapped'
  readonly notRestored: readonly { readonly what: string; readonly why: string }[]
}

export interface BackupHarness {
  readonly sandbox: KdrSandbox
  readonly corpus: Corpus
  readonly store: string
  /** Starts an empty lab and returns the addresses of its brokers. */
  up(name: string): Promise<readonly string[]>
  /** Starts a lab and writes the corpus to it. */
  upWithCorpus(name: string): Promise<CorpusSnapshot>
  down(name: string): Promise<void>
  getBootstrap(name: string): readonly string[]
  snapshot(name: string, prefix?: string): Promise<CorpusSnapshot>
  write(command: string, name: string, ...args: readonly string[]): Promise<void>
  backup(args: readonly string[], options?: Parameters<KdrSandbox['kdr']>[1]): Promise<KdrResult>
  create(cluster: string, ...flags: readonly string[]): Promise<BackupCreatedJson>
  /** The names of the backups in `store`; default: the harness's own. */
  names(store?: string): Promise<readonly string[]>
  restore(
    cluster: string,
    name: string,
    what: 'metadata' | 'data' | 'all',
    ...flags: readonly string[]
  ): Promise<RestoreJson>
  clear(): Promise<void>
}

/** With KRaft, the brokers are also the controllers, which halves the JVMs. A test that stops a broker passes `own`. */
export const openBackupHarness = async (
  kafka: LabVersion,
  controllers: LabControllerMode = kafka === '3.5' ? 'own' : 'combined',
): Promise<BackupHarness> => {
  const sandbox = createSandbox()
  const corpus = await openCorpus(kafka)
  const store = path.join(sandbox.home, 'store')
  mkdirSync(store)
  const getBootstrap = (name: string): readonly string[] =>
    findLab(name, path.join(sandbox.home, 'kdr', 'labs'))?.bootstrap ?? []
  const runJson = async (args: readonly string[]): Promise<unknown> => {
    const result = await sandbox.kdr([...args, '--output', 'json'])
    expectExit(result, 0, `kdr ${args.join(' ')}`)
    return JSON.parse(result.out)
  }
  const up = async (name: string): Promise<readonly string[]> => {
    await startCustomLab(sandbox, name, { kafka, controllers })
    return getBootstrap(name)
  }
  const down = async (name: string): Promise<void> => {
    await sandbox.kdr(['lab', 'down', '--name', name])
  }
  return {
    sandbox,
    corpus,
    store,
    up,
    down,
    getBootstrap,
    upWithCorpus: async (name) => {
      await corpus.run('produce', await up(name), kafka)
      return corpus.snapshot(getBootstrap(name))
    },
    snapshot: (name, prefix) => corpus.snapshot(getBootstrap(name), prefix),
    write: async (command, name, ...args) => {
      await corpus.run(command, getBootstrap(name), ...args)
    },
    backup: (args, options) => sandbox.kdr(['backup', ...args], options),
    create: async (cluster, ...flags) =>
      (await runJson(['backup', 'create', '--cluster', cluster, '--store', store, ...flags])) as BackupCreatedJson,
    names: async (where = store) => {
      const { backups } = (await runJson(['backup', 'list', '--store', where])) as {
        readonly backups: readonly { readonly name: string }[]
      }
      return backups.map(({ name }) => name)
    },
    restore: async (cluster, name, what, ...flags) =>
      (await runJson([
        'backup',
        'restore',
        name,
        what,
        '--cluster',
        cluster,
        '--store',
        store,
        ...RESTORE_GRANTS,
        ...flags,
      ])) as RestoreJson,
    clear: async () => {
      corpus.clear()
      await sandbox.clear()
    },
  }
}
