// A cluster's own RTO and RPO, from the configuration file to the end of a run.
import { expect, it } from 'vitest'
import { ALL_SCENARIOS } from '../../../src/scenarios/index.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { useCommandLine } from '../command-line.ts'

const openCommandLine = useCommandLine()

it('takes targets for every scenario, and keeps the defaults of the others', async () => {
  const { kdr, configure } = openCommandLine()
  const readTargets = async (objectives: object) => {
    configure({ objectives })
    const rows: Record<string, unknown>[] = JSON.parse((await kdr('objectives -o json')).out).scenarios
    return Object.fromEntries(
      rows.map((row) => [row['scenario'], [row['rtoTargetSeconds'], row['rpoTargetRecords'], row['rpoTargetSeconds']]]),
    )
  }
  const all = await readTargets(Object.fromEntries(ALL_SCENARIOS.map(({ id }) => [id, { rto: '7m' }])))
  expect(ALL_SCENARIOS.filter(({ id }) => all[id][0] !== 420)).toEqual([])
  expect(await readTargets({ 'complete-loss': { rpo: '5m' }, controllers: { rpo: 9 } })).toMatchObject({
    'complete-loss': [14_400, null, 300],
    zookeeper: [1800, 9, null],
    'single-broker': [600, 0, null],
  })
  const { text } = await kdr('config show')
  expect(text).toMatch(/rpo:? 5 ?m.*rpo:? 9(?! ?ms)/)
  expect(await readTargets({ 'multi-broker': { rpo: '5 minutes' }, quorum: { rto: '1h30m', rpo: '7' } })).toMatchObject(
    {
      'multi-broker': [3600, null, 300],
      zookeeper: [5400, 7, null],
    },
  )
})

it.each([
  [{ 'multi-broker': { rpo: '5 weeks' } }, 'expected a number of records'],
  [{ 'multi-broker': { rpo: -1 } }, 'expected a number of records'],
  [{ 'multi-broker': { rto: '0s' } }, 'above 0'],
  [{ 'multi-brokers': {} }, 'did you mean'],
])('refuses the targets %j', async (objectives, message) => {
  const { kdr, configure } = openCommandLine()
  configure({ objectives })
  expect(await kdr('config check')).toMatchObject({ code: 2, text: expect.stringContaining(message) })
})

it('judges a resumed run by the target that it began with', async () => {
  const { kdr, deploy, configure } = openCommandLine()
  const { ports, write, faults } = deploy()
  // kdr resumes no run on a cluster that calls itself simulated.
  Object.assign(ports.platform, { identity: async () => ({ platform: 'process', cluster: 'prod', identity: 'lab' }) })
  await faults.inject('kill-broker', {}, NO_ABORT)
  const { start } = write.platform
  Object.assign(write.platform, { start: () => Promise.reject(new Error('it is broken')) })
  configure({ objectives: { 'single-broker': { rto: '1s' } } })
  const stopped = await kdr('recover single-broker --allow restart,change')
  expect(stopped).toMatchObject({ code: 1, text: expect.stringContaining('RTO 1 s') })

  Object.assign(write.platform, { start })
  configure({ objectives: { 'single-broker': { rto: '9h' } } })
  const resumed = await kdr('runs resume --allow restart,change')
  expect(resumed).toMatchObject({ code: 9, text: expect.stringContaining('RTO 1 s') })
})

it('warns of a deployment file that does not exist', async () => {
  const { kdr, configure } = openCommandLine()
  configure({ deployment: ['kdr.yaml', 'gone.yaml'] })
  const { warnings } = JSON.parse((await kdr('config check -o json')).out) as { warnings: string[] }
  expect(warnings.filter((each) => each.includes('deployment'))).toEqual([expect.stringContaining('gone.yaml')])
})
