// A group's position on the standby: exact where the records allow it, and never past a record that it has not read.
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { createBookmarkSaver } from '../../../../src/backup/protect/bookmarks.ts'
import { toMirrorSettings } from '../../../../src/model/pair/mirror.ts'
import { readBookmarks, takeBookmarks } from '../../../../src/survey/mirror/bookmarks.ts'
import { findUncopied, findUndrained } from '../../../../src/survey/mirror/compare.ts'
import { findGroupPositions, summarizeGroupPositions } from '../../../../src/survey/mirror/positions.ts'
import { describeMirrorLogs, type MirrorLink, requireMirrorLog } from '../../../../src/survey/mirror/records.ts'
import { findStranded } from '../../../../src/survey/mirror/stranded.ts'
import { days, minutes } from '../../../../src/units.ts'
import {
  type LogEntry,
  listPlainRecords,
  MEMORY_EPOCH,
  openMemoryPair,
  toCheckpointEntry,
} from '../../../helpers/mirror-logs.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'

const RUNS = Number(process.env['KDR_SEEDS'] ?? 60)

const buildSettings = (task: Record<string, string>) => {
  const config = {
    'connector.class': 'MirrorSourceConnector',
    'source.cluster.alias': 'a',
    'target.cluster.alias': 'b',
  }
  return toMirrorSettings([{ name: 'source', config, taskConfigs: [task] }], 'a', 'b')
}
const [NEW_MIRROR, OLD_MIRROR] = [buildSettings({ 'task.index': '0' }), buildSettings({})]

const openPair = (policy?: 'default') => {
  const pair = openMemoryPair(policy)
  const { a, b, link, time } = pair
  const saver = createBookmarkSaver(link, b.write, days(2))
  return {
    ...pair,
    /** The group commits, and kdr protect has its next round. */
    save: (offset: number, group = 'g') => {
      a.commit(group, 't', offset)
      time.now += 5000
      return saver(NO_ABORT)
    },
    checkpoint: (upstream: number, offset: number, at = time.now) =>
      b.log('a.checkpoints.internal').append(toCheckpointEntry('g', 't', upstream, offset, at)),
    place: (settings = NEW_MIRROR) => findGroupPositions({ ...link, settings }, {}, NO_ABORT),
  }
}

const openCopiedPair = (count: number, copied = count) => {
  const pair = openPair()
  pair.a.log('t').append(...listPlainRecords(0, count))
  pair.b.log('t').append(...listPlainRecords(0, copied))
  return { ...pair, first: async (settings = NEW_MIRROR) => (await pair.place(settings)).positions[0] }
}

const story = fc.record({
  // Each step: a record, its key, the milliseconds since the one before, and what follows it.
  steps: fc.array(
    fc.record({
      key: fc.nat(11),
      pause: fc.constantFrom(0, 0, 0, 1, 7),
      shuffle: fc.nat(40),
      follows: fc.constantFrom(null, null, null, null, 'commit-marker', 'aborted'),
    }),
    { minLength: 1, maxLength: 120, size: 'max' },
  ),
  equal: fc.boolean(),
  shuffled: fc.boolean(),
  compacted: fc.boolean(),
  appendTime: fc.constantFrom(false, false, false, true),
  copiesAborted: fc.boolean(),
  // All in hundredths of the log.
  runs: fc.array(fc.tuple(fc.nat(100), fc.nat(100)), { maxLength: 2 }),
  copied: fc.oneof(fc.constant(100), fc.nat(100)),
  cleaned: fc.nat(100),
  expired: fc.oneof(fc.constant(0), fc.nat(60)),
  commits: fc.array(fc.nat(100), { minLength: 1, maxLength: 4 }),
})
type MirrorStory = typeof story extends fc.Arbitrary<infer Story> ? Story : never

