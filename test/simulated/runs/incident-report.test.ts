// Every command tells the whole incident: its beginning, its time and its end.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { getSimNode } from '../../../src/adapters/simulated/cluster.ts'
import { damageSimFiles } from '../../../src/adapters/simulated/disks.ts'
import { known } from '../../../src/model/known.ts'
import { formatInstant, minutes } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { registerSampleSchemas } from '../../helpers/sample-schemas.ts'
import { createTestFolder } from '../../helpers/temp-folder.ts'
import { useCommandLine } from '../command-line.ts'
import { REGISTRY_URLS } from '../registry-setup.ts'
import { reportStopTimes } from '../stop-times.ts'

const openCommandLine = useCommandLine()

it('begins with the stop of the broker, and includes a run that changed nothing', async () => {
  const { kdr, deploy } = openCommandLine()
  const { ports, faults } = deploy()
  await faults.inject('kill-broker', {}, NO_ABORT)
  const stoppedAt = reportStopTimes(ports)
  await ports.clock.sleep(minutes(2))
  expect((await kdr('recover single-broker')).code).toBe(4)
  expect((await kdr('recover single-broker --allow restart,change')).code).toBe(0)

  const { failedAt, timeline } = JSON.parse((await kdr('runs report -o json')).out)
  expect(failedAt).toBe(formatInstant(stoppedAt))
  expect(timeline[0].seconds).toBeLessThanOrEqual(-120)
  expect(timeline.map(({ text }: { text: string }) => text).join('\n')).toMatch(
    /^kafka\d stopped\nEarlier run: .*started kdr.*\n(Earlier run: .*\n)+(?!Earlier).*started kdr/,
  )
})

it('shows a period as the allowed loss only where kdr measures one', async () => {
  const { kdr, deploy, configure } = openCommandLine()
  configure({ objectives: { 'multi-broker': { rpo: '5m' }, 'complete-loss': { rpo: '5m' } } })
  deploy()
  expect((await kdr('show multi-broker')).text).toContain(', 0 acknowledged records lost')
  expect((await kdr('show complete-loss')).text).toContain('at most the last 5 min of records lost')
})

const RECOVER = 'recover single-broker --allow restart,change'

/** Kills a broker of a cluster whose RTO is 2 min. */
const stage = async () => {
  const { kdr, deploy, configure } = openCommandLine()
  configure({ objectives: { 'single-broker': { rto: '2m' } } })
  const { ports, write, faults } = deploy()
  // kdr neither resumes nor counts the runs on a cluster that calls itself simulated.
  Object.assign(ports.platform, { identity: async () => ({ platform: 'process', cluster: 'prod', identity: 'lab' }) })
  await faults.inject('kill-broker', {}, NO_ABORT)
  const failOnce = async () => {
    const { start } = write.platform
    Object.assign(write.platform, { start: () => Promise.reject(new Error('it is broken')) })
    const { run } = JSON.parse((await kdr(`${RECOVER} -o json`)).out)
    Object.assign(write.platform, { start })
    expect((await kdr('runs list')).text).toContain('can be resumed')
    return run as string
  }
  return { kdr, ports, faults, failOnce }
}

it('misses the RTO everywhere after a late start, and keeps the exit code of the run', async () => {
  const { kdr, ports } = await stage()
  reportStopTimes(ports)
  await ports.clock.sleep(minutes(4))
  const { code, text } = await kdr(RECOVER)
  const [, time, own] =
    /Time: (4 min \d+ s) since the failure; RTO 2 min: TARGET MISSED This run: (\S+ s)/.exec(text) ?? []
  expect([code, text]).toEqual([0, expect.stringContaining('The exit code follows the time of this run')])
  for (const command of ['runs show', 'runs report', 'objectives']) {
    const shown = (await kdr(command)).text
    expect(shown).toMatch(new RegExp(`${time}.*${own}`))
    expect(shown).not.toMatch(/target met|met the target/)
  }
  const { rtoSeconds, verdict } = JSON.parse((await kdr('runs show -o json')).out)
  expect(rtoSeconds).toBeLessThan(120)
  expect(verdict).toMatchObject({ missedTargets: [], incidentTime: { isTargetMissed: true } })
})

