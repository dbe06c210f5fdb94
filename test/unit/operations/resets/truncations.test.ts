// Losses under the same topic ids: how kdr counts them, when it ends them, and which backup it holds until then.
import { describe, expect, it } from 'vitest'
import { buildLossFinding, type LostRecords } from '../../../../src/model/loss.ts'
import { type LosingCluster, openLosingCluster } from '../../../helpers/losing-cluster.ts'
import { UNKNOWN_VALUE } from '../../../helpers/survey.ts'

const NO_LOSS = { reset: null, smallLoss: null, unread: null }

/** Returns the figure of the open loss. */
const count = async (lab: LosingCluster, ...how: Parameters<LosingCluster['look']>) => {
  const { reset, smallLoss } = await lab.look(...how)
  const loss = reset ?? smallLoss
  return loss && `${reset ? 'reset of ' : ''}${loss.isMinimum ? 'at least' : 'up to'} ${loss.records}`
}

const addRecovery = (lab: LosingCluster, partitions: LostRecords, where?: 'local') => {
  const loss = buildLossFinding('leaders', 'a test', { partitions })
  lab.addRun({ earlierRuns: [] }, [{ type: 'loss.found', loss }], where)
}

const readTruncation = async (lab: LosingCluster) =>
  (await lab.readNotes()).findLast((one) => one.truncation)?.truncation

