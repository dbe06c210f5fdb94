// The size limit of a topic during its load, with and without a policy of the brokers that caps it.
import { describe, expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import { MIB } from '../../../src/units.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { composeRebuild } from '../complete-loss-setup.ts'
import { getDisasters } from '../disasters.ts'
import { backUpSimulation, composeRestore, openSourceCluster } from '../restore-setup.ts'

const LIMIT = 'max.message.bytes'

describe.each(['a rebuild', 'a restore', 'a restore into an existing topic'])('%s', (kind) => {
  // No setting shows that a topic once had LogAppendTime, so even this plain topic needs the high limit.
  it.each([
    [1000, 100 * MIB],
    [10, 8 * MIB],
    [3, 2_097_176],
  ])('loads under a cap of %i MiB with the limit %i', async (cap, limit) => {
    const [simulation, store] = [await openSourceCluster({ mode: 'kraft' }), createMemoryStore()]
    const { ports, write, state } = simulation
    const topic = { name: 'large', partitions: 1, replicationFactor: 3, configs: {} }
    await write.restore.createTopics([topic], NO_ABORT)
    await write.kafka.append({ topic: 'large', partition: 0 }, [{ key: null, value: Buffer.alloc(200_000) }], NO_ABORT)
    const name = await backUpSimulation(simulation, store)
    await write.restore.deleteTopics(['large'], NO_ABORT)
    if (kind.includes('existing')) await write.restore.createTopics([topic], NO_ABORT)
    if (kind === 'a rebuild') getDisasters(simulation).loseEverything()
    await simulation.clock.sleep(30_000)

    const [{ validateTopics }, { produceRaw }] = [ports.backup, write.restore]
    ports.kafka.capabilities = async () => ({ selfRun: true, isService: false, lacking: {} })
    ports.backup.validateTopics = async (topics, signal) => {
      const refused = topics.filter(({ configs }) => Number(configs[LIMIT]) > cap * MIB)
      return new Map([
        ...refused.map((each) => [each.name, 'POLICY_VIOLATION: too large'] as const),
        ...(await validateTopics(topics, signal)),
      ])
    }
    const readLimit = () => state.topics.get('large')?.configs.get(LIMIT)
    let duringLoad: string | undefined
    write.restore.produceRaw = (rows, signal) => {
      if (rows.some((row) => row.topic === 'large')) duringLoad = readLimit()
      return produceRaw(rows, signal)
    }

    const { exit, why } = await (kind === 'a rebuild'
      ? executeRun(composeRebuild({ simulation, store, name, before: {} }, { applications: [] }).deps)
      : executeRun(composeRestore(simulation, store, { name, topics: ['large'] }).deps))
    expect([exit, duringLoad, readLimit()], why).toEqual(['ok', String(limit), undefined])
  })
})