it.each([
  [0, /Time: \S+ s since the failure; RTO 2 min: target met This run/],
  [7, /Time: at least \S+ s since the failure; RTO 2 min This run: \S+ s, which met the target/],
])('judges a quick recovery after %i restarts by the platform', async (restarts, ending) => {
  const { kdr, ports } = await stage()
  reportStopTimes(ports, { restarts: known(restarts, 'test') })
  expect((await kdr(RECOVER)).text).toMatch(ending)
})

it.each([
  [{ code: 1, signal: null }, /Time: at least \S+ s since the failure/],
  [{ code: 137, signal: 'SIGKILL' }, /Time: \S+ s since the failure/],
])('judges the stop time of a start that ended with %o', async (exit, ending) => {
  const { kdr, ports } = await stage()
  reportStopTimes(ports, { lastExit: known({ ...exit, oomKilled: false }, 'test') })
  Object.assign(ports.platform, { logs: async () => ['INFO Registered kafka:type=kafka.Log4jController MBean'] })
  expect((await kdr(RECOVER)).text).toMatch(ending)
})

it('takes a stop that the platform has noted only at its own restart for a lower bound', async () => {
  const { kdr, ports } = await stage()
  reportStopTimes(ports, { lastExit: known({ code: 255, signal: null, oomKilled: false }, 'test') })
  expect((await kdr(RECOVER)).text).toMatch(/Time: at least \S+ s since the failure; RTO 2 min This run/)
  expect((await kdr('runs report')).text).toMatch(/First node stopped \| [^|]+ UTC or earlier/)
})

it.each([
  [true, /Time: at least \S+ s since the failure/],
  [false, /Time: at least 20 min/],
])('counts from a refused run unless its broker has run since: %s', async (isRepaired, ending) => {
  const { kdr, ports, faults } = await stage()
  const { run } = JSON.parse((await kdr('recover single-broker -o json')).out)
  // This machine does not learn of the run on the other one, as after a repair by hand.
  if (isRepaired) await kdr(RECOVER, 'other')
  await ports.clock.sleep(minutes(20))
  if (isRepaired) await faults.inject('kill-broker', { broker: 1 }, NO_ABORT)
  expect((await kdr(RECOVER)).text).toMatch(ending)
  expect(JSON.parse((await kdr('runs show -o json')).out).verdict.incident.earlierRuns).toEqual([run])
  expect((await kdr('runs report')).text.includes(run)).toBe(!isRepaired)
})

it('keeps two failures of one broker apart if it has worked between them', async () => {
  const { kdr, ports, faults } = await stage()
  const { run } = JSON.parse((await kdr('recover single-broker -o json')).out)
  await kdr(RECOVER, 'other')
  const startedAt = ports.clock.now()
  await ports.clock.sleep(minutes(20))
  await faults.inject('kill-broker', { broker: 3 }, NO_ABORT)
  reportStopTimes(ports, { lastProcess: { startedAt, endedAt: ports.clock.now() } })
  expect((await kdr(RECOVER)).text).toMatch(/Time: \S+ s since the failure; RTO 2 min: target met/)
  expect((await kdr('runs report')).text).not.toMatch(new RegExp(`${run}|Earlier run|missed`))
  expect((await kdr(`runs report ${run}`)).text).not.toMatch(/Later run|went on/)
})

