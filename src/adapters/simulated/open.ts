// One deterministic world with all ports: the same seed and the same calls give exactly the same run.
// Lives of the kdr process begin and end in it; the world, its disks and the run folders stay.
import type { ReadPorts, WritePorts } from '../../ports/world.ts'
import type { Instant } from '../../units.ts'
import { createSimBackupReader, createSimRestoreWriter } from './backup.ts'
import { buildSimCluster, type SimClusterOverrides } from './build.ts'
import { createSeededRandom, createSimClock, ProcessLife, VirtualTime } from './clock.ts'
import { createSimServiceProbe } from './deployment.ts'
import { createSimFaults } from './faults.ts'
import { createSimKafkaProbe, createSimKafkaReader, createSimKafkaWriter } from './kafka.ts'
import { createSimPlatformReader, createSimPlatformWriter } from './platform.ts'
import { createPortContext } from './port-calls.ts'
import { createSimRegistryReader, createSimRegistryWriter } from './registry-api.ts'
import { createSimFileReader, createSimLock, createSimRunStore, SimLockTable, type SimStoredRun } from './run-store.ts'
import type { SimNode } from './state.ts'
import { createSimZooKeeperReader, createSimZooKeeperWriter } from './zookeeper.ts'

export interface SimWorldOptions extends SimClusterOverrides {
  /** When virtual time begins; default: always the same moment. */
  readonly begins?: Instant
  /** That of another world, for two clusters side by side. */
  readonly time?: VirtualTime
}

/** What all lives of the kdr process share. */
export type SimWorld = ReturnType<typeof createSimWorld>

/** Starts nothing: time stands still until code waits. */
export const createSimWorld = ({ begins, time = new VirtualTime(begins), ...options }: SimWorldOptions) => {
  const cluster = buildSimCluster(options, time)
  return {
    cluster,
    /** What the identifiers of its runs come from. Runs that are kept side by side need names of their own. */
    origin: begins === undefined ? cluster.origin : `${cluster.origin} from ${begins}`,
    runs: new Map<string, SimStoredRun>(),
    locks: new SimLockTable(),
    random: createSeededRandom(options.seed, 'calls'),
    /** Contents of the operator's files, by path. */
    files: new Map<string, string>(),
    lives: 0,
  }
}

export const startProcessLife = (world: SimWorld) => {
  const { cluster, files } = world
  world.lives += 1
  const life = new ProcessLife(world.lives)
  const context = createPortContext(cluster, world.random, life)
  const clock = createSimClock(cluster.time, createSeededRandom(life.number, `identifiers of ${world.origin}`), life)
  const listAddresses = (role: SimNode['role']): readonly string[] =>
    cluster.nodesWithRole(role).map((node) => node.address)
  const ports: ReadPorts = {
    clock,
    platform: createSimPlatformReader(context),
    kafka: createSimKafkaReader(context),
    backup: createSimBackupReader(context),
    coordination: cluster.mode === 'zookeeper' ? createSimZooKeeperReader(context) : null,
    connect: null,
    registry: createSimRegistryReader(context),
    files: createSimFileReader(files, life),
  }
  const write: WritePorts = {
    platform: createSimPlatformWriter(context),
    kafka: createSimKafkaWriter(context),
    probe: createSimKafkaProbe(context),
    restore: createSimRestoreWriter(context),
    registry: createSimRegistryWriter(context),
    services: createSimServiceProbe(context),
    ...(cluster.mode === 'zookeeper' && { coordination: createSimZooKeeperWriter(context) }),
  }
  return {
    life,
    ports,
    write,
    faults: createSimFaults(context),
    store: createSimRunStore(world.runs, life),
    lock: createSimLock(world.locks, life, () => clock.now()),
    files,
    endpoints: listAddresses('broker'),
    zookeeperServers: listAddresses('zookeeper'),
  }
}
