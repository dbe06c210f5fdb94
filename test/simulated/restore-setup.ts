// A simulated cluster with some topics and a group, its backup, and a restore that is composed as src/cli does it.
import { expect } from 'vitest'
import { createBackup } from '../../src/backup/create/create-backup.ts'
import type { ArchiveEncrypter, ArchiveKeyring } from '../../src/backup/format/encryption.ts'
import { openBackupChain } from '../../src/backup/read/chain.ts'
import { RESTORE_REPORT_TASK_ID, type RestoreOptions, type RestoreReport } from '../../src/backup/restore/options.ts'
import type { RunDeps } from '../../src/engine/interaction.ts'
import { walkBatches } from '../../src/model/batches/batch.ts'
import { decodeRecords, encodeBatches } from '../../src/model/batches/records.ts'
import { patchForProduce } from '../../src/model/batches/rewrite.ts'
import type { SavedDeployment } from '../../src/model/rebuild.ts'
import type { SchemaManifest } from '../../src/model/schema-registry.ts'
import { buildRestoreRunbook } from '../../src/scenarios/restore/runbook.ts'
import type { MemoryStore } from '../helpers/memory-store.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { composeRun, openSimulation } from './harness.ts'
import { withSurroundings } from './operations.ts'
import type { Simulation, SimulationOptions } from './simulation.ts'
import { forbidUnaskedFacts } from './unasked-facts.ts'

export const FIRST_TIMESTAMP = 1_767_225_600_000

export const SOURCE_TOPICS = [
  { name: 'orders', partitions: 3, configs: { 'min.insync.replicas': '2', 'retention.ms': '-1' } },
  { name: 'people', partitions: 1, configs: { 'cleanup.policy': 'compact' } },
  { name: 'empty', partitions: 2, configs: {} },
  { name: '__consumer_offsets', partitions: 5, configs: { 'cleanup.policy': 'compact' } },
]

export const produceSampleRecords = async (
  simulation: Simulation,
  topic: string,
  partition: number,
  from: number,
  count: number,
  batchSize: number,
): Promise<void> => {
  const producer = await simulation.write.restore.producer(NO_ABORT)
  let sequence = 0
  for (let at = from; at < from + count; at += batchSize) {
    const records = Array.from({ length: Math.min(batchSize, from + count - at) }, (_, each) => ({
      offset: BigInt(each),
      timestamp: FIRST_TIMESTAMP + at + each,
      key: Buffer.from(`key-${at + each}`),
      value: (at + each) % 7 === 0 ? null : Buffer.from(`${topic}-${partition}-${at + each}-${'x'.repeat(300)}`),
      headers: [{ key: Buffer.from('h'), value: null }],
    }))
    for (const { batch, count: batchCount } of encodeBatches(records, {
      codec: at % 2 === 0 ? 1 : 0,
      maxBytes: 1 << 20,
    })) {
      patchForProduce(batch, producer, sequence)
      sequence += batchCount
      const [row] = await simulation.write.restore.produceRaw([{ topic, partition, batch }], NO_ABORT)
      expect(row?.error).toBeNull()
    }
  }
}

/** orders-1 begins at offset 40. */
export const openSourceCluster = async (options: Partial<SimulationOptions> = {}): Promise<Simulation> => {
  const simulation = openSimulation({ topics: SOURCE_TOPICS, groups: [], ...options })
  for (const partition of [0, 1, 2])
    await produceSampleRecords(simulation, 'orders', partition, 0, 100 + partition * 20, 10)
  await produceSampleRecords(simulation, 'people', 0, 0, 30, 3)
  await simulation.write.restore.deleteRecords([{ topic: 'orders', partition: 1, before: 40n }], NO_ABORT)
  await simulation.write.restore.commitOffsets(
    'billing',
    [0, 1, 2].map((partition) => ({
      topic: 'orders',
      partition,
      offset: 55n + BigInt(partition),
      leaderEpoch: 3,
      metadata: `streams-${partition}`,
    })),
    NO_ABORT,
  )
  return simulation
}