const playStory = (given: MirrorStory) => {
  const pair = openPair()
  const [log, copy] = [pair.a.log('t'), pair.b.log('t')]
  let time = MEMORY_EPOCH
  for (const [id, { key, pause, shuffle, follows }] of given.steps.entries()) {
    time += pause
    const timestamp = time - (given.shuffled ? shuffle : 0)
    log.append({ id, timestamp, key: `${given.equal ? key % 3 : key}`, value: given.equal ? 'same' : `${id}` })
    const extra = { timestamp: time, key: `aborted-${id}`, value: null }
    if (follows === 'aborted') log.append({ ...extra, kind: 'aborted' }, { ...extra, kind: 'abort-marker' })
    else if (follows !== null) log.append({ ...extra, kind: follows })
  }
  const toOffset = (share: number) => Math.round((share * log.entries.length) / 100)
  const mirror = (from: number, to: number) => {
    for (const { kind, ...entry } of log.entries.slice(from, to) as LogEntry[])
      if (kind === undefined || (kind === 'aborted' && given.copiesAborted))
        copy.append(given.appendTime ? { ...entry, timestamp: time + copy.entries.length } : entry)
  }
  // The mirror is killed, and goes on from an offset that it had stored earlier.
  let reached = toOffset(given.copied)
  mirror(0, reached)
  for (const [back, forth] of given.runs) {
    const from = Math.floor((reached * back) / 100)
    reached = from + Math.round(((log.entries.length - from) * forth) / 100)
    mirror(from, reached)
  }
  if (given.appendTime) copy.configs.set('message.timestamp.type', 'LogAppendTime')
  if (given.compacted) for (const each of [log, copy]) each.configs.set('cleanup.policy', 'compact')
  if (given.compacted) copy.compact(Math.round((given.cleaned * copy.entries.length) / 100))
  copy.start = Math.floor((given.expired * copy.entries.length) / 100)
  return { ...pair, log, copy, toOffset }
}

const compareLogs = async (link: MirrorLink, from: number, mirroredBefore: bigint) => {
  const at = { topic: 't', partition: 0 }
  const read = async (side: typeof link.source) => requireMirrorLog(await describeMirrorLogs(side, [at], NO_ABORT), at)
  const query = { from: BigInt(from), mirroredBefore, leftOut: [], onRead: () => {} }
  return findUncopied(link, await read(link.source), await read(link.target), query, NO_ABORT)
}

