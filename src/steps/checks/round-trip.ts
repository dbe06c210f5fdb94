// Sends records through a topic of kdr and reads them back. Right after a recovery brokers are busy: if all records come back, but late, kdr
// sends new ones for a while. An acknowledged record counts as lost only if it is still missing after one more round.
import { KdrError, wordsOf } from '../../errors.ts'
import type { CanaryResult } from '../../model/survey.ts'
import type { Clock } from '../../ports/clock.ts'
import type { WriteWorld } from '../../ports/world.ts'
import { hours, type Millis, seconds } from '../../units.ts'
import { type Awaited, type CanaryTarget, Count, countOf, PER_PARTITION, patiently, type Round, sendRound, type World } from './canary-round.ts'

export const CANARY_PREFIX = '__kdr_canary_'
/** A verification takes no lock, so other runs may have canaries too. The names of its own have their time in seconds. */
const TIMED = /^__kdr_canary_at(\d+)_/
/** No verification takes so long. */
const FORGOTTEN = hours(1)
const MIN_ISR = 2
/** How long kdr sends new records while all come back late. */
const SLOW = seconds(45)
const PAUSE = seconds(1)

/** `beside`: other runs may go on at the same time. */
export const canaryName = (clock: Clock, beside: boolean): string =>
  `${CANARY_PREFIX}${beside ? `at${Math.floor(clock.now() / 1000)}_` : ''}${clock.randomHex(6)}`

/** `fast`: a round with a 99th percentile below this is the last one. */
export const sendCanary = async (world: World, target: CanaryTarget, fast: Millis, signal: AbortSignal): Promise<CanaryResult> => {
  const { topic, assignments } = target
  const awaited = assignments.map((): Awaited => ({ ids: new Set(), from: null }))
  let round: Round = { sent: assignments.length * PER_PARTITION, received: 0, ledBy: [], p99: 0, problem: null }
  let rounds = 0
  let waited = false
  let left = false
  await removeLeftovers(world, TIMED.test(topic), signal)
  try {
    await create(world, target, signal)
    for (let end = Number.POSITIVE_INFINITY; ; ) {
      round = await sendRound(world, target, awaited, signal)
      rounds += 1
      end = Math.min(end, world.clock.monotonic() + SLOW)
      const missing = countOf(awaited) > 0
      if (missing ? waited : round.problem !== null || round.p99 < fast || world.clock.monotonic() >= end) break
      waited ||= missing
      await world.clock.sleep(PAUSE, signal)
    }
  } catch (thrown) {
    round = { ...round, problem: wordsOf(thrown) }
  } finally {
    await world.change.probe.deleteTopic(topic, signal).catch((thrown: unknown) => {
      left = deletesNothing(thrown)
      if (!left) round = { ...round, problem: round.problem ?? `${topic} could not be deleted: ${wordsOf(thrown)}` }
    })
  }
  return { at: world.clock.now(), ...round, lost: round.sent - round.received, rounds, ...(waited ? { waited } : {}), ...(left ? { left } : {}) }
}

/** delete.topic.enable=false: a topic that stays does not mean that a broker has failed. */
const deletesNothing = (thrown: unknown): boolean => thrown instanceof KdrError && thrown.code === 'kafka-topic-deletion-disabled'

/**
 * After the ZooKeeper quorum was lost, a controller whose session ended answers UNKNOWN_SERVER_ERROR until it has a new one
 * (KeeperException, ZkAdminManager.createTopics). kdr then deletes what exists of the topic and tries again.
 */
const create = (world: World, { topic, assignments }: CanaryTarget, signal: AbortSignal): Promise<void> => {
  const { probe } = world.change
  const configs = { 'min.insync.replicas': String(Math.min(MIN_ISR, assignments[0]?.length ?? 1)) }
  const createOnce = () =>
    probe.createTopic(topic, assignments, configs, signal).catch(async (thrown: unknown) => {
      await probe.deleteTopic(topic, signal).catch(() => undefined)
      throw thrown
    })
  return patiently(world, new Count(world, 0), PAUSE, createOnce, signal)
}

/** Deletes canary topics that a killed run of kdr left. `beside`: only those that are old enough to tell. */
const removeLeftovers = async (world: WriteWorld, beside: boolean, signal: AbortSignal): Promise<void> => {
  // The step has just taken a survey. In a large cluster another list of all topics takes seconds.
  const { partitions } = await world.survey([])
  const { topics } = partitions.known ? partitions.value : (await world.kafka.metadata(signal)).partitions
  for (const { name } of topics) {
    if (!name.startsWith(CANARY_PREFIX)) continue
    const since = Number(TIMED.exec(name)?.[1] ?? Number.POSITIVE_INFINITY) * 1000
    if (beside && since > world.clock.now() - FORGOTTEN) continue
    try {
      await world.change.probe.deleteTopic(name, signal)
    } catch (thrown) {
      if (deletesNothing(thrown)) return
      throw thrown
    }
  }
}
