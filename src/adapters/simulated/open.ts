// The entry point of the simulation. A world is a simulated cluster together with kdr's run folders, locks and input
// files. It is deterministic: the same seed and the same calls give exactly the same run.
//
// A life is one simulated kdr process. It gets its own ports. A test can kill a life and start another, while the world
// stays.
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
  /** When virtual time begins. The default is a fixed date. */
  readonly begins?: Instant
  /** The virtual time of another world, so that two clusters can run side by side. */
  readonly time?: VirtualTime
}

/** What all lives of the kdr process share. */
export type SimWorld = ReturnType<typeof createSimWorld>

/** Creates a world with a healthy cluster. Its time stands still until code waits. */
export const createSimWorld = ({ begins, time = new VirtualTime(begins), ...options }: SimWorldOptions) => {
  const cluster = buildSimCluster(options, time)
  return {
    cluster,
    /**
     * The seed of its run ids. It includes the start time, so that the runs of drills that are kept side by side get
     * different ids.
     */
    origin: begins === undefined ? cluster.origin : `${cluster.origin} from ${begins}`,
    runs: new Map<string, SimStoredRun>(),
    locks: new SimLockTable(),
    random: createSeededRandom(options.seed, 'calls'),
    /** Contents of the operator's files, by path. */
    files: new Map<string, string>(),
    lives: 0,
  }
}

/** Starts a new life of kdr in this world, and returns its ports. */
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
    files: createSimFileReader(files, world.runs, life),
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
