// What released versions of kdr wrote, on a cluster of today. Their backups restore every record, group and schema, and
// nothing else.
import { execFile } from 'node:child_process'
import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { writeVerifyBaseline } from '../../src/cli/commands/verify/verify.ts'
import { ensureKafkaJars, requireJava } from '../../src/lab/kafka-runtime.ts'
import { KAFKA_RELEASES } from '../../src/lab/versions.ts'
import { KDR_CACHE_FOLDER } from '../lab/real-lab.ts'
import { unpackReleasedSamples } from '../released/release-samples.ts'
import { type ProcessLab, startProcessLab, stopProcessLab } from './harness.ts'
import { expectExit, RESTORE_GRANTS } from './kdr-run.ts'
import { testLazyModules } from './on-demand.suite.ts'
import { waitUntil } from './waiting.ts'

const CLUSTER = 'released'

interface Row {
  readonly topic: string
  readonly partition: number
  readonly offset: number
  readonly timestamp?: number
  readonly key?: string | null
  readonly value?: string | null
  readonly headers?: Readonly<Record<string, string>>
  readonly group?: string
}

const textOf = (hex: string | null = null): string | null => (hex === null ? null : Buffer.from(hex, 'hex').toString())

/** As the samples are written: text, but for the header `trace`. */
const plain = ({ key, value, headers = {}, ...place }: Row): Row => ({
  ...place,
  key: textOf(key),
  value: textOf(value),
  headers: Object.fromEntries(
    Object.entries(headers).map(([name, hex]) => [name, name === 'trace' ? hex : (textOf(hex) ?? '')]),
  ),
})

const linesOf = (text: string): readonly Row[] =>
  text
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line) as Row)
    .map((row) => ({ ...row, offset: Number(row.offset) }))

const placeOf = ({ topic, partition, offset }: Row): string =>
  `${topic}-${partition}@${String(offset).padStart(9, '0')}`
const inOrder = (rows: readonly Row[]): readonly Row[] => [...rows].sort((a, b) => (placeOf(a) < placeOf(b) ? -1 : 1))

/** What Kafka's own client reads. */
const look = async ({ clients }: ProcessLab, topics: readonly string[]): Promise<readonly Row[]> => {
  const quiet = { progress: () => {}, signal: new AbortController().signal }
  const [java, jars] = await Promise.all([
    requireJava(),
    ensureKafkaJars(KAFKA_RELEASES['4'], KDR_CACHE_FOLDER, process.env['KAFKA_HOME'] ?? null, quiet),
  ])
  const source = path.join(import.meta.dirname, 'released', 'Look.java')
  const argv = ['-cp', path.join(jars, '*'), source, clients.endpoints.join(), 'billing', topics.join()]
  return linesOf((await promisify(execFile)(java, argv, { maxBuffer: 1 << 28 })).stdout)
}

const samples = {
  '0.1.0': unpackReleasedSamples('0.1.0'),
  '7d68559': unpackReleasedSamples('7d68559'),
  '0.6.0': unpackReleasedSamples('0.6.0'),
  '0.8.0': unpackReleasedSamples('0.8.0'),
}
/** The releases whose sample is an encrypted store of `kdr protect`. */
const PROTECTED = ['0.6.0', '0.8.0'] as const
const SHOP = ['shop.customers', 'shop.orders']

let lab: ProcessLab
beforeAll(async () => {
  lab = await startProcessLab(CLUSTER, '4')
})
afterAll(async () => {
  await stopProcessLab(lab)
  for (const each of Object.values(samples)) each.remove()
})

const deleteRestoredTopics = async (): Promise<void> => {
  // With its topics, the group loses its offsets.
  const signal = AbortSignal.timeout(60_000)
  const restored = async () =>
    (await lab.clients.kafka.metadata(signal)).partitions.topics
      .map(({ name }) => name)
      .filter((name) => !name.startsWith('__'))
  const old = await restored()
  if (old.length > 0) await lab.clients.kafka.deleteTopics(old, signal)
  await waitUntil('the topics are gone', async () => (await restored()).length === 0)
}

