// Checks the disks of each broker: a certain lack of space stops a restore, a possible one causes a note.
import { describe, expect, it } from 'vitest'
import {
  type BrokerFreeSpace,
  checkRestoreDiskSpace,
  listReportedSpace,
  measureBrokerSpace,
  type PartitionSpaceNeed,
  predictEmptyDisks,
} from '../../../../src/backup/restore/disk-space.ts'
import { asKnown, changeBroker, changeNode, makeHealthySurvey, makeVolume } from '../../../helpers/survey.ts'

const GB = 2 ** 30
const disks = (...free: readonly (number | null)[]): readonly BrokerFreeSpace[] =>
  free.map((gb, broker) => ({ broker, freeBytes: gb === null ? null : gb * GB }))
const need = (
  gb: number,
  replicationFactor: number,
  replicas: readonly number[] | null = null,
): PartitionSpaceNeed => ({
  bytes: gb * GB,
  replicationFactor,
  replicas,
  replaced: false,
})
const replaced = (one: PartitionSpaceNeed): PartitionSpaceNeed => ({ ...one, replaced: true })
const room = (needs: readonly PartitionSpaceNeed[], free: readonly BrokerFreeSpace[] | null, deleted = 0) =>
  checkRestoreDiskSpace({ needs, disks: free, deleted })

describe('checking the disk space before a restore', () => {
  it('allows the restore if every broker has enough space', () => {
    expect(room([need(3, 2), need(1, 1, [0])], disks(10, 10, 10))).toEqual({
      notes: [expect.stringMatching(/7.* of 30.* free$/)],
      refused: null,
    })
  })

  it.each<[string, readonly PartitionSpaceNeed[], readonly BrokerFreeSpace[], RegExp]>([
    ['a broker that is assigned replicas', [need(5, 2, [0, 1])], disks(4, 100, 100), /broker 0 has 4.*needs 5/],
    ['a broker that gets a replica of every partition', [need(5, 3)], disks(100, 100, 4), /broker 2 has 4.*needs 5/],
    ['all brokers together', [need(10, 2)], disks(6, 6, 6), /all brokers together have 18.* free/],
  ])('refuses if there is too little space on %s', (_, needs, free, words) => {
    expect(room(needs, free).refused).toMatch(words)
  })

  it('only warns about a full broker if Kafka may choose other brokers', () => {
    const { notes, refused } = room([need(9, 1)], disks(1, 100, 100))
    expect(refused).toBeNull()
    expect(notes.join()).toMatch(/broker 0 has 1.*would need 3/)
  })

  it('reports unknown free space for a broker, and still checks the other brokers', () => {
    expect(room([need(5, 3)], disks(null, 100, 100))).toEqual({
      notes: [expect.stringContaining('the free space of broker 0 is unknown')],
      refused: null,
    })
    expect(room([need(5, 3)], disks(null, 4, 100)).refused).toMatch(/broker 1 has 4/)
    expect(room([need(5, 3)], null).notes.join()).toContain('the free space is unknown')
  })

  it('only warns about too little space if the restore first deletes the topics that it replaces, because that frees an unknown amount', () => {
    const { notes, refused } = room([replaced(need(5, 3))], disks(4, 100, 100), 2)
    expect(refused).toBeNull()
    expect(notes.join()).toMatch(/deletes 2 topics first.*broker 0 has 4/)
  })

  it('counts the measured size of a topic that it deletes first', () => {
    expect(room([{ ...need(5, 3), freedBytes: 2 * GB }], disks(4, 100, 100), 1).refused).toBeNull()
    expect(room([{ ...need(7, 3), freedBytes: 2 * GB }], disks(4, 100, 100), 1).refused).toMatch(/has 4.*needs 5/)
  })

  it('refuses a restore that replaces some topics if there is too little space even for its other topics', () => {
    const { refused } = room([need(5, 3), replaced(need(1, 3))], disks(4, 100, 100), 1)
    expect(refused).toMatch(
      /^without the topics that kdr deletes first, the restore needs about 15.*broker 0 has 4.*needs 5/,
    )
    const { notes, refused: none } = room([need(3, 3), replaced(need(2, 3))], disks(4, 100, 100), 1)
    expect(none).toBeNull()
    expect(notes.join()).toMatch(/broker 0 has 4.*needs 5/)
  })
})

