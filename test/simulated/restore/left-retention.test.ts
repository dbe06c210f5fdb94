// Retention that a recovery of topics has left off: who names it, and the one command that turns it on.
import { renameSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { days } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { useCommandLine } from '../command-line.ts'
import { createTopics, produce, stageCluster } from '../lost-data-setup.ts'

const openCommandLine = useCommandLine()
const RETENTION = { clicks: '60000', views: '120000', taps: '180000' }
const NAMES = Object.keys(RETENTION)
const COMMAND = expect.stringMatching(/^kdr backup restore latest retention\b/)

it('is a left change, and one command turns it on after several runs, a later backup, and on another machine', async () => {
  const commandLine = openCommandLine()
  const { run, kdr, cluster, backUp } = await stageCluster(commandLine)
  for (const [topic, ms] of Object.entries(RETENTION)) await createTopics(cluster, [topic], { 'retention.ms': ms })
  await produce(cluster, NAMES, 'a', 'b')
  await cluster.ports.clock.sleep(days(1))
  await backUp()
  await cluster.write.restore.deleteTopics(NAMES, NO_ABORT)
  const readRetention = async () =>
    [...(await cluster.ports.backup.topicOverrides(NAMES, NO_ABORT)).values()].map(
      (overrides) => overrides.known && overrides.value.get('retention.ms'),
    )
  const findIssue = async () => {
    const issues: { id: string; result: string }[] = []
    JSON.parse((await kdr('readiness -o json', 'other')).out, (_, each) => {
      if (each?.id === 'retention' && each.result === 'FAIL') issues.push(each)
      return each
    })
    return issues[0]
  }

  const { verdict } = JSON.parse((await run(0, 'recover topic clicks views --allow change -o json')).out)
  expect(verdict.left).toMatchObject([{ what: 'the retention of clicks, views is off', commands: [COMMAND] }])
  expect((await run(0, 'recover topic taps --allow change')).text).toContain('Left: the retention of taps is off')
  await backUp()
  expect((await kdr('diagnose')).text).toContain('the retention of clicks, views is off')
  expect(await findIssue()).toMatchObject({ evidence: expect.stringContaining('3 topics'), commands: [COMMAND] })

  const turnOn = 'backup restore latest retention --allow lose-data --confirm prod'
  expect((await kdr(turnOn, 'other')).text).toContain('--accept-loss')
  expect(await readRetention()).toEqual(['-1', '-1', '-1'])
  await cluster.write.restore.deleteTopics(['taps'], NO_ABORT)
  expect((await run(0, 'recover topic taps --allow change')).text).toContain('Left: the retention of taps is off')
  await cluster.write.restore.deleteTopics(['views'], NO_ABORT)
  const restored = await run(0, 'backup restore latest all --topic views --allow change')
  expect(restored.text).toContain('Left: the retention of views is off')
  expect(await findIssue()).toMatchObject({ evidence: expect.stringContaining('3 topics') })
  await run(0, `${turnOn} --accept-loss all`, 'other')
  expect(await readRetention()).toEqual(Object.values(RETENTION))
  expect(await findIssue()).toBeUndefined()
  expect((await kdr('diagnose')).text).not.toContain('retention of')

  // A later hold is the operator's own, also on a topic whose retention a run had left off.
  const hold = { 'retention.ms': '-1', 'retention.bytes': '-1' }
  await cluster.write.restore.alterTopics(new Map(['orders', 'clicks'].map((topic) => [topic, hold])), NO_ABORT)
  expect(await findIssue()).toBeUndefined()
  expect((await kdr(`${turnOn} --accept-loss all`)).text).toContain('a run has left off')

  // A machine that cannot read what the runs have noted in the store leaves that hold alone too. The journals of the
  // first machine say only that the retention was left off, and the third has no journals.
  const noted = join(commandLine.store, 'restored')
  renameSync(noted, `${commandLine.store}-restored`)
  symlinkSync(noted, noted)
  for (const machine of [undefined, 'third']) {
    const blind = await kdr(`${turnOn} --accept-loss all`, machine)
    expect(await readRetention()).toEqual(['-1', RETENTION.views, RETENTION.taps])
    expect(blind).toMatchObject({ code: 1, text: expect.stringContaining('restored') })
  }
})
