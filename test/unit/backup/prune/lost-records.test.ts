// Which notes hold a backup, and which release it. The notes are written here as a restore or an older kdr would.
import { describe, expect, it } from 'vitest'
import type { ResetNote } from '../../../../src/backup/store/reset-notes.ts'
import { days } from '../../../../src/units.ts'
import { openLosingCluster } from '../../../helpers/losing-cluster.ts'

it('lets only its own name give up an open loss or a suspected topic, and no name an open reset', async () => {
  const { lab, first } = await openLosingCluster()
  lab.cut('orders-0', 6)
  lab.silent.add('users-0')
  await lab.look()
  const why = 'it has records of orders that the cluster has lost, and perhaps of users'
  expect(await lab.findHolds()).toMatchObject([
    { backup: first, why, deferred: ['users', 'orders'], isOpenReset: false },
  ])
  const [{ at, lastSeenAt } = expect.unreachable()] = await lab.readNotes()
  await lab.addNote({ kind: 'closed', lastSeenAt, closes: { at, why: 'explained' } })
  expect(await lab.findHolds()).toMatchObject([{ deferred: ['users'] }])
  lab.silent.clear()
  for (const name of ['payments-0', 'users-0']) lab.cut(name, 0)
  await lab.look()
  expect((await lab.findHolds())[0]).toMatchObject({ backup: first, isOpenReset: true, topics: null })
})

