// Which notes end a loss and so release its backup to the prune, and which backup that is.
import { describe, expect, it } from 'vitest'
import type { BackupManifest } from '../../../../src/backup/format/manifest.ts'
import type { EarlierState } from '../../../../src/backup/history/cluster-states.ts'
import {
  findBackupBeforeTruncation,
  findNotedBackup,
  hasFormerIds,
  isReset,
  judgeNotedLoss,
  listLossBackups,
  listNotedLosses,
} from '../../../../src/backup/history/noted-losses.ts'
import {
  hasOpenNote,
  listSettlingNotes,
  selectClusterNotes,
  selectRestoreNotes,
} from '../../../../src/backup/history/notes.ts'
import type { ResetNote, ShrunkenTopic } from '../../../../src/backup/store/reset-notes.ts'
import { formatInstant } from '../../../../src/units.ts'

const IDS = { by: 'test', formerClusterId: 'old', clusterId: 'new', topics: [] }
const LOSS: ResetNote = { ...IDS, kind: 'noticed', at: 20_000, lastSeenAt: 10_000 }
const restoreOf = (backedUpAt: number, ...pending: string[]) => ({ restore: { backedUpAt, pending } })
const RESTORE: ResetNote = { ...IDS, kind: 'restored', at: 30_000, lastSeenAt: 30_000, ...restoreOf(10_000) }
const close = ({ at, lastSeenAt }: ResetNote, why: 'restored' | 'accepted' | 'explained'): ResetNote => ({
  ...IDS,
  kind: 'closed',
  at: 40_000,
  lastSeenAt,
  closes: { at, why },
})

/** Each topic had 10 records, of which so many are gone. With null, its note is too old to say. */
const truncate = (filled: number, ...gone: (number | null)[]): ResetNote => {
  const topics = gone.map(
    (count): ShrunkenTopic => ({
      ...{ name: 'orders', id: 'id', lost: 1, partitions: [0], isEmptied: false },
      ...(count !== null && { records: { had: 10, gone: count } }),
    }),
  )
  return { ...LOSS, kind: 'truncated', truncation: { backup: 'first', filled, topics } }
}

describe('the end of a loss', () => {
  it.each<[string, Partial<ResetNote>, string]>([
    ['of everything', {}, 'restored'],
    ['that lacks records', { lacking: ['orders'] }, 'explained'],
    ['that leaves a topic for later', restoreOf(10_000, 'orders'), 'explained'],
    ['of an older backup', restoreOf(9000), 'explained'],
    ['up to an earlier time', { restore: { backedUpAt: 10_000, until: 9000, pending: [] } }, 'explained'],
    ['of a backup from after the loss', restoreOf(25_000), 'open'],
    ['into another cluster', { clusterId: 'staging' }, 'open'],
    ['from before the loss', { at: 15_000, lastSeenAt: 15_000 }, 'open'],
  ])('judges a restore %s', (_, change, state) => {
    expect(judgeNotedLoss(LOSS, [LOSS, { ...RESTORE, ...change }], 10_000)).toBe(state)
  })

  it.each(['restored', 'accepted', 'explained'] as const)('is %s only by the closing note of this very loss', (why) => {
    expect(judgeNotedLoss(LOSS, [close(LOSS, why)])).toBe(why)
    for (const other of [{ at: 21_000 }, { lastSeenAt: 9000 }])
      expect(judgeNotedLoss(LOSS, [LOSS, close({ ...LOSS, ...other }, why)])).toBe('open')
  })

  it('is accepted by the acceptance of the reset', () => {
    expect(judgeNotedLoss(LOSS, [{ ...LOSS, kind: 'accepted' }])).toBe('accepted')
  })

  it("counts a restore into another cluster only if that has taken this one's place", () => {
    const judge = (formerClusterId: string) =>
      judgeNotedLoss(LOSS, [
        { ...LOSS, formerClusterId, clusterId: 'third' },
        { ...RESTORE, clusterId: 'third' },
      ])
    expect([judge('old'), judge('unrelated')]).toEqual(['restored', 'open'])
  })

  it('waits for a topic that a restore has left for later only if that has lost records', () => {
    const judge = (topic: string) => judgeNotedLoss(truncate(1, 1), [{ ...RESTORE, ...restoreOf(10_000, topic) }])
    expect([judge('orders'), judge('other')]).toEqual(['explained', 'restored'])
  })

  it('needs a settling note from after the state, and a restore of no later backup', () => {
    expect(listSettlingNotes([{ ...RESTORE, lastSeenAt: 9999 }], 10_000)).toEqual([])
    expect(hasOpenNote([LOSS, { ...RESTORE, ...restoreOf(10_001) }])).toBe(true)
    expect([hasOpenNote([LOSS, RESTORE]), hasOpenNote([truncate(1, 1)])]).toEqual([false, false])
  })

  it('counts a restore for a cluster only while one of its topics exists', () => {
    const topics = [{ name: 'orders', id: 'id' }]
    const restore = { ...RESTORE, topics }
    const notes = [LOSS, restore, { ...LOSS, clusterId: 'staging' }]
    expect(selectClusterNotes(notes, { clusterId: 'new', topics: [{ name: 'orders', id: 'newer' }] })).toEqual([LOSS])
    expect(selectRestoreNotes(notes, { clusterId: 'new', topics })).toEqual([restore])
  })

  it('sees the old disks only in the former cluster id without the new topics', () => {
    const topics = [{ name: 'orders', id: 'id' }]
    const [note, present] = [
      { ...LOSS, topics },
      { clusterId: 'old', topics: [{ name: 'orders', id: 'former' }] },
    ]
    expect(hasFormerIds(note, present)).toBe(true)
    expect(hasFormerIds(note, { ...present, clusterId: 'third' })).toBe(false)
    expect(hasFormerIds({ ...note, clusterId: 'old' }, { ...present, topics })).toBe(false)
    expect(hasFormerIds({ ...note, kind: 'truncated' }, present)).toBe(false)
  })
})