describe('the size of a loss', () => {
  it('is nothing after new records, retention, and a deleted or recreated topic', async () => {
    const { lab } = await openLosingCluster()
    lab.write('orders-0', 3)
    lab.getLog('orders-1').logStart = 10n
    lab.cluster.topics.delete('users')
    lab.create('payments', 2)
    expect(await lab.look()).toMatchObject(NO_LOSS)
    expect(await lab.readNotes()).toEqual([])
  })

  it('is exact after an election, without the expired records and with the newer ones apart', async () => {
    const { lab } = await openLosingCluster()
    lab.getLog('orders-1').logStart = 3n
    const backup = await lab.save()
    lab.cut('orders-0', 6)
    lab.cut('orders-1', 1)
    lab.getLog('orders-1').logStart = 0n
    lab.write('orders-0', 5)
    lab.write('users-0', 2)
    const sources = [{ backup, topics: ['orders'] }]
    expect((await lab.look()).smallLoss).toEqual({
      backup,
      sources,
      topics: ['orders'],
      suspected: [],
      records: 11,
      newRecords: 5,
    })
    const lost = { lost: 11, partitions: [1, 0], lostOffsets: [7, 4], records: { had: 17, gone: 11 }, isExact: true }
    expect(await readTruncation(lab)).toEqual({
      backup,
      filled: 3,
      topics: [{ ...lab.listTopics()[0], ...lost, isEmptied: false }],
    })
  })

  it('is a minimum after a rollback', async () => {
    const { lab } = await openLosingCluster()
    lab.cut('orders-0', 6, 'rollback')
    expect((await lab.look()).smallLoss).toMatchObject({ records: 4, isMinimum: true, suspected: [], newRecords: null })
  })

  it('includes a log that has regrown with other records', async () => {
    const { lab } = await openLosingCluster()
    lab.cut('orders-0', 6, 'rollback')
    lab.write('orders-0', 9)
    expect(await count(lab)).toBe('at least 4')
    expect((await readTruncation(lab))?.topics).toMatchObject([
      { differs: true, partitions: [0], records: { gone: 0 } },
    ])
    expect(await count(lab)).toBe('at least 4')
  })

  const regrowUnseen = (lab: LosingCluster, name: string) => {
    const { now } = lab
    lab.cut(name, 6, 'rollback')
    // The clock of this producer is behind, so only the last batch shows the other records.
    lab.now = 0
    lab.write(name, 4)
    lab.now = now
  }

  it('includes other records that only a fetch shows, once any log has shrunk', async () => {
    const { lab } = await openLosingCluster()
    regrowUnseen(lab, 'users-0')
    lab.cut('orders-0', 6)
    expect((await lab.look()).smallLoss).toMatchObject({ topics: ['orders', 'users'], records: 5, isMinimum: true })
  })

  it('includes other records that only a fetch shows, after a full backup', async () => {
    const { lab, first } = await openLosingCluster()
    regrowUnseen(lab, 'users-0')
    await lab.save()
    expect((await lab.look('backup')).smallLoss).toMatchObject({ backup: first, topics: ['users'] })
  })

  it('keeps the other records of the first read if the second one cannot fetch them', async () => {
    const { lab } = await openLosingCluster()
    regrowUnseen(lab, 'users-0')
    await lab.save()
    let fetches = 0
    lab.cluster.onFetch = ({ topic }) => {
      if (topic === 'users' && ++fetches > 1) lab.getLog('users-0').error = 'NOT_LEADER_OR_FOLLOWER'
    }
    expect(await count(lab, 'backup')).toBe('at least 1')
  })

  it.each<[string, 'election' | 'rollback', (lab: LosingCluster) => unknown, string[]]>([
    ['is gone', 'election', (lab) => lab.cluster.topics.delete('users'), ['users']],
    ['does not answer', 'election', (lab) => lab.silent.add('users-0'), ['users']],
    [
      'may not be fetched, after a rollback',
      'rollback',
      (lab) => Object.assign(lab.getLog('users-0'), { error: 'NO' }),
      ['users'],
    ],
    [
      'may not be fetched, after an election',
      'election',
      (lab) => Object.assign(lab.getLog('users-0'), { error: 'NO' }),
      [],
    ],
  ])('suspects another topic, or not, that %s', async (_, how, change, suspected) => {
    const { lab, first } = await openLosingCluster()
    lab.cut('orders-0', 6, how)
    change(lab)
    const { smallLoss } = await lab.look()
    expect(smallLoss).toMatchObject({ records: 4, suspected, sources: [{ topics: ['orders', ...suspected] }] })
    expect(smallLoss?.isMinimum).toBe(suspected.length > 0 || undefined)
    expect(await lab.findHolds()).toMatchObject([
      { backup: first, ...(suspected.length > 0 && { deferred: expect.arrayContaining(suspected) }) },
    ])
  })

  it('is not known for a log that does not answer', async () => {
    const { lab } = await openLosingCluster()
    lab.silent.add('orders-1')
    const unread = 'the log end offset of orders-1 could not be read: no answer'
    expect(await lab.look()).toMatchObject({ ...NO_LOSS, unread })
  })

  it('is not known if kdr cannot see all topics, or read the backup', async () => {
    const { lab, first } = await openLosingCluster()
    lab.write('orders-0', 1)
    const second = await lab.save()
    for (const name of lab.memory.objects.keys())
      if (name.startsWith(second) && !name.endsWith('.json')) lab.memory.objects.set(name, Buffer.from('damaged'))
    expect((await lab.look()).unread).toContain(second)
    lab.cluster.complete = { known: false, why: first, by: 'test' }
    await expect(lab.look()).rejects.toMatchObject({ code: 'cluster-not-seen' })
  })

  it('includes a partition that its topic no longer has', async () => {
    const { lab } = await openLosingCluster()
    lab.cluster.topics.get('orders')?.partitions.pop()
    lab.silent.add('orders-1')
    expect(await count(lab)).toBe('at least 10')
  })

  it('grows with a deeper cut, with another partition, and with a loss after the next backup', async () => {
    const { lab, first } = await openLosingCluster()
    lab.cut('orders-0', 6)
    expect([await count(lab), await count(lab)]).toEqual(['up to 4', 'up to 4'])
    lab.cut('orders-0', 5)
    expect(await count(lab)).toBe('up to 5')
    lab.cut('orders-1', 9)
    lab.cut('users-0', 9)
    expect(await count(lab)).toBe('up to 7')
    const second = await lab.save()
    expect(await count(lab, 'backup')).toBe('up to 7')
    lab.cut('orders-0', 3)
    expect((await lab.look()).smallLoss).toMatchObject({ records: 9, backup: second })
    expect([await lab.listHeld(), (await lab.readNotes()).length]).toEqual([[first, second], 4])
  })

  it('is a reset if most records of most topics are gone, and a minimum after a second reset', async () => {
    const { lab, first } = await openLosingCluster()
    for (const name of ['payments-0', 'users-0']) lab.cut(name, 0)
    lab.write('users-0', 3)
    expect(await lab.look()).toMatchObject({
      reset: { backup: first, topics: ['payments', 'users'], logs: 'emptied', records: 20, newRecords: 3 },
      smallLoss: null,
    })
    expect([await count(lab), await lab.findHolds()]).toMatchObject([
      'reset of up to 20',
      [{ backup: first, isOpenReset: true }],
    ])
    await lab.save()
    for (const name of ['orders-0', 'orders-1', 'users-0']) lab.cut(name, 0)
    expect(await count(lab)).toBe('reset of at least 20')
  })

  it('is the largest that the notes against one backup have, also after a note of an older kdr', async () => {
    const { lab, first } = await openLosingCluster()
    const lastSeenAt = lab.now
    lab.cut('orders-0', 6)
    const addOldNote = (lost: number) => {
      const topics = [{ name: 'orders', id: lab.listTopics()[0]?.id ?? null, lost, partitions: [0], isEmptied: false }]
      return lab.addNote({ kind: 'truncated', lastSeenAt, truncation: { backup: first, filled: 3, topics } })
    }
    for (const lost of [4, 4, 2]) await addOldNote(lost)
    expect(await count(lab)).toBe('up to 4')
    lab.cut('orders-0', 5)
    expect(await count(lab)).toBe('up to 5')
  })

  it('has no number of newer records while the start or the end of a log is unread', async () => {
    const { lab } = await openLosingCluster()
    lab.cut('orders-0', 6)
    await lab.look()
    lab.silent.add('users-0')
    expect((await lab.look()).smallLoss).toMatchObject({ records: 4, newRecords: null })
  })

  it.each(['log-start', 'high-watermark'])('has no number of newer records if only a %s is unread', async (kind) => {
    const { lab } = await openLosingCluster()
    lab.cut('orders-0', 6)
    const { offsets } = lab.kafka
    lab.kafka.offsets = async (query, rows) =>
      (await offsets(query, rows)).map((one) =>
        query.kind === kind && one.topic === 'users' ? { ...one, offset: UNKNOWN_VALUE } : one,
      )
    expect((await lab.look()).smallLoss).toMatchObject({ records: 4, newRecords: null })
  })

  it("raises no alarm for a reporter's topic alone, but holds its backup", async () => {
    const { lab } = await openLosingCluster()
    lab.create('metrics', 10)
    const backup = await lab.save()
    lab.cut('metrics-0', 6)
    lab.nodes.push({ reporterTopic: 'metrics' })
    expect([await count(lab), await lab.listHeld()]).toEqual([null, [backup]])
    lab.cut('users-0', 9)
    expect((await lab.look()).smallLoss?.topics).toContain('users')
  })
})

