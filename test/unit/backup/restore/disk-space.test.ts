// Checks the disks of each broker: a certain lack of space stops a restore, a possible one causes a note.
import { describe, expect, it } from 'vitest'
import {
  type BrokerFreeSpace,
  checkRestoreDiskSpace,
  computeLogDirFreeBytes,
  type PartitionSpaceNeed,
} from '../../../../src/backup/restore/disk-space.ts'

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
    ['returns unknown if a log directory reports no size', [dir(40 * GB, 100 * GB), dir(null, null)], null],
  ])('%s', (_, dirs, free) => {
    expect(computeLogDirFreeBytes(dirs)).toBe(free)
  })
})
