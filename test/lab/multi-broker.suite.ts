// The multi-broker recovery: the start order that the ISRs require, an empty disk in the last ISR, and accepted losses.
// Pods cannot have these faults, because a StatefulSet restarts a killed pod at once.
import path from 'node:path'
import { describe, expect, it } from 'vitest'
import { createTestTopics, type KdrResult } from '../real/harness.ts'
import { expectExit, expectRecovered, grantRecovery, parseEvents } from '../real/kdr-run.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'
import {
  expectNoRecordLost,
  expectPreviewOnly,
  expectRecovery,
  runDiagnose,
  runRecover,
  type TestLab,
  waitForHealthyLab,
  waitForWrites,
} from './test-lab.ts'

export const listAcceptLossFlags = async ({ clients }: TestLab): Promise<readonly string[]> =>
  (await clients.rows()).flatMap(({ topic, partition }) => ['--accept-loss', `${topic}:${partition}`])

/** Runs with all ordinary grants and those for `effects`. */
export const recoverBrokers = (
  lab: TestLab,
  effects: readonly string[],
  ...flags: readonly string[]
): Promise<KdrResult> =>
  runRecover(lab, 'multi-broker', ...grantRecovery(lab.name, ...effects), '--output', 'ndjson', ...flags)

/** While a broker starts, kdr cannot tell its state yet. */
const waitForLostMajority = (lab: TestLab) =>
  waitUntil('kdr diagnoses multi-broker', async () => {
    const diagnosis = await runDiagnose(lab)
    return diagnosis.verdict === 'multi-broker' && diagnosis
  })

const getStoreFlags = ({ sandbox }: TestLab) => ['--store', path.join(sandbox.home, 'saved-states')]

const PAIRS = [
  [1, 2],
  [2, 3],
  [3, 1],
]

/** Needs the topic of `createOrdersTopic`, and no topic with min ISR 1. It stops the ledger. */
export const testMultiBrokerRecovery = (getLab: () => TestLab): void => {
  describe('recovery of several brokers', () => {
    it('starts the brokers in an order that needs no unclean election, when different partitions wait for different brokers', async () => {
      const lab = getLab()
      await createTestTopics(lab.clients, { __kdr_pairs: { assignments: PAIRS, minIsr: 1 } })
      await waitForHealthyLab(lab)
      await lab.injectFault('isr-apart')
      expect(await waitForLostMajority(lab)).toMatchObject({
        brokers: [2, 3],
        next: expect.arrayContaining(['recover', 'multi-broker']),
      })
      expect((await lab.clients.rows()).filter(({ leader }) => leader < 0).length).toBeGreaterThan(2)
      await expectPreviewOnly(lab, 'multi-broker')

      const events = await expectRecovery(lab, 'multi-broker')
      const filterEvents = (type: string, step: string) =>
        events.filter((event) => event.type === type && event['step'] === step)
      expect(filterEvents('step.settled', 'plan-starts')[0]?.['detail']).toMatch(
        /1\. broker [23]: \d+ partitions wait for this broker.*2\. broker [23]: /,
      )
      expect(filterEvents('step.intent', 'start-broker')).toHaveLength(2)
      expect(filterEvents('step.intent', 'elect-unclean')).toEqual([])
      await waitForHealthyLab(lab)
      await lab.clients.kafka.deleteTopic('__kdr_pairs', newDeadline())
    })

    it('does not start the last in-sync broker on an empty disk, and elects no leader without approval', async () => {
      const lab = getLab()
      // The next test needs this state as its proof that the other replicas were in sync.
      expectExit(await lab.sandbox.kdr(['assess', '--save', ...lab.flags, ...getStoreFlags(lab)]), 0)
      await lab.injectFault('lose-isr')
      await waitForLostMajority(lab)
      const events = parseEvents(expectExit(await recoverBrokers(lab, []), [4, 6]))
      expect(events.at(-1)?.['why']).toMatch(/lose-data/)
      expect((await lab.snapshot())[lab.nodeName('broker', 3)] ?? 'removed').not.toContain('running')
      expect((await lab.clients.rows()).filter(({ topic, leader }) => topic === '__kdr_orders' && leader >= 0)).toEqual(
        [],
      )
    })

    it('recovers once the operator accepts a possible data loss for every partition, and then finds that no record was lost', async () => {
      const lab = getLab()
      const events = expectRecovered(
        await recoverBrokers(lab, ['delete', 'lose-data'], ...getStoreFlags(lab), ...(await listAcceptLossFlags(lab))),
      )
      const gates = events
        .filter(({ type }) => type === 'gate.asked')
        .map(({ gate }) => gate as { effect: string; challenge: string; details?: unknown[] })
      const losses = gates.filter(({ effect }) => effect === 'lose-data')
      expect(losses.map(({ challenge }) => challenge)).toEqual(['accept a possible loss'])
      expect(losses[0]?.details?.length).toBeGreaterThanOrEqual(9)
      await waitForHealthyLab(lab)
      await waitForWrites(lab, 51, 90_000)
    })

    it('loses no acknowledged record in any of these recoveries', () => expectNoRecordLost(getLab().ledger, 100))
  })
}
