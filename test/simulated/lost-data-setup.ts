// A simulated cluster with records, an ACL, a quota and a backup, and the ways in which it can lose them.
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { expect } from 'vitest'
import { unknown } from '../../src/model/known.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { parseAcl } from './authorizer.ts'
import type { useCommandLine } from './command-line.ts'

type CommandLine = ReturnType<ReturnType<typeof useCommandLine>>
export type Cluster = ReturnType<CommandLine['deploy']>

export const TOPICS = ['orders', 'payments', 'people']
const OFFSETS_TOPIC = { name: '__consumer_offsets', partitions: 1 }
export const ACL = parseAcl('ALLOW User:payroll READ TOPIC people')
export const TOPIC_CONFIGS = { 'max.message.bytes': '2000000' }

export const produce = async ({ write, ports }: Cluster, topics: readonly string[], ...values: readonly string[]) => {
  for (const value of values) {
    await ports.clock.sleep(10)
    for (const topic of topics)
      await write.kafka.append(
        { topic, partition: 0 },
        [{ key: Buffer.from(value), value: Buffer.from(value) }],
        NO_ABORT,
      )
  }
}

export const createTopics = ({ write }: Cluster, names: readonly string[], configs = {}) =>
  write.restore.createTopics(
    names.map((name) => ({ name, partitions: 1, replicationFactor: 3, configs })),
    NO_ABORT,
  )

export const readValues = ({ state }: Cluster, topic: string): readonly string[] => {
  const partition = state.partition(topic, 0)
  return partition ? state.getLog(partition.leader, partition).records.map(({ value }) => String(value)) : []
}

/**
 * Cuts every replica of these topics, or `only` of some partitions, at `end`, under a new leader epoch. The result
 * attaches the old disks again.
 */
export const truncate = (
  { state }: Pick<Cluster, 'state'>,
  topics: readonly string[],
  end: number,
  only?: readonly number[],
) => {
  const all = topics.flatMap((topic) => state.topics.get(topic)?.partitions ?? [])
  const partitions = all.filter(({ index }) => only?.includes(index) ?? true)
  const logs = partitions.flatMap((partition) => partition.replicas.map((id) => state.getLog(id, partition).records))
  const tails = logs.map((records) => records.splice(end))
  for (const partition of partitions) partition.epoch += 1
  return () => {
    for (const [at, records] of logs.entries()) records.splice(end, records.length, ...(tails[at] ?? []))
    for (const partition of partitions) partition.epoch += 1
  }
}

export const stageCluster = async (commandLine: CommandLine, options: Parameters<CommandLine['deploy']>[0] = {}) => {
  const { kdr, store } = commandLine
  const run = async (code: number, line: string, machine?: string) => {
    const result = await kdr(line, machine)
    expect(result.code, `kdr ${line}: ${result.text}`).toBe(code)
    return result
  }
  const deploy: CommandLine['deploy'] = (more) => {
    const deployed = commandLine.deploy({ topics: [OFFSETS_TOPIC], ...more })
    deployed.state.security.acls = new Map()
    return deployed
  }

  const cluster = deploy(options)
  await createTopics(cluster, TOPICS, TOPIC_CONFIGS)
  await produce(cluster, TOPICS, 'a', 'b', 'c')
  await cluster.write.restore.createAcls([ACL], NO_ABORT)
  const quota = { entity: [{ type: 'user', name: 'payroll' }], values: { consumer_byte_rate: 1000 } }
  await cluster.write.restore.alterQuotas([quota], NO_ABORT)

  return {
    ...commandLine,
    deploy,
    run,
    cluster,
    backUp: async (flags = '') => JSON.parse((await run(0, `backup create -o json${flags}`)).out).name as string,
    prune: (flags = '') => run(0, `backup prune --keep-full 1 --allow delete --confirm ${store}${flags}`),
    isStored: (backup: string) => existsSync(join(store, `${backup}.manifest.json`)),
  }
}

/** Makes the leaders of these topics, or of one partition, give no offsets. The result lets them answer again. */
export const silenceLeaders = (
  { ports: { kafka } }: Pick<Cluster, 'ports'>,
  topics: readonly string[],
  partition?: number,
) => {
  const { offsets } = kafka
  kafka.offsets = async (...request) =>
    (await offsets.apply(kafka, request)).map((row) =>
      topics.includes(row.topic) && row.partition === (partition ?? row.partition)
        ? { ...row, offset: unknown('no leader', 'test') }
        : row,
    )
  return () => Object.assign(kafka, { offsets })
}