describe('the backups with which kdr compares', () => {
  it('include the one before a loss that the notes of other topics, clusters and times do not cover', async () => {
    const { lab, first } = await openLosingCluster()
    const { now } = lab
    const topics = [{ name: 'deleted', id: 'id', lost: 1, partitions: [0], isEmptied: false }]
    await lab.addNote({ kind: 'truncated', lastSeenAt: now, truncation: { backup: first, filled: 3, topics } })
    await lab.addNote({ kind: 'accepted', lastSeenAt: now - 1 })
    await lab.addNote({ kind: 'accepted', lastSeenAt: now, clusterId: 'staging' })
    lab.cut('orders-0', 6)
    await lab.save()
    expect(await count(lab)).toBe('up to 4')
  })

  it('include the one before a load into a topic with another id', async () => {
    const { lab, first } = await openLosingCluster()
    await lab.addNote({ kind: 'loaded', source: first, topics: [{ name: 'orders', id: 'another' }] })
    lab.cut('orders-0', 6)
    expect(await count(lab)).toBe('up to 4')
  })

  it.each(['full', 'auto'] as const)(
    'include the one before an unnoted loss, behind a backup of the type %s',
    async (type) => {
      const { lab, first } = await openLosingCluster()
      lab.cut('orders-0', 6)
      await lab.save(type)
      await lab.save('auto')
      expect((await lab.look()).smallLoss).toMatchObject({ backup: first, records: 4 })
    },
  )

  it('include the one before an unnoted loss of a log that the next incremental backup could not read', async () => {
    const { lab, first } = await openLosingCluster()
    lab.write('users-0', 1)
    const incomplete = await lab.saveWithout('orders-0', 'auto')
    lab.cut('orders-0', 6)
    await lab.save()
    expect(await lab.listHeld()).toContain(incomplete)
    expect([await count(lab), await lab.listHeld()]).toEqual(['up to 4', [first]])
    await lab.look('acceptance')
    expect(await lab.listHeld()).toEqual([])
  })

  it.each([
    ['full', 1],
    ['auto', 1],
    ['full', 2],
  ] as const)(
    'include the one before an unnoted loss that a backup of the type %s shows, after %i full ones without that log',
    async (type, missing) => {
      const { lab, first } = await openLosingCluster()
      for (let count = 0; count < missing; count += 1) await lab.saveWithout('orders-0')
      lab.cut('orders-0', 6)
      await lab.save(type)
      expect(await lab.listHeld()).toContain(first)
      expect([await count(lab), await lab.listHeld()]).toEqual(['up to 4', [first]])
      await lab.look('acceptance')
      expect(await lab.listHeld()).toEqual([])
    },
  )

  it('show no loss in a log that a full backup could not read, and that is whole', async () => {
    const { lab } = await openLosingCluster()
    await lab.saveWithout('orders-0')
    await lab.save()
    expect([(await lab.look()).smallLoss, await lab.listHeld()]).toEqual([null, []])
  })

  it.each(['backup', 'failure'])('include the one before a log has regrown, after a %s', async (after) => {
    const { lab, first } = await openLosingCluster()
    lab.cut('orders-0', 6)
    lab.write('orders-0', 9)
    await lab.save()
    const counting = after === 'backup' ? count(lab, 'backup') : count(lab, 'check', { uncompared: first })
    expect(await counting).toBe('up to 4')
  })

  it('include the last complete one, and the newer one in which a log did not answer', async () => {
    const { lab, first } = await openLosingCluster()
    lab.write('users-0', 2)
    const second = await lab.saveWithout('orders-0')
    lab.cut('orders-0', 6)
    lab.cut('users-0', 11)
    expect([await count(lab), await lab.listHeld()]).toEqual(['up to 5', [first, second]])
  })

  it('include an old chain of a single topic, but no saved copy and no backup of another cluster', async () => {
    const { lab } = await openLosingCluster()
    const saveAlone = async (name: string, chainId: string) => {
      lab.write(`${name}-0`, 2)
      const others = [...lab.cluster.topics].filter(([other]) => other !== name)
      for (const [other] of others) lab.cluster.topics.delete(other)
      const backup = await lab.save('full', { chainId })
      for (const [other, topic] of others) lab.cluster.topics.set(other, topic)
      return backup
    }
    const backup = await saveAlone('users', 'oldest')
    for (let at = 0; at < 8; at += 1) await saveAlone('payments', `chain${at}`)
    await saveAlone('users', 'saved-1')
    lab.cut('users-0', 11)
    expect((await lab.look()).smallLoss).toMatchObject({ backup, records: 1 })
  })
})

