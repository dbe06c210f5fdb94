// The simulation as tests use it: with misbehaviour, seeded ACLs and groups, and kdr processes that are killed and
// start again.
import { buildDefaultSimTopics } from '../../src/adapters/simulated/build.ts'
import { createSeededRandom, ProcessKilledError, type ProcessLife } from '../../src/adapters/simulated/clock.ts'
import { addSimAcls, addSimQuotas, type SimAuthorizer, type SimCluster } from '../../src/adapters/simulated/cluster.ts'
import {
  createSimWorld,
  type SimWorld,
  type SimWorldOptions,
  startProcessLife,
} from '../../src/adapters/simulated/open.ts'
import { getSimIdentity } from '../../src/adapters/simulated/platform.ts'
import type { AclBinding, ClientQuota } from '../../src/model/contents.ts'
import type { TargetIdentity } from '../../src/model/node.ts'
import { formatPartition } from '../../src/model/partitions.ts'
import type { Clock } from '../../src/ports/clock.ts'
import type { GroupOffsets, ScramUser } from '../../src/ports/kafka-backup.ts'
import type { RunFolder, RunStore } from '../../src/ports/run-store.ts'
import { hours } from '../../src/units.ts'
import { attachInspector, type SimInspector } from './inspector.ts'
import { createMisbehaviour, type MisbehaviourOptions } from './misbehaviour.ts'

export interface SimulationOptions extends SimWorldOptions {
  /** Default: 3. Ignored with `ids`. */
  readonly brokers?: number
  /** Partitions of the topic `orders`; default: 6. */
  readonly partitions?: number
  readonly faults?: MisbehaviourOptions
  readonly rights?: {
    /** null or left out: there is no authorizer. */
    readonly acls?: readonly AclBinding[] | null
    readonly quotas?: readonly ClientQuota[]
    readonly users?: readonly ScramUser[]
    /** Which operations kdr's principal may do; default: all. */
    readonly may?: SimAuthorizer
  }
  /** Offsets that groups have committed at the beginning. */
  readonly groups?: readonly GroupOffsets[]
}

export interface Simulation extends Readonly<Omit<ReturnType<typeof startProcessLife>, 'life'>> {
  readonly identity: TargetIdentity
  readonly clock: Clock
  readonly world: SimInspector
  /** The simulated state itself, which tests damage in ways that no lab can. */
  readonly state: SimCluster
  /** The run folders as they are stored. */
  readonly runs: SimWorld['runs']
  /**
   * Kills this life right after its nth journal line is durable: `append` throws `ProcessKilledError`, and so does
   * every later call.
   */
  crashAfterLine(line: number): void
  /** Kills this life half-way through its nth journal line, which stays incomplete. */
  crashBeforeLine(line: number): void
  /** Kills this life now. */
  kill(): void
  /** Ends this life if it still runs, and begins another one in the same world with the same disks. */
  reboot(): Simulation
  /** Another process in parallel: a second kdr, or a workload that survives a kill of this one. */
  beside(): Simulation
}

/** At which journal line a life is killed; `torn`: half-way through that line. */
interface CrashPoint {
  line: number | null
  torn: boolean
}

const withCrashPoint = (store: RunStore, { runs }: SimWorld, life: ProcessLife, crash: CrashPoint): RunStore => {
  let appended = 0
  const wrap = (folder: RunFolder): RunFolder => ({
    ...folder,
    open: () => {
      const journal = folder.open()
      const append = (line: string): void => {
        life.throwIfKilled()
        const run = runs.get(folder.id)
        const isLast = appended + 1 === crash.line
        if (isLast && crash.torn && run !== undefined) run.torn = true
        else journal.append(line)
        appended += 1
        if (!isLast) return
        life.kill()
        throw new ProcessKilledError()
      }
      return { ...journal, append }
    },
  })
  return { ...store, create: (id) => wrap(store.create(id)), find: (id) => wrap(store.find(id)) }
}

const startTestLife = (shared: SimWorld, world: SimInspector): Simulation => {
  const { life, ...started } = startProcessLife(shared)
  const crash: CrashPoint = { line: null, torn: false }
  return {
    ...started,
    identity: getSimIdentity(shared.cluster),
    clock: started.ports.clock,
    store: withCrashPoint(started.store, shared, life, crash),
    world,
    state: shared.cluster,
    runs: shared.runs,
    crashAfterLine: (line) => Object.assign(crash, { line, torn: false }),
    crashBeforeLine: (line) => Object.assign(crash, { line, torn: true }),
    kill: () => life.kill(),
    reboot: () => {
      life.kill()
      return startTestLife(shared, world)
    },
    beside: () => startTestLife(shared, world),
  }
}

const seedSecurity = (
  { security }: SimCluster,
  { acls = null, quotas = [], users = [], may = security.may }: SimulationOptions['rights'] = {},
): void => {
  Object.assign(security, { acls: acls === null ? null : new Map(), users, may })
  if (security.acls !== null) addSimAcls(security.acls, acls ?? [])
  addSimQuotas(security.quotas, quotas)
}

const seedMisbehaviour = (cluster: SimCluster, faults: MisbehaviourOptions): void => {
  Object.assign(cluster.hooks, createMisbehaviour(faults, createSeededRandom(cluster.options.seed, 'misbehaviour')))
  cluster.ensemble.canElect = faults.noElection !== true
  const { hangingTransaction: hanging } = faults
  const partition = hanging === undefined ? undefined : cluster.partition(hanging.topic, hanging.partition)
  if (partition !== undefined)
    cluster.hanging.set(partition, {
      producerId: 4711n,
      producerEpoch: 3,
      lastTimestamp: cluster.now - hours(1),
      openSince: 0n,
    })
}

/** Starts nothing: time stands still until code waits. */
export const createSimulation = ({
  brokers = 3,
  partitions,
  faults = {},
  rights,
  groups = [],
  ...options
}: SimulationOptions): Simulation => {
  const shared = createSimWorld({
    ids: Array.from({ length: brokers }, (_, at) => at + 1),
    topics: buildDefaultSimTopics(partitions),
    ...options,
  })
  const { cluster } = shared
  seedSecurity(cluster, rights)
  seedMisbehaviour(cluster, faults)
  for (const { group, state, protocolType, offsets } of groups)
    cluster.groups.set(group, {
      state,
      protocolType,
      offsets: new Map(offsets.map((row) => [formatPartition(row), row])),
    })
  return startTestLife(shared, attachInspector(cluster))
}
