// Resets that give the topics new ids: when kdr reports them, what ends them, and which backup it holds until then.
import { expect, it } from 'vitest'
import { KdrError } from '../../../../src/errors.ts'
import { known } from '../../../../src/model/known.ts'
import { formatInstant } from '../../../../src/units.ts'
import { LosingCluster, openLosingCluster } from '../../../helpers/losing-cluster.ts'

const ALL = ['orders', 'payments', 'users']

const openReset = async (clusterId?: string) => {
  const { lab, first } = await openLosingCluster()
  const backedUpAt = lab.now
  const undo = lab.reset(clusterId)
  await lab.look()
  return { lab, first, backedUpAt, ...undo }
}

const isOpen = async (lab: LosingCluster, ...how: Parameters<LosingCluster['look']>) =>
  (await lab.look(...how)).reset !== null

const addRestore = (
  lab: LosingCluster,
  backedUpAt: number,
  options: object = {},
  report: object = {},
  where?: 'local',
) => {
  const partitions = lab.listTopics().map(({ name, id }) => ({ topic: name, topicId: id }))
  const target = { partitions, backedUpAt: formatInstant(backedUpAt), ...report }
  const step = { key: 'report-restore', step: 'report-restore', effect: 'read', detail: '', seconds: 0, proves: null }
  const started = { scenario: 'restore-backup', options: { what: 'all', topics: [], topicPrefix: null, ...options } }
  lab.addRun(started, [{ type: 'step.settled', ...step, target }], where)
}

it.each([undefined, 'cluster-2'])('reports and notes a reset once, until it is accepted (%s)', async (clusterId) => {
  const { lab, first } = await openReset(clusterId)
  lab.write('orders-0', 3)
  const formerClusterId = clusterId === undefined ? null : 'cluster-1'
  expect((await lab.look()).reset).toEqual({
    ...{ source: `backup ${first}`, name: first, backup: first, formerClusterId, topics: ALL },
    ...{ hasTopics: true, isInPair: false, records: 40, newRecords: 3 },
  })
  expect([await lab.listNoteKinds(), await lab.findHolds()]).toMatchObject([
    ['noticed'],
    [{ backup: first, isOpenReset: true }],
  ])
  await lab.look('acceptance')
  expect([await isOpen(lab), await lab.listHeld()]).toEqual([false, []])
})

it('notes a second reset beside an open one', async () => {
  const { lab, first } = await openReset()
  lab.write('orders-0', 3)
  const second = await lab.save()
  lab.reset()
  await lab.look()
  expect(await lab.listHeld()).toEqual([first, second])
})

it.each<
  [string, { address?: string; shared?: true; named?: true; topic?: true; started?: [number | null, string?] }, boolean]
>([
  ['the same address and other topics', { topic: true }, true],
  ['the same address in a shared store', { shared: true, started: [null] }, true],
  ['the same address in a shared store, and an older broker', { shared: true, started: [0] }, false],
  ['another address in a shared store', { address: 'two:9092', shared: true }, false],
  ['another address and the old topics', { address: 'two:9092', started: [Number.MAX_SAFE_INTEGER] }, true],
  ['another address and an older controller', { address: 'two:9092', started: [0, 'controller'] }, true],
  ['another address and an older broker', { address: 'two:9092', started: [0] }, false],
  ['another address and other topics', { address: 'two:9092', topic: true }, false],
  ['another address and a store from a flag', { address: 'two:9092', named: true }, false],
])(
  'takes a new cluster for the old one, or not, with %s',
  async (_, { address, shared, named, topic, started }, expected) => {
    const { lab } = await openLosingCluster()
    lab.reset('cluster-2')
    if (address) lab.cluster.endpoint = address
    if (topic) lab.create('other', 1)
    const ports = { isStoreShared: () => shared === true, stores: { isNamed: named === true } }
    if (started) lab.nodes.push({ startedAt: known(started[0], 'test'), roles: [started[1] ?? 'broker'] })
    expect(await isOpen(lab, 'check', {}, {}, ports)).toBe(expected)
  },
)

it('ends a reset only when every topic has its records, and releases the backup only after the next one', async () => {
  const { lab, first, refill } = await openReset()
  refill('orders', 'payments')
  expect(await isOpen(lab)).toBe(true)
  lab.cluster.topics.delete('users')
  expect(await isOpen(lab)).toBe(true)
  lab.create('users', 0)
  refill('users')
  expect([await isOpen(lab), await lab.listHeld()]).toEqual([false, [first]])
  await lab.save()
  expect(await lab.listHeld()).toEqual([])
})

it('keeps a reset open while the records cannot be compared, or a setting is missing', async () => {
  const { lab } = await openLosingCluster()
  const { brokerSettings } = lab.cluster.backup
  const settings = [{ broker: null, configs: { 'log.retention.ms': '1' } }]
  Object.assign(lab.cluster.backup, { brokerSettings: async () => known(settings, 'test') })
  await lab.save()
  lab.reset().refill()
  const { offsets } = lab.kafka
  for (const error of [new KdrError('no answer', { code: 'no-leader' }), new Error('a fault')]) {
    lab.kafka.offsets = () => Promise.reject(error)
    expect(await isOpen(lab)).toBe(true)
  }
  lab.kafka.offsets = offsets
  Object.assign(lab.cluster.backup, { brokerSettings })
  expect((await lab.look()).reset?.lacks).toContain('the cluster lacks')
})

