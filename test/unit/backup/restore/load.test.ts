// How partitions share requests, on a simulated cluster that checks sequence numbers as brokers do.
import { describe, expect, it } from 'vitest'
import type { ArchiveSegment, PartitionBackup } from '../../../../src/backup/format/manifest.ts'
import type { StoredPartition } from '../../../../src/backup/read/stored-partitions.ts'
import {
  estimateFeedMemory,
  estimateFillerMemory,
  openFillerFeed,
  openPartitionFeed,
} from '../../../../src/backup/restore/batch-feed.ts'
import { loadPartitions, type RecordLoadOptions } from '../../../../src/backup/restore/load.ts'
import type { RestoreArchive } from '../../../../src/backup/restore/options.ts'
import type { PartitionToLoad } from '../../../../src/backup/restore/sender.ts'
import { KdrError } from '../../../../src/errors.ts'
import { spellCommands } from '../../../../src/model/advice.ts'
import { encodeBatches } from '../../../../src/model/batches/records.ts'
import type { KafkaRestoreWriter, RawProduceBatch } from '../../../../src/ports/kafka-backup.ts'
import { buildLoadOptions, type LoadWorld } from '../../../../src/steps/restore/loader.ts'
import { minutes, seconds } from '../../../../src/units.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { createSimulation, type Simulation } from '../../../simulated/simulation.ts'

const TOPIC = 'orders'

const open = (partitions: number): Simulation =>
  createSimulation({ seed: 1, mode: 'kraft', topics: [{ name: TOPIC, partitions, configs: {} }] })

const batchOf = (records: number, value: string): Buffer =>
  encodeBatches(
    Array.from({ length: records }, (_, at) => ({
      offset: BigInt(at),
      timestamp: 1_767_225_600_000,
      key: null,
      value: Buffer.from(value),
      headers: [],
    })),
    { codec: 0, maxBytes: 1 << 24 },
  )[0]?.batch as Buffer

/** A partition whose segments have these batches, and a count of the segments that are in use. */
const storedWith = (
  segments: readonly (readonly Buffer[])[],
  held = { now: 0, most: 0 },
): Pick<StoredPartition, 'segments' | 'largestSegment' | 'bytes' | 'batches'> => ({
  batches: segments.flat().length,
  bytes: Buffer.concat(segments.flat()).length,
  largestSegment: Math.max(...segments.map((batches) => Buffer.concat(batches).length)),
  segments: segments.map((batches) => {
    const bytes = Buffer.concat(batches)
    const archive = {
      segment: async () => {
        held.now += 1
        held.most = Math.max(held.most, held.now)
        return { bytes: Buffer.from(bytes), release: () => (held.now -= 1) }
      },
    } as unknown as RestoreArchive
    const segment = { bytes: bytes.length, batches: batches.length, records: batches.length } as ArchiveSegment
    return { archive, partition: {} as PartitionBackup, segment }
  }),
})

interface Loaded {
  readonly requests: (readonly RawProduceBatch[])[]
  /** The most requests that were under way at once. */
  readonly most: number
  readonly records: number
  readonly took: number
}

const load = async (
  simulation: Simulation,
  partitions: readonly PartitionToLoad[],
  options: Partial<RecordLoadOptions> = {},
): Promise<Loaded> => {
  const requests: (readonly RawProduceBatch[])[] = []
  let [underWay, most, records] = [0, 0, 0]
  const { restore } = simulation.write
  const produceRaw: KafkaRestoreWriter['produceRaw'] = async (rows, until) => {
    requests.push(rows)
    underWay += 1
    most = Math.max(most, underWay)
    return restore.produceRaw(rows, until).finally(() => {
      underWay -= 1
    })
  }
  const since = simulation.clock.monotonic()
  const told = { progress: (count: number) => (records += count), waiting: () => {}, stopping: NO_ABORT }
  const ports = { clock: simulation.clock, restore: { ...restore, produceRaw } }
  await loadPartitions(partitions, ports, { bytesPerSecond: null, ...told, ...options }, NO_ABORT)
  return { requests, most, records, took: simulation.clock.monotonic() - since }
}

const endsOf = async (simulation: Simulation, count: number): Promise<readonly bigint[]> => {
  const rows = Array.from({ length: count }, (_, partition) => ({ topic: TOPIC, partition }))
  return (await simulation.ports.kafka.offsets({ kind: 'high-watermark' }, rows, NO_ABORT)).map(({ offset }) =>
    offset.known ? offset.value : -1n,
  )
}

const leadersOf = async ({ ports }: Simulation): Promise<readonly number[]> =>
  (await ports.backup.topics([TOPIC], NO_ABORT)).topics[0]?.partitions.map(({ leader }) => leader) ?? []

