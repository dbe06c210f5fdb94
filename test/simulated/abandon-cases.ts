// The incidents for abandon-and-recover.ts: the branches of the five scenarios, and the three moves of a pair.
import { expect } from 'vitest'
import { openArchiveSource } from '../../src/backup/open/archive-source.ts'
import type { RunDeps } from '../../src/engine/interaction.ts'
import { executeRun } from '../../src/engine/runner.ts'
import { PAIR_RUN_KINDS, type PairRunKind } from '../../src/model/pair/pair.ts'
import type { Fault } from '../../src/ports/faults.ts'
import { NO_SCENARIO_SOURCES } from '../../src/scenarios/shared/scenario.ts'
import { minutes } from '../../src/units.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { multiBrokerRunbook, quorumRunbook, registryRunbook } from '../helpers/runbooks.ts'
import type { AbandonCase } from './abandon-and-recover.ts'
import { parseAcl } from './authorizer.ts'
import { composeRebuild, openLostCluster } from './complete-loss-setup.ts'
import { followDiagnosis } from './follow-diagnosis.ts'
import { composeRun, listViolations, openSimulation } from './harness.ts'
import type { KillCase } from './kill-and-resume.ts'
import { listMultiBrokerKillCases } from './multi-broker-kills.ts'
import { type OperatedSimulation, REBUILD, withEmptyControllers, withoutPods } from './operator.ts'
import { listOrdinalKillCases } from './ordinals-kills.ts'
import { SimPair } from './pair.ts'
import { exportManifestFile, openWithSchemas } from './registry-setup.ts'
import type { Simulation, SimulationOptions } from './simulation.ts'
import { copyZooKeeperData } from './zookeeper-copies.ts'

/** Leaders are left out, because Kafka itself moves them back to the preferred replicas. */
const describeCluster = ({ world, state, operator }: Simulation & Partial<OperatedSimulation>) => ({
  nodes: world.members().map(({ name, state, serving }) => `${name} ${state} ${serving}`),
  partitions: world
    .partitions()
    .map(({ topic, index, replicas, isr }) => `${topic.name}-${index} [${replicas}] in sync [${isr.toSorted()}]`),
  settings: [...state.topics.values()].map(({ name, configs }) => [name, Object.fromEntries(configs)]),
  brokerSettings: world
    .registered()
    .toSorted()
    .map((id) => state.getBrokerConfigs(String(id))),
  sets: state.statefulSets.map(({ name, ordered, replicas }) => ({ name, ordered, replicas })),
  schemas: world.registries(),
  operator: operator && { pause: operator.pause, held: [...operator.held] },
  harms: world.harms,
})

/** To recover again, the operator repeats the command, and then follows the diagnosis. */
const onOneCluster = ({ name, broken, given, invariants = listViolations }: KillCase): AbandonCase => ({
  name,
  open: async () => {
    let simulation = await broken()
    // The count of intents assumes one node for each, but one intent scales a whole StatefulSet down.
    const listProblems = () => invariants(simulation.beside()).filter((text) => !text.includes('intents'))
    return {
      boot: () => {
        simulation = simulation.reboot()
        return { deps: composeRun(simulation, given).deps as RunDeps<unknown>, kill: simulation.kill }
      },
      watchAbandon: () => {
        const [before, violations] = [simulation.world.effects.length, listProblems()]
        return () => {
          const stops = simulation.world.effects.slice(before).filter(({ by, what }) => by === 'kdr' && what === 'stop')
          expect([...stops, ...listProblems().filter((text) => !violations.includes(text))]).toEqual([])
        }
      },
      recoverAgain: async () => {
        const pace = { poll: 2000, heartbeat: 60_000 }
        await executeRun(composeRun(simulation, { ...given, ifNeeded: true, pace }).deps)
        // The diagnosis would start the broker that the operator has given up.
        if (given?.gone === undefined) await followDiagnosis(simulation)
      },
      describeEnd: async () => {
        await simulation.clock.sleep(minutes(1))
        const { registry } = await composeRun(simulation).deps.observe(
          ['members', 'registry', 'schemas'],
          null,
          NO_ABORT,
        )
        const modes = registry.known && registry.value?.instances.map(({ mode }) => mode.known && mode.value)
        return { ...describeCluster(simulation), modes, violations: listProblems() }
      },
    }
  },
})

const TOPICS = [{ name: 'orders', partitions: 3, configs: { 'min.insync.replicas': '2' } }]

const withFault = (fault: Fault, options: Partial<SimulationOptions>, given: KillCase['given'] = {}): KillCase => ({
  name: `${fault} in ${options.mode}${options.set ? ', with StatefulSets' : ''}`,
  given,
  broken: async () => {
    const simulation = openSimulation({ topics: TOPICS, ...options })
    if (given.snapshot) Object.assign(given.snapshot, await copyZooKeeperData(simulation))
    await simulation.faults.inject(fault, {}, NO_ABORT)
    return simulation
  },
})

const withRegistryFault = (fault: Fault, hasRecords: boolean): KillCase => {
  const schemas = { path: '', sha256: '' }
  return {
    name: `${fault}, ${hasRecords ? 'replayed' : 'imported'}`,
    given: { scenario: registryRunbook, schemas },
    broken: async () => {
      const simulation = await openWithSchemas()
      Object.assign(schemas, (await exportManifestFile(simulation, hasRecords)).file)
      await simulation.faults.inject(fault, {}, NO_ABORT)
      return simulation
    },
  }
}

