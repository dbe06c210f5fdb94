// The workers of a Job on one line: sums, and how far each of them is.
import { expect, it } from 'vitest'
import type { BackupProgress } from '../../../../../../src/backup/create/options.ts'
import { BackupWorkersProgress } from '../../../../../../src/cli/commands/backup/create/in-cluster.ts'

const half: BackupProgress = {
  partitions: 1,
  ofPartitions: 4,
  bytes: 500,
  records: 5,
  rate: 100,
  estimatedBytes: 1000,
  remaining: 5000,
}

it('adds up the progress of the backup workers, and estimates no total until all workers have begun', () => {
  const all = new BackupWorkersProgress()
  all.setWorkerCount(3)
  all.update(1, half)
  all.update(2, { ...half, bytes: 250, remaining: 7500 })
  expect(all.transfer()).toMatchObject({
    doing: '2 of 8 partitions; workers at 50, 25, 0 %',
    bytes: 750,
    share: null,
    remaining: null,
  })
  all.done(3, { partitions: 2, records: 1, bytes: 1000 })
  expect(all.transfer()).toEqual({
    doing: '4 of 10 partitions; workers at 50, 25, 100 %',
    bytes: 1750,
    records: 11,
    share: 1750 / 3000,
    rate: 200,
    remaining: 7500,
  })
  // Killed, and started again.
  all.update(1, { ...half, bytes: 0, remaining: null })
  expect(all.transfer()).toMatchObject({
    doing: '4 of 10 partitions; workers at 0, 25, 100 %',
    bytes: 1250,
    remaining: null,
  })
})

it('shows the progress of many workers as a range instead of a list', () => {
  const all = new BackupWorkersProgress()
  all.setWorkerCount(40)
  for (let worker = 1; worker <= 40; worker += 1) all.update(worker, { ...half, bytes: 10 * worker })
  expect(all.transfer().doing).toBe('40 of 160 partitions; 40 workers at 1 to 40 %')
})

it('the progress line of a parallel backup counts the partitions of a finished worker even if they had no records', () => {
  const all = new BackupWorkersProgress()
  all.done(1, { partitions: 3, records: 0, bytes: 0 })
  expect(all.transfer().doing).toBe('3 of 3 partitions')
})
