// Plays loads on disks of 1000 MiB, and checks which ones kdr stops.
import { expect, it } from 'vitest'
import {
  addSpaceReading,
  findSpaceShortage,
  type SpaceTrend,
  toLogDirKey,
} from '../../../../src/backup/restore/space-trend.ts'
import { sumBy } from '../../../../src/collections.ts'
import { MIB } from '../../../../src/units.ts'

interface Load {
  /** The MiB of one replica between two readings. */
  readonly step?: number
  /** The disk of each log directory, and the MiB that the directory gets. */
  readonly dirs: readonly (readonly [disk: string, mib: number])[]
  /** The MiB that a disk has lost on top of the load, by the MiB that the largest directory has got so far. */
  readonly extra?: (loaded: number) => number
}

const SIZE = 1000

/** Returns the free MiB of the disk at which the load stops, and the named brokers, or null if it finishes. */
const play = ({ dirs, step = 8, extra = () => 0 }: Load) => {
  let trend: SpaceTrend = new Map()
  for (let loaded = 0; dirs.some(([, mib]) => mib > loaded); loaded += step) {
    const rows = dirs.map(([disk, mib], broker) => {
      const used = sumBy(dirs, ([other, itsMib]) => (other === disk ? Math.min(itsMib, loaded) : 0)) + extra(loaded)
      const restBytes = Math.max(0, mib - loaded) * MIB
      return { broker, path: '/data', totalBytes: SIZE * MIB, usableBytes: (SIZE - used) * MIB, restBytes }
    })
    const reading = new Map(rows.map((row) => [toLogDirKey(row), row]))
    trend = addSpaceReading(trend, reading)
    const shortage = findSpaceShortage(trend, reading)
    if (shortage !== null) return { free: shortage.freeBytes / MIB, brokers: shortage.brokers }
  }
  return null
}

const on = (disks: string, ...mib: readonly number[]) =>
  [...disks].map((disk, at) => [disk, mib[at] ?? mib[0] ?? 0] as const)

it.each<[string, Load]>([
  ['fills equal disks to 95 %', { dirs: on('abc', 950) }],
  ['fills a shared disk to 90 %', { dirs: on('aaa', 300) }],
  ['is uneven, on equal disks', { dirs: on('abc', 900, 100, 500) }],
  ['is uneven, on a shared disk', { dirs: on('aaa', 700, 50, 100) }],
  ['begins beside a burst of another client', { dirs: on('abc', 700), extra: (loaded) => Math.min(loaded * 10, 150) }],
  [
    'begins beside a topic that grows faster, for a while',
    { dirs: on('abc', 420), extra: (loaded) => Math.min(loaded * 3, 330) },
  ],
  [
    'ends beside a topic that grows faster, on disks that are nearly full by then',
    { dirs: on('abc', 700), extra: (loaded) => Math.min(Math.max(0, loaded - 540) * 3, 200) },
  ],
  ['has a burst in its middle', { dirs: on('abc', 700), extra: (loaded) => (loaded > 400 ? 200 : 0) }],
  ['runs beside a client whose records expire', { dirs: on('abc', 650), extra: (loaded) => loaded % 200 }],
  ['is on a file system that allocates ahead', { dirs: on('abc', 700), extra: (loaded) => Math.min(loaded, 150) }],
  ['has followers that lag, and catch up', { dirs: on('abc', 850), extra: (loaded) => (loaded < 300 ? -loaded : 0) }],
  ['takes half of its estimated size', { dirs: on('abc', 1600), extra: (loaded) => -loaded / 2 }],
])('finishes a load that %s', (_, load) => {
  expect(play(load)).toBeNull()
})

it.each<[string, Load, number, readonly number[]]>([
  ['a shared disk', { dirs: on('aaa', 400) }, 200, [0, 1, 2]],
  ['a shared disk that is barely too small', { dirs: on('aaa', 335) }, 200, [0, 1, 2]],
  ['a shared disk that gets uneven partitions', { dirs: on('aaa', 900, 20, 200) }, 200, [0, 1, 2]],
  ['a shared disk, in very large batches', { dirs: on('aaa', 400), step: 120 }, 250, [0, 1, 2]],
  ['a disk that two of three brokers share', { dirs: on('aab', 600) }, 200, [0, 1]],
  ['one of two equal disks with two brokers each', { dirs: on('aabb', 600) }, 200, [0]],
  ['one of several separate disks', { dirs: on('abc', 100, 1100, 100) }, 750, [1]],
  [
    'a shared disk that retention frees once',
    { dirs: on('aaa', 500), extra: (mib) => (mib > 20 ? 0 : 100) },
    200,
    [0, 1, 2],
  ],
  [
    'a disk that another program takes meanwhile',
    { dirs: on('abc', 800), extra: (mib) => (mib > 200 ? 300 : 0) },
    450,
    [0],
  ],
  ['a disk that is full from the start', { dirs: on('a', 100), extra: () => 990 }, 10, [0]],
])('stops a load in time on %s', (_, load, minFree, brokers) => {
  const stop = play(load)
  expect(stop?.brokers).toEqual(brokers)
  expect(stop?.free).toBeGreaterThanOrEqual(minFree)
})

it('fills no shared disk, whatever the size of the load and of the writes beside it', () => {
  for (const mib of [330, 340, 400, 600, 900, 2000])
    for (const step of [2, 8, 30])
      for (const extra of [() => 0, (loaded: number) => loaded, (loaded: number) => (loaded > 100 ? 0 : 500)])
        expect(play({ dirs: on('aaa', mib), extra, step })?.free, `${mib} MiB by ${step}, ${extra}`).toBeGreaterThan(15)
})
