// Which records only the backup has, and which only the disks.
import { expect, it } from 'vitest'
import {
  type ComparedLog,
  compareWithBackup,
  countLackingRecords,
  listLackingRecords,
} from '../../../../src/judgement/loss/backup-comparison.ts'

const LOG = { topic: 'orders', partition: 0, topicId: 'a', end: 900 }
const SAVED = { ...LOG, leaderEpoch: 2, start: 0, until: 1000, isWhole: true }

const compare = (logs: readonly Partial<ComparedLog>[], saved = [SAVED]) => {
  const backup = { name: 'b', clusterId: 'c', logs: saved, needsTopic: (topic: string) => !topic.startsWith('__') }
  const compared = compareWithBackup(
    backup,
    logs.map((log) => ({ ...LOG, ...log })),
  )
  return [countLackingRecords(listLackingRecords(compared)), compared.unsaved.join()]
}

it.each([
  ['the same log as the backup', [{}], 0, ''],
  ['a shorter log', [{ end: 300 }], 600, ''],
  ['one replica that has later records', [{ end: 300 }, { end: 901 }], 0, 'orders'],
  ['another topic id', [{ topicId: 'b', end: 300 }], 900, 'orders'],
  ['a later leader epoch without records', [{ end: 300, epoch: 3, epochStart: 300 }], 600, ''],
  ['a later leader epoch at the same offsets', [{ epoch: 3, epochStart: 300 }], 600, 'orders'],
  ['a record from after the backup', [{ end: 300, writtenAt: 1001 }], 600, 'orders'],
  ['other topics', [{ topic: 'new' }, { topic: 'empty', end: 0 }, { topic: '__consumer_offsets' }], 900, 'new'],
])(
  'the comparison of disks and backup counts the records that only the backup has, and names the topics with data that only the disks have, if the disks have %s',
  (_, logs, lacking, unsaved) => expect(compare(logs)).toEqual([lacking, unsaved]),
)

it('a backed-up topic that is missing on the disks counts as deleted on purpose only if the disks have records newer than the backup', () => {
  const saved = [SAVED, { ...SAVED, topic: 'gone', start: 850 }]
  expect(compare([{}], saved)).toEqual([50, ''])
  expect(compare([{ end: 901 }], saved)).toEqual([0, 'orders'])
})

it('the disks may have records of a topic that the backup lacks if the backup of its partition has gaps', () =>
  expect(compare([{ end: 300 }], [{ ...SAVED, isWhole: false }])).toEqual([600, 'orders']))
