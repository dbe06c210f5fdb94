// The disasters in whose states facts are hidden. They come from the lists of the other simulated tests, so a new
// fault, incident or runbook is included by itself.

import { createDrillApprover } from '../../../src/engine/approval.ts'
import type { RunDeps } from '../../../src/engine/interaction.ts'
import { hasCode } from '../../../src/errors.ts'
import type { ClusterReset, StoreEvidence } from '../../../src/judgement/store-evidence.ts'
import { known, unknown } from '../../../src/model/known.ts'
import type { Fault } from '../../../src/ports/faults.ts'
import { SCENARIOS } from '../../../src/scenarios/index.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { loadRunbook } from '../../../src/scenarios/shared/scenario.ts'
import { topicScenario } from '../../../src/scenarios/topic/index.ts'
import { DEFAULT_VERIFY_THRESHOLDS, type VerifyOptions } from '../../../src/scenarios/verify/report.ts'
import { buildVerifyRunbook } from '../../../src/scenarios/verify/runbook.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { multiBrokerRunbook } from '../../helpers/runbooks.ts'
import { composeTopicAbandon, killRebuild, openLoss } from '../abandon-topics-setup.ts'
import { composeRebuild, openBackedUpCluster, openLostCluster } from '../complete-loss-setup.ts'
import { numbered, Shop } from '../data-recovery-setup.ts'
import { getDisasters } from '../disasters.ts'
import { openWithGoneBrokers } from '../gone-brokers.ts'
import { composeRun, openSimulation } from '../harness.ts'
import { drawIncidentPlan, FOLDER_INCIDENTS, injectIncidents, LOSS_INCIDENTS, OUTAGE_INCIDENTS } from '../incidents.ts'
import { diagnoseComposed } from '../operations.ts'
import { SimOperators } from '../operators.ts'
import { SimPair } from '../pair.ts'
import { openWithSchemas } from '../registry-setup.ts'
import { composeRestore, produceSampleRecords } from '../restore-setup.ts'
import { RUNBOOK_CASES } from '../runbook-cases.ts'
import type { Simulation, SimulationOptions } from '../simulation.ts'
import { forbidUnaskedFacts } from '../unasked-facts.ts'
import { VANISHING_CAUSES } from '../vanished-causes.ts'
import { judgeDiagnosis, judgeStore, judgeSurvey, takeSurvey } from './judge-diagnosis.ts'
import { judgeRun } from './judge-run.ts'
import { recordRun } from './recording.ts'
import type { Search } from './search.ts'

export interface Disaster {
  readonly name: string
  readonly judge: (search: Search) => Promise<void>
}

const fromRun = <Options>(name: string, compose: () => Promise<RunDeps<Options>>): Disaster => ({
  name,
  judge: async (search) => judgeRun(search, name, await recordRun((await compose()) as RunDeps<unknown>)),
})

/** Judges the diagnosis, and the recovery that it advises. `open` returns null if the disaster is impossible. */
const fromCluster = (name: string, open: () => Promise<Simulation | null>): Disaster => ({
  name,
  judge: async (search) => {
    const simulation = await open()
    if (simulation === null) return
    await simulation.clock.sleep(seconds(40))
    await judgeDiagnosis(search, name, simulation)

    const { next, verdict, brokers } = diagnoseCluster(await takeSurvey(simulation))
    const entry = SCENARIOS.find(({ id }) => id === (next[1] ?? verdict))
    if (entry === undefined || entry.rebuilds) return
    const [broker] = next.includes('--broker') ? brokers : []
    const given = { scenario: await loadRunbook(entry), ...(broker !== undefined && { broker }) }
    await fromRun(name, async () => composeRun(simulation, given).deps).judge(search)
  },
})

const openAfterFault = async (fault: Fault, options: Partial<SimulationOptions>): Promise<Simulation | null> => {
  const simulation = options.registries ? await openWithSchemas(options) : openSimulation(options)
  try {
    await simulation.faults.inject(fault, {}, NO_ABORT)
    return simulation
  } catch (error) {
    if (hasCode(error, 'not-on-this-platform', 'no-such-role', 'nothing-to-break')) return null
    throw error
  }
}

