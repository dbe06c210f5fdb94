// Coordinators with a damaged copy on real brokers: what they answer, and that the advised recovery brings back the
// offsets of their groups.
import { execFileSync } from 'node:child_process'
import { closeSync, openSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { openLabFaults } from '../../src/lab/faults.ts'
import { computeCoordinatorPartition } from '../../src/model/contents.ts'
import { type CoordinatorKind, TOPIC_BY_COORDINATOR } from '../../src/model/coordinators.ts'
import { formatPartition, type PartitionRow } from '../../src/model/partitions.ts'
import { type CoordinatorSubject, describeCoordinatorsContract } from '../contract/coordinators.contract.ts'
import { toClusterSubject } from '../contract/subject.ts'
import {
  areAllInSync,
  getSandboxLabs,
  type ProcessLab,
  startCombinedLab,
  startProcessLab,
  stopProcessLab,
} from '../real/harness.ts'
import { expectRecovered, flattenOutput, grantRecovery, listIntentKeys } from '../real/kdr-run.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

const CLIENT = 'billing'
const COMMITTED = { topic: '__kdr_orders', partition: 0, offset: 0n, leaderEpoch: -1, metadata: 'kept' }
/** The first record of a batch begins after this many bytes, with its length. */
const BATCH_HEADER_BYTES = 61

describe.each([
  ['3.9', 'zookeeper'],
  ['4', 'kraft'],
] as const)('coordinators on Kafka %s', (kafka, mode) => {
  const name = `coordinators${kafka.replace('.', '')}`
  let lab: ProcessLab

  beforeAll(async () => {
    lab = await (kafka === '4' ? startCombinedLab(name) : startProcessLab(name, kafka))
  })
  afterAll(() => stopProcessLab(lab))

  const useCoordinator = async (kind: CoordinatorKind) => {
    const producer = [
      '-P',
      '-b',
      lab.clients.endpoints.join(),
      '-t',
      '__kdr_orders',
      '-X',
      `transactional.id=${CLIENT}`,
    ]
    if (kind === 'group') await lab.clients.kafka.commitOffsets(CLIENT, [COMMITTED], newDeadline())
    else execFileSync('kcat', producer, { input: 'paid\n', stdio: 'pipe' })
    const rows = await waitUntil('the topic is in sync', async () => {
      const all = (await lab.clients.rows()).filter(({ topic }) => topic === TOPIC_BY_COORDINATOR[kind])
      return all.length > 0 && areAllInSync(all) && all
    })
    return computeCoordinatorPartition(CLIENT, rows.length)
  }
  const damageCopy = (broker: number, row: PartitionRow) => {
    const folder = join(getSandboxLabs(lab.sandbox), name, `kafka${broker}`, 'data', formatPartition(row))
    const file = openSync(join(folder, `${'0'.repeat(20)}.log`), 'r+')
    writeSync(file, Buffer.alloc(8), 0, 8, BATCH_HEADER_BYTES)
    closeSync(file)
  }
  describeCoordinatorsContract(kafka, async (): Promise<CoordinatorSubject> => {
    const faults = openLabFaults(join(getSandboxLabs(lab.sandbox), name, 'lab.json'))
    return { ...toClusterSubject(lab.clients, mode, faults), useCoordinator, damageCopy }
  })

  describe('after the contract has damaged a leader of each topic', () => {
    const diagnose = () => lab.sandbox.json(['diagnose', '--cluster', name])

    it('fails the diagnosis and the verification of applications', async () => {
      expect(await diagnose()).toMatchObject({
        verdict: 'at-risk',
        because: expect.stringMatching(/coordinator on broker \d could not load __.*; and 1 more/),
        next: ['recover', 'partitions', '--if-needed', '--cluster', name],
      })
      const verified = await lab.sandbox.kdr(['verify', 'application', '--cluster', name])
      expect(verified.code).not.toBe(0)
      expect(flattenOutput(verified)).toContain('could not load __consumer_offsets-')
      expect(flattenOutput(verified)).not.toContain('no consumer groups')
    })

    it('replaces both copies without a restart, and the group has its offset again', async () => {
      const [uids, before] = [await lab.clients.uids(), await lab.clients.rows()]
      const flags = ['--cluster', name, '--output', 'ndjson', ...grantRecovery(name, 'delete')]
      const events = expectRecovered(await lab.sandbox.kdr(['recover', 'partitions', ...flags]))
      const acts = listIntentKeys(events).map((key) => key.replace(/\[.*/, ''))
      expect(acts.filter((id) => id !== 'canary' && id !== 'elect-preferred')).toEqual([
        'leave-damaged-copies',
        'fetch-again',
        'fetch-again',
      ])
      expect(await lab.clients.uids()).toEqual(uids)

      // The brokers that had the damaged copies lead again.
      const describeRows = (rows: readonly PartitionRow[]) =>
        rows.map((row) => `${formatPartition(row)} ${row.leader} ${row.replicas}`)
      expect(describeRows(await lab.clients.rows())).toEqual(expect.arrayContaining(describeRows(before)))
      expect(await lab.clients.kafka.groupOffsets(null, newDeadline())).toMatchObject([
        { group: CLIENT, offsets: [COMMITTED] },
      ])
      await useCoordinator('transaction')
      expect(await diagnose()).toMatchObject({ verdict: 'healthy', notChecked: [] })
    })
  })
})
