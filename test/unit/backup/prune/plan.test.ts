// With any rules, a plan keeps the last usable copy and the last complete copy of every partition. It never deletes the
// parent of a kept backup, or an unreadable backup.
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import type { ArchiveManifest, BackupManifest } from '../../../../src/backup/format/manifest.ts'
import { GAP_REASONS } from '../../../../src/backup/format/stored-reasons.ts'
import {
  type CoverageByTopic,
  computeCoverage,
  type InventoriedBackup,
  type MissingOffsets,
  type StoreInventory,
  type TopicCoverage,
  toCoverageKey,
} from '../../../../src/backup/prune/inventory.ts'
import { planPrune } from '../../../../src/backup/prune/plan.ts'
import type { PrunePolicy } from '../../../../src/backup/prune/retention-rules.ts'
import type { UnlistedArchive } from '../../../../src/backup/read/unlisted-archives.ts'
import { KdrError } from '../../../../src/errors.ts'
import { spellCommands } from '../../../../src/model/advice.ts'
import { makeFullManifestFile, makeIncrementalManifestFile } from '../../../helpers/manifest-files.ts'

const DAY = 86_400_000
const NOW = Date.parse('2026-11-23T00:00:00Z')
const ago = (days: number): string => new Date(NOW - days * DAY).toISOString()

/** The number of partitions of each topic. */
const OFFSETS = 70

type Holes = Readonly<Record<number, readonly (readonly [number, number])[] | 'all'>>

/** A topic `orders`, or `orders@id` with that id. It has two partitions, with the given holes. */
const heldOf = (text: string, holes: Holes = {}): TopicCoverage => {
  const [topic = '', id = 'one'] = text.split('@')
  const lackOf = (ranges: Holes[number]): MissingOffsets =>
    ranges === 'all'
      ? { ranges: [[0n, BigInt(OFFSETS)]], all: true }
      : { ranges: ranges.map(([from, to]) => [BigInt(from), BigInt(to)]), all: false }
  return {
    topic,
    id: id === 'none' ? null : id,
    partitions: 2,
    missing: new Map(Object.entries(holes).map(([at, ranges]) => [Number(at), lackOf(ranges)])),
  }
}
const held = (topics: readonly string[], holes: Holes = {}): CoverageByTopic =>
  new Map(topics.map((text) => [toCoverageKey(heldOf(text)), heldOf(text, holes)]))

/** A full backup `days` ago and an incremental one on each following day, `length` backups in total. */
const chain = (
  name: string,
  days: number,
  length: number,
  topics: readonly string[] = ['orders'],
  change: Partial<BackupManifest> = {},
): readonly InventoriedBackup[] => {
  const backups = [makeFullManifestFile(name, ago(days), change)]
  for (let at = 1; at < length; at += 1)
    backups.push(
      makeIncrementalManifestFile(`${name}-${at}`, ago(days - at), backups[at - 1] as BackupManifest, change),
    )
  return backups.map((backupManifest) => ({ backupManifest, topics: held(topics), recipients: '', broken: null }))
}
/** A chain with holes in the full backup, which make the whole chain incomplete. */
const holed = (
  name: string,
  days: number,
  length: number,
  holes: Holes,
  topics?: readonly string[],
): readonly InventoriedBackup[] =>
  chain(name, days, length, topics).map((one, at) =>
    at > 0
      ? one
      : {
          ...one,
          backupManifest: { ...one.backupManifest, status: 'incomplete' as const },
          topics: held(topics ?? ['orders'], holes),
        },
  )
const broken = (backups: readonly InventoriedBackup[], at: number): readonly InventoriedBackup[] =>
  backups.map((one, index) => (index === at ? { ...one, topics: held([]), broken: 'its part is missing' } : one))
const store = (backups: readonly InventoriedBackup[], rest: Partial<StoreInventory> = {}): StoreInventory => ({
  backups,
  unreadable: [],
  loose: [],
  sharded: [],
  ...rest,
})
const plan = (backups: readonly InventoriedBackup[], policy: PrunePolicy) => planPrune(store(backups), policy, NOW)
const going = (backups: readonly InventoriedBackup[], policy: PrunePolicy): readonly string[] =>
  plan(backups, policy)
    .chains.filter(({ action }) => action === 'delete')
    .map(({ name }) => name)
