// The tasks that open restored topics and groups to their clients, and the tasks for those that must stay closed
// because a client came too early. `findNextWork` in topic-states.ts decides what is ready.
//
// The tasks read these lists from `next`:
// - `usable` has the topics and groups that clients may use by now.
// - `unrestored` has the topics that a client wrote to too early, and that kdr has not replaced yet.
// - `unconfirmed` has Kafka Connect's offsets topics, until the operator confirms that the workers are stopped.
// - `waitingGroups` has the groups that started before they had their offsets.

import { getBackupSchemasTopic } from '../../backup/read/saved-schemas.ts'
import { compact, joinTruncated } from '../../collections.ts'
import { inspect, perform, type Task, waitFor } from '../../engine/task.ts'
import { errorMessage, onKdrError } from '../../errors.ts'
import { type ClientScope, describeRunningClients, listRunningReaders } from '../../judgement/guards/clients.ts'
import { getRegistryView } from '../../judgement/schema-registry.ts'
import { advise, kdr, spellCommands } from '../../model/advice.ts'
import { isKnownFalse, toKnown } from '../../model/known.ts'
import { DEFAULT_REGISTRY_TOPIC_AND_GROUP } from '../../model/schema-registry.ts'
import type { Survey } from '../../model/survey.ts'
import { describeOpenedNames, type OpenedNames, shortfall } from '../../model/verdict.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { minutes, plural, seconds } from '../../units.ts'
import { hasConsumers, waitForEmptyGroups, writeGroupOffsets } from './consumer-groups.ts'
import { getAccessPart, type RestoreContext, readChosenMetadata, toTaskId } from './context.ts'
import type { LiveClients } from './order.ts'
import type { ProgressTracker } from './stages.ts'
import type { NextWork } from './topic-states.ts'

type IdPrefix = Pick<RestoreContext, 'idPrefix'>

const BUDGET = { expected: seconds(1), deadline: minutes(10) }

/** Builds the task that lifts the fence from every topic and group that clients may use by now. */
export const liftFence = (stage: IdPrefix, { next }: ProgressTracker, { fence }: LiveClients): Task =>
  fence.lift(toTaskId(stage, 'lift-fence'), (world) => next(world).usable)

/**
 * Builds the last task that lifts the fence. If every topic is restored, it lifts the fence from all topics and groups
 * of the backup, and from those that only the backup of an earlier run had.
 */
export const liftLastFence = ({ next, order }: ProgressTracker, { fence }: LiveClients): Task =>
  fence.lift('last-lift-fence', (world) => {
    const { unrestored, unconfirmed, usable } = next(world)
    return unrestored.size + unconfirmed.length === 0 ? { ...order.value().all, includesLeftovers: true } : usable
  })

/**
 * Builds the task that lets a restarted Kafka Connect worker read its restored offsets topic, but not write to it yet.
 */
export const letConnectRead = ({ next }: ProgressTracker, { fence }: LiveClients): Task =>
  fence.allowReading((world) => {
    const { unconfirmed, unrestored } = next(world)
    return unconfirmed.filter((topic) => !unrestored.has(topic))
  })

/** Builds the task that announces which topics and groups their clients may use from now on. */
export const openTopics = (stage: IdPrefix, next: (world: ReadWorld) => Pick<NextWork, 'toOpen'>): Task =>
  inspect<OpenedNames>({
    id: toTaskId(stage, 'open-topics'),
    title: 'Open the topics and their groups',
    brief: true,
    why: 'Their clients may run from now on. A group opens when all its topics are loaded.',
    budget: BUDGET,
    resolve: async (world) => {
      const { toOpen } = next(world)
      const isEmpty = toOpen.topics.length + toOpen.groups.length === 0
      return isEmpty ? { nothing: 'no further topic or group is ready' } : { target: toOpen }
    },
    opens: (names) => names,
    preview: (names) => `then open: ${describeOpenedNames(names, 10)}`,
    summary: (names) => describeOpenedNames(names, 10),
  })

