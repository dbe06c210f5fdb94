// A fact that a task could not read must not change what a restore, a failover or a verification does or says.
import { expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import { mapKnown } from '../../../src/model/known.ts'
import type { Survey } from '../../../src/model/survey.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { quorumRunbook } from '../../helpers/runbooks.ts'
import { composeRebuild, openLostCluster } from '../complete-loss-setup.ts'
import { openPair } from '../failover-setup.ts'
import { composeRun, openSimulation } from '../harness.ts'
import { DISTURBABLE_RUNS, HIDERS, hide, missAnswers, NO_ANSWER } from '../missed-answers-setup.ts'
import { RUNBOOK_CASES } from '../runbook-cases.ts'

it.each([
  ['rebuild', 'ACLs and groups', ['plan-fence'], 25],
  ['move with a size limit', 'topics of the source', ['fence-source'], 60],
  ['failback', 'topics of the source', ['replay-stranded'], 3],
  ['move with renamed topics', 'settings', ['record-cut', 'copy-topic-settings'], 12],
  ['move with a size limit', 'settings of the source', ['fence-source'], 10],
] as const)('a %s ends as usual although it misses the %s in %s', async (name, fact, tasks, times) => {
  const usual = await DISTURBABLE_RUNS[name]()
  await executeRun(usual.deps)
  const disturbed = await DISTURBABLE_RUNS[name]()

  const result = await missAnswers(disturbed.deps, tasks, HIDERS[fact], times)

  expect(await disturbed.readEnd(), result.why).toEqual(await usual.readEnd())
  expect(result, result.why).toMatchObject({ exit: 'ok', missed: times })
})

it.each(
  (['kraft', 'zookeeper'] as const).flatMap((mode) =>
    (['members', 'brokers', 'coordination', 'partitions'] as const).map((fact) => [mode, fact] as const),
  ),
)('starts every node with %s although the first survey of each task misses the %s', async (mode, fact) => {
  const simulation = openSimulation({ mode })
  for (const broker of [1, 2, 3]) await simulation.faults.inject('kill-broker', { broker }, NO_ABORT)
  await simulation.faults.inject(mode === 'kraft' ? 'stop-controllers' : 'stop-zookeeper', {}, NO_ABORT)
  await simulation.clock.sleep(seconds(30))
  const { deps } = composeRun(simulation, { scenario: quorumRunbook })
  let surveys = 1
  const result = await executeRun({
    ...deps,
    events: ({ type }) => {
      if (type === 'step.started') surveys = 0
    },
    observe: async (...asked) => {
      const now = await deps.observe(...asked)
      return asked[0].includes(fact) && surveys++ === 0 ? hide(fact)(now) : now
    },
  })
  expect(result, result.why).toMatchObject({ exit: 'ok', rpoRecords: 0 })
})

const openDeadBroker = async () => {
  const simulation = openSimulation({ mode: 'kraft' })
  await simulation.faults.inject('kill-broker', { broker: 3 }, NO_ABORT)
  await simulation.clock.sleep(seconds(30))
  return composeRun(simulation).deps
}

it('does not refuse to restart a broker because it has missed the state of its node', async () => {
  const result = await missAnswers(await openDeadBroker(), ['classify-failure'], hide('members'), 12)
  expect(result, result.why).toMatchObject({ exit: 'ok', missed: 12 })
})

it('reports no possible loss because it has missed the partitions before the recovery', async () => {
  const incident = await RUNBOOK_CASES.find(({ id }) => id === 'schema-registry')!.open()
  const result = await missAnswers(await incident.boot(), ['record-replicas'], hide('partitions'), 12)
  expect(result, result.why).toMatchObject({ exit: 'ok', rpoRecords: 0, missed: 12 })
})

it('does not call a broker unregistered if it could not read the registration', async () => {
  const hideRegistrations = (now: Survey) => ({
    ...now,
    brokers: mapKnown(now.brokers, (all) => all.map((broker) => ({ ...broker, registered: NO_ANSWER }))),
  })
  const { exit, why } = await missAnswers(await openDeadBroker(), ['canary'], hideRegistrations)
  expect([exit, why]).toEqual(['unknown', 'kdr could not read whether broker 1 is registered: no answer'])
})

it('does not verify a move while it cannot read whether the applications are ready', async () => {
  const { deps } = (await openPair({ applications: ['shop'] })).compose('failover-planned')
  const result = await missAnswers(deps, ['verify-move'], hide('applications'), 5)
  expect(result, result.why).toMatchObject({ exit: 'ok', missed: 5 })
})

const openRebuild = async () => composeRebuild(await openLostCluster({ mode: 'kraft' })).deps

it('does not say that every application is back if it cannot read them', async () => {
  const { exit, why } = await missAnswers(await openRebuild(), ['demand-applications'], hide('applications'))
  expect([exit, why]).toEqual(['unknown', expect.stringContaining('could not read the applications')])
})

it('asks the operator to check the other services if it cannot read them', async () => {
  const { verdict } = await missAnswers(
    await openRebuild(),
    ['start-other-services', 'demand-applications'],
    hide('deployment'),
  )
  expect(verdict.followUps?.map(({ text }) => text)).toContain(
    'check that the other services run; kdr could not read them: no answer',
  )
})

it('does not say that no group is beyond a log end offset that it cannot read', async () => {
  const hideEnds = (now: Survey) => ({
    ...now,
    contents: mapKnown(now.contents, (all) => ({
      ...all,
      topics: new Map(
        Array.from(all.topics, ([name, topic]) => [
          name,
          { ...topic, partitions: topic.partitions.map(() => NO_ANSWER) },
        ]),
      ),
    })),
  })
  const { exit, why } = await missAnswers(await openRebuild(), ['repair-offsets'], hideEnds)
  expect([exit, why]).toEqual(['unknown', expect.stringContaining('could not be read')])
})