describe('the translation of group offsets for a mirrored log with random mirror restarts, duplicates and compaction', () => {
  it('skips no record, and rereads no more records than it has forecast', async () => {
    const property = fc.property(story, fc.boolean(), async (given, isPlanned) => {
      // Where a copy is gone and timestamps are out of order, nothing tells a later equal record from it.
      const losesCopies = given.compacted || given.expired > 0
      fc.pre(!(given.shuffled && losesCopies && (given.equal || given.runs.length > 0)))
      const { log, copy, toOffset, save, place, link } = playStory(given)
      // A limit that the manual states: the first copy of the group's last record has expired, and a restarted mirror
      // has copied it again without catching up. kdr then finds that second copy, which follows unread records.
      const lastRead = log.read().findLast(({ offset }) => offset < toOffset(given.commits.at(-1) ?? 0))
      const ids = copy.read().flatMap(({ id }) => id ?? [])
      const hasExpired = copy.entries.slice(0, copy.start).some((entry) => lastRead && entry?.id === lastRead.id)
      fc.pre(!(hasExpired && (ids.at(-1) ?? 0) < Math.max(...ids)))
      for (const share of given.commits) await save(toOffset(share))
      const { positions } = isPlanned
        ? await findGroupPositions(link, { bookmarks: await takeBookmarks(link, NO_ABORT) }, NO_ABORT)
        : await place()
      const unread = new Set(log.read(toOffset(given.commits.at(-1) ?? 0)).map(({ id }) => id))
      const later = copy.read(Number(positions[0]?.offset)).map(({ id }) => id)
      // A second copy of an equal record is as good as the record.
      const [due, got] = [log.read(toOffset(given.commits.at(-1) ?? 0)), copy.read(Number(positions[0]?.offset))].map(
        (records) => records.map(({ key, value }) => `${key} ${value}`).join(),
      )
      if (isPlanned && due === got) return
      expect(copy.read().filter(({ id }) => unread.has(id) && !later.includes(id))).toEqual([])
      if (!isPlanned) expect(later.length).toBeLessThanOrEqual(positions[0]?.reread ?? -1)
    })
    await fc.assert(property, { numRuns: RUNS })
  })

  it('rereads no record if the mirror has copied everything, even if records are identical or their timestamps are out of order', async () => {
    const property = fc.property(story, async (given) => {
      const plain = { runs: [], copied: 100, expired: 0, compacted: false, appendTime: false, copiesAborted: false }
      const { log, copy, toOffset, link, a } = playStory({ ...given, ...plain })
      const offset = toOffset(given.commits[0] ?? 0)
      a.commit('g', 't', offset)
      const { positions } = await findGroupPositions(link, { bookmarks: await takeBookmarks(link, NO_ABORT) }, NO_ABORT)
      expect(copy.read(Number(positions[0]?.offset)).map(({ id }) => id)).toEqual(log.read(offset).map(({ id }) => id))
    })
    await fc.assert(property, { numRuns: RUNS })
  })

  it('reports every record that the standby lacks as not mirrored', async () => {
    const property = fc.property(story, async (given) => {
      const { log, copy, link } = playStory({ ...given, compacted: false, expired: 0 })
      const cut = [{ topic: 't', partition: 0, offset: BigInt(copy.entries.length) }]
      const copied = new Set(copy.read().map(({ id }) => id))
      const lacking = log.read().filter(({ id }) => !copied.has(id))
      // A second copy of an equal record is as good as the record.
      fc.pre(!given.equal || given.runs.length === 0)
      const [stranded] = await findStranded(link, { cut, sourceOffsets: [] }, NO_ABORT)
      const found = log
        .read()
        .filter(({ offset }) => stranded?.ranges.some(({ from, to }) => from <= offset && offset < to))
      expect(found).toEqual(stranded?.exact ? lacking : expect.arrayContaining(lacking))
      expect(stranded).toMatchObject({ count: found.length, sourceLostRecords: false })
      const behind = await findUndrained(link, { topics: ['t'] }, NO_ABORT)
      if (!given.appendTime) expect(behind.length).toBe(Math.min(1, lacking.length))
      else if (!given.equal && lacking.length > 0) expect(behind).toHaveLength(1)
    })
    await fc.assert(property, { numRuns: RUNS })
  })

  it('counts exactly the unread records that the standby lacks, including gaps in the middle of its log', async () => {
    const property = fc.property(story, fc.nat(120), async (given, hole) => {
      const { log, copy, toOffset, link } = playStory({ ...given, equal: false, compacted: false })
      if (hole < copy.entries.length - 1) copy.entries[hole] = undefined
      const from = toOffset(given.commits[0] ?? 0)
      const copied = new Set(copy.read().map(({ id }) => id))
      const lacking = log.read(from).filter(({ id }) => !copied.has(id))
      const found = await compareLogs(link, from, 0n)
      expect(found.to).toBe(BigInt(lacking[0]?.offset ?? log.entries.length))
      if (!given.shuffled) expect(found.missing).toBe(lacking.length)
    })
    await fc.assert(property, { numRuns: RUNS })
  })
})

it('the comparison with the standby does not count a duplicate, an aborted record or a key that compaction deleted as a missing record', async () => {
  const { a, b, link } = openPair()
  const entry = (key: string, value: string | null = 'value') => ({ timestamp: MEMORY_EPOCH, key, value })
  a.log('t').append(entry('twice'), entry('twice'), entry('aborted'), entry('gone'), entry('gone', null), entry('last'))
  b.log('t').append(
    entry('twice'),
    { ...entry('aborted'), kind: 'aborted' },
    { ...entry(''), kind: 'abort-marker' },
    entry('last'),
  )
  b.log('t').configs.set('cleanup.policy', 'compact')
  expect(await compareLogs(link, 0, 3n)).toMatchObject({ missing: 0 })
  expect(await compareLogs(link, 0, 0n)).toMatchObject({ missing: 2, isGap: true })
})

