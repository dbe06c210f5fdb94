// The verdict on a log, from its leader's answers and from the records in the backup.
import { expect, it } from 'vitest'
import { compareLogs, type EarlierLog, type LogPorts } from '../../../../src/backup/continuation/compare-logs.ts'
import { loadManifestPair } from '../../../../src/backup/read/read-archive.ts'
import { KdrError } from '../../../../src/errors.ts'
import { known, unknown } from '../../../../src/model/known.ts'
import { hours } from '../../../../src/units.ts'
import { makeBatch, makeFakePartition } from '../../../helpers/fake-cluster.ts'
import { createMemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { ProtectedStore } from '../../../helpers/protected-store.ts'

/** The backup has the offsets 0 to 4 of epoch 1, and 5 to 9 of epoch 2. */
const [FIRST, SECOND] = [makeBatch(0, 5, { epoch: 1 }), makeBatch(5, 10, { epoch: 2 })]

/** The log now. By default it is unchanged, and kdr fetches no batch without a reason. Null stands for no answer. */
interface Case {
  readonly batches?: Buffer[]
  readonly end?: number | null
  readonly epochEnd?: number | null
  readonly foundEpoch?: number | null
  readonly leaderEpoch?: number
  /** The first record that is newer than the backup: its offset, and by how many hours it is ahead of the clock. */
  readonly newer?: readonly [number, number?]
  readonly earlier?: Partial<EarlierLog>
  readonly fetch?: 'due' | 'unanswered' | 'late'
  readonly hasSearch?: false
  /** Whether the backup has no record at offset 5. */
  readonly hasHole?: true
  /** Whether an incremental backup without records of this log has followed. */
  readonly isQuiet?: true
  /** Whether an incremental backup with later records of this log has followed. */
  readonly hasGrown?: true
  /** Whether the first backed-up batch is dated an hour after its backup. */
  readonly isPostdated?: true
  readonly isArchiveLost?: true
}

const judge = async (change: Case) => {
  const { end = 10, epochEnd = end, foundEpoch = 2, leaderEpoch = 2, newer, fetch, hasSearch = true } = change
  const memory = createMemoryStore()
  const world = new ProtectedStore(memory)
  const { cluster, store } = world
  const first = change.isPostdated ? makeBatch(0, 5, { timestamp: world.now + hours(1) }) : FIRST
  const stored = [first, change.hasHole ? makeBatch(6, 10, { epoch: 2 }) : SECOND]
  const { id } = cluster.topic('orders', makeFakePartition(...stored))
  let { name } = await world.backUp()
  if (change.hasGrown) {
    world.now += hours(1)
    cluster.topic('orders', makeFakePartition(...stored, makeBatch(10, 15)))
    name = (await world.backUp()).name
  }
  if (change.isQuiet)
    for (const count of [1, 2]) {
      world.now += hours(1)
      cluster.topic(`busy-${count}`, makeFakePartition(FIRST))
      name = (await world.backUp()).name
    }
  world.now += hours(1)
  cluster.topic('orders', makeFakePartition(...(change.batches ?? stored)))
  if (fetch === 'unanswered') cluster.onFetch = () => Promise.reject(new KdrError('no answer', { code: 'no-leader' }))

  const toKnown = (offset: number | null) =>
    offset === null ? unknown('silent', 'test') : known(BigInt(offset), 'test')
  const [found = -1, ahead = 0] = newer ?? []
  const byTime = { offset: toKnown(found), ...(newer && { timestamp: world.now + hours(ahead) }) }
  const kafka: LogPorts['kafka'] = {
    ...cluster.kafka,
    offsets: async ({ kind }, rows) =>
      rows.map((row) => ({ ...row, leaderEpoch, ...(kind === 'since' ? byTime : { offset: toKnown(end) }) })),
    endOfEpoch: async (rows) =>
      rows.map((row) => ({ ...row, endOffset: toKnown(epochEnd), ...{ epoch: foundEpoch as number } })),
  }
  const log = { topic: 'orders', partition: 0, topicId: id, logStart: 0n, end: 10n, epoch: 2, ...change.earlier }
  const comparison = {
    manifest: (await loadManifestPair(store, name, NO_ABORT)).manifest,
    chain: await world.list(),
    isDue: () => fetch !== undefined,
    ...(hasSearch && { search: { timeLimit: fetch === 'late' ? -1 : 0 } }),
  }
  if (change.isArchiveLost) memory.objects.clear()
  const ports = { kafka, backup: cluster.backup, store, clock: { ...world.clock, monotonic: () => 0 } }
  return (await compareLogs(ports, [log], comparison, NO_ABORT)).get(log)
}

const REGROWN = [FIRST, makeBatch(5, 12)]
const continues = (isConfirmed: boolean) => ({ kind: 'continues', isConfirmed })
const differs = (at: bigint, kept = 10n) => ({ kind: 'differs', kept, at })
const unread = (part: string, why: string) => ({ kind: 'unread', part, why })

it.each<[string, Case, object]>([
  ['is unchanged', {}, continues(false)],
  ['has the last backed-up batch', { fetch: 'due' }, continues(true)],
  ['has new records behind the backup', { end: 12, newer: [10] }, continues(false)],
  ['has a newer record among the expired ones', { newer: [1], earlier: { logStart: 2n } }, continues(false)],
  ['has a newer record where the backup has a hole', { newer: [5], hasHole: true }, continues(true)],
  ['has only a record with a future date', { newer: [1, 1] }, continues(true)],
  ['has another last batch', { batches: REGROWN, fetch: 'due' }, differs(9n)],
  ['has another last batch, without a search', { batches: REGROWN, fetch: 'due', hasSearch: false }, differs(9n)],
  ['has another last batch than an earlier archive', { batches: REGROWN, fetch: 'due', isQuiet: true }, differs(9n)],
  ['has another last batch behind a record with a future date', { batches: REGROWN, newer: [1, 1] }, differs(9n)],
  [
    'has another last batch behind a backed-up record with a late date',
    { batches: REGROWN, newer: [1], isPostdated: true },
    differs(9n),
  ],
  ['has another last batch, and does not know the epoch', { batches: REGROWN, epochEnd: null }, differs(9n)],
  ['has a newer record at a backed-up offset', { newer: [0] }, differs(0n)],
  ['has a newer record and another last batch', { batches: REGROWN, newer: [6], hasHole: true }, differs(6n)],
  ['has a newer record before its cut', { end: 5, newer: [3], fetch: 'due' }, differs(3n, 5n)],
  ['does not tell its end', { end: null }, unread('end', 'silent')],
  ['does not tell the end of its epoch', { epochEnd: null }, unread('epoch', 'silent')],
  ['has a backup without an epoch', { earlier: { epoch: null } }, unread('epoch', 'the backup has no leader epoch')],
  ['does not answer the fetch', { fetch: 'unanswered' }, unread('records', 'no answer')],
  ['is due after the time limit', { fetch: 'late' }, continues(false)],
  [
    'has a newer record, and is due after the time limit',
    { fetch: 'late', newer: [5], hasHole: true },
    unread('records', 'too many logs have to be compared'),
  ],
])('judges a log that %s', async (_, change, verdict) => {
  expect(await judge(change)).toEqual(verdict)
})

const IN_NEW_EPOCH = { end: 5, leaderEpoch: 3 }
const MISSED_EPOCH = { ...IN_NEW_EPOCH, foundEpoch: 1, fetch: 'due' } as const

it.each<[string, Case, [bigint, boolean, boolean]]>([
  ['in a new epoch', IN_NEW_EPOCH, [5n, true, false]],
  ['in a new epoch, and has regrown', { ...IN_NEW_EPOCH, end: 12, epochEnd: 5 }, [5n, true, false]],
  ['in its old epoch', { end: 5 }, [5n, false, true]],
  ['in an epoch that its leader does not name', { ...IN_NEW_EPOCH, foundEpoch: null }, [5n, false, true]],
  ['after a backup without an epoch', { ...IN_NEW_EPOCH, earlier: { epoch: null } }, [5n, false, true]],
  ['as the caller has just read', { earlier: { now: { highWatermark: 5n, leaderEpoch: 2 } } }, [5n, false, true]],
  ['before its first unexpired record', { end: 5, earlier: { logStart: 5n } }, [5n, true, true]],
  ['by a leader that has missed the epoch, unfetched', { ...IN_NEW_EPOCH, foundEpoch: 1 }, [5n, false, false]],
  ['by a leader that has missed the epoch, at its start', MISSED_EPOCH, [5n, true, false]],
  ['by a leader that has missed the epoch, after its start', { ...MISSED_EPOCH, end: 6 }, [6n, false, false]],
  [
    'by a leader that has missed the epoch, with its last batch',
    { ...MISSED_EPOCH, end: 7, earlier: { end: 12n }, epochEnd: 10 },
    [10n, true, false],
  ],
  [
    'by a leader that has missed the epoch, if the stored one is unread',
    { ...MISSED_EPOCH, isArchiveLost: true },
    [5n, false, false],
  ],
  [
    'in an earlier archive',
    { ...IN_NEW_EPOCH, fetch: 'due', hasGrown: true, earlier: { end: 15n } },
    [5n, true, false],
  ],
  ['and does not answer the fetch', { ...IN_NEW_EPOCH, fetch: 'unanswered' }, [5n, false, false]],
  ['and is due after the time limit', { ...IN_NEW_EPOCH, fetch: 'late' }, [5n, false, false]],
  ['and has a newer record', { ...IN_NEW_EPOCH, newer: [3], hasHole: true }, [5n, false, false]],
])('says whether the size is proven if a log was cut %s', async (_, change, [kept, isExact, mayRepeatEpochs]) => {
  expect(await judge(change)).toEqual({ kind: 'cut', kept, isExact, mayRepeatEpochs })
})