describe('the end of a loss', () => {
  const openLoss = async () => {
    const { lab, first } = await openLosingCluster()
    const disks = [lab.cut('orders-0', 6), lab.cut('orders-1', 7)] as const
    await lab.look()
    return { lab, first, disks }
  }

  it('needs every disk, and then a backup of the returned records', async () => {
    const { lab, first, disks } = await openLoss()
    await lab.save()
    disks[0]()
    expect([await count(lab), await lab.listHeld()]).toEqual(['up to 3', [first]])
    disks[1]()
    expect([await count(lab), await lab.listHeld()]).toEqual([null, [first]])
    expect((await lab.readNotes()).at(-1)).toMatchObject({ closes: { why: 'restored' }, topics: [lab.listTopics()[0]] })
    await lab.save()
    expect(await lab.listHeld()).toEqual([])
  })

  it('comes with an acceptance, which covers no later loss', async () => {
    const { lab, first } = await openLoss()
    await lab.look('acceptance')
    expect([await count(lab), await lab.listHeld()]).toEqual([null, []])
    lab.cut('orders-0', 5)
    expect([await count(lab), await lab.listHeld()]).toEqual(['up to 8', [first]])
  })

  it('is not accepted for another partition, or for other records before the cut', async () => {
    for (const harm of ['partition', 'records']) {
      const { lab } = await openLosingCluster()
      const returnDisk = lab.cut('orders-0', 6)
      await lab.look('acceptance')
      if (harm === 'partition') returnDisk()
      lab.cut(harm === 'partition' ? 'orders-1' : 'orders-0', harm === 'partition' ? 8 : 6, 'rollback')
      if (harm === 'records') {
        const log = lab.getLog('orders-0')
        lab.cut('orders-0', 3, 'rollback')
        lab.write('orders-0', 7)
        log.epochEnds.set(0, 10n)
      }
      expect(await count(lab), harm).toMatch(/^at least/)
    }
  })

  it('holds the backup of returned records also after an acceptance', async () => {
    const { lab, first, disks } = await openLoss()
    for (const returnDisk of disks) returnDisk()
    await lab.look('acceptance')
    expect(await lab.listHeld()).toEqual([first])
  })

  it.each([undefined, 'local'] as const)(
    'is only explained by a recovery that has counted all of it (%s)',
    async (where) => {
      const { lab, first, disks } = await openLoss()
      addRecovery(lab, { 'orders-0': 4 }, where)
      expect(await count(lab)).toBe('up to 7')
      addRecovery(lab, { 'orders-1': 3 }, where)
      expect([await count(lab), await count(lab, 'restore'), await lab.listHeld()]).toEqual([null, null, [first]])
      for (const returnDisk of disks) returnDisk()
      await lab.look('restore')
      expect(await lab.listNoteKinds()).toEqual(['truncated', 'closed: explained', 'closed: restored'])
    },
  )

  it('is not explained by the recovery of an earlier or a later loss of the same log', async () => {
    for (const recovered of ['earlier', 'later']) {
      const { lab, first } = await openLosingCluster()
      lab.cut('orders-0', 8)
      await lab.look()
      const { now } = lab
      const second = await lab.save()
      lab.cut('orders-0', 6)
      await lab.look()
      const recovery = [
        { type: 'loss.found', loss: buildLossFinding('leaders', 'a test', { partitions: { 'orders-0': 2 } }) },
      ]
      // The earlier run has begun before the first note, and has ended after the second backup.
      if (recovered === 'later') lab.addRun({ earlierRuns: [] }, recovery)
      else lab.addRun({ earlierRuns: [] }, recovery, 'shared', now - 1000)
      expect((await lab.look()).smallLoss).toMatchObject({ records: 2, backup: recovered === 'later' ? first : second })
    }
  })

  it('raises no alarm but keeps the backup while a suspected topic is unread', async () => {
    const { lab, first } = await openLosingCluster()
    const returnDisk = lab.cut('orders-0', 6)
    lab.silent.add('users-0')
    await lab.look()
    returnDisk()
    expect(await count(lab)).toBeNull()
    await lab.save()
    expect([await lab.listNoteKinds(), await lab.listHeld()]).toEqual([['truncated', 'closed: explained'], [first]])
    lab.silent.clear()
    await lab.look('restore')
    expect((await lab.listNoteKinds()).at(-1)).toBe('closed: restored')
  })

  it('keeps the backup if an older note does not say whether an expired partition had lost records', async () => {
    const { lab } = await openLosingCluster()
    lab.create('wide', 5, 5, 5, 5)
    const backup = await lab.save()
    const topics = [
      { name: 'wide', id: lab.listTopics().at(-1)?.id ?? null, lost: 4, partitions: [0, 1, 2], isEmptied: false },
    ]
    await lab.addNote({ kind: 'truncated', lastSeenAt: lab.now, topics: [], truncation: { backup, filled: 4, topics } })
    lab.getLog('wide-3').logStart = 5n
    expect([await count(lab), await lab.listNoteKinds()]).toEqual([null, ['truncated', 'closed: explained']])
  })

  it.each<[string, string[], string | null]>([
    ['only the records of the meantime', [], null],
    ['another partition too', ['orders-1'], 'up to 3'],
    ['another topic too', ['users-0'], 'up to 3'],
  ])('keeps the later backup if an old disk displaces %s', async (_, others, loss) => {
    const { lab } = await openLosingCluster()
    const returnDisk = lab.cut('orders-0', 9)
    await lab.look()
    lab.write('orders-0', 3)
    const second = await lab.save()
    returnDisk()
    for (const name of others) lab.cut(name, 9)
    expect([await count(lab), await lab.listHeld()]).toEqual([loss, expect.arrayContaining([second])])
  })

  it.each(['check', 'backup'] as const)('explains no later loss of the same log, after a %s', async (occasion) => {
    const { lab } = await openLosingCluster()
    const returnDisk = lab.cut('orders-0', 6)
    await lab.look()
    returnDisk()
    if (occasion === 'check') await lab.look()
    await lab.save()
    await lab.look('backup')
    lab.cut('orders-0', 8)
    expect(await count(lab)).toBe('up to 2')
  })
})

