// A run that a released kdr left unfinished goes on in this kdr, whatever became of its broker meanwhile.
import { afterEach, expect, it } from 'vitest'
import type { Simulation } from '../../src/adapters/simulated/open.ts'
import { fileRunStore } from '../../src/adapters/system/run-store.ts'
import { foldOf, resumeRun } from '../../src/engine/runner.ts'
import { observer } from '../../src/survey/observe.ts'
import { seconds } from '../../src/units.ts'
import { compose, open, violations } from '../simulated/stage.ts'
import { COMMITS, type Commit, type Released, UNFINISHED, unpackReleased } from './released.ts'

const never = new AbortController().signal
const unpacked: Released[] = []
afterEach(() => {
  for (const released of unpacked.splice(0)) released.remove()
})

/** The run's own cluster, as far as it can tell: the same identity, nodes and broker ids. */
const resumed = async (simulation: Simulation, commit: Commit) => {
  const { run } = UNFINISHED[commit]
  const released = unpackReleased(commit)
  unpacked.push(released)
  const store = fileRunStore(released.folder)
  const { identity, cluster } = foldOf(store.find(run))
  const target = { platform: 'process' as const, cluster, identity }
  const ports = { ...simulation.ports, platform: { ...simulation.ports.platform, identity: async () => target } }
  const observe = observer(ports, { endpoints: simulation.endpoints, zookeeper: simulation.zookeeperServers, deadline: seconds(6) })
  return resumeRun(compose(simulation, { ports, observe, store }).deps, run)
}

const startedBy = ({ world }: Simulation) => world.effects.filter(({ by, what }) => by === 'kdr' && what === 'start').map(({ target }) => target)

it.each(COMMITS)('the run of %s verifies a broker that came back', async (commit) => {
  const simulation = open({ mode: 'kraft' })
  expect(await resumed(simulation, commit)).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
  expect(startedBy(simulation)).toEqual([])
})

it.each(COMMITS)('the run of %s starts a broker again that is down', async (commit) => {
  const { broker } = UNFINISHED[commit]
  const simulation = open({ mode: 'kraft' })
  await simulation.faults.inject('kill-broker', { broker }, never)
  expect(await resumed(simulation, commit)).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
  expect(startedBy(simulation)).toEqual([`kafka${broker}`])
  expect(violations(simulation).filter((words) => !words.includes('intents'))).toEqual([])
})