it("kdr translates a group's offset exactly even if the consumed records were deleted from the log, as Kafka Streams deletes them", async () => {
  const { a, b, link } = openPair()
  const equal = Array(50).fill({ timestamp: MEMORY_EPOCH, key: 'all', value: 'click' })
  a.log('t').append(...equal, { ...equal[0], kind: 'commit-marker' }).start = 30
  b.log('t').append(...equal)
  for (const offset of [30, 35, 50]) {
    a.commit('g', 't', offset)
    const { positions } = await findGroupPositions(link, { bookmarks: await takeBookmarks(link, NO_ABORT) }, NO_ABORT)
    expect(positions).toMatchObject([{ offset: BigInt(offset), reread: 0 }])
  }
})

it('kdr counts unmirrored records exactly, even if their values repeat and the standby switched to LogAppendTime after the failover', async () => {
  const { a, b, link } = openPair()
  const records = listPlainRecords(0, 110).map((record, at) => ({ ...record, key: null, value: `${at % 3}` }))
  a.log('t').append(...records)
  b.log('t').append(...records.slice(0, 100)).stampedFrom = 100
  for (const side of [a, b]) side.log('t').configs.set('message.timestamp.type', 'LogAppendTime')
  const cut = [{ topic: 't', partition: 0, offset: 100n }]
  expect(await findStranded(link, { cut, sourceOffsets: [] }, NO_ABORT)).toMatchObject([{ count: 10, exact: true }])
})