describe('a loss in a log that the last full backup could not read', () => {
  const openGap = async () => {
    const { lab } = await openLosingCluster()
    lab.write('orders-0', 20)
    const whole = await lab.save()
    lab.getLog('orders-0').error = 'TOPIC_AUTHORIZATION_FAILED'
    const withGap = await lab.save()
    lab.getLog('orders-0').error = null
    return { lab, whole, withGap }
  }

  it('counts the offsets of that log, and holds the last chain that has them', async () => {
    const { lab, whole, withGap } = await openGap()
    lab.cut('orders-0', 0)
    expect(await count(lab)).toBe('up to 30')
    await lab.save()
    expect(await lab.listHeld()).toEqual([whole, withGap])
    await lab.look('acceptance')
    expect(await lab.listHeld()).toEqual([])
  })

  it('does not end with the return of another log', async () => {
    const { lab, whole, withGap } = await openGap()
    lab.cut('orders-0', 0)
    const returnDisk = lab.cut('orders-1', 6)
    await lab.look()
    returnDisk()
    expect(await count(lab)).toBe('up to 30')
    await lab.save()
    expect(await lab.listHeld()).toEqual([whole, withGap])
  })

  it('is not assumed if another log has lost records, and gets them back', async () => {
    const { lab } = await openGap()
    const returnDisk = lab.cut('orders-1', 6)
    expect(await count(lab)).toBe('up to 4')
    returnDisk()
    await lab.look()
    expect(await lab.listNoteKinds()).toEqual(['truncated', 'closed: restored'])
  })
})