/** Explains why the Schema Registry cannot start yet, or returns null if its topic is open. */
export const explainClosedSchemas = async ({ result, next }: ProgressTracker, world: ReadWorld) => {
  const topic = getBackupSchemasTopic(await readChosenMetadata(result, world))
  return next(world).usable.topics.includes(topic) ? null : `${topic} is not open`
}

/** Builds the task that commits the offsets of the groups that started too early, once their consumers have stopped. */
export const resetEarlyGroups = ({ next, groups: plan, listEarlyGroups, resetGroups }: ProgressTracker): Task => {
  let hasWaited = false
  return perform<{ readonly groups: readonly string[] }, NonNullable<typeof resetGroups.value>>({
    id: 'reset-early-groups',
    title: 'Commit the offsets of the groups that started too early',
    why: 'Their consumers may have skipped restored records. Kafka accepts offsets only for a group without consumers.',
    effect: 'change',
    recheckOnResume: 'even-if-closed',
    receipt: resetGroups,
    guards: [],
    budget: BUDGET,
    resolve: async (world) => {
      const { toReset, unrestored } = next(world)
      if (toReset.length === 0) return { nothing: 'no group waits for its offsets' }
      // Wait for the consumers to leave only once. Do not wait at all if some topics are unrestored, because the run
      // must then be resumed anyway.
      const now = await waitForEmptyGroups(world, hasWaited || unrestored.size > 0 ? [] : toReset)
      hasWaited = true
      const live = getAccessPart(now, 'groups')
      if (!live.known) return { unknown: `consumer groups could not be read: ${live.why}` }
      const groups = toReset.filter((group) => isKnownFalse(hasConsumers(now, group)))
      return groups.length === 0
        ? { nothing: `the consumers of ${joinTruncated(toReset)} still run`, warning: 'followed-up' }
        : { target: { groups } }
    },
    preview: ({ groups }) => ({
      sentence: `commit offsets of ${plural(groups.length, 'group')}: ${joinTruncated(groups, 10)}`,
      changes: ['their consumers continue where the backup has them, and read all later records again'],
    }),
    act: async (world, target, signal) => {
      const [groups, refusals]: [string[], string[]] = [[], []]
      for (const planned of listEarlyGroups().filter(({ group }) => target.groups.includes(group)))
        await writeGroupOffsets(world, planned, plan.value().shareGroups, signal).then(
          () => groups.push(planned.group),
          onKdrError(signal, (error) => refusals.push(`${planned.group}: ${errorMessage(error)}`)),
        )
      return { groups, refusals }
    },
    shortfalls: () =>
      listEarlyGroups().map(({ group }) =>
        shortfall('doubt', `group ${group} read during the restore, and may process records twice`),
      ),
    warning: ({ refusals }) => refusals.length > 0 && 'followed-up',
    summary: ({ groups, refusals }) =>
      compact([
        `${plural(groups.length, 'group')} set`,
        refusals.length > 0 && `NOT SET: ${joinTruncated(refusals, 3)}`,
      ]).join('; '),
  })
}

/**
 * Builds a task that ends the run if `findReason` returns a reason. The operator must then stop the named clients and
 * resume the run.
 */
export const stopUntilResumed = (
  texts: Pick<Task, 'id' | 'title' | 'why'>,
  findReason: (world: ReadWorld) => Promise<{ readonly reason: string; readonly action: string } | null>,
): Task =>
  waitFor<{ readonly reason: string; readonly action: string }>({
    ...texts,
    budget: BUDGET,
    resolve: async (world) => {
      const target = await findReason(world)
      return target === null ? { nothing: 'no client is in the way' } : { target }
    },
    preview: ({ action }) => action,
    done: (_, { reason, action }) => ({
      state: 'not-started',
      detail: reason,
      fatalReason: `${reason}. ${action}`,
      secondFailure: true,
    }),
  })

/** Returns a sentence that names the running consumers of these topics and groups, or none if there are none. */
const describeReaders = async (world: ReadWorld, now: Survey, scope: ClientScope): Promise<readonly string[]> => {
  const running = await toKnown(world.backup.runningGroups(world.clock.deadline(minutes(1))), 'ListGroups')
  if (!running.known) return [`kdr could not check for running consumers: ${running.why}`]
  const readers = listRunningReaders(running.value, now.rights, scope)
  return readers.length === 0 ? [] : [describeRunningClients(readers)]
}

