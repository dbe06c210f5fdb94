// A run that a released kdr left unfinished goes on in this kdr, whatever became of its broker meanwhile.
import { afterEach, expect, it } from 'vitest'
import { createFileRunStore } from '../../src/adapters/system/run-store.ts'
import type { RunDeps } from '../../src/engine/interaction.ts'
import { executeRun, loadRunState } from '../../src/engine/runner.ts'
import { createSurveyTaker } from '../../src/survey/observe.ts'
import { seconds } from '../../src/units.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { composeAbandon } from '../simulated/abandon-and-recover.ts'
import { composeRun, listViolations, openSimulation } from '../simulated/harness.ts'
import type { Simulation } from '../simulated/simulation.ts'
import {
  EARLY_RELEASES,
  type EarlyRelease,
  type ReleasedSamples,
  UNFINISHED_RUNS,
  unpackReleasedSamples,
} from './release-samples.ts'

const unpacked: ReleasedSamples[] = []
afterEach(() => {
  for (const released of unpacked.splice(0)) released.remove()
})

/** The run's own cluster, as far as it can tell: the same identity, nodes and broker ids. */
const composeOnItsCluster = (simulation: Simulation, release: EarlyRelease) => {
  const { run } = UNFINISHED_RUNS[release]
  const released = unpackReleasedSamples(release)
  unpacked.push(released)
  const store = createFileRunStore(released.folder)
  const { identity, cluster } = loadRunState(store.find(run))
  const target = { platform: 'process' as const, cluster, identity }
  const ports = { ...simulation.ports, platform: { ...simulation.ports.platform, identity: async () => target } }
  const observe = createSurveyTaker(ports, {
    endpoints: simulation.endpoints,
    zookeeper: simulation.zookeeperServers,
    deadline: seconds(6),
  })
  return composeRun(simulation, { ports, observe, store }).deps as RunDeps<unknown>
}

const resumed = (simulation: Simulation, release: EarlyRelease) =>
  executeRun(composeOnItsCluster(simulation, release), UNFINISHED_RUNS[release].run)

const startedBy = ({ world }: Simulation) =>
  world.effects.filter(({ by, what }) => by === 'kdr' && what === 'start').map(({ target }) => target)

it.each(EARLY_RELEASES)('resumes a run of kdr %s, and only verifies a broker that has come back', async (release) => {
  const simulation = openSimulation({ mode: 'kraft' })
  expect(await resumed(simulation, release)).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
  expect(startedBy(simulation)).toEqual([])
})

it.each(EARLY_RELEASES)('resumes a run of kdr %s, and starts a broker that is still down', async (release) => {
  const { broker } = UNFINISHED_RUNS[release]
  const simulation = openSimulation({ mode: 'kraft' })
  await simulation.faults.inject('kill-broker', { broker }, NO_ABORT)
  expect(await resumed(simulation, release)).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
  expect(startedBy(simulation)).toEqual([`kafka${broker}`])
  expect(listViolations(simulation).filter((words) => !words.includes('intents'))).toEqual([])
})

it.each(EARLY_RELEASES)('abandons a run of kdr %s, and then refuses its resume', async (release) => {
  const { run } = UNFINISHED_RUNS[release]
  const deps = composeOnItsCluster(openSimulation({ mode: 'kraft' }), release)
  expect(await executeRun(await composeAbandon(deps, run))).toMatchObject({ outcome: 'abandoned' })
  await expect(executeRun(deps, run)).rejects.toMatchObject({ code: 'run-abandoned' })
})