it('tells a crash loop as one outage, with all its runs and the missed target', async () => {
  const { kdr, deploy } = openCommandLine()
  const { ports, state } = deploy({ mode: 'kraft', restartPolicy: 'always' })
  Object.assign(ports.platform, { identity: async () => ({ platform: 'process', cluster: 'prod', identity: 'lab' }) })
  const [node, { members }] = [getSimNode(state, 'kafka3'), ports.platform]
  // Like the kubelet, the platform knows only the last exit. Each process has got far enough to register.
  const withLastExit: typeof members = async (...args) =>
    (await members(...args)).map((each) => {
      const { stoppedAt } = node
      if (each.name !== node.name || stoppedAt === undefined) return each
      const lastProcess = { startedAt: stoppedAt - 9000, endedAt: stoppedAt }
      return { ...each, lastProcess, ...(node.state === 'stopped' && { stoppedAt }) }
    })
  Object.assign(ports.platform, { members: withLastExit })
  damageSimFiles(state, node, ['checkpoint'])
  await ports.clock.sleep(minutes(1))
  const firstKnownExit = formatInstant(node.stoppedAt!)
  const first = JSON.parse((await kdr('recover single-broker -o json')).out).run
  await ports.clock.sleep(minutes(12))
  const second = JSON.parse((await kdr('recover single-broker -o json')).out).run
  expect((await kdr('runs handover')).text).toMatch(/at least 12 min( \d+ s)? of 10 min: target missed/)
  expect((await kdr(RECOVER)).text).toMatch(/Time: at least 1\d min.*RTO 10 min: TARGET MISSED/)

  const report = JSON.parse((await kdr('runs report -o json')).out)
  expect(report.incidentTime).toMatchObject({ failedAt: firstKnownExit, isTargetMissed: true })
  expect(report.runs.map(({ run }: { run: string }) => run)).toEqual([first, second, report.run])
  expect(report.summary).toMatch(/in at least 1\d min.* of 10 min .*but: time target missed/)
  expect(report.actions.process).toEqual([expect.stringContaining('Find out why the first run did not end')])
  const file = join(createTestFolder('report'), 'report.html')
  await kdr(`runs report --html ${file}`)
  for (const page of [(await kdr('runs report')).text, readFileSync(file, 'utf8')])
    for (const text of [first, second, 'time target missed']) expect(page).toContain(text)
  expect((await kdr('objectives')).text).toMatch(
    /single-broker 10 min 1 of \d runs? ≥1\d min|single-broker 10 min 1 run ≥1\d min/,
  )
  expect((await kdr(`runs report ${first}`)).text).toContain(
    `The incident went on with run ${report.run}: recovered, time target missed.`,
  )
})

it.each([
  ['a later run', 0],
  ['verify system', 15],
  ['diagnose', 15],
  ['diagnose', 25 * 60],
])('closes a failed repair after %s, %i min later', async (end, pause) => {
  const { kdr, ports, failOnce } = await stage()
  const run = await failOnce()
  if (end === 'a later run') await kdr(RECOVER)
  else {
    // This machine does not learn of the run on the other one, as after a repair by hand.
    await kdr(RECOVER, 'other')
    await ports.clock.sleep(minutes(pause))
    expect((await kdr(end)).text).not.toContain('Next: kdr runs resume')
  }
  for (const command of ['runs list', `runs show ${run}`, `runs report ${run}`, `runs handover ${run}`, 'diagnose'])
    expect((await kdr(command)).text, command).not.toMatch(/runs resume|can be resumed|Unfinished/)
  expect((await kdr('runs list')).text).toContain('failed, the incident is over')
  expect((await kdr('runs resume')).text).toContain('there is no unfinished run')
})

it('keeps an unfinished restore of schemas open until another run has restored them', async () => {
  const { kdr, deploy } = openCommandLine()
  const topics = ['__consumer_offsets', '__kdr_orders'].map((name) => ({ name, partitions: 3 }))
  const { ports, write, faults } = deploy({ registries: 2, topics })
  Object.assign(ports.platform, { identity: async () => ({ platform: 'process', cluster: 'prod', identity: 'lab' }) })
  await registerSampleSchemas(write.registry, write.probe, REGISTRY_URLS[0], NO_ABORT)
  await write.restore.deleteTopics(['__kdr_orders'], NO_ABORT)
  await kdr('backup create')
  await faults.inject('lose-schemas', {}, NO_ABORT)
  const restore = 'recover schema-registry --backup latest --allow restart,change,stop,delete --confirm prod'
  const { append } = write.kafka
  Object.assign(write.kafka, { append: () => Promise.reject(new Error('it is broken')) })
  expect(await kdr(restore)).toMatchObject({ code: 1 })
  Object.assign(write.kafka, { append })

  await faults.inject('kill-broker', {}, NO_ABORT)
  expect(await kdr(RECOVER)).toMatchObject({ code: 0 })
  expect((await kdr('runs list')).text).toContain('can be resumed')
  expect(await kdr(restore)).toMatchObject({ code: 0 })
  expect((await kdr('runs list')).text).not.toContain('can be resumed')
})