describe('the consumer group positions that kdr saves for a failover', () => {
  it('translate the offset of a lagging group exactly, under the name of the mirrored topic', async () => {
    const { a, b, save, place, time } = openPair('default')
    a.log('t').append(...listPlainRecords(0, 500))
    b.log('a.t').append(...listPlainRecords(100, 500))
    await save(200)
    time.now += 3000
    const { positions, notes } = await place()
    expect(positions).toMatchObject([{ topic: 'a.t', offset: 100n, method: 'bookmark' }])
    expect(summarizeGroupPositions(positions)).toEqual([
      { group: 'g', method: 'bookmark', bookmarkAge: 3000, reread: 300, rereadIfIdle: 0 },
    ])
    expect(notes).toEqual([expect.stringMatching(/cannot see whether a group was rewound after the bookmarks of 2027/)])
  })

  it('distinguish equal records within one millisecond by counting them', async () => {
    const { a, b, save, place } = openPair()
    const equal = Array.from({ length: 400 }, () => ({ timestamp: MEMORY_EPOCH + 50, key: null, value: 'tick' }))
    for (const log of [a.log('t'), b.log('t')]) log.append(...listPlainRecords(0, 20), ...equal)
    await save(342)
    expect((await place()).positions).toMatchObject([{ offset: 342n }])
  })

  it("put a group that had read further than the mirror had copied at the end of the standby's log, unless the topic is compacted", async () => {
    const { save, first, b } = openCopiedPair(500, 300)
    for (const offset of [100, 250, 400, 500]) await save(offset)
    expect(await first()).toMatchObject({ offset: 300n, reread: 0, method: 'bookmark' })
    b.log('t').configs.set('cleanup.policy', 'compact')
    expect(await first()).toMatchObject({ offset: 250n, method: 'bookmark' })
  })

  it('do not mistake a record that was published again for the original that compaction has removed', async () => {
    const { a, b, save, place } = openPair()
    const records = [...listPlainRecords(0, 20), ...listPlainRecords(50, 60), ...listPlainRecords(0, 20)]
    a.log('t').append(...records)
    b.log('t')
      .append(...records)
      .compact()
      .configs.set('cleanup.policy', 'compact')
    await save(20)
    expect((await place()).positions).toMatchObject([{ offset: 20n }])
  })

  it('ignore the records that a failback has replayed', async () => {
    const { a, b, save, place } = openPair()
    const [common, stranded, own] = [listPlainRecords(0, 20), listPlainRecords(20, 30), listPlainRecords(30, 50)]
    a.log('t').append(...common, ...own, ...stranded.map((entry) => ({ ...entry, kind: 'replayed' as const })))
    b.log('t').append(...common, ...stranded, ...own)
    await save(50)
    expect((await place()).positions).toMatchObject([{ offset: 50n }])
  })

  it('send a group whose offset is beyond the end of its log to the start', async () => {
    const { save, place } = openCopiedPair(100)
    await save(80, 'other')
    await save(5000)
    expect((await place()).positions).toMatchObject([{ offset: 80n }, { group: 'g', offset: 0n }])
  })

  it('list the positions in topics that the standby lacks as missing', async () => {
    const { a, save, place } = openCopiedPair(10)
    a.log('local').append(...listPlainRecords(0, 5))
    a.commit('g', 'local', 3)
    await save(5)
    expect((await place()).missing).toEqual([{ group: 'g', topic: 'local', partition: 0 }])
  })

  it('need only one small record and no fetch per round while no group has moved', async () => {
    const { a, b, save } = openPair()
    for (let partition = 0; partition < 1200; partition += 1) {
      a.log('t', partition).append(...listPlainRecords(0, 1))
      for (const group of ['g', 'h', 'i']) a.commit(group, 't', 1, partition)
    }
    expect(await save(1)).toMatchObject({ positions: 3600, unanchored: 600 })
    expect(await save(1)).toMatchObject({ unanchored: 0 })
    expect(a.fetches).toBe(1200)
    await save(1)
    expect(a.fetches).toBe(1200)
    expect(b.log('__kdr_bookmarks_a').entries.at(-1)?.value?.length).toBeLessThan(120)
  })

  it('are translated with few fetch requests even for many groups', async () => {
    const { a, b, save, place } = openCopiedPair(600)
    for (let offset = 100; offset < 500; offset += 1) a.commit(`group-${offset}`, 't', offset)
    await save(500)
    const { positions } = await place()
    expect(positions.map(({ offset }) => Number(offset))).toEqual(Array.from({ length: 401 }, (_, at) => 100 + at))
    expect(a.fetches + b.fetches).toBeLessThan(100)
  })

  it('are not mixed up if two kdr processes save them, and are still read beside records of a newer format', async () => {
    const { a, b, link, save, first, time } = openCopiedPair(100)
    await save(10)
    a.commit('g', 't', 90)
    time.now += 1000
    await createBookmarkSaver(link, b.write, days(2))(NO_ABORT)
    await save(10)
    b.log('__kdr_bookmarks_a').append(
      { timestamp: 1, key: null, value: '{"version":2}' },
      { timestamp: 1, key: null, value: null },
    )
    expect((await first())?.offset).toBe(10n)
  })

  it('are read only from the most recent records of their topic, not from its start', async () => {
    const { b, link, save, time } = openCopiedPair(400)
    for (let offset = 1; offset <= 300; offset += 1) await save(offset)
    const found = await readBookmarks(b.side, link.route, NO_ABORT)
    expect(found).toMatchObject({ value: { at: time.now, partitions: [{ groups: [{ offset: 300n }] }] } })
    expect(found.known && found.value.earlier.length).toBeLessThan(130)
  })
})

