// The write test with which `kdr recover` ends on a cluster that looks healthy.
import { expect, it } from 'vitest'
import { formatLog4jTime } from '../../../src/adapters/simulated/log-lines.ts'
import type { ErrorCode } from '../../../src/error-codes.ts'
import type { SchemaVersion } from '../../../src/model/schema-registry.ts'
import { encodeSchemaRecord, encodeSchemaTombstone } from '../../../src/model/schemas/records.ts'
import type { KafkaProbe } from '../../../src/ports/kafka.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { registerSampleSchemas } from '../../helpers/sample-schemas.ts'
import { useCommandLine } from '../command-line.ts'
import { REGISTRY_URLS } from '../registry-setup.ts'

const openCommandLine = useCommandLine()

const stage = () => {
  const { kdr, deploy } = openCommandLine()
  const topics = [
    { name: '__consumer_offsets', partitions: 5 },
    { name: '__kdr_orders', partitions: 3 },
  ]
  const cluster = deploy({ registries: 2, topics })
  const run = async (code: number, line: string) => {
    const result = await kdr(line)
    expect(result.code, result.text).toBe(code)
    return result.text
  }
  /** The command line has its own copy of the modules, and so of this class. */
  const refuse = async (request: keyof KafkaProbe, code: ErrorCode) => {
    const { KdrError } = await import('../../../src/errors.ts')
    Object.assign(cluster.write.probe, { [request]: () => Promise.reject(new KdrError(code, { code })) })
  }
  const listTopics = async () =>
    (await cluster.ports.kafka.metadata(NO_ABORT)).partitions.topics.map(({ name }) => name)
  return { cluster, run, refuse, listTopics }
}

it('writes through every broker and instance, but not in a dry run, and leaves nothing', async () => {
  const { cluster, run, listTopics } = stage()
  const before = await listTopics()
  expect(await run(0, 'recover --dry-run')).toContain('No write was tested; to test: kdr recover')
  expect(await run(0, 'recover')).toMatch(/is healthy.*came back from 3 brokers.*setting was written/)
  expect(await listTopics()).toEqual(before)
  expect(await cluster.ports.registry.config(REGISTRY_URLS[0], '__kdr_canary_writes', NO_ABORT)).toBeNull()
})

it.each([
  ['produce', 'kafka-request-timed-out', 5, /NOT RECOVERED.*test write with acks=all failed/],
  ['produce', 'kafka-topic-authorization-failed', 0, /writes were not tested/],
  ['createTopic', 'kafka-policy-violation', 0, /writes were not tested/],
  ['deleteTopic', 'kafka-topic-deletion-disabled', 0, /writes were not tested/],
] as const)('exits after %s has met %s with %i', async (request, code, exit, text) => {
  const { run, refuse, listTopics } = stage()
  const before = await listTopics()
  await refuse(request, code)
  expect(await run(exit, 'recover')).toMatch(text)
  expect(await listTopics()).toEqual(before)
})

it('needs approval to relieve a broker that takes seconds to answer, and then ends as degraded', async () => {
  const { cluster, run } = stage()
  const { kafka, clock } = cluster.ports
  const { ping } = kafka
  kafka.ping = async (endpoints, signal) => {
    const pings = await ping(endpoints, signal)
    if (pings[0]?.id === 2) await clock.sleep(4000, signal)
    return pings
  }
  expect(await run(4, 'recover')).toMatch(/broker 2 is slow.*APPROVAL MISSING.*--allow change --broker 2/)
  await run(0, 'recover partitions --non-interactive --allow change --broker 2')
  const text = await run(5, 'recover')
  expect(text).toContain('DEGRADED: broker 2 answers far more slowly than the others.')
  expect(text).not.toContain('NOT RECOVERED')
})

it('warns of a subject that the registry hides, until a test write has passed', async () => {
  const { cluster, run } = stage()
  const hidden = { subject: 'pay', version: 1, id: 1, deleted: false, type: 'AVRO', schema: '"int"', references: [] }
  await cluster.write.kafka.append({ topic: '_schemas', partition: 0 }, [encodeSchemaRecord(hidden)], NO_ABORT)
  cluster.ports.registry.list = async () => []
  expect(await run(0, 'diagnose')).toContain('whether the schema registry follows _schemas')
  const tested = await run(0, 'recover')
  expect(tested).toMatch(/Note: \S+ does not show pay 1/)
  expect(tested).not.toContain('whether the schema registry follows')
  // The baseline lists the hidden schema too.
  await run(0, 'verify --save-baseline')
  await run(0, 'verify system')

  await cluster.write.registry.setMode(REGISTRY_URLS[0], null, 'READONLY', NO_ABORT)
  expect(await run(0, 'recover')).toMatch(/Warning: \S+ does not show pay 1/)
})

it('recovers a registry that takes no write', async () => {
  const { cluster, run } = stage()
  await cluster.faults.inject('kill-registry-reader', {}, NO_ABORT)
  expect(await run(0, 'recover --allow restart')).toMatch(/takes no write.*RECOVERED and verified.*is healthy/)
})

it('names a deleted schema only while records use it, also if a newer backup lacks it', async () => {
  const {
    cluster: { write },
    run,
  } = stage()
  await registerSampleSchemas(write.registry, write.probe, REGISTRY_URLS[0], NO_ABORT)
  const [backup] = /full_backup_\w+/.exec(await run(0, 'backup create')) ?? []
  const remove = (subject: string) =>
    write.kafka.append(
      { topic: '_schemas', partition: 0 },
      [encodeSchemaTombstone({ subject, version: 1 } as SchemaVersion)],
      NO_ABORT,
    )
  await remove('basket')
  await run(0, 'diagnose --check')
  await remove('__kdr_orders-value')
  await run(0, 'backup create')
  expect(await run(5, 'recover')).toMatch(new RegExp(`records of __kdr_orders do not decode.*--backup ${backup}`))
})

it('does not say after a verified recovery that no write was tested', async () => {
  const { cluster, run } = stage()
  await cluster.faults.inject('kill-broker', { broker: 3 }, NO_ABORT)
  const { platform } = cluster.ports
  const readLog = platform.logs
  const formatError = () => `${formatLog4jTime(cluster.ports.clock.now())} ERROR The key service refused`
  platform.logs = async (...request) => [
    ...(await readLog(...request)),
    ...(request[0] === 'kafka1' ? [formatError(), formatError()] : []),
  ]
  const text = await run(0, 'recover --non-interactive --allow restart,change')
  expect(text).toContain('see Noticed above. To check the applications')
})