describe('computing the free space of a broker from its log directories', () => {
  const GB = 1_000_000_000
  const dir = (usableBytes: number | null, totalBytes: number | null, error: string | null = null) => ({
    path: '/data',
    usableBytes,
    totalBytes,
    error,
  })

  it.each([
    ['adds up two disks', [dir(40 * GB, 100 * GB), dir(30 * GB, 100 * GB)], 70 * GB],
    ['counts a disk with two log directories once', [dir(40 * GB, 100 * GB), dir(40 * GB, 100 * GB)], 40 * GB],
    [
      'counts a disk with three log directories once, even while it is being written to',
      [dir(40 * GB, 100 * GB), dir(40 * GB - 4096, 100 * GB), dir(40 * GB - 8192, 100 * GB)],
      40 * GB,
    ],
    [
      'adds up disks that have equal free space but different sizes',
      [dir(40 * GB, 100 * GB), dir(40 * GB, 200 * GB)],
      80 * GB,
    ],
    ['ignores a failed log directory', [dir(40 * GB, 100 * GB), dir(null, null, 'KAFKA_STORAGE_ERROR')], 40 * GB],
    ['ignores a cordoned log directory', [dir(40 * GB, 100 * GB), { ...dir(GB, GB), isCordoned: true }], 40 * GB],
    ['counts the space of a wholly cordoned broker', [{ ...dir(GB, GB), isCordoned: true }], GB],
    ['returns unknown if a log directory reports no size', [dir(40 * GB, 100 * GB), dir(null, null)], null],
  ])('%s', (_, dirs, free) => {
    expect(measureBrokerSpace(1, dirs).freeBytes).toBe(free)
  })
})

describe('brokers on file systems that the platform has identified', () => {
  /** Each broker has one log directory for each of its file systems, with 10 of 20 GiB free. `?` is not identified. */
  const surveyDisks = (...brokers: readonly string[]) =>
    brokers.reduce((survey, letters, at) => {
      const dirs = [...letters].map((letter, index) => ({ letter, path: `/disk${index}` }))
      const volumes = dirs.map(({ letter, path }) =>
        makeVolume(path, { path, totalBytes: asKnown(20 * GB), ...(letter !== '?' && { fileSystem: letter }) }),
      )
      const logDirs = dirs.map(({ path }) => ({
        path: `${path}/log`,
        error: null,
        usableBytes: 10 * GB,
        totalBytes: 20 * GB,
      }))
      return changeBroker(changeNode(survey, `kafka${at + 1}`, { volumes }), at + 1, { logDirs: asKnown(logDirs) })
    }, makeHealthySurvey())
  const check = (needs: readonly PartitionSpaceNeed[], ...brokers: readonly string[]) =>
    room(needs, listReportedSpace(surveyDisks(...brokers)))

  it.each<[readonly string[], number]>([
    [['a', 'a', 'a'], 10],
    [['a', 'a', 'b'], 20],
    [['a', 'b', 'c'], 30],
    [['?', '?', '?'], 30],
    [['ab', 'cd', 'ef'], 60],
    [['aa', 'ab', 'b'], 20],
  ])('prints the free space of %j as %d GiB', (brokers, gb) => {
    expect(check([need(1, 3)], ...brokers).notes).toEqual([expect.stringContaining(`of ${gb} GiB free`)])
  })

  it('refuses replicas that fit on each broker, but not on their shared disk', () => {
    expect(check([need(4, 3)], 'a', 'a', 'a').refused).toMatch(
      /shared disk of brokers 1, 2, 3 has 10 GiB free but needs 12/,
    )
    expect(check([need(6, 3)], 'a', 'b', 'a').refused).toMatch(
      /shared disk of brokers 1, 3 has 10 GiB free but needs 12/,
    )
    expect(check([need(9, 3)], 'a', 'b', 'c').refused).toBeNull()
    expect(check([need(9, 3)], '?', '?', '?').refused).toBeNull()
  })

  it('only warns if Kafka may put the replicas on other disks', () => {
    const { notes, refused } = check([need(8, 2)], 'a', 'a', 'b')
    expect(refused).toBeNull()
    expect(notes.join()).toMatch(/shared disk of brokers 1, 2 has 10 GiB free, but would need 10.7/)
  })

  it('counts a shared disk once in the forecast for a complete loss, also while the brokers are down', () => {
    const survey = surveyDisks('a', 'a', 'a')
    for (const each of [survey, { ...survey, brokers: asKnown([]) }])
      expect(room([need(7, 3)], predictEmptyDisks(each)).refused).toMatch(/has 20 GiB free but needs 21/)
  })
})