describe('restoring many small partitions', () => {
  it('combines them into a few produce requests, each for one broker', async () => {
    const simulation = open(600)
    const leaders = await leadersOf(simulation)
    const batch = batchOf(5, 'x')
    const { requests, records } = await load(
      simulation,
      leaders.map((leader, partition) => {
        const stored = storedWith([[batch]])
        return {
          topic: TOPIC,
          partition,
          leader,
          next: 0n,
          end: 5n,
          memory: estimateFeedMemory(stored),
          feed: () => openPartitionFeed(stored, 0, null),
        }
      }),
    )
    expect(requests.length).toBeLessThanOrEqual(12)
    for (const rows of requests) expect(new Set(rows.map(({ partition }) => leaders[partition])).size).toBe(1)
    expect(records).toBe(3000)
    expect(new Set(await endsOf(simulation, 600))).toEqual(new Set([5n]))
  })

  it('opens only as many partitions at once as fit into memory', async () => {
    const simulation = open(40)
    const held = { now: 0, most: 0 }
    const batch = batchOf(1, 'x'.repeat(300_000))
    const partitions = Array.from({ length: 40 }, (_, partition): PartitionToLoad => {
      const stored = storedWith([[batch], [batch]], held)
      return {
        topic: TOPIC,
        partition,
        leader: -1,
        next: 0n,
        end: 2n,
        memory: 16 << 20,
        feed: () => openPartitionFeed(stored, 0, null),
      }
    })
    await load(simulation, partitions)
    expect(held).toEqual({ now: 0, most: 8 })
    expect(new Set(await endsOf(simulation, 40))).toEqual(new Set([2n]))
  })

  it('does not block on a partition that needs more than the whole memory limit', async () => {
    const simulation = open(3)
    const partitions = [0, 1, 2].map((partition): PartitionToLoad => {
      const stored = storedWith([[batchOf(1, 'x')]])
      return {
        topic: TOPIC,
        partition,
        leader: -1,
        next: 0n,
        end: 1n,
        memory: partition === 1 ? 1 << 30 : 1,
        feed: () => openPartitionFeed(stored, 0, null),
      }
    })
    await load(simulation, partitions)
    expect(await endsOf(simulation, 3)).toEqual([1n, 1n, 1n])
  })
})

describe('restoring a partition with many batches', () => {
  const streaming = (batches: number, size: number): PartitionToLoad => {
    const stored = storedWith(Array.from({ length: batches }, () => [batchOf(1, 'x'.repeat(size))]))
    return {
      topic: TOPIC,
      partition: 0,
      leader: 1,
      next: 0n,
      end: BigInt(batches),
      memory: estimateFeedMemory(stored),
      feed: () => openPartitionFeed(stored, 0, null),
    }
  }

  it('sends small segments together in one request', async () => {
    const simulation = open(1)
    const { requests } = await load(simulation, [streaming(40, 1000)])
    expect(requests).toHaveLength(1)
    expect(await endsOf(simulation, 1)).toEqual([40n])
  })

  it('keeps up to five requests in flight, even if they are not full', async () => {
    const simulation = open(1)
    const { most } = await load(simulation, [streaming(40, 140_000)])
    expect(most).toBe(5)
    expect(await endsOf(simulation, 1)).toEqual([40n])
  })

  /** Loads through one connection whose n-th request behaves as `link` says, and returns the progress lines. */
  const watchLoad = async (link: (request: number) => { takes: number; throttle?: number }) => {
    const { clock, write } = open(1)
    let [requests, freeAt] = [0, 0]
    const produceRaw: KafkaRestoreWriter['produceRaw'] = async (rows, signal) => {
      requests += 1
      const { takes, throttle = 0 } = link(requests)
      const answeredAt = Math.max(freeAt, clock.monotonic()) + takes
      freeAt = answeredAt + throttle
      await clock.sleep(answeredAt - clock.monotonic(), signal)
      return (await write.restore.produceRaw(rows, signal)).map((result) => ({ ...result, throttle }))
    }
    const start = clock.monotonic()
    const lines: { at: number; text: string }[] = []
    const reportProgress: LoadWorld['reportProgress'] = ({ detail }) =>
      void lines.push({ at: clock.monotonic() - start, text: spellCommands(detail) })
    const world = { clock, reportProgress, interruptSignal: NO_ABORT } as unknown as LoadWorld
    const options = buildLoadOptions(world, null, { total: 8, unit: 'records' })
    await loadPartitions(
      [streaming(8, 900_000)],
      { clock, restore: { ...write.restore, produceRaw } },
      options,
      NO_ABORT,
    )
    return {
      text: lines.map(({ text }) => text).join('\n'),
      silence: lines.find(({ text }) => text.includes('no answer')),
    }
  }

  it('shows the rate of a slow link, and no missing answer', async () => {
    const { text, silence } = await watchLoad(() => ({ takes: seconds(9) }))
    expect(silence).toBeUndefined()
    expect(text).toMatch(/^9\d(\.\d)? \w+\/s, sending to broker 1$/m)
  })

  it('names the quota while a broker throttles', async () => {
    const { text, silence } = await watchLoad(() => ({ takes: 100, throttle: seconds(50) }))
    expect(silence).toBeUndefined()
    expect(text).toContain('/s, throttled by a Kafka quota on broker 1')
  })

  it.each([
    ['after quick answers', 0],
    ['after its throttling has ended', seconds(50)],
  ])('names a broker that falls silent %s', async (_, throttle) => {
    const { silence } = await watchLoad((request) =>
      request === 2 ? { takes: seconds(25) } : { takes: 100, throttle },
    )
    expect(silence?.text).toBe('waiting for broker 1, which led orders-0 (no answer)')
    expect(silence?.at).toBeGreaterThan(throttle)
    expect(silence?.at).toBeLessThan(throttle + seconds(8))
  })

  it('respects the rate limit', async () => {
    const { took } = await load(open(1), [streaming(40, 100_000)], { bytesPerSecond: 1_000_000 })
    expect(took).toBeGreaterThan(3900)
    expect(took).toBeLessThan(4500)
  })
})

