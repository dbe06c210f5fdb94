// The corpus of records that a backup must preserve. Corpus.java writes and reads it, using the lab's own jars.
import { execFile } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { promisify } from 'node:util'
import { ensureKafkaJars, requireJava } from '../../../src/lab/kafka-runtime.ts'
import { KAFKA_RELEASES } from '../../../src/lab/versions.ts'
import type { LabVersion } from '../../../src/model/lab.ts'
import { KDR_CACHE_FOLDER } from '../../lab/real-lab.ts'

const CORPUS_SOURCE = path.join(import.meta.dirname, 'Corpus.java')
const JVM_FLAGS = ['-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', '-Xmx512m']
const execFileAsync = promisify(execFile)

interface CorpusTopic {
  readonly is: 'topic'
  readonly topic: string
  readonly partitions: number
  readonly replicas: number
  readonly configs: Readonly<Record<string, string>>
}

interface CorpusPartition {
  readonly is: 'partition'
  readonly topic: string
  readonly partition: number
  readonly start: number
  /** Last stable offset. */
  readonly end: number
}

export interface CorpusRecord {
  readonly is: 'record'
  readonly topic: string
  readonly partition: number
  readonly offset: number
  readonly timestamp: number
  readonly stamped: string
  /** Base64; a long one is given as its length and SHA-256. */
  readonly key: string | null
  readonly value: string | null
  readonly headers: readonly (readonly [key: string, value: string | null])[]
}

export interface GroupPosition {
  readonly is: 'position'
  readonly group: string
  readonly topic: string
  readonly partition: number
  readonly offset: number
  readonly metadata: string | null
}

/** Everything in the corpus that a read_committed consumer sees. */
export interface CorpusSnapshot {
  readonly topics: readonly CorpusTopic[]
  readonly partitions: readonly CorpusPartition[]
  readonly records: readonly CorpusRecord[]
  readonly positions: readonly GroupPosition[]
}

export interface Corpus {
  /** Runs a command of Corpus.java and returns its output. */
  run(command: string, bootstrap: readonly string[], ...args: readonly string[]): Promise<string>
  /** `prefix` selects the topics that were restored with this prefix, and is removed from their names. */
  snapshot(bootstrap: readonly string[], prefix?: string): Promise<CorpusSnapshot>
  /** Where the jars are, for Kafka's own tools. */
  readonly jars: string
  clear(): void
}

const parseRows = (text: string): readonly (CorpusTopic | CorpusPartition | CorpusRecord | GroupPosition)[] =>
  text
    .split('\n')
    .filter((line) => line.startsWith('{'))
    .map((line) => JSON.parse(line))

/** Compiled against the jars of this version. */
export const openCorpus = async (kafka: LabVersion): Promise<Corpus> => {
  const release = KAFKA_RELEASES[kafka]
  const [java, jars] = await Promise.all([
    requireJava(),
    ensureKafkaJars(release, KDR_CACHE_FOLDER, process.env['KAFKA_HOME'] ?? null, {
      progress: () => {},
      signal: new AbortController().signal,
    }),
  ])
  const classes = mkdtempSync(path.join(tmpdir(), 'kdr-corpus-'))
  await execFileAsync(path.join(path.dirname(java), 'javac'), [
    '-nowarn',
    '-cp',
    path.join(jars, '*'),
    '-d',
    classes,
    CORPUS_SOURCE,
  ])
  const run: Corpus['run'] = async (command, bootstrap, ...args) => {
    const argv = [
      ...JVM_FLAGS,
      '-cp',
      `${path.join(jars, '*')}:${classes}`,
      'Corpus',
      command,
      bootstrap.join(),
      ...args,
    ]
    return (await execFileAsync(java, argv, { maxBuffer: 1 << 28 })).stdout
  }
  return {
    run,
    jars,
    snapshot: async (bootstrap, prefix = '') => {
      const found = parseRows(await run('look', bootstrap, prefix))
      const stripPrefix = <T extends { readonly topic: string }>(rows: readonly T[]): readonly T[] =>
        rows
          .filter(({ topic }) => topic.startsWith(prefix))
          .map((row) => ({ ...row, topic: row.topic.slice(prefix.length) }))
      return {
        topics: stripPrefix(found.filter((each) => each.is === 'topic')),
        partitions: stripPrefix(found.filter((each) => each.is === 'partition')),
        records: stripPrefix(found.filter((each) => each.is === 'record')),
        positions: stripPrefix(found.filter((each) => each.is === 'position')),
      }
    },
    clear: () => rmSync(classes, { recursive: true, force: true }),
  }
}
