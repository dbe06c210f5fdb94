// A cluster whose brokers write metrics to a topic, as with Cruise Control. Such records delay no rebuild or restore.
import { describe, expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import type { RebuildReader } from '../../../src/ports/platform.ts'
import { days, seconds } from '../../../src/units.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { useCommandLine } from '../command-line.ts'
import { composeRebuild } from '../complete-loss-setup.ts'
import { getDisasters } from '../disasters.ts'
import { createTopics, produce, stageCluster, TOPICS, truncate } from '../lost-data-setup.ts'
import {
  backUpSimulation,
  composeRestore,
  dumpAllPartitions,
  dumpPartition,
  findRestoreReport,
  openSourceCluster,
  produceSampleRecords,
} from '../restore-setup.ts'
import type { Simulation } from '../simulation.ts'

const REPORTER = {
  'metric.reporters': 'com.linkedin.kafka.cruisecontrol.metricsreporter.CruiseControlMetricsReporter',
  'cruise.control.metrics.topic': 'load',
}

const createWithRecords = async (simulation: Simulation, name: string, count: number): Promise<void> => {
  await simulation.write.restore.createTopics([{ name, partitions: 1, replicationFactor: 3, configs: {} }], NO_ABORT)
  await simulation.clock.sleep(seconds(5))
  await produceSampleRecords(simulation, name, 0, 1000 * count, count, 1)
}

/**
 * The backup has five records of `topic`, and a group that reads it. The cluster is lost and deployed again, and `topic`
 * has one new record.
 */
const openRedeployed = async (topic: string, files: Record<string, string>) => {
  const simulation = await openSourceCluster({ mode: 'kraft', faults: { files } })
  await createWithRecords(simulation, topic, 5)
  const offset = { topic, partition: 0, offset: 4n, leaderEpoch: -1, metadata: '' }
  await simulation.write.restore.commitOffsets('tool', [offset], NO_ABORT)
  const store = createMemoryStore()
  const name = await backUpSimulation(simulation, store)
  const [before, backedUp] = [await dumpAllPartitions(simulation), await dumpPartition(simulation, topic, 0)]
  getDisasters(simulation).loseEverything()
  await simulation.clock.sleep(seconds(30))
  const plan = await (simulation.ports.platform.rebuild as RebuildReader).plan([], NO_ABORT)
  await simulation.write.platform.builder?.deploy([], plan, NO_ABORT)
  await simulation.clock.sleep(seconds(90))
  await createWithRecords(simulation, topic, 1)
  return { simulation, store, name, before, backedUp }
}

describe.each([
  ['strimzi.cruisecontrol.metrics', {}],
  ['_confluent-command', {}],
  ['load', REPORTER],
])('a redeployed cluster in which only %s has records', (topic, files) => {
  it.each(['rebuild', 'restore'])('gets its records back by a %s, which leaves that topic as it is', async (way) => {
    const setup = await openRedeployed(topic, files)
    const { simulation, store, name, before } = setup
    const metrics = await dumpPartition(simulation, topic, 0)
    const rebuild = composeRebuild(setup, { applications: [] })
    const restore = composeRestore(simulation, store, { name })
    const result = await (way === 'rebuild' ? executeRun(rebuild.deps) : executeRun(restore.deps))

    expect(result.exit, result.why).toBe('ok')
    expect(await dumpAllPartitions(simulation)).toEqual(before)
    expect(await dumpPartition(simulation, topic, 0)).toEqual(metrics)
    expect(findRestoreReport([...rebuild.events, ...restore.events])).toMatchObject({
      status: 'complete',
      notRestored: [{ what: `topic ${topic}`, why: expect.stringContaining("the cluster's own tools") }],
    })
  })

  it('gets the old records of that topic if it is named', async () => {
    const { simulation, store, name, backedUp } = await openRedeployed(topic, files)
    const result = await executeRun(
      composeRestore(simulation, store, { name, topics: [topic], topicPrefix: 'old.' }).deps,
    )
    expect(result.exit, result.why).toBe('ok')
    expect(await dumpPartition(simulation, `old.${topic}`, 0)).toEqual(backedUp)
  })
})

it.each([
  ['strimzi.cruisecontrol.metrics.archive', {}],
  ['load', { ...REPORTER, 'metric.reporters': 'org.apache.kafka.common.metrics.JmxReporter' }],
])('builds on no cluster with records in %s, which no reporter writes', async (topic, files) => {
  const result = await executeRun(composeRebuild(await openRedeployed(topic, files), { applications: [] }).deps)
  expect(result).toMatchObject({ outcome: 'refused', why: expect.stringContaining('not everything is lost') })
})

describe("after a restore that has left out a reporter's emptied topic", () => {
  const openCommandLine = useCommandLine()

  it('the prune keeps no chain for that topic', async () => {
    const options = { begins: Date.now() - days(1) }
    const { run, cluster, backUp, prune, isStored } = await stageCluster(openCommandLine(), options)
    Object.assign(cluster.state.hooks.files, REPORTER)
    await createTopics(cluster, ['load'])
    await produce(cluster, ['load'], 'a', 'b', 'c')
    const backup = await backUp()
    truncate(cluster, [...TOPICS, 'load'], 0)
    await produce(cluster, ['load'], 'new')
    const grants = '--allow change,delete,lose-data --confirm prod --accept-loss all'
    await run(0, `backup restore ${backup} all --existing recreate ${grants}`)
    await backUp()
    await run(0, 'diagnose --check')
    const { text } = await prune()
    expect(isStored(backup), text).toBe(false)
  })
})