const onPair = (kind: PairRunKind): AbandonCase => ({
  name: kind,
  open: async () => {
    const pair = await new SimPair().warmUp()
    if (kind !== 'failover-planned') await pair.losePrimary()
    if (kind === 'failback') await pair.run('failover').then(() => pair.returnPrimary())
    const listEffects = () => [pair.a, pair.b].map(({ effects }) => effects.filter(({ by }) => by === 'kdr').length)
    const describeSides = () => ({
      mirrors: [pair.forward, pair.reverse].map(({ service }) => service?.replicas),
      acls: [pair.a, pair.b].map(({ security }) => [...(security.acls?.keys() ?? [])].sort()),
    })
    return {
      boot: () => {
        for (const alias of ['a', 'b'] as const) pair.sims[alias] = pair.sims[alias].reboot()
        return { deps: pair.compose(kind).deps as RunDeps<unknown>, kill: () => pair.kill() }
      },
      watchAbandon: () => {
        const before = [listEffects(), describeSides()]
        return () => expect([listEffects(), describeSides()]).toEqual(before)
      },
      recoverAgain: () => pair.run(kind),
      describeEnd: async () => {
        const { lost, duplicated, skipped } = await pair.audit()
        return { ...describeSides(), writes: await pair.judgeWrites(kind), lost, duplicated, skipped }
      },
    }
  },
})

/** The other choices of backup and records have their own test. */
const COMPLETE_LOSS: AbandonCase = {
  name: 'complete loss',
  open: async () => {
    const loss = {
      ...(await openLostCluster({
        mode: 'kraft',
        registries: 1,
        rights: { acls: [parseAcl('ALLOW User:app ALL TOPIC *')] },
      })),
    }
    const { store } = loss
    const saveOptions = async () => ({ encryption: null, kdrVersion: '0', holder: 'test' })
    return {
      boot: () => {
        loss.simulation = loss.simulation.reboot()
        return { deps: composeRebuild(loss).deps as RunDeps<unknown>, kill: loss.simulation.kill }
      },
      sources: {
        ...NO_SCENARIO_SOURCES,
        archives: openArchiveSource(store, null, loss.simulation.beside().clock, { dryRun: true }),
        openStore: async () => ({ store, keyring: null, saveOptions }),
      },
      options: { topics: 'delete', producersStopped: true },
      recoverAgain: () => executeRun(composeRebuild(loss).deps),
      describeEnd: async () => {
        const { state, clock, world } = loss.simulation
        await clock.sleep(minutes(1))
        const records = world.partitions().flatMap(({ topic, index, leader }) => {
          const { start, records } = world.log(leader, topic.name, index)
          const keys = records.slice(start).map(({ key, value }) => `${key ?? value}`)
          return topic.name.startsWith('_') ? [] : [`${topic.name}-${index} from ${start}: ${keys}`]
        })
        return {
          records: records.sort(),
          settings: new Map([...state.topics].map(([name, { configs }]) => [name, configs])),
          groups: new Map([...state.groups].map(([name, { offsets }]) => [name, offsets])),
          acls: new Set(state.security.acls?.keys()),
          applications: state.applications.map(({ name, replicas, savedReplicas }) => [name, replicas, savedReplicas]),
        }
      },
    }
  },
}

const QUORUM = { scenario: quorumRunbook }
const PARALLEL = { ...composeRun(openSimulation()).deps.options, parallelPods: true }

const ONE_CLUSTER_CASES: readonly KillCase[] = [
  ...(['zookeeper', 'kraft'] as const).flatMap((mode) => [
    ...(['kill-broker', 'hang-broker', 'wipe-broker'] as const).map((fault) => withFault(fault, { mode })),
    ...listMultiBrokerKillCases(mode),
    ...listOrdinalKillCases(mode),
    withFault('scale-to-zero', { mode, set: true }, { scenario: multiBrokerRunbook, options: PARALLEL }),
  ]),
  ...(['kill-zookeeper', 'stop-zookeeper', 'wipe-zookeeper-majority'] as const).map((fault) =>
    withFault(fault, { mode: 'zookeeper' }, QUORUM),
  ),
  ...[false, true].map((set) =>
    withFault('lose-zookeeper', { mode: 'zookeeper', set }, { ...QUORUM, snapshot: { paths: [''], sha256: '' } }),
  ),
  ...(['kill-controller', 'stop-controllers'] as const).map((fault) => withFault(fault, { mode: 'kraft' }, QUORUM)),
  withFault('reformat-controllers', { mode: 'kraft' }, REBUILD),
  { name: 'an operator that does not run', broken: () => withoutPods(['kafka2'], { runs: false }) },
  { name: 'a stuck operator', broken: () => withEmptyControllers(), given: REBUILD },
  withRegistryFault('stop-registry', true),
  withRegistryFault('lose-schemas', true),
  withRegistryFault('lose-schemas', false),
]

export const ABANDON_CASES: readonly AbandonCase[] = [
  ...ONE_CLUSTER_CASES.map(onOneCluster),
  COMPLETE_LOSS,
  ...PAIR_RUN_KINDS.map(onPair),
]

export const findAbandonCase = (wanted: string): AbandonCase =>
  ABANDON_CASES.find(({ name }) => name === wanted) ?? expect.fail(`there is no case ${wanted}`)
