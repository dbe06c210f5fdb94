// A restore whose requests about topics wait for a Kafka quota. The tests report each wait as the Kafka adapter does.
import { expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import { reportQuotaWait } from '../../../src/ports/quota-waits.ts'
import { minutes } from '../../../src/units.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { openSimulation } from '../harness.ts'
import { backUpSimulation, composeRestore, dumpAllPartitions, openSourceCluster } from '../restore-setup.ts'
import type { Simulation } from '../simulation.ts'

/** Longer than the deadline of every step. */
const WAIT_MS = minutes(45)

const waitForQuota = async (
  { clock }: Simulation,
  request: string,
  signal: AbortSignal,
  duration = WAIT_MS,
): Promise<void> => {
  const sleeping = clock.sleep(duration, signal)
  const ended = sleeping.catch(() => {})
  await Promise.all([sleeping, reportQuotaWait(signal, { endpoint: 'kafka1:9092', request, duration, ended })])
}

const openThrottledTarget = async () => {
  const [store, source] = [createMemoryStore(), await openSourceCluster()]
  const name = await backUpSimulation(source, store)
  const target = openSimulation({ seed: 2, topics: [{ name: '__consumer_offsets', partitions: 1 }] })
  const { createTopics } = target.write.restore
  target.write.restore.createTopics = async (topics, signal) => {
    await waitForQuota(target, 'CreateTopics', signal)
    return createTopics(topics, signal)
  }
  return { source, target, ...composeRestore(target, store, { name }) }
}

it('says that it waits for a quota, and does not take the wait for a stall', async () => {
  const { source, target, deps, events } = await openThrottledTarget()
  const result = await executeRun(deps)
  expect(events.filter(({ type }) => type === 'step.failed')).toEqual([])
  expect(result.why).not.toContain('not')
  expect(await dumpAllPartitions(target)).toEqual(await dumpAllPartitions(source))
  expect(events).toContainEqual(
    expect.objectContaining({
      step: 'create-topics',
      detail: 'throttled by a Kafka quota: kafka1:9092 asks kdr to wait 45 min before CreateTopics',
    }),
  )
})

it('stops at the first Ctrl-C, without the request that has waited', async () => {
  const { target, deps } = await openThrottledTarget()
  const operator = new AbortController()
  const startedAt = target.clock.now()
  const result = await executeRun({
    ...deps,
    interrupt: { signal: operator.signal, cause: () => (operator.signal.aborted ? 'SIGINT' : null) },
    events: (event) => {
      if (event.type === 'step.progress' && event.detail.startsWith('throttled')) operator.abort()
    },
  })
  expect(result.exit, result.why).toBe('stopped')
  expect(target.clock.now() - startedAt).toBeLessThan(minutes(5))
  expect(target.state.topics.has('orders')).toBe(false)
})

/** Replaces a topic, whose first `waits` deletions wait for a quota. */
const replaceThrottled = async (duration: number, waits: number) => {
  const [store, cluster] = [createMemoryStore(), await openSourceCluster()]
  const name = await backUpSimulation(cluster, store)
  await cluster.write.kafka.append({ topic: 'orders', partition: 0 }, [{ key: null, value: null }], AbortSignal.any([]))
  const { deleteTopics } = cluster.write.restore
  const calls: string[] = []
  cluster.write.restore.deleteTopics = async (topics, signal) => {
    if (calls.push('asked') <= waits) await waitForQuota(cluster, 'DeleteTopics', signal, duration)
    calls.push('sent')
    return deleteTopics(topics, signal)
  }
  const { deps, events } = composeRestore(cluster, store, { name, topics: ['orders'], existing: 'recreate' })

  return { result: await executeRun(deps), calls, events }
}

it('ends without a deletion if that has to wait every time', async () => {
  const { result, calls } = await replaceThrottled(500, Number.POSITIVE_INFINITY)
  expect(result.why).toContain('quota')
  expect(calls).not.toContain('sent')
})

it.each([500, WAIT_MS])('passes its guards again before a deletion that has waited %d ms', async (duration) => {
  const { calls, events } = await replaceThrottled(duration, 1)
  expect(events.filter(({ type }) => type === 'step.failed')).toEqual([])
  expect(calls).toEqual(['asked', 'asked', 'sent'])
  expect(events.filter((event) => event.type === 'gate.asked' && event.step === 'delete-topics')).toHaveLength(2)
})