const whyOf = (backups: readonly InventoriedBackup[], policy: PrunePolicy, name: string): string | undefined =>
  spellCommands(plan(backups, policy).chains.find((each) => each.name === name)?.why)

const loose = (name: string, hours: number, kind: UnlistedArchive['kind'] = 'unfinished'): UnlistedArchive => ({
  name,
  parts: [{ name: `${name}.tar.gz`, bytes: 5, modified: NOW - hours * 3_600_000 }],
  kind,
  chain: null,
})

const four = [...chain('a', 60, 3), ...chain('b', 40, 20), ...chain('c', 20, 3), ...chain('d', 5, 2)]

describe('--forget-chain', () => {
  const RULE = { keepDays: 10 }
  const backups = [...chain('old', 60, 2, ['retired']), ...chain('other', 50, 1, ['former']), ...chain('new', 1, 1)]
  const forgetting = { ...RULE, forgetChains: ['old'] }

  it('deletes only the named chain', () => {
    const unreadable = [{ name: 'torn', why: 'it is cut off', chain: null }]
    expect(
      planPrune(store(backups, { unreadable, loose: [loose('alien', 99, 'foreign')] }), forgetting, NOW),
    ).toMatchObject({
      chains: [
        { name: 'old', action: 'delete' },
        { name: 'other', action: 'keep' },
        { name: 'new', action: 'keep' },
      ],
      loose: [{ action: 'keep' }],
      broken: [{ name: 'torn', why: 'it is cut off' }],
      overdue: [{ name: 'other' }],
      replaced: [],
    })
  })

  it.each([
    ['a run restores from', { inUse: [{ run: 'r1', backup: 'old' }] }],
    ['a lease protects', { leased: ['old-1'] }],
  ])('never deletes a chain that %s', (_, reader) => {
    expect(() => plan(backups, { ...forgetting, ...reader })).toThrow('--forget-chain old: no chain')
    expect(going(backups, { ...RULE, ...reader, forget: ['*'] })).toEqual(['other'])
  })
})

it.each(['merged', 'original'])('keeps a merged archive that a run knows by the name %s', (backup) => {
  const merged = {
    stands_for: { name: 'original', sha256: '' },
    first_sequence: 0,
    at: ago(59),
    replaces: [],
    dropped_records: 0,
    earlier_gaps: false,
  }
  const backups = [...chain('merged', 60, 1, ['orders'], { merged }), ...chain('new', 1, 1)]
  expect(going(backups, { keepFull: 1 })).toEqual(['merged'])
  expect(going(backups, { keepFull: 1, inUse: [{ run: 'r1', backup }] })).toEqual([])
})

it('lets only intact backups of its rebuild expire the backups of a cluster', () => {
  const own = [...chain('a', 60, 1), ...chain('b', 55, 1)]
  const rebuilt = (id: string) => chain(`of-${id}`, 1, 1, ['orders'], { cluster_id: id })
  const rule = { keepDays: 10, successors: new Map([['c', ['d']]]) }
  expect(going([...own, ...rebuilt('d')], rule)).toEqual(['a'])
  const damaged = rebuilt('d').flatMap((full) => [
    full,
    { ...full, backupManifest: makeIncrementalManifestFile('next', ago(0), full.backupManifest, { cluster_id: 'd' }) },
  ])
  expect(going([...own, ...broken(damaged, 1), ...rebuilt('e')], rule)).toEqual([])
})

it('accepts a --forget-topic pattern without a match if it is meant for later', () => {
  expect(going(four, { keepDays: 30, forget: ['later'], forgetsAhead: true })).toEqual(['a'])
  expect(going(four, { keepDays: 30, forget: ['*@former'] })).toEqual(['a'])
})

describe('an old unfinished archive', () => {
  const decide = (archive: UnlistedArchive, sharded: readonly object[] = []) =>
    planPrune(store(four, { loose: [archive], sharded: sharded as StoreInventory['sharded'] }), { keepFull: 1 }, NOW)
      .loose[0]?.action
  const old = loose('x', 48)

  it('stays for a whole day', () => {
    expect([24, 25].map((hours) => decide(loose('x', hours)))).toEqual(['keep', 'delete'])
  })

  it('stays while its store has archived it', () => {
    expect(
      decide({
        ...old,
        parts: old.parts.map((part) => ({ ...part, archived: { storageClass: 'GLACIER', isThawing: false } })),
      }),
    ).toBe('keep')
  })

  it('stays while its own shards may still come', () => {
    expect(decide(old, [{ name: 'x', since: NOW - 2 * DAY }])).toBe('keep')
    expect(
      decide(old, [
        { name: 'x', since: NOW - 30 * DAY },
        { name: 'y', since: NOW },
      ]),
    ).toBe('delete')
  })
})

