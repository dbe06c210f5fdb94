// An earlier note, a returned disk or a load must not hide another loss of the same log.
import { expect, it } from 'vitest'
import type { ResetNote } from '../../../../src/backup/store/reset-notes.ts'
import { type LosingCluster, openLosingCluster } from '../../../helpers/losing-cluster.ts'

const countLost = async (lab: LosingCluster) => (await lab.look()).smallLoss?.records

/** Notes that orders-0 has lost 4 records since the time `lastSeenAt`. Returns the action that closes this note. */
const noteLoss = async (lab: LosingCluster, backup: string, lastSeenAt: number, more: Partial<ResetNote> = {}) => {
  const id = lab.listTopics()[0]?.id ?? null
  const topic = { name: 'orders', id, lost: 4, partitions: [0], lostOffsets: [4], isEmptied: false }
  const truncation = { backup, filled: 3, topics: [{ ...topic, isExact: true as const }] }
  await lab.addNote({ kind: 'truncated', lastSeenAt, truncation, ...more })
  const at = lab.now
  return (why: 'restored' | 'accepted') => lab.addNote({ kind: 'closed', lastSeenAt, closes: { at, why }, ...more })
}

it.each([
  ['restored', 'after', undefined],
  ['restored', 'before', 2],
  ['accepted', 'after', 2],
] as const)(
  'takes a cut for the return of old disks, or not, if a loss was %s %s the backup',
  async (why, when, lost) => {
    const { lab, first } = await openLosingCluster()
    const close = await noteLoss(lab, first, lab.now)
    if (when === 'before') await close(why)
    await lab.save()
    if (when === 'after') await close(why)
    lab.cut('orders-0', 8)
    expect(await countLost(lab)).toBe(lost)
  },
)

it('reports a loss after the end of one against the same backup', async () => {
  const { lab, first } = await openLosingCluster()
  await (await noteLoss(lab, first, lab.now))('restored')
  lab.cut('orders-0', 8)
  expect(await countLost(lab)).toBe(2)
})

it('reports a loss that another cluster has accepted', async () => {
  const { lab, first } = await openLosingCluster()
  await (await noteLoss(lab, first, lab.now, { clusterId: 'staging' }))('accepted')
  lab.cut('orders-0', 6)
  expect(await countLost(lab)).toBe(4)
})

it('reports other records in a log whose larger cut was accepted', async () => {
  const { lab, first } = await openLosingCluster()
  await (await noteLoss(lab, first, lab.now))('accepted')
  lab.cut('orders-0', 8, 'rollback')
  lab.write('orders-0', 2)
  expect(await countLost(lab)).toBe(2)
})

const load = (lab: LosingCluster, backup: string, records: number) =>
  lab.look('restore', { loaded: { backup, partitions: [{ target: 'users', partition: 0, base: 0n, records }] } })

it('reports what a load has left out of the last backup', async () => {
  const { lab, first } = await openLosingCluster()
  lab.cut('users-0', 6)
  expect((await load(lab, first, 6)).smallLoss?.records).toBe(4)
})

it.each([0, 12])('keeps reporting a loaded log that was cut to %i records', async (kept) => {
  const { lab, first } = await openLosingCluster()
  await lab.addNote({ kind: 'accepted', clusterId: 'staging', formerClusterId: 'staging' })
  lab.write('users-0', 5)
  await load(lab, first, 15)
  lab.cut('users-0', kept)
  expect([await countLost(lab), await countLost(lab)]).toEqual([15 - kept, 15 - kept])
})

it.each(['check', 'backup'] as const)(
  'reports a second cut of a log whose return kdr has seen in a %s',
  async (occasion) => {
    const { lab } = await openLosingCluster()
    const returnDisk = lab.cut('orders-0', 6)
    await lab.look()
    returnDisk()
    await lab.save()
    if (occasion === 'backup') lab.silent.add('users-0')
    await lab.look(occasion)
    lab.silent.clear()
    lab.cut('orders-0', 8)
    expect(await countLost(lab)).toBe(2)
  },
)

it('gives only a minimum for a log that its backup could not read to its end', async () => {
  const { lab } = await openLosingCluster()
  lab.getLog('orders-0').error = 'TOPIC_AUTHORIZATION_FAILED'
  await lab.save()
  lab.getLog('orders-0').error = null
  lab.cut('orders-0', 6)
  expect((await lab.look()).smallLoss).toMatchObject({ records: 4, isMinimum: true })
})

it('ends no reset of another cluster by a restore into this one', async () => {
  const { lab } = await openLosingCluster()
  const backedUpAt = lab.now
  await lab.addNote({ kind: 'noticed', lastSeenAt: backedUpAt, clusterId: 'staging', formerClusterId: 'other' })
  await lab.addNote({ kind: 'restored', restore: { backedUpAt, pending: [] } })
  await lab.look()
  expect(await lab.listNoteKinds()).toEqual(['noticed', 'restored'])
})

it('notes a reset beside the open one of another cluster', async () => {
  const { lab, first } = await openLosingCluster()
  await lab.addNote({ kind: 'noticed', clusterId: 'staging', formerClusterId: 'other' })
  lab.reset()
  await lab.look()
  expect(await lab.listHeld()).toEqual([first])
})

it('suspects a log without a known epoch that it cannot compare, after other records in another', async () => {
  const { lab } = await openLosingCluster()
  lab.cut('orders-0', 6, 'rollback')
  lab.write('orders-0', 4)
  const { endOfEpoch } = lab.kafka
  const endOffset = { known: false, why: 'no such epoch', by: 'test' } as const
  lab.kafka.endOfEpoch = async (rows) =>
    (await endOfEpoch(rows)).map((one) => (one.topic === 'users' ? { ...one, endOffset } : one))
  expect((await lab.look()).smallLoss?.suspected).toEqual(['users'])
})

it('reports a loss in a topic that has got its first id since the backup', async () => {
  const { lab } = await openLosingCluster()
  const topic = lab.cluster.topics.get('orders') ?? expect.unreachable()
  const { id } = topic
  Object.assign(topic, { id: null })
  await lab.save()
  topic.id = id
  for (const name of ['orders-0', 'orders-1', 'users-0']) lab.cut(name, 0)
  expect((await lab.look()).reset?.topics).toEqual(['orders', 'users'])
})