/** Each fault happens on the simplest cluster that can have it. */
const listFaults = (mode: SimulationOptions['mode']): readonly Disaster[] => {
  const clusters = [{ mode, set: true }, { mode, registries: 2 }, { mode }]
  const simplest = new Map(clusters.flatMap((each) => openSimulation(each).faults.supported.map((id) => [id, each])))
  return [...simplest].map(([fault, options]) =>
    fromCluster(`${fault} (${mode})`, () => openAfterFault(fault, options)),
  )
}

const INCIDENTS = [...OUTAGE_INCIDENTS, ...LOSS_INCIDENTS, ...FOLDER_INCIDENTS].map((incident, seed) =>
  fromCluster(
    `${incident} (seed ${seed})`,
    async () => (await injectIncidents(drawIncidentPlan(seed, { incidents: [incident] }))).simulation,
  ),
)

const verifyAfter = (fault: Fault): Disaster =>
  fromRun(`verify after ${fault}`, async () => {
    const simulation = await openWithSchemas()
    await simulation.faults.inject(fault, {}, NO_ABORT)
    await simulation.clock.sleep(seconds(40))
    const { deps } = composeRun(simulation)
    const options: VerifyOptions = {
      parts: ['system', 'application', 'performance'],
      thresholds: DEFAULT_VERIFY_THRESHOLDS,
      platform: true,
      schemas: null,
      applications: [],
      event: null,
      baseline: null,
      load: null,
    }
    const runbook = buildVerifyRunbook(null, deps.ports.kafka, (survey) =>
      diagnoseComposed(deps, { survey, skipsClients: true }),
    )
    return { ...deps, ...forbidUnaskedFacts(runbook, deps.observe), options }
  })

const RETURNING_BROKER = fromRun('a broker of --gone returns after its replicas have moved', async () => {
  const simulation = await openWithGoneBrokers('kraft', [4])
  const { write, clock } = simulation
  const reassign: typeof write.kafka.reassign = async (...request) => {
    const refused = await write.kafka.reassign(...request)
    getDisasters(simulation).revive('kafka4')
    await clock.sleep(seconds(30))
    return refused
  }
  const given = { scenario: multiBrokerRunbook, gone: [4], write: { ...write, kafka: { ...write.kafka, reassign } } }
  return composeRun(simulation, given).deps
})

const LOST_PARTITION = fromRun('a partition had its only replica on the broker of --gone', async () => {
  const simulation = openSimulation({ mode: 'kraft', topics: [{ name: 'single', partitions: 1, assignments: [[3]] }] })
  await simulation.faults.inject('wipe-broker', { broker: 3 }, NO_ABORT)
  await simulation.clock.sleep(seconds(30))
  return composeRun(simulation, { scenario: multiBrokerRunbook, gone: [3], approver: createDrillApprover(true) }).deps
})

const fromStore = (name: string, found: Partial<StoreEvidence>): Disaster => ({
  name,
  judge: async (search) =>
    judgeStore(search, name, await takeSurvey(await openWithSchemas()), {
      topics: known({ compared: 1, reset: null }, 'store'),
      lostSchemas: known(null, 'store'),
      hasUserRecords: known(false, 'ListOffsets'),
      ...found,
    }),
})

const RESET: ClusterReset = {
  source: 'backup b',
  name: 'b',
  backup: 'b',
  formerClusterId: 'old',
  topics: ['orders'],
  hasTopics: false,
  isInPair: false,
  records: 3,
  newRecords: 0,
}
const LOST_SCHEMAS = { backup: 'b', versions: [{ subject: 'lost', version: 1, id: 99, deleted: false }] }

