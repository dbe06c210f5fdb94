// Keeps producers from writing to topics while kdr deletes them, so that a late record gets an error instead of an
// acknowledgement. model/size-block.ts has the settings. A fence is not enough, because it does not stop a super user.

import { joinTruncated } from '../../collections.ts'
import { OutdatedGuardsError } from '../../engine/expired-lock.ts'
import { perform, type Task } from '../../engine/task.ts'
import { errorMessage, KdrError, onKdrError, unlessAborted } from '../../errors.ts'
import { kdr } from '../../model/advice.ts'
import { explainUnread } from '../../model/facts.ts'
import { formatAlterConfigCommand } from '../../model/kafka-tools.ts'
import type { SettingChanges } from '../../model/left-changes.ts'
import { PAIR_RECORD_TOPIC } from '../../model/pair/pair.ts'
import {
  BLOCK_MARKER_KEYS,
  BLOCKING_SIZE_LIMIT,
  findBlockLift,
  listSizeBlocks,
  SIZE_LIMIT_KEY,
} from '../../model/size-block.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { ConfigValues } from '../../ports/kafka.ts'
import { poll, retry } from '../../ports/retry.ts'
import type { ReadWorld, WriteWorld } from '../../ports/world.ts'
import { discoverMirror } from '../../survey/mirror/mirror-topics.ts'
import { readTransactionalTopics } from '../../survey/mirror/pair-state.ts'
import { minutes, seconds } from '../../units.ts'
import { describeKafkaRefusals } from '../tool-commands.ts'

/** A topic that kdr deletes without the block. */
export interface UnblockedTopic {
  readonly topic: string
  readonly why: string
}

/** The topics of one deletion, as its question has described them. */
export interface BlockedDeletion {
  /** The topics that a producer could still write to. */
  readonly unfenced: readonly string[]
  readonly unblocked: readonly UnblockedTopic[]
}

/** Why topics are not deleted, by name. */
export type TopicErrors = Map<string, KdrError>

const LEADER_WAIT = { every: 200, timeout: seconds(20) }
/** A broker reports a setting a moment before its logs use it, and may still be appending a batch that it has let in. */
const SETTLE_MS = seconds(1)
const PARALLEL_READS = 8

/** Says for the question what becomes of a late record. */
export const describeLateWrites = ({ unfenced, unblocked }: BlockedDeletion): readonly string[] => {
  const reasons = new Map(unblocked.map(({ topic, why }) => [topic, why]))
  return Array.from(
    Map.groupBy(unfenced, (topic) => reasons.get(topic)),
    ([why, topics]) =>
      `you confirm that the producers of ${joinTruncated(topics, 10)} are stopped: ` +
      (why === undefined
        ? 'during the deletion, their writes get an error'
        : `a record that arrives during the deletion is lost. kdr cannot block writes, because ${why}`),
  )
}

/**
 * Lists the topics that the block would harm. It also refuses the marker that ends a transaction, which then hangs.
 * MirrorMaker copies the limit to its target, and its task fails for good at a refused write. Which topics it copies
 * may be stored on the other cluster, so all count.
 */
const findHarmedTopics = async (world: ReadWorld, names: readonly string[], signal: AbortSignal) => {
  const { topics } = await world.backup.topics(null, signal)
  const isMirrored =
    topics.some(({ name }) => name === PAIR_RECORD_TOPIC) ||
    (await discoverMirror(world, topics, signal)).aliases.length > 0
  if (isMirrored) return names.map((topic) => ({ topic, why: 'that would stop the MirrorMaker of this cluster' }))
  const transactional = await readTransactionalTopics(world, names, signal)
  return transactional.map((topic) => ({ topic, why: 'that would leave transactions hanging' }))
}

/** Returns those of the topics that have the limit on every leader. */
const readBlockedTopics = async ({ backup, kafka }: WriteWorld, names: readonly string[], signal: AbortSignal) => {
  const { topics, brokers } = await backup.topics(names, signal)
  const questions = topics.flatMap(({ name, partitions }) =>
    Array.from(new Set(partitions.map(({ leader }) => leader)), (leader) => ({ name, leader })),
  )
  const lacking = await mapConcurrently(questions, PARALLEL_READS, async ({ name, leader }) => {
    const endpoint = brokers.find(({ id }) => id === leader)?.endpoint
    if (endpoint === undefined) return [name]
    const limit = await kafka
      .topicConfigsOnNode(endpoint, name, [SIZE_LIMIT_KEY], signal)
      .then((settings) => settings.get(SIZE_LIMIT_KEY), onKdrError(signal, errorMessage))
    return limit === BLOCKING_SIZE_LIMIT ? [] : [name]
  })
  return new Set(topics.map(({ name }) => name)).difference(new Set(lacking.flat()))
}

