// The two ways to name several topics on the command line of kdr recover topic.
import { expect, it } from 'vitest'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { useCommandLine } from '../command-line.ts'
import { readValues, stageCluster } from '../lost-data-setup.ts'

const openCommandLine = useCommandLine()

it.each(['orders people', '--deleted-since 2020-01-01T00:00:00Z'])('recovers the topics of %s', async (words) => {
  const { run, cluster, backUp } = await stageCluster(openCommandLine())
  await backUp()
  await cluster.write.restore.deleteTopics(['orders', 'people'], NO_ABORT)
  expect((await run(0, `recover topic ${words} --dry-run`)).text).toContain('2 topics to recover')
  const { recovery } = JSON.parse((await run(0, `recover topic ${words} --allow change -o json`)).out)
  expect(recovery).toMatchObject({ status: 'complete', topics: [{ topic: 'orders' }, { topic: 'people' }] })
  expect([readValues(cluster, 'orders'), readValues(cluster, 'people')]).toEqual([[...'abc'], [...'abc']])
})