it.each([
  ['new ids', LOSS, true],
  ['most records of most topics', truncate(3, 6, 6), true],
  ['half the records', truncate(1, 5), false],
  ['half the topics', truncate(2, 10), false],
  ['an unknown share, in an older note', truncate(1, null), true],
])('decides whether a loss is a reset: %s', (_, note, expected) => {
  expect(isReset(note)).toBe(expected)
})

describe('the backup with the lost records', () => {
  const makeBackup = (name: string, at: number, clusterId = 'old') =>
    ({
      name,
      date: formatInstant(at),
      cluster_id: clusterId,
      type: 'full',
      topics: 1,
      chain: { id: name, sequence: 0, parent: null },
      manifest: { sha256: name },
    }) as BackupManifest
  const BACKUPS = [
    makeBackup('first', 5000),
    makeBackup('last', 10_000),
    makeBackup('foreign', 10_000, 'staging'),
    makeBackup('later', 11_000),
  ]
  const LOAD: ResetNote = { ...IDS, kind: 'loaded', at: 10_000, lastSeenAt: 10_000, source: 'later' }

  it.each([
    ['the last one of its cluster before a reset', LOSS, 'last'],
    ['the one that a truncation names', truncate(1, 1), 'first'],
    ['the one that a restore has used', { ...RESTORE, ...restoreOf(5000) }, 'first'],
    ['the source of a load', LOAD, 'later'],
  ])('is %s', (_, note, name) => {
    expect(findNotedBackup(BACKUPS, note)?.name).toBe(name)
  })

  it('is listed until its loss is accepted or restored', () => {
    const list = (...notes: ResetNote[]) => listNotedLosses(notes, BACKUPS).map(({ state }) => state)
    for (const loss of [LOSS, truncate(1, 1), { ...RESTORE, at: 35_000, lacking: ['orders'] }]) {
      expect(list(loss)).toHaveLength(1)
      expect(list(loss, close(loss, 'explained'))).toEqual(['explained'])
      expect([list(loss, close(loss, 'accepted')), list(loss, close(loss, 'restored'))]).toEqual([[], []])
    }
    expect([list(LOAD), list({ ...LOSS, lastSeenAt: 1 })]).toEqual([[], []])
  })

  it('comes with all sources of the load that the loss has hit', () => {
    const [loss = expect.unreachable()] = listNotedLosses([truncate(1, 1)], BACKUPS)
    const notes = [
      { ...LOAD, at: 1 },
      { ...LOAD, kind: 'copied' as const },
      { ...LOAD, otherSources: ['last'] },
    ]
    expect(listLossBackups(loss, notes, BACKUPS)).toEqual(['first', 'later', 'last'])
  })

  it('is the one before an open truncation of most logs, for a later state of that cluster', () => {
    const find = (notes: ResetNote[], state = {}) =>
      findBackupBeforeTruncation(notes, BACKUPS, { clusterId: 'new', takenAt: 11_000, ...state } as EarlierState)?.name
    const reset = truncate(1, 10)
    expect(find([LOSS, reset])).toBe('first')
    for (const state of [{ clusterId: 'old' }, { takenAt: 10_000 }]) expect(find([reset], state)).toBeUndefined()
    for (const notes of [[truncate(1, 1)], [reset, close(reset, 'explained')]]) expect(find(notes)).toBeUndefined()
  })
})
