// Three further imitated services, clusters that cannot take a restore, and a self-run cluster on which
// kdr lacks permissions.
import { readFileSync, writeFileSync } from 'node:fs'
import { describe, expect, it, onTestFinished } from 'vitest'
import { BATCH_FIELD_OFFSET, walkBatches } from '../../src/model/batches/batch.ts'
import { type DecodedRecord, decodeRecords, encodeBatches } from '../../src/model/batches/records.ts'
import { LOGIN_PASSWORD, SCRAM_MODULE } from '../lab/secured-node.ts'
import { CONFLUENT_CLOUD, MSK_SERVERLESS, REDPANDA, type ServiceProfile, WARPSTREAM } from '../lab/service-profiles.ts'
import { expectExit, flattenOutput } from '../real/kdr-run.ts'
import { describeService, RESTORE_ALL, useServiceBroker } from '../real/managed-service.suite.ts'

const broker = useServiceBroker()

for (const profile of [CONFLUENT_CLOUD, REDPANDA, WARPSTREAM]) describeService(broker, profile)

const imitate = async (profile: ServiceProfile) => {
  const service = await broker.imitate(profile)
  onTestFinished(() => service.proxy.close())
  return service
}

/** Backs up Apache Kafka, and restores that on the empty service. */
const moveTo = async (profile: ServiceProfile, settings: Readonly<Record<string, string>> = {}) => {
  const service = await imitate(profile)
  await service.seed(settings)
  expectExit(await service.kdrDirectly('backup create'), 0)
  await service.deleteTopics()
  return { service, restore: await service.kdr(RESTORE_ALL) }
}

const REFUSED = 5

describe('a restore of an Apache Kafka backup into an imitated managed service', { timeout: 300_000 }, () => {
  it.each([MSK_SERVERLESS, CONFLUENT_CLOUD, WARPSTREAM])(
    'restores the records, and names a topic setting that $name does not accept',
    async (profile) => {
      const { service, restore } = await moveTo(profile, { 'segment.bytes': '10485760' })
      expect(flattenOutput(expectExit(restore, 0))).toContain('segment.bytes=10485760')
      expect(await service.readValues('orders')).toHaveLength(20)
      expect(await service.readSettings('orders')).toEqual({ 'retention.ms': '-1' })
    },
  )

  it('uses a producer id that the service assigns if the service refuses the id that kdr chose', async () => {
    let refusals = 0
    const { service, restore } = await moveTo({ ...CONFLUENT_CLOUD, onRefusedProducerId: () => refusals++ })
    expectExit(restore, 0)
    expect(refusals).toBeGreaterThan(0)
    expect(await service.readStart('orders')).toBe(10n)
    expect(await service.listUnread()).toEqual(['v25', 'v26', 'v27', 'v28', 'v29'])
  })

  const limitsRetention: ServiceProfile = {
    ...CONFLUENT_CLOUD,
    refuses: ({ key, value }) => key === 'retention.ms' && (value === '-1' || Number(value) > 30 * 86_400_000),
  }

  it("restores with the longest retention that the service's policy allows", async () => {
    const { service, restore } = await moveTo(limitsRetention, { 'retention.ms': '86400000' })
    expectExit(restore, 0)
    expect(await service.readValues('orders')).toHaveLength(20)
    expect(await service.readSettings('orders')).toEqual({ 'retention.ms': '86400000' })
  })

  it.each<[string, ServiceProfile]>([
    ['retention.ms=-1', limitsRetention],
    ['cleanup.policy=compact', { ...REDPANDA, refuses: ({ value }) => value === 'compact' }],
    ['Produce v0 to v6', { ...REDPANDA, versions: { ...REDPANDA.versions, Produce: [0, 6] } }],
  ])(
    'refuses before any change if a limit of the service would keep the restore from finishing: %s',
    async (reason, profile) => {
      const { service, restore } = await moveTo(profile)
      expect(flattenOutput(expectExit(restore, REFUSED))).toContain(reason)
      expect(await service.listTopics()).toEqual([])
    },
  )
})