describe("MirrorMaker's checkpoints", () => {
  it('are used for a failover, with a warning, if kdr has saved no group positions of its own', async () => {
    const { b, checkpoint, place } = openCopiedPair(100)
    b.log('t', 1).append(...listPlainRecords(0, 7))
    checkpoint(60, 41)
    const { positions, notes } = await place()
    expect(positions).toMatchObject([
      { partition: 0, offset: 41n, method: 'checkpoint', reread: 59, rereadIfIdle: null },
      { partition: 1, offset: 0n, method: 'log-start', reread: 7 },
    ])
    expect(notes).toEqual([
      expect.stringContaining("no bookmarks: kdr uses MirrorMaker's checkpoints"),
      expect.stringContaining('MAY SKIP'),
      expect.stringContaining('rewound after its last checkpoint'),
    ])
  })

  it('are ignored if they are from before a group was rewound', async () => {
    const { save, checkpoint, first } = openCopiedPair(100)
    await save(90)
    checkpoint(90, 90)
    await save(10)
    expect(await first()).toMatchObject({ offset: 10n, method: 'bookmark' })
  })

  it('reveal that a group was rewound after kdr last saved its position', async () => {
    const { save, checkpoint, first, time } = openCopiedPair(100)
    for (const offset of [20, 90]) await save(offset)
    checkpoint(30, 11, time.now + 2000)
    expect((await first())?.offset).toBe(20n)
  })

  it("reveal a recent rewind of a group even if the mirror's clock is behind, but do not override a position that kdr saved much later", async () => {
    const { save, checkpoint, first, time } = openCopiedPair(100)
    for (const offset of [20, 90]) await save(offset)
    checkpoint(90, 81, time.now - 30_000)
    checkpoint(30, 11, time.now - 20_000)
    checkpoint(35, 12, time.now - 15_000)
    expect((await first())?.offset).toBe(20n)
    time.now += minutes(2)
    await save(90)
    expect((await first())?.offset).toBe(90n)
  })

  it.each([30, 95])(
    "do not override a group's current offset in a planned failover even if the mirror's clock is ahead (checkpoint at offset %d)",
    async (upstream) => {
      const { a, link, checkpoint, time } = openCopiedPair(100)
      a.commit('g', 't', 90)
      checkpoint(upstream, upstream, time.now + minutes(5))
      const bookmarks = await takeBookmarks(link, NO_ABORT)
      const { positions } = await findGroupPositions({ ...link, settings: NEW_MIRROR }, { bookmarks }, NO_ABORT)
      expect(positions[0]?.offset).toBe(90n)
    },
  )

  it.each([
    ['a primary that still answers', Number.POSITIVE_INFINITY, 20n],
    ['a newer backup', 1000, 20n],
    ['a backup, unless that backup is older', -1000, 90n],
  ])(
    'are overridden, like the positions that kdr saved, by a lower committed offset from %s',
    async (_, later, offset) => {
      const { a, link, save, checkpoint, time } = openCopiedPair(100)
      for (const each of [20, 90]) await save(each)
      checkpoint(90, 81)
      a.commit('g', 't', 30)
      const commits = { groups: await a.side.backup.groupOffsets(null, NO_ABORT), at: time.now + later }
      const { positions, notes } = await findGroupPositions({ ...link, settings: NEW_MIRROR }, { commits }, NO_ABORT)
      expect([positions[0]?.offset, notes.length]).toEqual([offset, Number(Number.isFinite(later))])
    },
  )

  it('are preferred to outdated positions that kdr saved, unless MirrorMaker is older than 3.5', async () => {
    const { save, checkpoint, first, time } = openCopiedPair(100)
    await save(20)
    checkpoint(90, 81, time.now + minutes(30))
    expect(await first()).toMatchObject({ offset: 81n, method: 'checkpoint' })
    expect(await first(OLD_MIRROR)).toMatchObject({ offset: 20n, method: 'bookmark' })
  })

  it.each([
    ['if they come from a MirrorMaker before 3.5', 41, OLD_MIRROR, 'older than 3.5'],
    ['if they point beyond the end of the log', 112_185, NEW_MIRROR, 'beyond the log'],
  ])('are not used %s', async (_, offset, settings, note) => {
    const { checkpoint, place } = openCopiedPair(100)
    checkpoint(60, offset)
    const { positions, notes } = await place(settings)
    expect(positions).toMatchObject([{ offset: 0n, method: 'log-start' }])
    expect(notes.join()).toContain(note)
  })

  it('are moved back to the first copy of a record if they point into a range that the mirror has only partly copied a second time', async () => {
    const { b, checkpoint, first } = openCopiedPair(100)
    b.log('t').append(...listPlainRecords(30, 50))
    checkpoint(70, 120)
    expect((await first())?.offset).toBe(50n)
  })
})