describe('a produce request in flight when a restore worker loses its lease', () => {
  const partitionIn = (): PartitionToLoad => {
    const stored = storedWith([[batchOf(1, 'x')]])
    return {
      topic: TOPIC,
      partition: 0,
      leader: 1,
      next: 0n,
      end: 1n,
      memory: estimateFeedMemory(stored),
      feed: () => openPartitionFeed(stored, 0, null),
    }
  }
  /** The first request waits for its broker until it is cut. */
  const slow = (simulation: Simulation, cut: number[]) => {
    const { restore } = simulation.write
    const produceRaw: KafkaRestoreWriter['produceRaw'] = (rows, until) => {
      if (cut.length > 0) return restore.produceRaw(rows, until)
      return simulation.clock.sleep(minutes(10), until).then(
        () => [],
        (error: unknown) => {
          cut.push(simulation.clock.monotonic())
          throw error
        },
      )
    }
    return { clock: simulation.clock, restore: { ...restore, produceRaw } }
  }
  const told = { bytesPerSecond: null, progress: () => {}, waiting: () => {}, stopping: NO_ABORT }

  it('aborts the request within 32 s when another kdr process has taken over the shard', async () => {
    const simulation = open(1)
    const { clock } = simulation
    const cut: number[] = []
    const began = clock.monotonic()
    const taken = new KdrError('another kdr has taken shard 2', { code: 'shard-taken' })
    const mayWrite = () => {
      if (clock.monotonic() > began + seconds(5)) throw taken
      return true
    }
    await expect(loadPartitions([partitionIn()], slow(simulation, cut), { ...told, mayWrite }, NO_ABORT)).rejects.toBe(
      taken,
    )
    expect(cut[0]).toBeLessThanOrEqual(began + seconds(37))
  })

  it('aborts the request within 32 s when the lease cannot be confirmed, and resends it later', async () => {
    const simulation = open(1)
    const { clock } = simulation
    const cut: number[] = []
    const began = clock.monotonic()
    const mayWrite = () => clock.monotonic() < began + seconds(5) || clock.monotonic() > began + seconds(60)
    await loadPartitions([partitionIn()], slow(simulation, cut), { ...told, mayWrite }, NO_ABORT)
    expect(cut[0]).toBeLessThanOrEqual(began + seconds(37))
    expect(await endsOf(simulation, 1)).toEqual([1n])
  })
})

it('a restore keeps to its rate limit also when it writes many small partitions', async () => {
  const simulation = open(100)
  const partitions = Array.from({ length: 100 }, (_, partition): PartitionToLoad => {
    const stored = storedWith([[batchOf(1, 'x'.repeat(10_000))]])
    return {
      topic: TOPIC,
      partition,
      leader: -1,
      next: 0n,
      end: 1n,
      memory: estimateFeedMemory(stored),
      feed: () => openPartitionFeed(stored, 0, null),
    }
  })
  const { requests, took } = await load(simulation, partitions, { bytesPerSecond: 100_000 })
  for (const rows of requests)
    expect(rows.reduce((sum, { batch }) => sum + batch.length, 0)).toBeLessThanOrEqual(100_000)
  expect(took).toBeGreaterThan(9000)
})

it('a restore needs only a few requests to write the empty filler records that preserve the offsets of many partitions', async () => {
  const simulation = open(200)
  const fills = Array.from({ length: 200 }, (_, partition): PartitionToLoad => {
    const count = partition === 0 ? 250_000n : 30n
    return {
      topic: TOPIC,
      partition,
      leader: -1,
      next: 0n,
      end: count,
      memory: estimateFillerMemory(count),
      feed: () => openFillerFeed(count),
    }
  })
  const { requests } = await load(simulation, fills)
  expect(requests.length).toBeLessThanOrEqual(6)
  expect((await endsOf(simulation, 2)).map(String)).toEqual(['250000', '30'])
})