it('holds the backup of a topic whose records have expired unseen, until a restore has filled it again', async () => {
  const { lab, first, refill } = await openReset()
  refill()
  lab.getLog('users-0').logStart = 10n
  expect(await isOpen(lab)).toBe(false)
  await lab.save()
  await lab.look('restore')
  expect([(await lab.readNotes()).at(-1)?.lacking, await lab.listHeld()]).toEqual([['users'], [first]])
  lab.create('users', 0)
  await lab.look('restore')
  expect(await lab.listNoteKinds()).toEqual(['noticed', 'restored'])
  refill('users')
  await lab.look('restore')
  expect(await lab.listNoteKinds()).toEqual(['noticed', 'restored', 'closed: restored'])
})

it.each<[string, object, number, string[] | undefined]>([
  ['everything', {}, 0, undefined],
  ['an earlier time', { toTime: 1 }, 0, ALL],
  ['an older backup', {}, -1000, ALL],
  ['all but one topic', { excludeTopics: ['other'] }, 0, ALL],
  ['a backup with gaps', { allowGaps: true }, 0, ALL],
])('says what is lacking after a journalled restore of %s', async (_, options, shift, lacking) => {
  const { lab, backedUpAt, refill } = await openReset()
  refill()
  // A verified restore counts although its records have expired since.
  lab.getLog('users-0').logStart = 10n
  addRestore(lab, backedUpAt + shift, options)
  const restoredAt = lab.now
  expect(await isOpen(lab)).toBe(false)
  const note = (await lab.readNotes()).at(-1)
  expect([note?.kind, note?.restoredAt, note?.lacking]).toEqual(['restored', restoredAt, lacking])
})

it('believes a journal only for the logs that have their records, and notes nothing while one is unread', async () => {
  const { lab, backedUpAt, refill } = await openReset()
  refill('orders', 'payments')
  addRestore(lab, backedUpAt)
  lab.silent.add('orders-1')
  expect([await isOpen(lab), await lab.listNoteKinds()]).toEqual([false, ['noticed']])
  lab.silent.clear()
  lab.loading.add('users')
  expect([await isOpen(lab), await lab.listNoteKinds()]).toEqual([false, ['noticed']])
  lab.loading.clear()
  await lab.look()
  expect((await lab.readNotes()).at(-1)?.lacking).toEqual(['users'])
})

it('counts no restore of a later backup, into other topics, or without ids from before the reset', async () => {
  const { lab, backedUpAt } = await openReset()
  const withIds = (topicId: string | null) => ({ partitions: [{ topic: 'orders', topicId }] })
  addRestore(lab, backedUpAt + 1000)
  addRestore(lab, backedUpAt, {}, withIds('another'))
  const { now } = lab
  lab.now = backedUpAt - 120_000
  addRestore(lab, lab.now, {}, withIds(null))
  lab.now = now
  expect(await isOpen(lab)).toBe(true)
  addRestore(lab, backedUpAt, {}, withIds(null), 'local')
  expect([await isOpen(lab, 'check', {}, { name: 'other' }), await isOpen(lab)]).toEqual([true, false])
})

it('ends the alarm after a failback of its own pair to this cluster', async () => {
  const { lab, first, backedUpAt } = await openReset()
  const isOpenIn = (primary: string) =>
    isOpen(lab, 'check', {}, {}, { findPair: async () => ({ name: 'pair', primary: { cluster: primary } }) })
  const { now } = lab
  lab.now = backedUpAt - 120_000
  lab.addRun({ scenario: 'failback', cluster: 'pair' }, [])
  lab.now = now
  lab.addRun({ scenario: 'failback', cluster: 'other pair' }, [])
  lab.addRun({ scenario: 'failover', cluster: 'pair' }, [])
  expect(await isOpenIn('lab')).toBe(true)
  lab.addRun({ scenario: 'failback', cluster: 'pair' }, [])
  expect([await isOpenIn('other'), await isOpenIn('lab'), await lab.listHeld()]).toEqual([true, false, [first]])
})

it('ends a reset on the old disks only once kdr has read every log, and notes what they lack', async () => {
  const { lab, first, returnDisks } = await openReset()
  lab.write('orders-0', 3)
  await lab.save()
  returnDisks()
  lab.silent.add('users-0')
  await lab.look()
  expect(await lab.listNoteKinds()).not.toContain('closed: restored')
  lab.silent.clear()
  lab.cut('users-0', 6)
  expect((await lab.look()).smallLoss).toMatchObject({ backup: first, records: 4 })
  expect(await lab.listNoteKinds()).toContain('closed: restored')
})