describe('after a restore', () => {
  /** The cluster has two backups, is lost, and is rebuilt under a new id. */
  const openRebuilt = async () => {
    const { lab, first } = await openLosingCluster()
    const firstAt = lab.now
    const second = await lab.save()
    const secondAt = lab.now
    lab.reset('cluster-2').refill()
    const restore = (backedUpAt: number, more: object = {}, note: Partial<ResetNote> = {}) =>
      lab.addNote({
        kind: 'restored',
        formerClusterId: 'cluster-1',
        restore: { backedUpAt, pending: [], ...more },
        ...note,
      })
    return { lab, first, firstAt, second, secondAt, restore }
  }

  it('holds the source of a topic that is left for later, until a restore into that cluster has it', async () => {
    const { lab, second, secondAt, restore } = await openRebuilt()
    await restore(secondAt, { pending: ['users'] })
    await restore(secondAt, {}, { clusterId: 'staging' })
    await lab.save()
    expect(await lab.findHolds()).toMatchObject([
      { backup: second, topics: [], deferred: ['users'], isOpenReset: false },
    ])
    await restore(secondAt)
    await lab.save()
    expect(await lab.listHeld()).toEqual([])
  })

  it('holds the source of a topic that lacks records, whatever --forget-topic says', async () => {
    const { lab, second, secondAt, restore } = await openRebuilt()
    await restore(secondAt, {}, { lacking: ['users'] })
    expect(await lab.listHeld()).toEqual([])
    await lab.save()
    expect(await lab.findHolds()).toMatchObject([{ backup: second, topics: null }])
  })

  it.each(['found', 'unsearched'])('holds a newer backup (%s), until that is restored and saved', async (search) => {
    const { lab, firstAt, second, secondAt, restore } = await openRebuilt()
    await restore(firstAt, search === 'found' ? { newer: { backup: second, at: secondAt } } : { unsearched: true }, {
      lastSeenAt: secondAt,
    })
    await restore(secondAt, {}, { clusterId: 'staging' })
    await lab.save()
    expect(await lab.listHeld()).toEqual([second])
    await restore(secondAt)
    expect(await lab.listHeld()).toEqual([second])
    await lab.save()
    expect(await lab.listHeld()).toEqual([])
  })

  it('holds the merged archive that has replaced a newer backup', async () => {
    const { lab } = await openLosingCluster()
    const backedUpAt = lab.now
    let backup = ''
    for (const count of [1, 2, 3]) {
      lab.write('orders-0', count)
      backup = await lab.save('auto')
    }
    const newer = { backup, at: lab.now }
    lab.now += days(2)
    const merged = await lab.merge()
    await lab.addNote({ kind: 'restored', restore: { backedUpAt, pending: [], newer } })
    expect(await lab.listHeld()).toContain(merged.at(-1)?.name)
  })

  it('holds its source beside the backup of another loss', async () => {
    const { lab, first } = await openLosingCluster()
    const second = await lab.save()
    await lab.addNote({ kind: 'noticed', lastSeenAt: lab.now })
    await lab.addNote({ kind: 'loaded', source: first })
    expect(await lab.listHeld()).toEqual([first, second])
  })

  it('holds its source until the next backup, also if --forget-topic could end another hold of it', async () => {
    const { lab, first } = await openLosingCluster()
    lab.cut('orders-0', 6)
    await lab.look()
    await lab.addNote({ kind: 'loaded', source: first })
    expect(await lab.findHolds()).toMatchObject([{ topics: [{ topic: 'orders' }] }, { backup: first, topics: null }])
  })

  it('holds the last copy of a restored topic that is deleted before its backup', async () => {
    const { lab, second, secondAt, restore } = await openRebuilt()
    await restore(secondAt)
    lab.cluster.topics.delete('users')
    await lab.save()
    expect(await lab.findHolds()).toMatchObject([{ backup: second, topics: [{ topic: 'users' }] }])
  })

  it('holds the last copy of returned records whose topic is deleted before its backup', async () => {
    const { lab, first } = await openLosingCluster()
    const returnDisk = lab.cut('orders-0', 6)
    await lab.look()
    returnDisk()
    await lab.look()
    lab.cluster.topics.delete('orders')
    await lab.save()
    expect(await lab.findHolds()).toMatchObject([{ backup: first, topics: [{ topic: 'orders' }] }])
  })

  it.each<[string, 'first' | 'second', Partial<ResetNote>, boolean]>([
    ['the same state', 'second', {}, false],
    ['an older state', 'first', {}, true],
    ['another cluster', 'second', { formerClusterId: 'other' }, true],
    ['the same state, but earlier', 'second', { at: 1 }, true],
    ['some topics', 'second', { kind: 'loaded' }, true],
  ])('lets a second rebuild of %s save the first one, or not', async (_, state, note, isHeld) => {
    const { lab, firstAt, second, secondAt, restore } = await openRebuilt()
    await lab.save()
    await restore(secondAt)
    lab.reset('cluster-3').refill()
    await restore(state === 'first' ? firstAt : secondAt, {}, note)
    await lab.save()
    expect((await lab.listHeld()).includes(second)).toBe(isHeld)
  })

  it('holds the backup from before a reset until one of the returned cluster has every topic', async () => {
    const { lab, first } = await openLosingCluster()
    const { returnDisks } = lab.reset('cluster-2')
    await lab.look()
    returnDisks()
    await lab.look()
    expect([await lab.listNoteKinds(), await lab.listHeld()]).toEqual([['noticed', 'closed: restored'], [first]])
    await lab.save()
    expect(await lab.listHeld()).toEqual([])
  })
})

it.each([
  ['a note', 'orders', true],
  ['a reset', 'orders', true],
  ['a note', 'users', false],
])(
  'after %s of a loss in orders, holds the last complete copy of %s, which the held backup could not read: %s',
  async (evidence, topic, isHeld) => {
    const { lab } = await openLosingCluster()
    const whole = await lab.save()
    await lab.save('full', { chainId: 'saved-1' })
    const { clusterId } = lab.cluster
    lab.cluster.clusterId = 'other'
    await lab.save()
    lab.cluster.clusterId = clusterId
    lab.getLog(`${topic}-0`).error = 'TOPIC_AUTHORIZATION_FAILED'
    await lab.save()
    const withGap = await lab.save()
    lab.getLog(`${topic}-0`).error = null
    if (evidence === 'a reset') lab.reset()
    else lab.cut('orders-0', 6)
    await lab.look()
    await lab.save()
    expect(await lab.listHeld()).toEqual(isHeld ? [whole, withGap] : [withGap])
  },
)

