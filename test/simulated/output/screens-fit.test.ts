// After many topics were deleted, the result of each command fits a terminal of 80 by 24, and -v has the rest.
import { expect, it } from 'vitest'
import { countScreenRows } from '../../../src/cli/output/text.ts'
import { days, minutes } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { useCommandLine } from '../command-line.ts'
import { type Cluster, createTopics, produce, stageCluster } from '../lost-data-setup.ts'

const openCommandLine = useCommandLine()

const RECREATED = ['clicks', 'customers.profile', 'inventory', 'notifications', 'orders.v1']
const DELETED = [...RECREATED, 'returns', 'search.queries', 'shipments']

const commit = ({ write }: Cluster, topic: string, offset: bigint) =>
  write.restore.commitOffsets(
    `${topic}-app`,
    [{ topic, partition: 0, offset, leaderEpoch: -1, metadata: null }],
    NO_ABORT,
  )

const stageDeletion = async () => {
  const staged = await stageCluster(openCommandLine(), { begins: Date.now() - days(1) })
  const { cluster, run, backUp } = staged
  await createTopics(cluster, DELETED)
  await produce(cluster, DELETED, 'a', 'b', 'c')
  for (const topic of DELETED) await commit(cluster, topic, 3n)
  await backUp()
  await run(0, 'assess --save')
  await cluster.ports.clock.sleep(minutes(1))
  const before = new Date(cluster.ports.clock.now()).toISOString()
  await cluster.write.restore.deleteTopics(DELETED, NO_ABORT)
  await createTopics(cluster, RECREATED)
  await produce(cluster, RECREATED, 'new')
  return { ...staged, before }
}

const expectOneScreen = (screen: string) => expect(countScreenRows(screen.trimEnd(), 80), screen).toBeLessThan(24)

it('sums up the losses of kdr assess above the repair, and lists each with -v', async () => {
  const { run, before } = await stageDeletion()
  const { screen, text } = await run(24, `assess --against ${before}`)
  expectOneScreen(screen)
  expect(text).toMatch(/24 records lost.* clicks \(3 lost\).* and 2 more .*clicks-app.* -v lists/)
  expect(text).toContain(`kdr recover topic ${DELETED.join(' ')}`)
  expect((await run(24, `assess --against ${before} -v`)).text).toContain('shipments 0: missing, 3 lost')
})

it('explains the worst findings of kdr readiness, names the others, and explains all with -v', async () => {
  const { run } = await stageDeletion()
  const { screen, text } = await run(1, 'readiness')
  expectOneScreen(screen)
  expect(text).toMatch(/^HIGH .*\(min-isr\) .* fix: .* LOW restore-time, backup-drill, drills .* -v shows/)
  expect((await run(1, 'readiness -v')).text).toMatch(/\(drills\) no drill is known/)
})

it.each(['--allow change', '--dry-run'])('gives the advice of a refused restore once with %s', async (flags) => {
  const { run } = await stageDeletion()
  const { screen, text } = await run(5, `backup restore latest all ${flags}`)
  expectOneScreen(screen)
  expect(text.match(/8 topics were deleted/g)).toHaveLength(1)
})

it('does not repeat the reason of a guard for each task of a dry run', async () => {
  const { run, cluster } = await stageDeletion()
  await commit(cluster, 'clicks', 1n)
  Object.assign(cluster.state.groups.get('clicks-app') ?? {}, { state: 'Stable', topics: ['clicks'] })
  const { text } = await run(5, 'backup restore latest all --existing recreate --dry-run')
  expect(text.match(/protects clicks/g)).toHaveLength(1)
  expect(text.match(/stop the consumers of clicks-app/g)).toHaveLength(1)
  expect(text).toContain('running-clients refuses, as above')
})

it.each(['prod', 'payments-eu-west-1-prod'])('fits kdr runs list into 80 columns for the cluster %s', async (name) => {
  const { kdr, deploy } = openCommandLine([name])
  const cluster = deploy({ cluster: name })
  await cluster.faults.inject('kill-broker', {}, NO_ABORT)
  await cluster.ports.clock.sleep(minutes(1))
  await kdr('recover single-broker')
  await kdr('recover single-broker --allow restart,change')
  const { out, text } = await kdr('runs list')
  expect(text).toContain(`${name} - refused, the incident is over`)
  expect(out.split('\n').filter(({ length }) => length > 80)).toEqual([])
})
