// A commit in a recreated topic does not show what its group has read. A consumer that runs through the deletion commits
// its old offsets again, and one that restarts begins at the end.
import { expect, it } from 'vitest'
import { createDataRecoveryReporter } from '../../../src/cli/run/data-recovery.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { topicScenario } from '../../../src/scenarios/topic/index.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { numbered, Shop } from '../data-recovery-setup.ts'

const [OLD, UNSAVED, NEW, NEWER] = [numbered('old', 30), numbered('x', 9), numbered('new', 6), numbered('newer', 90)]
const APPENDED = [...NEW, ...NEWER].sort()

/** The group has read `unsaved` since the backup, and commits again after the topic was recreated. */
const openStalled = async (unsaved: readonly string[], isInBackup = true) => {
  const shop = new Shop()
  await shop.send(OLD)
  if (isInBackup) await shop.consume('billing')
  await shop.backUp()
  await shop.send(unsaved)
  await shop.consume('billing')
  const [{ offsets = [] } = {}] = await shop.simulation.ports.backup.groupOffsets(['billing'], NO_ABORT)
  await shop.break('recreate-topic')
  await shop.send(NEW)
  const kept = offsets.filter(
    ({ partition }) => partition < (shop.simulation.state.topics.get('orders')?.partitions.length ?? 0),
  )
  await shop.simulation.write.restore.commitOffsets('billing', kept, NO_ABORT)
  return shop
}

it.each([[[]], [UNSAVED]])('skips no record once the new log has passed the old offset (unsaved: %j)', async (keys) => {
  const shop = await openStalled(keys)
  await shop.send(NEWER)
  expect((await shop.recover(topicScenario)).report).toMatchObject({ groups: [{ group: 'billing', repeats: 96 }] })
  expect(await shop.listUnread('billing')).toEqual(APPENDED)
})

it('skips no record of a group that began after the backup, and has read on from its old offset', async () => {
  const shop = await openStalled(UNSAVED, false)
  await shop.saveSurvey()
  await shop.send(NEWER)
  await shop.consume('billing')
  await shop.recover(topicScenario)
  expect(await shop.listUnread('billing')).toEqual([...APPENDED, ...OLD].sort())
})

it('skips no record of a group that has restarted at the end of the new log, and says that all may repeat', async () => {
  const shop = new Shop()
  await shop.send(NEWER.map((key) => `old-${key}`))
  await shop.consume('billing')
  await shop.backUp()
  await shop.break('recreate-topic')
  await shop.send(NEW)
  await shop.consume('billing')

  const { deps, events } = await shop.compose(topicScenario)
  const { exit, why } = await executeRun(deps)
  expect([exit, await shop.listUnread('billing')], why).toEqual(['ok', NEW])
  const reporter = createDataRecoveryReporter({ columns: 100 })
  for (const event of events) reporter.sink(event)
  expect(reporter.lines().join('\n')).toContain('billing; all appended records may be read a second time')
})

it('skips no record of a group that has read on from its old offset, if the last backup saw the topic empty', async () => {
  const shop = new Shop()
  await shop.backUp()
  await shop.send(UNSAVED)
  await shop.consume('billing')
  const [{ offsets = [] } = {}] = await shop.simulation.ports.backup.groupOffsets(['billing'], NO_ABORT)
  await shop.break('recreate-topic')
  await shop.send(APPENDED)
  const count = await shop.countPartitions()
  const kept = offsets.filter(({ partition }) => partition < count)
  await shop.simulation.write.restore.commitOffsets('billing', kept, NO_ABORT)
  await shop.recover(topicScenario)
  expect(await shop.listUnread('billing')).toEqual(APPENDED)
})

it('sets a group that only a saved state has seen', async () => {
  const shop = new Shop()
  await shop.send(OLD)
  await shop.backUp()
  await shop.consume('billing', 2)
  const unread = await shop.listUnread('billing')
  await shop.saveSurvey()
  await shop.break('delete-topic')
  expect((await shop.recover(topicScenario)).report).toMatchObject({ groups: [{ group: 'billing', repeats: 0 }] })
  expect(await shop.listUnread('billing')).toEqual(unread)
})