describe('planning which backup chains to prune', () => {
  it('keeps a chain while its newest backup is within the retention period', () => {
    expect(going(four, { keepDays: 30 })).toEqual(['a'])
    expect(going(four, { keepDays: 10 })).toEqual(['a', 'b', 'c'])
  })

  it('keeps the newest N chains for --keep-full, and also the older chains that --keep-days covers', () => {
    expect(going(four, { keepFull: 2 })).toEqual(['a', 'b'])
    expect(going(four, { keepFull: 1, keepDays: 30 })).toEqual(['a'])
  })

  it('always keeps the newest chain and the newest complete chain, whatever the rules', () => {
    expect(going(four, { keepDays: 0 })).toEqual(['a', 'b', 'c'])
    const last = [...four, ...chain('e', 1, 1, ['orders'], { status: 'incomplete' })]
    expect(going(last, { keepFull: 0 })).toEqual(['a', 'b', 'c'])
    expect(whyOf(last, { keepFull: 0 }, 'd')).toBe('the last complete copy')
    expect(whyOf(last, { keepFull: 0 }, 'e')).toBe('the last copy')
  })

  it.each([
    [GAP_REASONS.expired, ['a']],
    ['the leader answered KAFKA_STORAGE_ERROR', []],
  ] as const)(
    'keeps an older chain if a newer backup has a gap, unless the gap is due to expired records (reason: %s)',
    (why, gone) => {
      const row = {
        topic: 'orders',
        topicId: 'one',
        partition: 0,
        start: '50',
        end: '90',
        gaps: [{ from: '50', to: '80', why }],
      }
      const [first, second] = chain('b', 10, 2)
      const late = [
        first as InventoriedBackup,
        {
          ...(second as InventoriedBackup),
          topics: computeCoverage({
            partitions: [row, { ...row, partition: 1, gaps: [] }],
          } as unknown as ArchiveManifest),
        },
      ]
      expect(going([...chain('a', 60, 3), ...late], { keepFull: 1 })).toEqual(gone)
    },
  )

  it('does not count a backup as complete if an earlier backup of its chain is incomplete', () => {
    const [gap, ...rest] = chain('e', 3, 3)
    const late = [
      {
        ...(gap as InventoriedBackup),
        backupManifest: { ...(gap as InventoriedBackup).backupManifest, status: 'incomplete' as const },
      },
      ...rest,
    ]
    expect(going([...four, ...late], { keepFull: 0 })).toEqual(['a', 'b', 'c'])
  })

  it('counts the chains of each cluster separately', () => {
    expect(going([...chain('x', 90, 2, ['orders'], { cluster_id: 'other' }), ...four], { keepFull: 1 })).toEqual([
      'a',
      'b',
      'c',
    ])
  })

  it('counts the chains of different topics separately', () => {
    const payments = chain('p', 90, 2, ['payments', 'refunds', 'ledger'])
    expect(going([...payments, ...four], { keepFull: 1 })).toEqual(['a', 'b', 'c'])
    expect(whyOf([...payments, ...four], { keepFull: 1 }, 'p')).toBe('the newest of ledger, payments and 1 more')
    expect(going([...payments, ...four], { keepDays: 0 })).toEqual(['a', 'b', 'c'])
    expect(whyOf([...payments, ...four], { keepDays: 0 }, 'p')).toBe('the last copy of ledger, payments and 1 more')
    const often = Array.from({ length: 6 }, (_, at) => chain(`p${at}`, 10 - at, 1, ['payments'])).flat()
    expect(going([...four, ...often], { keepFull: 2 })).toEqual(['a', 'b', 'p0', 'p1', 'p2', 'p3'])
  })

  it('keeps a chain for a topic that appears only in its incremental backups', () => {
    const [first, second] = chain('n', 90, 2)
    const late = [first as InventoriedBackup, { ...(second as InventoriedBackup), topics: held(['orders', 'new']) }]
    expect(whyOf([...late, ...four], { keepFull: 1 }, 'n')).toBe('the newest of new')
  })

  it('deletes the last copy of a topic if --forget-topic matches it', () => {
    const old = chain('p', 90, 2, ['tmp-1', 'tmp-2'])
    expect(going([...old, ...four], { keepFull: 1, forget: ['tmp-*'] })).toEqual(['p', 'a', 'b', 'c'])
    expect(going([...old, ...four], { keepFull: 1, forget: ['tmp-1'] })).toEqual(['a', 'b', 'c'])
    expect(going(four, { keepFull: 1, forget: ['*'] })).toEqual(['a', 'b', 'c'])
  })

  it('reports how many backup copies of each topic --forget-topic deletes, and rejects a pattern that matches no topic', () => {
    const store2 = [...chain('p', 90, 2, ['tmp-1']), ...chain('q', 80, 1, ['tmp-1', 'kept', 'tmp-2']), ...four]
    expect(plan(store2, { keepFull: 1, forget: ['tmp-*'] }).forgotten).toEqual([
      { topic: 'tmp-1', cluster: 'c', copies: 2, going: 1 },
      { topic: 'tmp-2', cluster: 'c', copies: 1, going: 0 },
    ])
    expect(
      plan(store2, { keepFull: 1, forget: ['tmp-*', 'kept'] }).forgotten.map(({ copies, going }) => [copies, going]),
    ).toEqual([
      [1, 1],
      [2, 2],
      [1, 1],
    ])
    expect(() => plan(store2, { keepFull: 1, forget: ['tmp-*', 'tpm-*'] })).toThrow(/--forget-topic tpm-\*: no backup/)
  })

  it('treats a recreated topic and its predecessor as different topics', () => {
    const again = [
      ...chain('old', 90, 2, ['orders@a']),
      ...chain('new', 40, 1, ['orders@b']),
      ...chain('newer', 20, 1, ['orders@b']),
    ]
    expect(going(again, { keepFull: 1 })).toEqual(['new'])
    expect(whyOf(again, { keepFull: 1 }, 'old')).toBe('the newest of orders@a')
    expect(plan(again, { keepFull: 1 }).notes).toEqual([
      expect.stringMatching(/^orders@a was deleted and recreated: .* --forget-topic '\*@former'$/),
    ])
    expect(going(again, { keepFull: 1, forget: ['orders@b'] })).toEqual(['new'])
    expect(going(again, { keepFull: 1, forget: ['orders@a'] })).toEqual(['old', 'new'])
    expect(going(again, { keepFull: 1, forget: ['*@former'] })).toEqual(['old', 'new'])
    // Without ids, kdr cannot tell them apart. If only newer backups have ids, a topic without an id counts as another
    // one.
    expect(
      going([...chain('old', 90, 2, ['orders@none']), ...chain('new', 40, 1, ['orders@none'])], { keepFull: 1 }),
    ).toEqual(['old'])
    expect(
      going([...chain('old', 90, 2, ['orders@none']), ...chain('new', 40, 1, ['orders@b'])], { keepFull: 1 }),
    ).toEqual([])
  })

  it('keeps an older complete copy of a partition if the newer copy has a gap', () => {
    // Both backups are incomplete. c lacks offsets of orders-1 that b has.
    const gap = [...chain('a', 60, 2), ...holed('b', 40, 1, { 0: [[5, 9]] }), ...holed('c', 20, 2, { 1: [[7, 8]] })]
    expect(going(gap.slice(2), { keepDays: 0 })).toEqual([])
    expect(whyOf(gap.slice(2), { keepDays: 0 }, 'b')).toBe('the last complete copy of orders-1')
    expect(going(gap, { keepDays: 0 })).toEqual([])
    expect(whyOf(gap, { keepDays: 0 }, 'a')).toBe('the last complete copy')
    // b has a hole in another topic, so only a is a complete backup. But b is the last complete copy of orders.
    const other = [...holed('b', 40, 1, { 0: [[5, 9]] }, ['payments']), ...holed('c', 20, 1, { 1: [[7, 8]] })].map(
      (one) =>
        one.backupManifest.name === 'b' ? { ...one, topics: new Map([...one.topics, ...held(['orders'])]) } : one,
    )
    expect(going([...other, ...holed('d', 5, 1, { 1: [[7, 8]] })], { keepDays: 0 })).toEqual(['c'])
    expect(whyOf(other, { keepDays: 0 }, 'b')).toBe('the last copy of payments')
  })

  it('keeps the last complete copy of a topic, even in an incomplete backup', () => {
    const whole = chain('a', 60, 1, ['orders'], { status: 'incomplete' })
    const holes = [...holed('b', 40, 1, { 0: [[5, 9]] }), ...holed('c', 20, 1, { 1: [[7, 8]] })]
    expect(going([...whole, ...holes], { keepDays: 0 })).toEqual([])
    expect(whyOf([...whole, ...holes], { keepDays: 0 }, 'a')).toBe('the last complete copy of orders')
  })

  it('keeps an older copy that has offsets which no newer copy has', () => {
    const holes = [
      ...holed('a', 60, 1, { 0: [[50, 60]] }),
      ...holed('b', 40, 1, {
        0: [
          [5, 9],
          [50, 55],
        ],
      }),
      ...holed('c', 20, 1, { 0: [[5, 9]] }),
    ]
    const last = [
      ...holes,
      ...holed('d', 5, 1, {
        0: [
          [5, 7],
          [50, 60],
        ],
      }),
    ]
    // a has the offsets 5 to 7, c has 50 to 60. b has no offsets that c missing.
    expect(going(last, { keepDays: 0 })).toEqual(['b'])
    expect(whyOf(last, { keepDays: 0 }, 'a')).toBe('the last copy of some offsets of orders-0')
  })

  it('keeps the last copy of a partition that the newest backup lacks', () => {
    const gone = [
      ...holed('a', 60, 1, { 1: [[3, 4]] }),
      ...holed('b', 40, 1, { 1: 'all' }),
      ...holed('c', 20, 1, { 1: 'all' }),
    ]
    expect(going(gone, { keepDays: 0 })).toEqual(['b'])
  })

  it('measures the retention period from the newest backup, not from today, so that backups do not all expire when no new ones are made', () => {
    const stopped = [...chain('a', 460, 3), ...chain('b', 440, 20), ...chain('c', 420, 3), ...chain('d', 405, 2)]
    expect(going(stopped, { keepDays: 30 })).toEqual(['a'])
  })

  it('neither counts nor deletes backups with a date in the future', () => {
    const future = [...four, ...chain('f', -300, 1)]
    expect(going(future, { keepFull: 1 })).toEqual(['a', 'b', 'c'])
    expect(whyOf(future, { keepFull: 1 }, 'f')).toMatch(/is in the future: a clock is wrong$/)
  })

  it('does not delete a backup that a restore is reading', () => {
    expect(going(four, { keepFull: 1, inUse: [{ backup: 'b-3', run: 'r' }] })).toEqual(['a', 'c'])
    expect(whyOf(four, { keepFull: 1, inUse: [{ backup: 'b-3', run: 'r' }] }, 'b')).toMatch(
      /^run r still restores from it/,
    )
  })

  it('does not delete a backup without a cluster id', () => {
    expect(
      going(
        [
          ...chain('x', 90, 1, ['orders'], { cluster_id: null }),
          ...chain('y', 80, 1, ['orders'], { cluster_id: null }),
          ...four,
        ],
        { keepFull: 1 },
      ),
    ).toEqual(['a', 'b', 'c'])
  })

  it('warns if the kept backups need a different key than the deleted backups', () => {
    const sealed = chain('e', 1, 1).map((one) => ({ ...one, recipients: 'age1abc' }))
    expect(plan([...four, ...sealed], { keepFull: 2 }).notes).toEqual([])
    const opened = four.map((one) => ({ ...one, recipients: 'age1abc' }))
    expect(plan([...opened, ...chain('e', 1, 1)], { keepFull: 1 }).notes).toEqual([])
    expect(plan([...four, ...sealed], { keepFull: 1 }).notes).toEqual([
      expect.stringMatching(/opened without a key: .* with the key of age1abc/),
    ])
  })

  it('does not delete unreadable backups, names the reason, and does not count them as copies', () => {
    const torn = [...chain('a', 60, 3), ...broken(chain('b', 40, 3), 0), ...chain('c', 20, 1)]
    expect(going(torn, { keepFull: 1 })).toEqual(['a'])
    expect(going(torn, { keepFull: 2 })).toEqual([])
    expect(whyOf(torn, { keepFull: 1 }, 'b')).toBe('kdr does not delete unreadable backups: b: its part is missing')
    expect(going([...chain('a', 60, 3), ...broken(chain('b', 40, 3), 0)], { keepFull: 1, keepDays: 0 })).toEqual([])
  })

  it('does not count a damaged backup, or the later backups of its chain, as a copy of a topic', () => {
    const cut = broken(chain('b', 40, 3), 2)
    expect(going([...chain('a', 60, 3), ...cut], { keepFull: 1 })).toEqual(['a'])
    const new3 = cut.map((one, at) => (at === 2 ? { ...one, topics: held(['new']) } : one))
    expect(going([...chain('a', 60, 3, ['new']), ...new3], { keepFull: 1 })).toEqual([])
  })

  it('reports backups with a missing parent or an invalid manifest, and does not count them as copies', () => {
    const lost = chain('z', 1, 3).slice(1)
    const made = planPrune(
      store([...four, ...lost], { unreadable: [{ name: 'full_9', why: 'it is not JSON', chain: null }] }),
      { keepFull: 1 },
      NOW,
    )
    expect(made.broken.map(({ name }) => name)).toEqual(['z-1', 'z-2', 'full_9'])
    expect(made.chains.at(-1)).toMatchObject({ name: 'd', action: 'keep', bytes: 2000 })
  })

  it('keeps a chain in which a backup has no parent, or a damaged or missing manifest', () => {
    const [first, , third] = chain('z', 90, 3)
    const orphaned = [...chain('y', 95, 1), first, third, ...four].filter((one) => one !== undefined)
    expect(going(orphaned, { keepFull: 1 })).toEqual(['y', 'a', 'b', 'c'])
    expect(whyOf(orphaned, { keepFull: 1 }, 'z')).toBe('z-2 belongs to this chain and cannot be restored as it is')
    const going2 = (rest: Partial<StoreInventory>) =>
      planPrune(store(four, rest), { keepFull: 1 }, NOW)
        .chains.filter(({ action }) => action === 'delete')
        .map(({ name }) => name)
    expect(going2({ unreadable: [{ name: 'inc', why: 'it is not JSON', chain: 'chain-of-b' }] })).toEqual(['a', 'c'])
    expect(
      going2({
        loose: [{ ...loose('inc', 99), kind: 'whole', chain: { id: 'chain-of-b', sequence: 3, parent: null } }],
      }),
    ).toEqual(['a', 'c'])
  })

  it('deletes unfinished archives after a day, but keeps a complete, foreign or unrecognizable archive that has no manifest', () => {
    const rest = {
      loose: [
        loose('old', 25),
        loose('new', 23),
        loose('mine', 9999, 'foreign'),
        loose('whole', 99, 'whole'),
        loose('cut', 99, 'unclear'),
      ],
    }
    const made = planPrune(store(four, rest), { keepFull: 9 }, NOW)
    expect(made.loose.map(({ name, action }) => `${action} ${name}`)).toEqual([
      'delete old.tar.gz',
      'keep new.tar.gz',
      'keep mine.tar.gz',
      'keep whole.tar.gz',
      'keep cut.tar.gz',
    ])
    expect(spellCommands(made.loose[3]?.why)).toMatch(
      /^complete, but its backup manifest is missing; kdr backup verify whole --relist/,
    )
  })

  it('keeps an unfinished archive without a manifest if another backup continues it', () => {
    const lost = chain('z', 90, 2).slice(1)
    expect(planPrune(store([...four, ...lost], { loose: [loose('z', 99)] }), { keepFull: 9 }, NOW).loose).toEqual([
      expect.objectContaining({
        action: 'keep',
        why: 'z-1 continues it; it has no backup manifest and is not complete',
      }),
    ])
  })

  it('rejects a missing or invalid retention rule', () => {
    for (const policy of [{}, { keepDays: -1 }, { keepFull: Number.NaN }])
      expect(() => plan(four, policy)).toThrow(KdrError)
  })
})

