// Stuck partitions on real brokers: the diagnosis names each cause, and the command that it advises repairs it.
import { appendFileSync, existsSync, readFileSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import type { PartitionFault } from '../../src/ports/faults.ts'
import { areAllInSync, getSandboxLabs, type ProcessLab, startProcessLab, stopProcessLab } from '../real/harness.ts'
import { expectExit, expectRecovered, flattenOutput, grantRecovery, listIntentKeys } from '../real/kdr-run.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

interface DiagnosisJson {
  readonly verdict: string
  readonly because: string
  readonly next: readonly string[]
}

const CASES: readonly (readonly [PartitionFault, RegExp, readonly string[]])[] = [
  ['hang-transaction', /hangs on sample-/, ['abort-transactions']],
  ['kill-cleaner', /cleaner of broker 3 has died \(NumberFormatException/, ['restart-cleaners']],
  ['damage-compacted-copy', /cleaner of broker 3 has given up/, ['leave-damaged-copies', 'fetch-again']],
  ['leave-throttle', /held back by a replication throttle/, ['lift-leftover-throttle']],
  ['damage-leader-copy', /its leader, broker 2, is damaged/, ['leave-damaged-copies', 'fetch-again']],
  ['fail-follower', /marked the partition as failed/, ['fetch-again']],
]

/** The size at which Kafka keeps an open time index: 10 MiB, rounded down to entries of 12 bytes. */
const OPEN_TIME_INDEX_BYTES = 10_485_756

describe.each(['3.5', '4'])('the recovery of stuck partitions on Kafka %s', (kafka) => {
  const name = `stuck${kafka.replace('.', '')}`
  let lab: ProcessLab

  beforeAll(async () => {
    lab = await startProcessLab(name, kafka)
  })
  afterAll(() => stopProcessLab(lab))

  const diagnose = async () => (await lab.sandbox.json(['diagnose', '--cluster', name])) as DiagnosisJson
  const readThrottleCheck = async () => {
    const { checks } = (await lab.sandbox.json(['readiness', '--cluster', name])) as { checks: { id: string }[] }
    return checks.find(({ id }) => id === 'throttles')
  }
  /** What a read_committed consumer gets. */
  const countReadable = async (topic: string, partition = 0) => {
    let [count, offset] = [0, 0n]
    for (;;) {
      const options = { maxBytes: 4_000_000, maxWait: 100 }
      const { records, next } = await lab.clients.kafka.fetch({ topic, partition }, offset, options, newDeadline())
      if (next === offset) return count
      count += records.length
      offset = next
    }
  }

  it.each(CASES)('diagnoses and repairs the fault %s without restarting a broker', async (fault, cause, repairs) => {
    expectExit(await lab.sandbox.kdr(['lab', 'break', fault, '--name', name]), 0)
    const findRow = async () => (await lab.clients.rows()).find(({ topic }) => topic.startsWith(`sample-${fault}-`))
    const before = await findRow()
    const topic = before?.topic ?? ''
    expect(await diagnose()).toMatchObject({
      verdict: 'at-risk',
      because: expect.stringMatching(cause),
      next: ['recover', 'partitions', '--if-needed', '--cluster', name],
    })
    if (fault === 'leave-throttle')
      expect(await readThrottleCheck()).toMatchObject({ result: 'FAIL', evidence: expect.stringContaining(topic) })
    const uids = await lab.clients.uids()
    const flags = ['--cluster', name, '--output', 'ndjson', ...grantRecovery(name, 'delete')]
    const events = expectRecovered(await lab.sandbox.kdr(['recover', 'partitions', ...flags]))
    const acts = listIntentKeys(events).map((key) => key.replace(/\[.*/, ''))
    expect(acts.filter((id) => id !== 'canary' && id !== 'elect-preferred')).toEqual(repairs)
    expect(await lab.clients.uids()).toEqual(uids)
    expect(areAllInSync(await lab.clients.rows())).toBe(true)
    // The broker that had the damaged copy leads again, and serves every record.
    expect(await findRow()).toMatchObject({ replicas: before?.replicas, leader: before?.leader })
    if (fault === 'kill-cleaner' || fault === 'damage-compacted-copy')
      await waitUntil('broker 3 has compacted its copy', async () => (await countReadable(topic)) <= 2)
    else expect(await countReadable(topic)).toBe(fault === 'leave-throttle' ? 20 : 5)
    if (fault === 'leave-throttle') expect(await readThrottleCheck()).toMatchObject({ result: 'PASS' })
    expect((await diagnose()).verdict).toBe('healthy')
  })

  it('fetches a copy again whose time index was left open, so that the follower cannot append', async () => {
    const topic = 'open-index'
    await lab.clients.kafka.createTopics(
      [{ name: topic, partitions: 3, replicationFactor: 3, configs: {} }],
      newDeadline(),
    )
    // A follower cuts off its log only after a change of the leader.
    const { partition } = await waitUntil('broker 3 leads a partition', async () =>
      (await lab.clients.rows()).find((row) => row.topic === topic && row.leader === 3),
    )
    const write = () =>
      lab.clients.kafka.append({ topic, partition }, [{ key: null, value: Buffer.from('kept') }], newDeadline())
    const segment = join(getSandboxLabs(lab.sandbox), name, 'kafka3', 'data', `${topic}-${partition}`, '0'.repeat(20))
    await waitUntil('the first record is written', () => write().then(() => true))
    expectExit(await lab.sandbox.kdr(['lab', 'break', 'stop-broker', '--broker', '3', '--name', name]), 0)

    // The copy gets a record that no other broker has. After cutting that off, the follower overflows its index.
    const batch = readFileSync(`${segment}.log`)
    batch.writeBigInt64BE(1n)
    appendFileSync(`${segment}.log`, batch)
    truncateSync(`${segment}.timeindex`, OPEN_TIME_INDEX_BYTES)
    await waitUntil('the second record is written', () => write().then(() => true))

    const flags = ['--cluster', name, '--output', 'ndjson', ...grantRecovery(name, 'delete')]
    const result = await lab.sandbox.kdr(['recover', 'single-broker', ...flags])
    expect(flattenOutput(result)).toContain('BufferOverflowException')
    expect(listIntentKeys(expectRecovered(result))).toContainEqual(expect.stringMatching(/^fetch-again/))
    expect(areAllInSync(await lab.clients.rows())).toBe(true)
    expect(await countReadable(topic, partition)).toBe(2)
  })

  // With KRaft, the broker sets such a folder aside itself.
  it.runIf(kafka === '3.5')(
    'fails the recovery of a broker whose replica has another topic id, and names that replica',
    async () => {
      const topic = { name: 'renewed', partitions: 1, replicationFactor: 3, configs: {} }
      await lab.clients.kafka.createTopics([topic], newDeadline())
      const file = join(getSandboxLabs(lab.sandbox), name, 'kafka3', 'data', 'renewed-0', 'partition.metadata')
      await waitUntil('the replica exists', async () => existsSync(file))
      expectExit(await lab.sandbox.kdr(['lab', 'break', 'stop-broker', '--broker', '3', '--name', name]), 0)
      writeFileSync(file, 'version: 0\ntopic_id: AAECAwQFBgcICQoLDA0ODw')
      const cause = /renewed-0 on broker 3 has not begun to follow its leader: .* another topic id/
      const result = await lab.sandbox.kdr(['recover', 'single-broker', '--cluster', name, ...grantRecovery(name)])
      expect(result.code).not.toBe(0)
      expect(flattenOutput(result)).toMatch(cause)
      expect((await diagnose()).because).toMatch(cause)
    },
  )
})