const liftBlocks = async ({ change }: WriteWorld, lifts: ReadonlyMap<string, SettingChanges>, signal: AbortSignal) => {
  const answers = lifts.size === 0 ? [] : await change.restore.alterTopics(lifts, signal)
  const refused = new Map([...answers].filter(([, why]) => !why.includes('UNKNOWN_TOPIC_OR_PARTITION')))
  if (refused.size > 0)
    throw new KdrError(`Kafka refused to reset ${SIZE_LIMIT_KEY} of ${describeKafkaRefusals(refused, 3)}`, {
      code: 'settings-refused',
    })
}

/** Builds the task that lifts every block that a run has left. No other run can need one, because this has the lock. */
export const liftLeftBlocks = (mayBeLeft: () => boolean = () => true): Task =>
  perform<{ readonly topics: readonly string[]; readonly lifts: readonly SettingChanges[] }, void>({
    id: 'unblock-topics',
    title: 'Let producers write to the topics again',
    why: `kdr has set ${SIZE_LIMIT_KEY} to 0 in order to delete them, and has not deleted them.`,
    effect: 'change',
    brief: true,
    recheckOnResume: true,
    aspects: ['contents'],
    guards: [],
    budget: { expected: seconds(3) },
    resolve: async (world) => {
      if (!mayBeLeft()) return { nothing: 'no topic is blocked' }
      const now = await world.survey(['contents'])
      if (!now.contents.known) return explainUnread(now, 'contents')
      const blocked = [...now.contents.value.topics].flatMap(([name, { unblock }]) =>
        unblock ? { name, unblock } : [],
      )
      if (blocked.length === 0) return { nothing: 'no topic is blocked' }
      return { target: { topics: blocked.map(({ name }) => name), lifts: blocked.map(({ unblock }) => unblock) } }
    },
    preview: ({ topics, lifts }, commands) => ({
      sentence: `set ${SIZE_LIMIT_KEY} of ${joinTruncated(topics, 10)} back`,
      commands: topics
        .slice(0, 5)
        .map((name, at) => formatAlterConfigCommand(commands, { type: 'topic', name }, lifts[at] ?? {})),
    }),
    act: (world, { topics, lifts }, signal) =>
      liftBlocks(world, new Map(topics.map((name, at) => [name, lifts[at] ?? {}])), signal),
    summary: (_, { topics }) => `${SIZE_LIMIT_KEY} of ${joinTruncated(topics, 10)} is as before`,
  })

/** Reads the settings that the topics have themselves. The result lacks the topics that stay unread. */
const readOverrides = async ({ backup, clock }: WriteWorld, names: readonly string[], signal: AbortSignal) => {
  if (names.length === 0) return []
  const read = async () =>
    [...(await backup.topicOverrides(names, signal))].flatMap(([topic, settings]) =>
      settings.known ? [[topic, settings.value] as const] : [],
    )
  return poll(clock, read, { ...LEADER_WAIT, until: ({ length }) => length === names.length, signal })
}

const unconfirmedBlockError = (topic: string): KdrError =>
  new KdrError(`kdr could not see that every leader of ${topic} refuses writes`, {
    code: 'not-seen',
    hint: kdr('diagnose'),
  })

const NO_FREE_MARKER = `it needs one of these settings unset: ${BLOCK_MARKER_KEYS.join(', ')}`

interface BlockRequest {
  /** The topics that exist. */
  readonly names: readonly string[]
  readonly wanted: readonly string[]
  readonly deletion: BlockedDeletion
  readonly errors: TopicErrors
}

/** Sets and lifts the blocks of one task that deletes topics. */
export class WriteBlocker {
  /** The topics whose cluster has refused the block in this process, with the reason. */
  readonly #refused = new Map<string, string>()
  /** The blocks that this process has set, and neither lifted nor deleted. */
  readonly #lifts = new Map<string, SettingChanges>()
  /** Until an action has ended, an earlier process of the run may have left a block. */
  #hasEnded = false

