// The settings of a restored topic: kdr names settings that the new cluster does not accept, and no record can expire
// during the load.
import { describe, expect, it } from 'vitest'
import {
  buildFinalTopicConfigs,
  buildLoadModeConfigs,
  diffTopicConfigs,
  pickUnknownConfigs,
} from '../../../../src/backup/restore/topic-configs.ts'
import { hasLoadModeConfigs } from '../../../../src/model/contents.ts'

const KAFKA_4 = new Map<string, string | null>([
  ['log.message.timestamp.difference.max.ms', null],
  ['log.message.timestamp.before.max.ms', '9223372036854775807'],
  ['log.message.timestamp.after.max.ms', '3600000'],
  ['message.max.bytes', '1048588'],
  ['compression.zstd.level', '3'],
  ['min.insync.replicas', '2'],
  ['log.retention.hours', '168'],
])
const KAFKA_3 = new Map([
  ...KAFKA_4,
  ['log.message.timestamp.difference.max.ms', '9223372036854775807'],
  ['log.message.timestamp.after.max.ms', null],
] as const)

describe('the configs of a restored topic', () => {
  it('omits and reports configs that the target cluster cannot use', () => {
    const given = {
      'retention.ms': '1',
      'message.format.version': '3.0',
      'follower.replication.throttled.replicas': '*',
      'x.own': '1',
      'confluent.placement.constraints': '{}',
      'segment.ms': null,
    }
    const { configs, notRestored } = buildFinalTopicConfigs('orders', given, 3, KAFKA_4)
    expect(configs).toEqual({ 'retention.ms': '1' })
    expect(pickUnknownConfigs(given)).toEqual({ 'x.own': '1' })
    expect(notRestored.map(({ what }) => what)).toEqual([
      'topic orders: message.format.version',
      'topic orders: follower.replication.throttled.replicas',
      'topic orders: confluent.placement.constraints',
      'topic orders: segment.ms',
    ])
  })

  it('keeps timestamp limits only if the target cluster supports them', () => {
    const given = { 'message.timestamp.difference.max.ms': '5' }
    expect(buildFinalTopicConfigs('orders', given, 3, KAFKA_4).configs).toEqual({})
    expect(buildFinalTopicConfigs('orders', given, 3, KAFKA_3).configs).toEqual(given)
  })

  it('keeps compression levels only if the target cluster supports them, because Kafka before 3.8 rejects them', () => {
    const given = { 'compression.gzip.level': '9' }
    expect(buildFinalTopicConfigs('orders', given, 3, KAFKA_4).configs).toEqual(given)
    const older = new Map([...KAFKA_3].filter(([key]) => key !== 'compression.zstd.level'))
    expect(buildFinalTopicConfigs('orders', given, 3, older)).toMatchObject({
      configs: {},
      notRestored: [{ what: 'topic orders: compression.gzip.level' }],
    })
  })

  it('lifts the limit for a decompressed record during the load, and keeps its own value if the cluster has one', () => {
    const key = 'max.decompressed.message.bytes'
    const [given, lifted] = [{ [key]: '10485760' }, '2147483639']
    const withDefault = (limit: string) => new Map([...KAFKA_4, [key, limit]])
    expect(buildLoadModeConfigs({}, 0, withDefault('1048576'))[key]).toBe(lifted)
    expect(buildLoadModeConfigs(given, 0, withDefault(lifted))[key]).toBe(lifted)
    expect([withDefault(lifted), KAFKA_4].map((each) => key in buildLoadModeConfigs({}, 0, each))).toEqual([
      false,
      false,
    ])
    expect(buildFinalTopicConfigs('orders', given, 3, withDefault(lifted)).configs).toEqual(given)
    expect(buildFinalTopicConfigs('orders', given, 3, KAFKA_4).configs).toEqual({})
  })

  it("raises segment.bytes to Kafka 4's minimum", () => {
    const given = { 'segment.bytes': '65536' }
    expect(buildFinalTopicConfigs('orders', given, 3, KAFKA_4).configs).toEqual({ 'segment.bytes': '1048576' })
    expect(
      buildFinalTopicConfigs('orders', given, 3, new Map([...KAFKA_3, ['log.message.downconversion.enable', 'true']]))
        .configs,
    ).toEqual(given)
  })

  it('limits min.insync.replicas to the number of replicas', () => {
    expect(buildFinalTopicConfigs('orders', { 'min.insync.replicas': '2' }, 1, KAFKA_4)).toMatchObject({
      configs: { 'min.insync.replicas': '1' },
    })
    expect(buildFinalTopicConfigs('orders', {}, 1, KAFKA_4).notRestored).toHaveLength(1)
    expect(buildFinalTopicConfigs('orders', {}, 2, KAFKA_4)).toEqual({ configs: {}, notRestored: [] })
  })

  it('disables retention and compaction while records are being restored', () => {
    const load = buildLoadModeConfigs(
      { 'retention.ms': '1000', 'cleanup.policy': 'compact', 'min.insync.replicas': '2' },
      10_000_000,
      KAFKA_4,
    )
    expect(load).toMatchObject({
      'retention.ms': '-1',
      'cleanup.policy': 'delete',
      'min.insync.replicas': '2',
      'message.timestamp.after.max.ms': '9223372036854775807',
    })
    expect(Number(load['max.message.bytes'])).toBeGreaterThan(10_000_000)
    expect(load).not.toHaveProperty('message.timestamp.difference.max.ms')
    expect(hasLoadModeConfigs(new Map(Object.entries(load)))).toBe(true)
    expect(hasLoadModeConfigs(new Map([['retention.ms', '-1']]))).toBe(false)
  })

  it('removes only the temporary configs of the restore afterwards', () => {
    const have = new Map([
      ['retention.ms', '-1'],
      ['cleanup.policy', 'delete'],
      ['x.own', '1'],
    ])
    expect(
      diffTopicConfigs(have, { 'cleanup.policy': 'compact' }, ['retention.ms', 'cleanup.policy', 'retention.bytes']),
    ).toEqual({
      'retention.ms': null,
      'cleanup.policy': 'compact',
    })
  })
})