describe('a loss that only two backups show', () => {
  const truncation = (backup: string, name = 'orders') => ({
    ...{ backup, filled: 3 },
    topics: [{ name, id: null, lost: 1, partitions: [0], isEmptied: false }],
  })

  it.each<[string, (first: string, at: number) => Pick<ResetNote, 'kind'> & Partial<ResetNote>, boolean]>([
    ['a note of it', (first, at) => ({ kind: 'truncated', lastSeenAt: at, truncation: truncation(first) }), false],
    [
      'a note of another topic',
      (first, at) => ({ kind: 'truncated', lastSeenAt: at, truncation: truncation(first, 'users') }),
      true,
    ],
    [
      'a note of an earlier loss',
      (first, at) => ({ kind: 'truncated', lastSeenAt: at - 1, truncation: truncation(first) }),
      true,
    ],
    [
      'a note of another cluster',
      (first, at) => ({ kind: 'truncated', lastSeenAt: at, truncation: truncation(first), clusterId: 'other' }),
      true,
    ],
    ['a restore of the longer log', (_, at) => ({ kind: 'restored', restore: { backedUpAt: at, pending: [] } }), false],
    [
      'a restore of an earlier log',
      (_, at) => ({ kind: 'restored', restore: { backedUpAt: at - 1, pending: [] } }),
      true,
    ],
    [
      'a restore of the shorter log',
      (_, at) => ({ kind: 'restored', restore: { backedUpAt: at + 120_000, pending: [] } }),
      true,
    ],
    ['a restore that lacks records', (_, at) => ({ kind: 'restored', lastSeenAt: at, lacking: ['orders'] }), true],
    ['a note of its ids', (_, at) => ({ kind: 'seen', lastSeenAt: at }), true],
  ])('is held by both, or not, after %s', async (_, toNote, isHeld) => {
    const { lab, first } = await openLosingCluster()
    const note = toNote(first, lab.now)
    lab.cut('orders-0', 6)
    const second = await lab.save()
    await lab.addNote(note)
    const holds = await lab.findHolds()
    expect(holds.some(({ backup, why }) => backup === second && String(why).startsWith('it shows'))).toBe(isHeld)
  })
})

describe('a loss that an older kdr has ended', () => {
  const openEnded = async () => {
    const { lab, first } = await openLosingCluster()
    const returnDisk = lab.cut('orders-0', 9)
    await lab.look()
    await lab.save()
    const [loss = expect.unreachable()] = await lab.readNotes()
    const close = (why: 'restored' | 'explained' | 'accepted', { at, lastSeenAt } = loss) =>
      lab.addNote({ kind: 'closed', lastSeenAt, topics: [], closes: { at, why } })
    return { lab, first, loss, returnDisk, close }
  }

  it('is held while the next complete backup of that cluster has a log that is too short', async () => {
    const { lab, first, loss, close } = await openEnded()
    await close('explained')
    await close('restored', { ...loss, at: 1 })
    await close('restored', { ...loss, lastSeenAt: 1 })
    await lab.save()
    await close('restored')
    const { clusterId } = lab.cluster
    lab.cluster.clusterId = 'other'
    await lab.save()
    lab.cluster.clusterId = clusterId
    lab.getLog('users-0').error = 'TOPIC_AUTHORIZATION_FAILED'
    await lab.save()
    lab.getLog('users-0').error = null
    const next = await lab.save()
    const topics = [{ topic: 'orders', id: lab.listTopics()[0]?.id }]
    expect(await lab.findHolds()).toMatchObject([
      { backup: first, topics },
      { backup: next, topics },
    ])
    await close('accepted')
    expect(await lab.listHeld()).toEqual([])
  })

  it.each(['is whole', 'has a new id'])('is released if the log %s', async (state) => {
    const { lab, returnDisk, close } = await openEnded()
    if (state === 'is whole') returnDisk()
    else lab.create('orders', 5, 5)
    await close('restored')
    await lab.save()
    expect(await lab.listHeld()).toEqual([])
  })
})