const MAX_NAMED_OPENED_TOPICS = 20

const describeClosedConnect = (topics: readonly string[]) => ({
  reason: `the offsets topic of Kafka Connect is still closed: ${joinTruncated(topics, MAX_NAMED_OPENED_TOPICS)}`,
  action:
    'Stop every Connect worker that has run since before the loss, or its sources will skip the lost records. ' +
    'By resuming, you confirm that the workers are stopped',
})

const adviseOnRunningRegistry = (topic: string) =>
  advise`The Schema Registry writes to ${topic}, and may have newer schemas than the backup in its memory.
    Before you stop it, run ${kdr('schemas', 'export', 'FILE')}.
    After this restore, run ${kdr('recover', 'schema-registry', '--schemas', 'FILE')}`

export const REQUIRE_TOPICS_OPEN_ID = 'require-topics-open'

/** Builds the task that stops the run while a topic is not restored, and tells the operator which clients to stop. */
export const requireTopicsOpen = ({ next }: ProgressTracker, { fence }: LiveClients): Task =>
  stopUntilResumed(
    {
      id: REQUIRE_TOPICS_OPEN_ID,
      title: 'Check that every topic is restored',
      why: 'Applications that start now would also write to the topics that still lack their old records.',
    },
    async (world) => {
      const { unrestored, unconfirmed, waitingGroups } = next(world)
      const closedConnect = unconfirmed.length === 0 ? null : describeClosedConnect(unconfirmed)
      const topics = [...unrestored.keys()].filter((topic) => !unconfirmed.includes(topic))
      if (topics.length === 0) return closedConnect

      const now = await world.survey(['contents', 'rights'])
      const schemasTopic = getRegistryView(now)?.topic ?? DEFAULT_REGISTRY_TOPIC_AND_GROUP.topic
      const explainUnrestored = (topic: string): string => {
        const { isFenced, why, principals } = fence.describe(now, topic)
        return compact([
          unrestored.get(topic),
          !isFenced && `kdr cannot keep clients out: ${why}`,
          principals.length > 0 && `allowed to write: ${joinTruncated(principals)}`,
        ]).join('; ')
      }

      const reasons = Array.from(
        Map.groupBy(topics, explainUnrestored),
        ([why, same]) => `${joinTruncated(same, MAX_NAMED_OPENED_TOPICS)} (${why})`,
      )
      const readers = await describeReaders(world, now, { topics, groups: waitingGroups })

      return {
        reason: compact([
          `all topics are restored except ${joinTruncated(reasons, MAX_NAMED_OPENED_TOPICS)}`,
          ...readers,
          closedConnect?.reason,
        ]).join('; '),
        action: compact([
          topics.includes(schemasTopic) && spellCommands(adviseOnRunningRegistry(schemasTopic), world.selection),
          `Stop the producers of ${topics.length === 1 ? 'this topic' : 'these topics'}${readers.length === 0 ? '' : ', and these consumers'}. ` +
            'By resuming, you confirm that they are stopped. ' +
            'kdr then restores the old records, and appends those that it knows to come from clients',
          closedConnect?.action,
        ]).join('. '),
      }
    },
  )

/** Builds the task that stops the run while a group lacks its offsets because its consumers are running. */
export const requireGroupsOpen = ({ next }: ProgressTracker): Task =>
  stopUntilResumed(
    {
      id: 'require-groups-open',
      title: 'Check that every group has its offsets',
      why: 'A consumer that started without its offsets may have skipped restored records.',
    },
    async (world) => {
      const groups = next(world).waitingGroups
      if (groups.length === 0) return null
      const readers = await describeReaders(world, await world.survey(['rights']), { topics: [], groups })
      return {
        reason: [
          `all records are restored, but the consumers of ${joinTruncated(groups, MAX_NAMED_OPENED_TOPICS)} started without their offsets, and may have skipped records`,
          ...readers,
        ].join('; '),
        action: 'Stop these consumers. A resume then sets their offsets',
      }
    },
  )
