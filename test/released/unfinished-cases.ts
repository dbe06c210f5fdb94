// The simulated incidents in which 0.4.0, 0.5.0 and 0.8.0 wrote the journals of their samples.
import type { RestoreOptions } from '../../src/backup/restore/options.ts'
import { ALLOW_EVERYONE_KEY } from '../../src/model/contents.ts'
import { seconds } from '../../src/units.ts'
import { createMemoryStore } from '../helpers/memory-store.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { registerSampleSchemas } from '../helpers/sample-schemas.ts'
import { parseAcl } from '../simulated/authorizer.ts'
import { APPLICATIONS, type CompleteLossSetup } from '../simulated/complete-loss-setup.ts'
import { getDisasters } from '../simulated/disasters.ts'
import { openSimulation } from '../simulated/harness.ts'
import { exportManifestFile, REGISTRY_URLS } from '../simulated/registry-setup.ts'
import { backUpSimulation, dumpAllPartitions, openSourceCluster, SOURCE_TOPICS } from '../simulated/restore-setup.ts'
import type { Simulation, SimulationOptions } from '../simulated/simulation.ts'

const APPLICATION_ACLS = [parseAcl('ALLOW User:app ALL TOPIC *')]

interface CompleteLossCase {
  readonly id: string
  readonly cluster: Partial<SimulationOptions>
  readonly backup: Partial<RestoreOptions>
}

export const COMPLETE_LOSS_CASES: readonly CompleteLossCase[] = [
  // The group reads `people` and `orders`, so two stages come before the main one.
  { id: 'first', cluster: {}, backup: { first: ['people'] } },
  // A client wrote to `orders` before the fence was up.
  {
    id: 'fence',
    cluster: { rights: { acls: APPLICATION_ACLS }, faults: { files: { [ALLOW_EVERYONE_KEY]: 'true' } } },
    backup: { first: ['people'] },
  },
  // Without a fence, a client wrote to `orders` and `people`. The run stopped, and the same kdr resumed it.
  { id: 'written', cluster: {}, backup: { first: ['orders'] } },
]

/** After a power cut, only broker N + 1 has all 10 records of partition N. */
export const openPowerCut = async (): Promise<Simulation> => {
  const topics = [{ name: 'orders', partitions: 3, configs: { 'min.insync.replicas': '2' } }]
  const simulation = openSimulation({ mode: 'zookeeper', topics })
  const records = Array.from({ length: 10 }, (_, at) => ({ key: null, value: Buffer.from(`${at}`) }))
  for (const partition of [0, 1, 2])
    await simulation.write.kafka.append({ topic: 'orders', partition }, records, NO_ABORT)
  await simulation.clock.sleep(seconds(1))

  const disasters = getDisasters(simulation)
  disasters.cutPower()
  for (const partition of [0, 1, 2])
    for (const broker of [1, 2, 3].filter((id) => id !== partition + 1))
      disasters.damageFolder(`kafka${broker}`, { topic: 'orders', partition }, 'shortened')
  return simulation
}

export const CONNECT_OFFSETS_TOPIC = 'shipper-offsets'
const TOPICS_WITH_CONNECT = [
  ...SOURCE_TOPICS,
  { name: CONNECT_OFFSETS_TOPIC, partitions: 1, configs: { 'cleanup.policy': 'compact' } },
]

/** The backup has the source position 100. 0.5.0 stopped to wait for Connect's workers, and then resumed its run. */
export const CONNECT_CASES: readonly CompleteLossCase[] = [
  {
    id: 'fenced',
    cluster: {
      topics: TOPICS_WITH_CONNECT,
      rights: { acls: [...APPLICATION_ACLS, parseAcl('ALLOW User:app ALL GROUP *')] },
    },
    backup: { first: ['people'] },
  },
  // A consumer committed before the load, and a worker stored the position 200 while the run waited.
  { id: 'unfenced', cluster: { topics: TOPICS_WITH_CONNECT }, backup: {} },
]

const openOutage = (options: Partial<SimulationOptions>, harm: (simulation: Simulation) => unknown) => async () => {
  const simulation = openSimulation({ partitions: 3, ...options })
  for (const partition of [0, 1, 2])
    await simulation.write.kafka.append(
      { topic: 'orders', partition },
      [{ key: null, value: Buffer.from('a') }],
      NO_ABORT,
    )
  await harm(simulation)
  await simulation.clock.sleep(seconds(30))
  return simulation
}

const cutPower =
  (...names: string[]) =>
  (simulation: Simulation) =>
    getDisasters(simulation).cutPower(names)

/** The outages in which 0.5.0 started several brokers, one after the other. */
export const BROKER_START_CASES = [
  { id: 'two-kraft', open: openOutage({ mode: 'kraft' }, cutPower('kafka2', 'kafka3')) },
  { id: 'all-kraft', open: openOutage({ mode: 'kraft' }, cutPower('kafka1', 'kafka2', 'kafka3')) },
  { id: 'all-zookeeper', open: openOutage({ mode: 'zookeeper' }, cutPower('kafka1', 'kafka2', 'kafka3')) },
  {
    id: 'scaled-to-zero',
    open: openOutage({ mode: 'kraft', set: true }, ({ faults }) => faults.inject('scale-to-zero', {}, NO_ABORT)),
  },
]

/** The id of the one schema that was registered after the backup of `openLossWithRegistry`. */
const NEWER_SCHEMA_ID = 13

/** A lost cluster with two registries. Its backup has the sample schemas. */
export const openLossWithRegistry = async (): Promise<CompleteLossSetup> => {
  const topics = [...SOURCE_TOPICS, { name: '__kdr_orders', partitions: 3 }]
  const simulation = await openSourceCluster({ mode: 'kraft', registries: 2, applications: APPLICATIONS, topics })
  const [url] = REGISTRY_URLS
  const { registry, probe } = simulation.write
  await registerSampleSchemas(registry, probe, url, NO_ABORT)

  const store = createMemoryStore()
  const { manifest } = await exportManifestFile(simulation)
  const name = await backUpSimulation(simulation, store, 'full', [], null, manifest)
  const before = await dumpAllPartitions(simulation)

  const newer = { subject: 'newer', version: 1, id: NEWER_SCHEMA_ID, deleted: false, references: [] }
  await registry.setMode(url, newer.subject, 'IMPORT', NO_ABORT)
  await registry.importVersion(url, { ...newer, type: 'AVRO', schema: '"string"' }, NO_ABORT)
  getDisasters(simulation).loseEverything()
  await simulation.clock.sleep(seconds(30))
  return { simulation, store, name, before }
}