const anyHoles = fc.record(
  {
    0: fc.constantFrom('all' as const, [[1, 3] as const], [[2, 5] as const], [[1, 2] as const, [4, 6] as const]),
    1: fc.constantFrom([[1, 2] as const], 'all' as const),
  },
  { requiredKeys: [] },
)
const anyChain = fc.record({
  days: fc.integer({ min: 0, max: 100 }),
  length: fc.integer({ min: 1, max: 5 }),
  cluster: fc.constantFrom('c', 'd', null),
  topics: fc.subarray(['orders', 'orders@again', 'payments', 'tmp']),
  holes: fc.option(anyHoles),
  lost: fc.nat(9),
  swapped: fc.nat(9),
  torn: fc.nat(9),
  bad: fc.boolean(),
})
const anyStore = fc.array(anyChain, { maxLength: 7 }).map((chains) =>
  chains.flatMap(({ days, length, cluster, topics, holes, lost, swapped, torn, bad }, at) => {
    const status = bad || holes !== null ? 'incomplete' : 'complete'
    const backups = broken(chain(`f${at}`, days, length, topics, { cluster_id: cluster, status }), torn)
    return backups
      .map((one, link) =>
        link === 0 && holes !== null && one.broken === null ? { ...one, topics: held(topics, holes) } : one,
      )
      .filter((_, link) => link !== lost)
      .map((one, link) =>
        link === swapped
          ? {
              ...one,
              backupManifest: {
                ...one.backupManifest,
                manifest: { ...one.backupManifest.manifest, sha256: 'b'.repeat(64) },
              },
            }
          : one,
      )
  }),
)
const anyPolicy = fc.record({ keepDays: fc.integer({ min: 0, max: 100 }), keepFull: fc.nat(3) })