it.each(PROTECTED)('restores exactly the records and offsets that kdr protect %s has encrypted', async (release) => {
  const { folder } = samples[release]
  await deleteRestoredTopics()
  const config = path.join(folder, 'kdr.yaml')
  writeFileSync(config, 'backup: { encryption: { passphrase: { env: SAMPLE_PASSPHRASE } } }\n')
  const flags = ['--config', config, '--cluster', CLUSTER, '--store', path.join(folder, 'store'), ...RESTORE_GRANTS]
  const env = { SAMPLE_PASSPHRASE: 'correct-horse' }
  expectExit(await lab.sandbox.kdr(['backup', 'restore', 'latest', 'all', ...flags], { env }), 0)

  const seen = await look(lab, ['shop.orders', 'shop.payments'])
  const records = seen
    .filter(({ group }) => group === undefined)
    .map(plain)
    .map(({ topic, partition, timestamp, key, value }) =>
      [topic, partition, timestamp, key, value].map(String).join(' '),
    )
  expect(records.sort()).toEqual(readFileSync(path.join(folder, 'records.txt'), 'utf8').trim().split('\n').sort())
  expect(seen.filter(({ group }) => group === 'billing').map(({ offset }) => offset)).toEqual([7])
})

describe.each([
  { release: '0.1.0', store: 'backups', topics: [...SHOP, '_schemas', 'shop.empty'], billing: [5, 20, 0], schemas: 2 },
  { release: '7d68559', store: 'sharded', topics: SHOP, billing: [5, 12, 0], schemas: 0 },
  { release: '7d68559', store: 'backups', topics: SHOP, billing: [5, 12, 0], schemas: 0 },
] as const)(
  'a restore of the sample store "$store" that kdr $release wrote',
  ({ release, store, topics, billing, schemas }) => {
    const { folder } = samples[release]
    let seen: readonly Row[]
    beforeAll(async () => {
      await deleteRestoredTopics()
      const flags = ['--cluster', CLUSTER, '--store', path.join(folder, store), ...RESTORE_GRANTS]
      const result = await lab.sandbox.kdr(['backup', 'restore', 'latest', 'all', ...flags])
      expectExit(result, 0)
      seen = await look(lab, topics)
    })

    it('restores every record unchanged, and no other', () => {
      const records = seen.filter(({ group, topic }) => group === undefined && topic !== '_schemas').map(plain)
      expect(inOrder(records)).toEqual(inOrder(linesOf(readFileSync(path.join(folder, 'records.ndjson'), 'utf8'))))
    })

    it('restores the offsets of the consumer group', () => {
      const offsets = inOrder(seen.filter(({ group }) => group === 'billing')).map(({ topic, partition, offset }) => [
        topic,
        partition,
        offset,
      ])
      expect(offsets).toEqual(billing.map((offset, partition) => ['shop.orders', partition, offset]))
    })

    it.skipIf(schemas === 0)('restores the schemas', () => {
      const keys = seen.filter(({ topic }) => topic === '_schemas').map(({ key }) => textOf(key) ?? '')
      const isPlaceholder = (key: string) => key.includes('"__kdr_reserved_ids"')
      expect(keys.filter((key) => key.includes('"SCHEMA"') && !isPlaceholder(key))).toHaveLength(schemas)
      expect(keys.filter(isPlaceholder)).toHaveLength(1)
    })
  },
)

it("assesses the restored cluster's data loss against the cluster state that kdr at commit 7d68559 saved", async () => {
  const result = await lab.sandbox.kdr([
    'assess',
    '--cluster',
    CLUSTER,
    '--against',
    path.join(samples['7d68559'].folder, 'survey.json'),
    '--output',
    'json',
  ])
  const { against, partitions } = JSON.parse(result.out) as {
    against: unknown
    partitions: readonly { topic: string; partition: number }[]
  }
  expect(against, result.err).toMatchObject({ kind: 'survey', takenAt: '2026-12-26T02:24:52.993Z' })
  // The application wrote on after the backup, so the survey has records that the restored cluster lacks.
  expect(partitions.filter(({ topic }) => topic === 'app-events').map(({ partition }) => partition)).toEqual([0, 1, 2])
})

it('compares the performance with a baseline that commit 7d68559 saved', async () => {
  // The file's name belongs to the cluster, so the sample replaces a baseline of this one.
  const target = await lab.clients.platform.identity(AbortSignal.timeout(20_000))
  const file = writeVerifyBaseline({ XDG_STATE_HOME: lab.sandbox.home }, target, {
    load: { at: 0, bytesPerSecond: 1, p99: 1 },
    schemas: null,
    connectors: null,
  })
  cpSync(path.join(samples['7d68559'].folder, 'baselines', 'rel-e91aeee3e09d.json'), file)
  const result = await lab.sandbox.kdr(['verify', 'performance', '--cluster', CLUSTER, '--output', 'json'])
  // Whether this machine is as fast as that one does not matter.
  expect(JSON.parse(result.out).checks, result.err).toMatchObject([
    { id: 'throughput', detail: expect.stringContaining('% of the baseline') },
    { id: 'latency', detail: expect.stringContaining('was 134 ms') },
  ])
})

// Not about released files: it is here because this cluster has records.
testLazyModules(() => lab)
