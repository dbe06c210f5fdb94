// Reads a ledger back: waits for missing leaders, and counts each record only once.
import { expect, it } from 'vitest'
import { openLedger } from '../../../src/drill/ledger.ts'
import { known, unknown } from '../../../src/model/known.ts'
import type { Clock } from '../../../src/ports/clock.ts'
import type { KafkaProbe, KafkaReader, TopicPartition } from '../../../src/ports/kafka.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'

/** A clock that only `sleep` moves. */
const clockOf = () => {
  let now = 0
  const clock = {
    monotonic: () => now,
    now: () => now,
    sleep: async (length: number, signal?: AbortSignal) => {
      signal?.throwIfAborted()
      now += length
      await new Promise((resolve) => setImmediate(resolve))
    },
    deadline: () => NO_ABORT,
    randomHex: (length: number) => String(now).padStart(length, '0').slice(-length),
  }
  return clock as unknown as Clock
}

/** Partitions without an answer to the first `dead` questions, whose connection breaks once during a read. */
const kafkaOf = (dead: number) => {
  const logs = new Map<string, Buffer[]>()
  let [questions, broken] = [0, false]
  const name = ({ topic, partition }: TopicPartition) => `${topic}-${partition}`
  const probe = {
    createTopic: async () => {},
    deleteTopic: async () => {},
    produce: async (at: TopicPartition, records: readonly { readonly key: Buffer }[]) => {
      logs.set(name(at), [...(logs.get(name(at)) ?? []), ...records.map(({ key }) => key)])
    },
  }
  const reader = {
    offsets: async (_: unknown, rows: readonly TopicPartition[]) => {
      questions += 1
      return rows.map((at) => ({
        ...at,
        offset:
          questions <= dead ? unknown('no leader', 'test') : known(BigInt(logs.get(name(at))?.length ?? 0), 'test'),
      }))
    },
    fetch: async (at: TopicPartition, from: bigint) => {
      if (from > 0n && !broken) {
        broken = true
        throw new Error('ECONNRESET')
      }
      return {
        records: (logs.get(name(at)) ?? []).slice(Number(from), Number(from) + 1).map((key) => ({ key })),
        next: from + 1n,
      }
    },
  }
  return { kafka: reader as unknown as KafkaReader, probe: probe as unknown as KafkaProbe }
}

const written = async (dead: number) => {
  const clock = clockOf()
  const ledger = await openLedger({ clock, ...kafkaOf(dead) }, [1, 2, 3], NO_ABORT)
  for (let turn = 0; turn < 20; turn += 1) await new Promise((resolve) => setImmediate(resolve))
  await ledger.stop()
  return ledger
}

it('a drill waits for a new leader, and survives a broken connection, when it reads its test records back', async () => {
  const ledger = await written(3)
  const score = await ledger.score(NO_ABORT)
  expect(score).toMatchObject({ lost: 0, lostIn: {}, unread: {}, duplicated: 0 })
  expect(score.acknowledged).toBeGreaterThan(6)
})

it('a drill names the partitions that it could not read back in time, with the reason, and does not count their records as lost', async () => {
  const ledger = await written(Number.POSITIVE_INFINITY)
  const { unread, lost } = await ledger.score(AbortSignal.timeout(50))
  expect(lost).toBe(0)
  expect(Object.values(unread)).toEqual(Array(6).fill('no leader'))
})