describe('a loss after the recovery of a topic', () => {
  /** The topic orders is loaded from two backups, with 10 and 15 records. */
  const openLoad = async () => {
    const { lab, first } = await openLosingCluster()
    lab.write('orders-1', 5)
    const second = await lab.save()
    lab.reset().refill()
    for (const [name, topic] of (await openLosingCluster()).lab.cluster.topics)
      if (name !== 'orders') lab.cluster.topics.set(name, topic)
    const partitions = [10, 15].map((records, partition) => ({ target: 'orders', partition, base: 0n, records }))
    await lab.look('restore', {
      loaded: { backup: second, origins: new Map([['orders', { sources: [first, second] }]]), partitions },
    })
    return { lab, first, second }
  }

  it('is counted by the note of the load, and holds all its sources until the records are back', async () => {
    const { lab, first, second } = await openLoad()
    expect([await count(lab), await lab.readNotes()]).toMatchObject([
      null,
      [{ source: second, otherSources: [first] }, { kind: 'seen' }],
    ])
    const returnDisk = lab.cut('orders-1', 12)
    expect((await lab.look()).smallLoss).toMatchObject({ records: 3, sources: [{ backup: second }, { backup: first }] })
    await lab.save()
    expect([await count(lab), await lab.listHeld()]).toEqual(['up to 3', [first, second]])
    returnDisk()
    expect(await count(lab)).toBeNull()
  })

  it('names all its sources if it is a reset', async () => {
    const { lab, first, second } = await openLoad()
    for (const name of ['payments', 'users']) lab.cluster.topics.delete(name)
    for (const name of ['orders-0', 'orders-1']) lab.cut(name, 1)
    await lab.addNote({ kind: 'seen', lastSeenAt: 0 })
    expect((await lab.look()).reset).toMatchObject({ backup: second, otherBackups: [first], hasTopics: true })
  })

  it('is found right after the first backup, which lacks the records', async () => {
    const { lab } = await openLoad()
    lab.cut('orders-1', 12)
    await lab.save()
    expect(await count(lab, 'backup')).toBe('up to 3')
  })

  it('stays open although the backup has fewer records than the load', async () => {
    const { lab, first } = await openLosingCluster()
    lab.write('orders-0', 5)
    const partitions = [{ target: 'orders', partition: 0, base: 0n, records: 15 }]
    await lab.look('restore', { loaded: { backup: first, partitions } })
    lab.cut('orders-0', 12)
    expect([await count(lab), await count(lab)]).toEqual(['up to 3', 'up to 3'])
  })

  it('is not seen in a topic that is being loaded', async () => {
    const { lab } = await openLosingCluster()
    lab.cut('orders-0', 0)
    lab.loading.add('orders')
    expect(await count(lab)).toBeNull()
  })
})
