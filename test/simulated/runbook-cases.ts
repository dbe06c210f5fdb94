// One simulated incident for every runbook, behind one interface: for tests of what must hold in all of them.
import { createDrillApprover } from '../../src/engine/approval.ts'
import type { RunEvent } from '../../src/engine/events.ts'
import type { RunDeps } from '../../src/engine/interaction.ts'
import { PAIR_RUN_KINDS, type PairRunKind } from '../../src/model/pair/pair.ts'
import { ALL_SCENARIOS } from '../../src/scenarios/index.ts'
import { type DrilledScenario, loadRunbook } from '../../src/scenarios/shared/scenario.ts'
import { seconds } from '../../src/units.ts'
import type { MemoryStore } from '../helpers/memory-store.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { composeRebuild, openBackedUpCluster, openLostCluster } from './complete-loss-setup.ts'
import { numbered, Shop } from './data-recovery-setup.ts'
import { composeRun, openSimulation } from './harness.ts'
import { SimPair } from './pair.ts'
import { composeRestore } from './restore-setup.ts'
import type { Simulation } from './simulation.ts'

export interface Incident {
  readonly backups: MemoryStore | null
  /** For a new process of kdr. It is killed right after the first event for which `isLast` holds. */
  boot(isLast?: (event: RunEvent) => boolean): Promise<RunDeps<unknown>>
  /** A producer writes and a consumer commits, if the cluster lets them. false: it did not. */
  runClients(withConsumer?: boolean): Promise<boolean>
}

const toKillable = <Options>(deps: RunDeps<Options>, kill: () => void, isLast?: (event: RunEvent) => boolean) =>
  ({
    ...deps,
    approver: createDrillApprover(true),
    mode: 'scripted',
    pace: { poll: seconds(2), heartbeat: seconds(15) },
    events: (event: RunEvent) => {
      deps.events(event)
      if (isLast?.(event)) kill()
    },
  }) as RunDeps<unknown>

const writeAndCommit = async ({ write, ports }: Simulation, withConsumer = true): Promise<boolean> => {
  const at = { topic: 'orders', partition: 0 }
  await write.kafka.append(at, [{ key: Buffer.from('late'), value: Buffer.from('late') }], NO_ABORT)
  if (!withConsumer) return true
  const [end] = await ports.kafka.offsets({ kind: 'high-watermark' }, [at], NO_ABORT)
  if (end?.offset.known !== true) return false
  await write.restore.commitOffsets(
    'billing',
    [{ ...at, offset: end.offset.value, leaderEpoch: -1, metadata: '' }],
    NO_ABORT,
  )
  return true
}

const onOneCluster = <Options>(
  first: Simulation,
  backups: MemoryStore | null,
  compose: (simulation: Simulation) => Promise<{ readonly deps: RunDeps<Options> }>,
): Incident => {
  let simulation = first
  return {
    backups,
    boot: async (isLast) => {
      simulation = simulation.reboot()
      return toKillable((await compose(simulation)).deps, simulation.kill, isLast)
    },
    runClients: (withConsumer) => writeAndCommit(simulation.beside(), withConsumer).catch(() => false),
  }
}

const openScenario = async (entry: DrilledScenario): Promise<Incident> => {
  if (entry.rebuilds === true) {
    const loss = await openLostCluster({ mode: 'kraft' })
    return onOneCluster(loss.simulation, loss.store, async (simulation) => composeRebuild({ ...loss, simulation }))
  }
  if (entry.subject !== undefined) {
    const shop = new Shop()
    await shop.send(numbered('order', 30))
    await shop.consume('billing', 3)
    await shop.backUp()
    await shop.break(entry.subject === 'topic' ? 'delete-topic' : 'reset-offsets')
    return onOneCluster(shop.simulation, shop.store, (simulation) => Object.assign(shop, { simulation }).compose(entry))
  }
  const broken = openSimulation({ mode: 'kraft', registries: entry.id === 'schema-registry' ? 2 : 0 })
  await broken.faults.inject(entry.drill.kraft ?? entry.drill.usual, {}, NO_ABORT)
  return onOneCluster(broken, null, async (simulation) =>
    composeRun(simulation, { scenario: await loadRunbook(entry) }),
  )
}

const openRestore = async (): Promise<Incident> => {
  const { store, name } = await openBackedUpCluster({ mode: 'kraft' })
  const empty = openSimulation({ seed: 2, mode: 'kraft', topics: [{ name: '__consumer_offsets', partitions: 1 }] })
  return onOneCluster(empty, store, async (simulation) => composeRestore(simulation, store, { name }))
}

const openMove = async (kind: PairRunKind): Promise<Incident> => {
  const pair = await new SimPair().warmUp()
  if (kind !== 'failover-planned') await pair.losePrimary()
  if (kind === 'failback') await pair.run('failover').then(() => pair.returnPrimary())
  return {
    backups: null,
    boot: async (isLast) => {
      for (const alias of ['a', 'b'] as const) pair.sims[alias] = pair.sims[alias].reboot()
      return toKillable(pair.compose(kind).deps, () => pair.kill(), isLast)
    },
    // The clients of a pair run all the time.
    runClients: () =>
      pair.sims.b
        .beside()
        .clock.sleep(seconds(1))
        .then(() => true),
  }
}

export const RUNBOOK_CASES: readonly { readonly id: string; readonly open: () => Promise<Incident> }[] = [
  ...ALL_SCENARIOS.map((entry) => ({ id: entry.id, open: () => openScenario(entry) })),
  { id: 'restore-backup', open: openRestore },
  ...PAIR_RUN_KINDS.map((kind) => ({ id: kind, open: () => openMove(kind) })),
]