describe('the records on the old primary that the mirror never copied', () => {
  const cutAt = (offset: number) => [{ topic: 't', partition: 0, offset: BigInt(offset) }]

  it('are found whatever the standby has received since the failover, and also in topics that the standby lacks', async () => {
    const { a, b, link } = openCopiedPair(100, 70)
    b.log('t').append(...listPlainRecords(500, 600))
    a.log('new').append(...listPlainRecords(0, 4))
    expect(await findStranded(link, { cut: cutAt(70), sourceOffsets: cutAt(39) }, NO_ABORT)).toMatchObject([
      { topic: 't', count: 30, ranges: [{ from: 70n, to: 100n }], exact: true, sourceLostRecords: false },
      { topic: 'new', count: 4 },
    ])
  })

  it("are estimated as all records after the mirror's stored offset if retention has removed the records that both clusters had", async () => {
    const { b, link } = openCopiedPair(100, 70)
    b.log('t').append(...listPlainRecords(500, 600)).start = 90
    expect(await findStranded(link, { cut: cutAt(70), sourceOffsets: cutAt(59) }, NO_ABORT)).toMatchObject([
      { count: 40, exact: false },
    ])
  })

  it('are none, and a loss on the primary is reported, if the primary has fewer records than the standby', async () => {
    const { link } = openCopiedPair(50, 70)
    expect(await findStranded(link, { cut: cutAt(70), sourceOffsets: [] }, NO_ABORT)).toMatchObject([
      { count: 0, sourceLostRecords: true },
    ])
  })

  it('are not blamed on an open transaction if the log is merely growing', async () => {
    const { a, link } = openCopiedPair(50, 40)
    const { offsets } = a.side.kafka
    a.side.kafka.offsets = (...request) => {
      a.log('t').append(...listPlainRecords(50, 51))
      return offsets(...request)
    }
    expect(await findUndrained(link, { topics: ['t'] }, NO_ABORT)).toMatchObject([
      { why: expect.stringContaining('its last record') },
    ])
  })

  it('cannot be determined while a transaction is open', async () => {
    const { a, link } = openCopiedPair(50, 40)
    a.log('t').openSince = 40
    await expect(findStranded(link, { cut: cutAt(40), sourceOffsets: [] }, NO_ABORT)).rejects.toThrow('still open')
    expect(await findUndrained(link, { topics: ['t'] }, NO_ABORT)).toMatchObject([{ why: 'a transaction is open' }])
  })
})

it.each([
  ['repeating records leave that unproven', 2, [{ why: expect.stringContaining('its records repeat') }]],
  ['distinct records prove it', 50, []],
])(
  'kdr compares record contents to tell whether the mirror has caught up if timestamps and offsets cannot show it: %s',
  async (_, kinds, behind) => {
    const { a, b, link } = openPair()
    const records = listPlainRecords(0, 50).map((entry, at) => ({ ...entry, key: 'key', value: `${at % kinds}` }))
    for (const side of [a, b]) side.log('t').append(...records)
    b.log('t').configs.set('message.timestamp.type', 'LogAppendTime')
    expect(await findUndrained(link, { topics: ['t'] }, NO_ABORT)).toMatchObject(behind)
  },
)

it("does not take the tasks in Connect's status for those of an old MirrorMaker", () => {
  const config = { 'connector.class': 'MirrorSourceConnector' }
  const described = { name: 'source', config, tasks: [{ id: 0, state: 'RUNNING' }] }
  expect(toMirrorSettings([described], 'source', 'target')?.isOld).toBeNull()
})