export const backUpSimulation = async (
  simulation: Simulation,
  store: MemoryStore,
  type: 'full' | 'incremental' = 'full',
  topics: readonly string[] = [],
  encryption: ArchiveEncrypter | null = null,
  schemas: SchemaManifest | null = null,
  excludeTopics: readonly string[] = [],
  deployment: SavedDeployment | null = null,
): Promise<string> => {
  const { name } = await createBackup(
    {
      type,
      topics,
      excludeTopics,
      schemasTopic: '_schemas',
      compression: 'none',
      encryption,
      bytesPerSecond: null,
      rack: null,
      parallel: 2,
      kdrVersion: '0',
      holder: 'test',
    },
    {
      backup: simulation.ports.backup,
      kafka: simulation.ports.kafka,
      schemas: async () => schemas && { content: schemas, missing: schemas.missing },
      deployment: async () => deployment,
      store,
      clock: simulation.clock,
    },
    () => {},
    NO_ABORT,
  )
  return name
}

export const DEFAULT_RESTORE_OPTIONS: RestoreOptions = {
  store: 'memory',
  name: '',
  what: 'all',
  topics: [],
  topicPrefix: null,
  toTime: null,
  existing: 'refuse',
  offsets: 'auto',
  replicationFactor: null,
  bytesPerSecond: null,
  acceptLossy: false,
  groups: true,
  retainedOnly: true,
  acceptsEmptied: false,
}

export const composeRestore = (
  simulation: Simulation,
  store: MemoryStore,
  options: Partial<RestoreOptions>,
  keyring: ArchiveKeyring | null = null,
) => {
  const scenario = buildRestoreRunbook({
    open: async (name) => ({ archives: await openBackupChain(store, name, keyring, NO_ABORT), lossy: null }),
  })
  const { deps, events } = composeRun(simulation)
  return {
    deps: {
      ...deps,
      ...forbidUnaskedFacts(withSurroundings(scenario, { backups: store }), deps.observe),
      options: { ...DEFAULT_RESTORE_OPTIONS, ...options },
    } as unknown as RunDeps<RestoreOptions>,
    events,
  }
}

export const findRestoreReport = (events: ReturnType<typeof composeRestore>['events']): RestoreReport | undefined =>
  events.flatMap((event) =>
    event.type === 'step.settled' && event.step === RESTORE_REPORT_TASK_ID ? [event.target as RestoreReport] : [],
  )[0]

/** The offset range, then one line for each record. */
export const dumpPartition = async (
  simulation: Pick<Simulation, 'ports'>,
  topic: string,
  partition: number,
): Promise<readonly string[]> => {
  const at = { topic, partition }
  const [start] = await simulation.ports.kafka.offsets({ kind: 'log-start' }, [at], NO_ABORT)
  const [end] = await simulation.ports.kafka.offsets({ kind: 'high-watermark' }, [at], NO_ABORT)
  if (start?.offset.known !== true || end?.offset.known !== true) throw new Error('not seen')
  const lines: string[] = [`${start.offset.value} to ${end.offset.value}`]
  for (let next = start.offset.value; next < end.offset.value;) {
    const fetched = await simulation.ports.backup.fetchRaw(at, next, { maxBytes: 1 << 20, rack: null }, NO_ABORT)
    for (const batch of walkBatches(Buffer.from(fetched.batches))) {
      for (const { offset, timestamp, key, value, headers } of decodeRecords(batch))
        if (offset >= next) lines.push(`${offset} ${timestamp} ${key} ${value} ${headers.length}`)
      next = batch.lastOffset + 1n
    }
    fetched.release()
  }
  return lines
}

export const dumpAllPartitions = async (
  simulation: Simulation,
  prefix = '',
): Promise<Record<string, readonly string[]>> => {
  const all: Record<string, readonly string[]> = {}
  for (const { name, partitions } of SOURCE_TOPICS.slice(0, 3))
    for (let partition = 0; partition < partitions; partition += 1)
      all[`${name}-${partition}`] = await dumpPartition(simulation, `${prefix}${name}`, partition)
  return all
}