/**
 * Everything that these backups can restore, computed independently: topics, complete topics, complete partitions,
 * single offsets.
 */
const restorable = (backups: readonly InventoriedBackup[]): ReadonlySet<string> => {
  const found = new Set<string>()
  const lacking = (of: InventoriedBackup, key: string, partition: number, offset: number): boolean => {
    return (
      of.topics
        .get(key)
        ?.missing.get(partition)
        ?.ranges.some(([from, to]) => from <= offset && offset < to) === true
    )
  }
  const walk = (one: InventoriedBackup, before: readonly InventoriedBackup[]): void => {
    if (one.broken !== null) return
    const line = [...before, one]
    const all = line.every(({ backupManifest }) => backupManifest.status === 'complete')
    found.add(`${one.backupManifest.cluster_id}`)
    if (all) found.add(`${one.backupManifest.cluster_id} complete`)
    for (const key of one.topics.keys()) {
      const name = `${one.backupManifest.cluster_id} ${key}`
      found.add(name)
      if (all) found.add(`${name} complete`)
      if (line.every(({ topics }) => topics.get(key)?.missing.size === 0)) found.add(`${name} whole`)
      for (const partition of [0, 1]) {
        if (line.every(({ topics }) => !topics.get(key)?.missing.has(partition)))
          found.add(`${name} ${partition} whole`)
        for (let at = 0; at < 7; at += 1)
          if (!lacking(line[0] as InventoriedBackup, key, partition, at)) found.add(`${name} ${partition} ${at}`)
      }
    }
    for (const child of backups) {
      const { parent } = child.backupManifest.chain
      if (parent?.name === one.backupManifest.name && parent.sha256 === one.backupManifest.manifest.sha256)
        walk(child, line)
    }
  }
  for (const one of backups) if (one.backupManifest.type === 'full') walk(one, [])
  return found
}

it('pruning never deletes a backup that is needed to restore some topic, or that cannot be read, for random stores and retention rules', async () => {
  await fc.assert(
    fc.property(anyStore, anyPolicy, (backups, policy) => {
      const made = plan(backups, policy)
      const deleted = new Set(
        made.chains.filter(({ action }) => action === 'delete').flatMap((each) => each.backups.map(({ name }) => name)),
      )
      const left = backups.filter(({ backupManifest }) => !deleted.has(backupManifest.name))
      expect(restorable(left)).toEqual(restorable(backups))
      for (const { backupManifest } of left)
        if (backupManifest.chain.parent !== null) expect(deleted.has(backupManifest.chain.parent.name)).toBe(false)
      for (const { backupManifest, broken: why } of backups)
        if (why !== null) expect(deleted.has(backupManifest.name)).toBe(false)
      expect(made.chains.flatMap((each) => each.backups).length + made.broken.length).toBe(backups.length)
    }),
    { numRuns: 1000 },
  )
})
