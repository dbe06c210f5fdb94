// How many records a backup shows to be lost, by topic.
import { expect, it } from 'vitest'
import { readManifestPair } from '../../../../src/backup/read/read-archive.ts'
import { listBackedUpTopics } from '../../../../src/backup/resets/shrunken-logs.ts'
import { makeTransactionMarker } from '../../../helpers/fake-cluster.ts'
import { type LosingCluster, openLosingCluster } from '../../../helpers/losing-cluster.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'

const weighLoss = async (lab: LosingCluster) => {
  await lab.look()
  return (await lab.readNotes()).at(-1)?.truncation?.topics
}

it('lists a log that did not answer with its earlier end, unless only the answered logs are wanted', async () => {
  const { lab } = await openLosingCluster()
  lab.write('orders-1', 2)
  const { manifest } = await readManifestPair(lab.store, await lab.saveWithout('orders-0', 'auto'), NO_ABORT)
  const unanswered = { logs: [{ partition: 0, epoch: 0 }], start: 0, end: 10 }
  const answered = { logs: [{ partition: 1, epoch: 0 }], start: 0, end: 12 }
  expect(listBackedUpTopics(manifest, 'all')[0]?.extents).toEqual([unanswered, answered])
  expect(listBackedUpTopics(manifest, 'answered')[0]?.extents).toEqual([answered])
})

it('counts the missing end of a log with other records as gone', async () => {
  const { lab } = await openLosingCluster()
  lab.cut('users-0', 1, 'rollback')
  lab.write('users-0', 2)
  expect(await weighLoss(lab)).toMatchObject([{ differs: true, atLeast: 9, records: { had: 10, gone: 7 } }])
})

it('counts only the records that compaction has left', async () => {
  const { lab } = await openLosingCluster()
  lab.getLog('orders-1').batches.splice(0, 7)
  await lab.save()
  lab.cut('orders-1', 0)
  expect(await weighLoss(lab)).toMatchObject([{ lost: 10, records: { had: 13, gone: 3 } }])
})

it('counts the offsets of a topic if its backup shows no records', async () => {
  const { lab } = await openLosingCluster()
  lab.getLog('users-0').batches = Array.from({ length: 10 }, (_, offset) => makeTransactionMarker(offset, 1n, true))
  await lab.save()
  lab.cut('users-0', 0)
  expect(await weighLoss(lab)).toMatchObject([{ lost: 10, records: { had: 10, gone: 10 } }])
})