it('ends a reset by the note of a restore that a wrong clock has dated before it, but not in another cluster', async () => {
  const { lab, backedUpAt, refill } = await openReset()
  await lab.addNote({ kind: 'noticed', lastSeenAt: backedUpAt, clusterId: 'staging', formerClusterId: 'other' })
  refill()
  await lab.addNote({ kind: 'restored', at: backedUpAt + 1, restore: { backedUpAt, pending: [] } })
  await lab.look()
  expect(await lab.listNoteKinds()).toEqual(['restored', 'noticed', 'noticed', 'closed: restored'])
})

it('explains a truncation only by a restore after it', async () => {
  const { lab } = await openLosingCluster()
  const backedUpAt = lab.now
  addRestore(lab, backedUpAt)
  lab.cut('orders-0', 6)
  expect((await lab.look()).smallLoss).not.toBeNull()
  addRestore(lab, backedUpAt)
  await lab.look()
  expect(await lab.listNoteKinds()).toEqual(['truncated', 'closed: explained'])
})

it.each(['has a backup of its own', 'runs in containers'])(
  'reports a reset at a new address if the cluster %s',
  async (how) => {
    const { lab } = await openLosingCluster()
    if (how === 'runs in containers') lab.cluster.endpoint = '0123456789ab:9092'
    await lab.save()
    lab.reset('cluster-2')
    lab.cluster.endpoint = 'two:9092'
    if (how === 'runs in containers') lab.create('other', 1)
    else await lab.save()
    const platform = { kind: how === 'runs in containers' ? 'docker' : 'process' }
    expect(await isOpen(lab, 'check', {}, { settings: { bootstrap: [], platform } })).toBe(true)
  },
)

it('keeps a reset open while an empty topic is missing, and after a failback that has brought no topic', async () => {
  const { lab } = await openLosingCluster()
  lab.create('empty', 0)
  await lab.save()
  lab.reset().refill()
  lab.cluster.topics.delete('empty')
  expect(await isOpen(lab)).toBe(true)
  for (const name of ALL) lab.cluster.topics.delete(name)
  lab.addRun({ scenario: 'failback', cluster: 'pair' }, [])
  const findPair = async () => ({ name: 'pair', primary: { cluster: 'lab' } })
  expect((await lab.look('check', {}, {}, { findPair })).reset).toMatchObject({ hasTopics: false, isInPair: true })
})

it('notes the ids beside a backup of single topics once, and none after a reset or a whole backup', async () => {
  const lab = new LosingCluster()
  await lab.save('full', { chainId: 'partial' })
  await lab.look('backup')
  lab.create('other', 1)
  for (const occasion of ['check', 'backup', 'backup'] as const) await lab.look(occasion)
  expect(await lab.readNotes()).toMatchObject([{ kind: 'seen', topics: [{ name: 'other' }] }])
  lab.reset()
  expect([await isOpen(lab, 'backup'), await isOpen(lab)]).toEqual([true, true])

  const whole = (await openLosingCluster()).lab
  whole.create('other', 1)
  await whole.look('backup')
  expect(await whole.readNotes()).toEqual([])
})

it('notes only real ids beside a backup of single topics, whatever other notes and clusters the store has', async () => {
  const lab = new LosingCluster()
  await lab.look('backup')
  await lab.save('full', { chainId: 'partial' })
  await lab.addNote({ kind: 'seen', topics: [{ name: 'deleted', id: 'deleted' }] })
  const { clusterId } = lab.cluster
  lab.cluster.clusterId = 'staging'
  await lab.save()
  lab.cluster.clusterId = clusterId
  lab.create('other', 1)
  Object.assign(lab.cluster.topic('unnumbered'), { id: null })
  await lab.addNote({ kind: 'copied' })
  await lab.look('backup')
  expect((await lab.readNotes()).slice(2)).toMatchObject([{ kind: 'seen', topics: [{ name: 'other' }] }])
})

it('releases the source of a short restore only after a further restore', async () => {
  const { lab, first } = await openLosingCluster()
  const topics = lab.listTopics().map((topic) => (topic.name === 'users' ? { ...topic, id: 'short' } : topic))
  await lab.addNote({ kind: 'restored', restore: { backedUpAt: lab.now, pending: [] }, lacking: ['users'], topics })
  await lab.look()
  expect([await lab.listNoteKinds(), await lab.listHeld()]).toEqual([['restored'], [first]])
  await lab.look('restore')
  expect(await lab.listNoteKinds()).toEqual(['restored', 'closed: restored'])
})

it('holds the source of a restore whose topic is unchanged, and closes no note of another cluster', async () => {
  const { lab, first } = await openLosingCluster()
  const restore = { backedUpAt: lab.now, pending: [] }
  await lab.addNote({ kind: 'restored', restore, lacking: ['users'] })
  await lab.addNote({ kind: 'restored', restore, lacking: ['users'], clusterId: 'staging', topics: [] })
  await lab.look('restore')
  expect([await lab.listNoteKinds(), await lab.listHeld()]).toEqual([['restored', 'restored'], [first]])
})