  /** For the task's field `undo`. */
  readonly undo = liftLeftBlocks(() => !this.#hasEnded || this.#lifts.size > 0)

  /** Lists the topics that get no block, for the task's target. */
  async listUnblocked(world: ReadWorld, names: readonly string[]): Promise<readonly UnblockedTopic[]> {
    const signal = world.clock.deadline(minutes(5))
    const read = () => findHarmedTopics(world, names, signal)
    // The reason is part of the target, so it must not change with the words of the error.
    const unread = () => names.map((topic) => ({ topic, why: 'it cannot tell whether transactions would hang' }))
    const harmed = await retry(world.clock, read, { every: seconds(1), attempts: 3, signal }).catch(
      unlessAborted(signal, unread),
    )
    const reasons = new Map([...this.#refused, ...harmed.map(({ topic, why }) => [topic, why] as const)])
    return names.flatMap((topic) => (reasons.has(topic) ? { topic, why: reasons.get(topic) ?? '' } : []))
  }

  /**
   * Blocks the `wanted` topics, and hands those that may be deleted to `remove`, which returns the deleted ones. Then
   * it lifts the block of every topic in `names` that stays.
   */
  async deleteBlocked(
    world: WriteWorld,
    { names, wanted, deletion, errors }: BlockRequest,
    remove: (topics: readonly string[], blocked: ReadonlySet<string>) => Promise<readonly string[]>,
    signal: AbortSignal,
  ): Promise<void> {
    const isExempt = (topic: string) =>
      deletion.unblocked.some((each) => each.topic === topic) ||
      (this.#refused.has(topic) && !deletion.unfenced.includes(topic))
    try {
      const overrides = await readOverrides(world, names, signal)
      for (const [topic, settings] of overrides) {
        const left = findBlockLift(settings)
        if (left !== null) this.#lifts.set(topic, left)
      }
      const toBlock = [...overrides].filter(([topic]) => wanted.includes(topic) && !isExempt(topic))
      const blocked = await this.#awaitLeaders(world, await this.#set(world, toBlock, signal), signal)
      const ready = wanted.filter((topic) => blocked.has(topic) || isExempt(topic))
      for (const topic of wanted) if (!ready.includes(topic)) errors.set(topic, unconfirmedBlockError(topic))
      for (const topic of await remove(ready, blocked)) this.#lifts.delete(topic)
    } finally {
      await liftBlocks(world, this.#lifts, signal)
      this.#lifts.clear()
    }
  }

  /** Ends the task's action. If a block that the question has promised was refused, the engine asks again. */
  finish({ unfenced, unblocked }: BlockedDeletion): void {
    this.#hasEnded = true
    const unasked = unfenced.filter((name) => this.#refused.has(name) && !unblocked.some(({ topic }) => topic === name))
    if (unasked.length > 0)
      throw new OutdatedGuardsError(`kdr cannot block writes to ${joinTruncated(unasked)}, and has not deleted them`, {
        code: 'partly-done',
      })
  }

  /** Tries each marker in turn. Returns the topics whose block Kafka has accepted. */
  async #set(world: WriteWorld, topics: readonly (readonly [string, ConfigValues])[], signal: AbortSignal) {
    const accepted: string[] = []
    let open = topics.map(([topic, settings]) => ({ topic, ways: listSizeBlocks(settings), why: NO_FREE_MARKER }))
    for (let way = 0; open.length > 0; way += 1) {
      const tried = open.flatMap(({ topic, ways, why }) => {
        const block = ways[way]
        if (block === undefined) this.#refused.set(topic, why)
        return block === undefined ? [] : { topic, ways, block, earlier: this.#lifts.get(topic) }
      })
      if (tried.length === 0) break
      // The request may take effect without an answer.
      for (const { topic, block } of tried) this.#lifts.set(topic, block.lift)
      const changes = new Map(tried.map(({ topic, block }) => [topic, block.set]))
      const refusals = await world.change.restore.alterTopics(changes, signal)
      open = tried.flatMap(({ topic, ways, earlier }) => {
        const refusal = refusals.get(topic)
        if (refusal === undefined) accepted.push(topic)
        else if (earlier === undefined) this.#lifts.delete(topic)
        return refusal === undefined ? [] : { topic, ways, why: `Kafka refuses that: ${refusal}` }
      })
    }
    return accepted
  }

  /** Returns the topics that take no more writes. */
  async #awaitLeaders(world: WriteWorld, topics: readonly string[], signal: AbortSignal): Promise<ReadonlySet<string>> {
    if (topics.length === 0) return new Set()
    const read = () => readBlockedTopics(world, topics, signal)
    const blocked = await poll(world.clock, read, {
      ...LEADER_WAIT,
      until: ({ size }) => size === topics.length,
      signal,
    })
    // A managed service may accept a setting, and ignore it.
    const others = topics.filter((topic) => !blocked.has(topic))
    for (const [topic, settings] of await readOverrides(world, others, signal))
      if (settings.get(SIZE_LIMIT_KEY) !== BLOCKING_SIZE_LIMIT)
        this.#refused.set(topic, 'the cluster ignores the limit')
    await world.clock.sleep(SETTLE_MS, signal)
    return blocked
  }
}