/** Merges the batches of a log file in place. The last value grows, because the broker remembers the file's size. */
const mergeBatches = (file: string, change: (record: DecodedRecord) => DecodedRecord): void => {
  const bytes = readFileSync(file)
  const batches = [...walkBatches(bytes)]
  const records = batches.flatMap(decodeRecords).map(change)
  const encode = (length: number) => {
    const last = { ...(records.at(-1) as DecodedRecord), value: Buffer.alloc(length) }
    return encodeBatches([...records.slice(0, -1), last], { codec: 0, maxBytes: 1 << 20 })[0]?.batch
  }
  const merged = Array.from(bytes, (_, length) => encode(length)).find((one) => one?.length === bytes.length) as Buffer
  merged.writeInt32BE(batches[0]?.leaderEpoch ?? 0, BATCH_FIELD_OFFSET.leaderEpoch)
  writeFileSync(file, merged, { flag: 'r+' })
}

it.each([
  ['the same records', 'v0', false],
  ['another record', 'xx', true],
])(
  'judges a batch of a service that reaches beyond the backup, with %s',
  { timeout: 120_000 },
  async (_, first, isLoss) => {
    const service = await imitate(WARPSTREAM)
    await service.createTopic('orders', {}, ['v0', 'v1', 'v2'])
    expectExit(await service.kdr('backup create'), 0)
    await service.append('orders', ['v3', 'long'.repeat(50)])
    mergeBatches(broker.getNode().keys.file(`data/orders-0/${'0'.repeat(20)}.log`), (record) =>
      record.offset === 0n ? { ...record, value: Buffer.from(first) } : record,
    )

    const backup = await service.kdr('backup create --incremental --output json')
    expect(JSON.parse(backup.out)).toMatchObject({ records: isLoss ? 5 : 2 })
    expect(/has lost/.test(flattenOutput(backup))).toBe(isLoss)
    expectExit(await service.kdr('diagnose --check'), isLoss ? 1 : 0)
    if (isLoss) return
    await service.deleteTopics()
    expectExit(await service.kdr(RESTORE_ALL), 0)
    expect((await service.readValues('orders')).slice(0, -1)).toEqual(['v0', 'v1', 'v2', 'v3'])
  },
)

it.each([
  ['Azure Event Hubs', 5],
  ['Redpanda 24.3', 8],
])(
  'explains that kdr cannot work with %s, whose Metadata API is too old',
  { timeout: 120_000 },
  async (name, newest) => {
    const service = await imitate({ ...REDPANDA, versions: { Metadata: [0, newest] } })
    const result = await service.kdr('backup create')
    expect(result.code).not.toBe(0)
    expect(flattenOutput(result)).toContain(`only up to v${newest}`)
    expect(flattenOutput(result)).toContain(name)
    expect(flattenOutput(result)).not.toContain('not controllers')
  },
)

it('does not mistake missing permissions on Apache Kafka for the limits of a managed service', {
  timeout: 120_000,
}, async () => {
  const { keys, sandbox, address } = broker.getNode()
  const properties = [
    'security.protocol=SASL_PLAINTEXT',
    'sasl.mechanism=SCRAM-SHA-512',
    `sasl.jaas.config=${SCRAM_MODULE} required username="limited" password="${LOGIN_PASSWORD}";`,
  ]
  const login = ['--bootstrap', address('SASLPLAIN'), '--command-config', keys.write('limited', properties.join('\n'))]
  expect(await sandbox.json(['diagnose', ...login])).toMatchObject({ verdict: 'unknown', notChecked: [] })
  const doctor = await sandbox.kdr(['doctor', ...login])
  expect(doctor.code).not.toBe(0)
  expect(flattenOutput(doctor)).toContain('DESCRIBE')
  expect(flattenOutput(doctor)).not.toContain('which node is missing')
  expect(flattenOutput(doctor).match(/skipped \w+/g)).toEqual(['skipped Platform', 'skipped Reading'])
})