/** These have the facts and the refusals that the lists of the other tests lack. */
const FURTHER_DISASTERS: readonly Disaster[] = [
  fromStore('the store shows a reset', { topics: known({ compared: 1, reset: RESET }, 'store') }),
  fromStore('the store shows lost schemas', { lostSchemas: known(LOST_SCHEMAS, 'store') }),
  fromStore('the store of an empty cluster is unread', { topics: unknown('no answer', 'store') }),
  fromCluster('a broker with tiered logs dies', async () => {
    const simulation = openSimulation({ mode: 'kraft' })
    simulation.state.topics.get('orders')?.configs.set('remote.storage.enable', 'true')
    await produceSampleRecords(simulation, 'orders', 0, 0, 10, 10)
    await simulation.faults.inject('kill-broker', {}, NO_ABORT)
    return simulation
  }),
  {
    name: 'a connector has failed',
    judge: async (search) => {
      const connectors = known([{ name: 'sink', state: 'FAILED', tasks: [] }], 'Connect')
      const capabilities = known({ selfRun: false, isService: true, lacking: {} }, 'ApiVersions')
      const connect = known([{ member: 'connect1', connectors }], 'Connect')
      await judgeSurvey(search, 'a connector has failed', {
        ...(await takeSurvey(openSimulation())),
        connect,
        capabilities,
      })
    },
  },
  fromRun('a rebuild under a Topic Operator', async () => {
    const lost = await openLostCluster({ rights: { acls: [] } })
    new SimOperators(lost.simulation).declare('orders', 3, { 'retention.ms': 1000 })
    return composeRebuild(lost).deps
  }),
  fromRun('a group runs during a restore', async () => {
    const { store, name } = await openBackedUpCluster()
    const groups = [{ group: 'billing', state: 'Stable', protocolType: 'consumer', offsets: [] }]
    const { deps } = composeRestore(openSimulation({ topics: [], groups }), store, { name })
    return { ...deps, force: ['CLIENTS'] }
  }),
  fromRun('a group starts to read during a restore', async () => {
    const { store, name } = await openBackedUpCluster()
    const simulation = openSimulation({ topics: [] })
    const { deps } = composeRestore(simulation, store, { name })
    const events: typeof deps.events = (event) => {
      if (event.type === 'step.started' && event.step === 'compare-records')
        simulation.state.groups.set('early', {
          state: 'Stable',
          protocolType: 'consumer',
          topics: ['orders'],
          offsets: new Map(),
        })
      deps.events(event)
    }
    return { ...deps, events }
  }),
  fromRun('a topic was created again', async () => {
    const shop = new Shop()
    await shop.send(numbered('order', 30))
    await shop.consume('billing', 3)
    await shop.backUp()
    await shop.break('recreate-topic')
    return (await shop.compose(topicScenario)).deps
  }),
  ...(['keep', 'delete'] as const).map((topics) =>
    fromRun(`a rebuild is abandoned with --topics ${topics}`, async () => {
      const loss = await openLoss(true)
      return (await composeTopicAbandon(loss, await killRebuild(loss, 'find-written-topics'), { topics })).deps
    }),
  ),
  fromRun('a producer writes during an abandon with --topics delete', async () => {
    const loss = await openLoss(false)
    const { deps } = await composeTopicAbandon(loss, await killRebuild(loss, 'load-data'), { topics: 'delete' })
    const observe: typeof deps.observe = (...given) => loss.write('people').then(() => deps.observe(...given))
    return { ...deps, observe }
  }),
  fromRun('a group runs on the standby', async () => {
    const pair = await (await new SimPair().warmUp()).losePrimary()
    Object.assign(pair.b.groups.get('audit') ?? {}, { state: 'Stable' })
    return pair.compose('failover').deps
  }),
  fromRun(
    'a size limit cannot block the writes',
    async () => (await new SimPair({ writeBlock: { kind: 'size' } }).warmUp()).compose('failover-planned').deps,
  ),
]

export const DISASTERS: readonly Disaster[] = [
  ...listFaults('zookeeper'),
  ...listFaults('kraft'),
  ...INCIDENTS,
  RETURNING_BROKER,
  LOST_PARTITION,
  ...VANISHING_CAUSES.map(({ name, open }) =>
    fromRun(`before ${name}`, () => open().then(({ compose, simulation }) => compose(simulation))),
  ),
  ...RUNBOOK_CASES.map(({ id, open }) => ({
    name: `runbook ${id}`,
    judge: async (search: Search) => {
      const { boot, backups } = await open()
      await judgeRun(search, `runbook ${id}`, await recordRun(await boot(), backups))
    },
  })),
  ...SCENARIOS.map(({ drill }) => verifyAfter(drill.usual)),
  ...FURTHER_DISASTERS,
]
