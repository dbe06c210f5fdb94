// What --to-time takes from a chain: topics with transactions or state, and then the groups, come from the last backup
// before that time. Without such a backup, the restore names them.
import { beforeEach, describe, expect, it } from 'vitest'
import {
  createSeededRandom,
  createSimClock,
  ProcessLife,
  VirtualTime,
} from '../../../../src/adapters/simulated/clock.ts'
import { withSources } from '../../../../src/backup/choose/sources.ts'
import { createBackup } from '../../../../src/backup/create/create-backup.ts'
import { CUT_ENTRY_PATH } from '../../../../src/backup/format/layout.ts'
import { openRestoreChain } from '../../../../src/backup/open/restore-chain.ts'
import { openBackupChain } from '../../../../src/backup/read/chain.ts'
import { findMetadataProblems } from '../../../../src/backup/read/check-manifest.ts'
import { listStoredPartitions } from '../../../../src/backup/read/stored-partitions.ts'
import {
  type ArchiveSource,
  DEFAULT_RESTORE_OPTIONS,
  type RestoreArchive,
  type RestoreChain,
} from '../../../../src/backup/restore/options.ts'
import type { RestorePlan } from '../../../../src/backup/restore/plan.ts'
import { judgeRestoreConsistency } from '../../../../src/steps/restore/consistency.ts'
import {
  FakeCluster,
  type FakePartition,
  type FakeTopic,
  makeBatch,
  makeFakePartition,
  makeTransactionMarker,
  TRANSACTIONAL_BIT,
} from '../../../helpers/fake-cluster.ts'
import { createMemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'

let cluster: FakeCluster
let store: ReturnType<typeof createMemoryStore>
let clock: ReturnType<typeof createSimClock>

beforeEach(() => {
  cluster = new FakeCluster()
  store = createMemoryStore()
  clock = createSimClock(new VirtualTime(), createSeededRandom(1, 'clock'), new ProcessLife(1))
})

/** Appends 10 records with the present time. `hole`: compaction has removed the 5 before them. */
const write = (topic: string, how: 'plain' | 'transaction' | 'hole' = 'plain'): void => {
  const before = cluster.getPartition({ topic, partition: 0 })
  const from = Number(before?.highWatermark ?? 0n) + (how === 'hole' ? 5 : 0)
  const timestamp = clock.now()
  const batches =
    how === 'transaction'
      ? [
          makeBatch(from, from + 10, { timestamp, producerId: 7n, attributes: TRANSACTIONAL_BIT }),
          makeTransactionMarker(from + 10, 7n, true),
        ]
      : [makeBatch(from, from + 10, { timestamp })]
  cluster.topic(topic, makeFakePartition(...(before?.batches ?? []), ...batches))
}

const commit = (offset: bigint): void => {
  const offsets = [{ topic: 'in', partition: 0, offset, leaderEpoch: -1, metadata: null }]
  cluster.groups = [{ group: 'app', state: 'Empty', protocolType: 'consumer', offsets }]
}

/** Lets a minute pass, and returns the time in its middle. */
const pause = async (): Promise<number> => {
  await clock.sleep(60_000, NO_ABORT)
  return clock.now() - 30_000
}

const backUp = async (type: 'full' | 'auto' = 'auto'): Promise<string> => {
  const options = {
    type,
    topics: [],
    schemasTopic: '_schemas',
    compression: 'none',
    encryption: null,
    bytesPerSecond: null,
    rack: null,
    parallel: 1,
    kdrVersion: '0.2.0',
    holder: 'a test',
  } as const
  const ports = { backup: cluster.backup, kafka: cluster.kafka, schemas: async () => null, store, clock }
  return (await createBackup(options, ports, () => {}, NO_ABORT)).name
}

const source: ArchiveSource = {
  open: async (name) => ({ archives: await openBackupChain(store, name, null, NO_ABORT), lossy: null }),
}
const optionsOf = (name: string, toTime: number) => ({
  ...DEFAULT_RESTORE_OPTIONS,
  store: '',
  topics: [],
  name,
  toTime,
})

const judge = (chain: RestoreChain) => {
  const partitions = [...cluster.topics.keys()].map((topic) => ({ topic }))
  return judgeRestoreConsistency(chain, { partitions } as unknown as RestorePlan, NO_ABORT)
}

/** The records of each topic before they are filtered by time, and the offset of the group. */
const restore = async (name: string, toTime: number) => {
  const options = await withSources({ store, keyring: null }, optionsOf(name, toTime), clock.now(), NO_ABORT)
  const chain = await openRestoreChain((one) => source.open(one, () => {}, NO_ABORT), options, [], NO_ABORT)
  const { manifest, metadata: readMetadata } = chain.archives.at(-1) as RestoreArchive
  const metadata = await readMetadata(NO_ABORT)
  expect(findMetadataProblems(manifest, metadata)).toEqual([])
  const stored = listStoredPartitions(chain.archives, manifest.topics)
  return {
    records: Object.fromEntries(stored.map(({ topic, records }) => [topic, records])),
    offset: metadata.groups[0]?.offsets[0]?.offset,
    ...(await judge(chain)),
  }
}

/** Writes before and after a time, with a backup after each. */
const backUpAround = async (writeAll: (round: number) => void, second: 'full' | 'auto' = 'auto') => {
  writeAll(0)
  commit(10n)
  const first = await backUp()
  const time = await pause()
  writeAll(1)
  commit(20n)
  return { first, time, last: await backUp(second) }
}

describe('restoring to a point in time with --to-time', () => {
  it('filters the records of a non-transactional topic by timestamp, and takes the group offsets from the next backup', async () => {
    const { last, time } = await backUpAround(() => write('in'))
    expect(await restore(last, time)).toEqual({
      records: { in: 20 },
      offset: '20',
      inconsistent: [],
      notRestored: [],
    })
  })

  it.each([
    ['out', 'transaction', []],
    ['app-counts-changelog', 'plain', [{ what: expect.any(String), why: expect.stringContaining('state.dir') }]],
  ] as const)(
    'restores the transactional or stateful topic %s, and the group offsets, from the last backup before the requested time',
    async (topic, how, more) => {
      const { first, last, time } = await backUpAround(() => {
        write('in')
        write(topic, how)
      })
      expect(await restore(last, time)).toEqual({
        records: { in: 20, [topic]: 10 },
        offset: '10',
        inconsistent: [],
        notRestored: [{ what: expect.stringContaining(topic), why: expect.stringContaining(first) }, ...more],
      })
    },
  )

  it('rewinds the groups, and leaves out a transactional topic that began after the requested time', async () => {
    const { last, time } = await backUpAround((round) => {
      write('in')
      if (round > 0) write('out', 'transaction')
    })
    const { records, offset } = await restore(last, time)
    expect([records, offset]).toEqual([{ in: 20 }, '10'])
  })

  it('restores a topic, and the group offsets, from an earlier backup if the topic was compacted after the requested time', async () => {
    const { last, time } = await backUpAround((round) => {
      write('in')
      write('table', round === 0 ? 'plain' : 'hole')
    })
    expect(await restore(last, time)).toMatchObject({ records: { in: 20, table: 10 }, offset: '10', inconsistent: [] })
  })

  it.each(['auto', 'full'] as const)(
    'restores topics that were deleted or recreated between the requested time and a later backup of type %s',
    async (type) => {
      const { last, time } = await backUpAround((round) => {
        for (const topic of round === 0 ? [] : ['in', 'gone']) cluster.topics.delete(topic)
        for (const topic of round === 0 ? ['in', 'gone', 'other'] : ['in', 'in', 'other']) write(topic)
        if (round > 0) (cluster.topics.get('in') as FakeTopic).id = 'the second id'
      }, type)
      expect(await restore(last, time)).toMatchObject({
        records: { in: 10, gone: 10, other: 20 },
        offset: '10',
        inconsistent: [],
        notRestored: [{ what: 'possible records of in' }, { what: 'possible records of gone' }],
      })
    },
  )

  it('restores transactional topics from the previous backup chain, and the other topics from the latest one, if a full backup followed the requested time', async () => {
    const { last, time } = await backUpAround(() => {
      write('in')
      write('out', 'transaction')
    }, 'full')
    expect(await restore(last, time)).toMatchObject({ records: { in: 20, out: 10 }, offset: '10', inconsistent: [] })
  })

  it.each([
    ['takes a topic from the earlier backup if only its last partition has a transaction', 'transaction', 10],
    ['assumes no transaction in a topic whose many partitions have only holes', 'plain', 20],
  ] as const)('%s', async (_, how, records) => {
    const addPartitionsWithHoles = () => {
      const others = Array.from({ length: 6 }, () =>
        makeFakePartition(makeBatch(0, 5, { timestamp: 1 }), makeBatch(10, 15, { timestamp: 1 })),
      )
      cluster.topic('out', ...others, ...(cluster.topics.get('out')?.partitions ?? []))
    }
    write('in')
    write('out')
    const first = cluster.getPartition({ topic: 'out', partition: 0 }) as FakePartition
    cluster.topic('out', ...Array.from({ length: 6 }, () => makeFakePartition()), first)
    await backUp()
    await pause()
    cluster.topic('out', first)
    write('out', how)
    addPartitionsWithHoles()
    const time = await pause()
    write('in')
    const restored = await restore(await backUp(), time)
    expect(restored.records).toMatchObject({ out: records })
    expect(restored.notRestored.filter(({ what }) => what.includes('half transactions'))).toEqual([])
  })

  it('reports a transactional topic as inconsistent if no backup was taken before the requested time', async () => {
    const { first } = await backUpAround(() => {
      write('in')
      write('out', 'transaction')
    })
    expect(await restore(first, 1000)).toMatchObject({ inconsistent: ['topic out'] })
  })
})

it('a restore warns that transactional topics may be inconsistent if the backup was made by an older kdr, which took no consistent snapshot', async () => {
  write('in', 'hole')
  write('in', 'hole')
  write('out', 'transaction')
  const { archives } = await source.open(await backUp(), () => {}, NO_ABORT)
  const older = archives.map((archive) => {
    const entries = archive.manifest.entries.filter(({ path }) => path !== CUT_ENTRY_PATH)
    return { ...archive, manifest: { ...archive.manifest, entries } }
  })
  expect(await judge({ archives, lossy: null })).toEqual({ inconsistent: [], notRestored: [] })
  expect(await judge({ archives: older, lossy: null })).toEqual({
    inconsistent: [],
    notRestored: [{ what: 'a consistent state of out', why: expect.stringContaining('an older kdr') }],
  })
})
