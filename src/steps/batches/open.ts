// The steps that open topics and groups to their clients, and those for what a client keeps closed.

import { compact, groupBy, joinTruncated } from '../../collections.ts'
import { inspect, perform, type Step } from '../../engine/step.ts'
import { errorMessage, onKdrError } from '../../errors.ts'
import { type ClientScope, describeRunningClients, listRunningReaders } from '../../judgement/guards/clients.ts'
import type { Survey } from '../../model/survey.ts'
import { describeOpenedNames, type OpenedNames, shortfall } from '../../model/verdict.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { formatInstant, minutes, plural, seconds } from '../../units.ts'
import { type GroupOffsetsToRestore, isRunningIn, writeGroupOffsets } from '../restore/consumer-groups.ts'
import { waitForEmptyGroups } from './batch.ts'
import type { LiveClients } from './order.ts'

const BUDGET = { expected: seconds(1), deadline: minutes(10) }

const omitOpened = ({ listOpened }: ReadWorld, names: OpenedNames): OpenedNames => {
  const omit = (kind: keyof OpenedNames) => {
    const opened = new Set(listOpened?.().flatMap((each) => each[kind]))
    return names[kind].filter((name) => !opened.has(name))
  }
  return { topics: omit('topics'), groups: omit('groups') }
}

/** `listReady`: all that may be open by now. The step announces what it has not announced before. */
export const announceOpenNames = (listReady: () => OpenedNames): Step =>
  inspect<OpenedNames & { readonly at: string | null }>({
    id: 'open-topics',
    title: 'Open the topics and their groups',
    why: 'Their clients may run from now on. A group opens when all its topics are loaded.',
    budget: BUDGET,
    resolve: async (world) => {
      const names = omitOpened(world, listReady())
      if (names.topics.length + names.groups.length === 0) return { nothing: 'no further topic or group is ready' }
      return { target: { ...names, at: world.listOpened ? formatInstant(world.clock.now()) : null } }
    },
    opens: ({ topics, groups }) => ({ topics, groups }),
    summary: (names) =>
      `${names.at === null ? 'then open' : `open since ${names.at.slice(11, 19)} UTC`}: ${describeOpenedNames(names, 10)}`,
  })

interface EarlyGroups {
  readonly list: () => GroupOffsetsToRestore
  /** Whether to wait for consumers that were just stopped. A run that needs a resume anyway does not. */
  readonly waits: () => boolean
  readonly listShareGroups: () => readonly string[]
  /** Gets the groups that have their offsets now. */
  readonly done: Set<string>
}

export const resetEarlyGroups = ({ list, waits, listShareGroups, done }: EarlyGroups): Step => {
  let hasWaited = false
  return perform<{ readonly groups: readonly string[] }, readonly string[]>({
    id: 'reset-early-groups',
    title: 'Commit the offsets of the groups that started too early',
    why: 'Their consumers may have skipped restored records. Kafka accepts offsets only for a group without consumers.',
    effect: 'change',
    recheckOnResume: 'even-if-closed',
    guards: [],
    budget: BUDGET,
    resolve: async (world) => {
      for (const group of world.listOpened?.().flatMap(({ groups }) => groups) ?? []) done.add(group)
      const left = list().flatMap(({ group }) => (done.has(group) ? [] : [group]))
      if (left.length === 0) return { nothing: 'no group waits for its offsets' }
      const now = await waitForEmptyGroups(world, hasWaited || !waits() ? [] : left)
      hasWaited = true
      const groups = left.filter((group) => !isRunningIn(now, group))
      return groups.length === 0
        ? { nothing: `the consumers of ${joinTruncated(left)} still run` }
        : { target: { groups } }
    },
    preview: ({ groups }) => ({
      sentence: `commit offsets of ${plural(groups.length, 'group')}: ${joinTruncated(groups, 10)}`,
      changes: ['their consumers continue where the backup has them, and read all later records again'],
    }),
    act: async (world, { groups }, signal) => {
      const refusals: string[] = []
      for (const planned of list().filter(({ group }) => groups.includes(group)))
        await writeGroupOffsets(world, planned, listShareGroups(), signal).then(
          () => done.add(planned.group),
          onKdrError(signal, (error) => refusals.push(`${planned.group}: ${errorMessage(error)}`)),
        )
      return refusals
    },
    shortfalls: () =>
      list().map(({ group }) =>
        shortfall('doubt', `group ${group} read during the restore, and may process records twice`),
      ),
    summary: (refusals, { groups }) =>
      compact([
        `${plural(groups.length - refusals.length, 'group')} set`,
        refusals.length > 0 && `NOT SET: ${joinTruncated(refusals, 3)}`,
      ]).join('; '),
  })
}

/** Ends the run without a question: only a resume comes back to the steps that finish the work. */
const stopUntilResumed = (
  texts: Pick<Step, 'id' | 'title' | 'why'>,
  findReason: (world: ReadWorld) => Promise<{ readonly reason: string; readonly action: string } | null>,
): Step =>
  inspect<{ readonly reason: string; readonly action: string }>({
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

const describeReaders = async (world: ReadWorld, now: Survey, scope: ClientScope): Promise<readonly string[]> => {
  const signal = world.clock.deadline(minutes(1))
  const running = await world.backup.runningGroups(signal).catch(onKdrError(signal, () => []))
  const readers = listRunningReaders(running, now.rights, scope)
  return readers.length === 0 ? [] : [describeRunningClients(readers)]
}

const MAX_NAMED_TOPICS = 20

/** `listHeld`: the topics that are not restored, each with the reason. */
export const requireTopicsOpen = (
  { fence }: LiveClients,
  listHeld: () => ReadonlyMap<string, string>,
  listWaiting: () => readonly string[],
): Step =>
  stopUntilResumed(
    {
      id: 'require-topics-open',
      title: 'Check that every topic is restored',
      why: 'Applications that start now would also write to the topics that still lack their old records.',
    },
    async (world) => {
      const held = listHeld()
      if (held.size === 0) return null
      const now = await world.survey(['contents', 'rights'])
      const topics = [...held.keys()]
      const describe = (topic: string): string => {
        const { isFenced, why, principals } = fence.describe(now, topic)
        return compact([
          held.get(topic),
          !isFenced && `no fence: ${why}`,
          principals.length > 0 && `allowed to write: ${joinTruncated(principals)}`,
        ]).join('; ')
      }
      const reasons = Array.from(
        groupBy(topics, describe),
        ([why, same]) => `${joinTruncated(same, MAX_NAMED_TOPICS)} (${why})`,
      )
      const readers = await describeReaders(world, now, { topics, groups: listWaiting() })
      return {
        reason: [`all topics are restored except ${joinTruncated(reasons, MAX_NAMED_TOPICS)}`, ...readers].join('; '),
        action:
          `Stop the producers of ${topics.length === 1 ? 'this topic' : 'these topics'}${readers.length === 0 ? '' : ', and these consumers'}. ` +
          'By resuming, you confirm that they are stopped. kdr then puts the new records after the old ones',
      }
    },
  )

export const requireGroupsOpen = (listWaiting: () => readonly string[]): Step =>
  stopUntilResumed(
    {
      id: 'require-groups-open',
      title: 'Check that every group has its offsets',
      why: 'A consumer that started without its offsets may have skipped restored records.',
    },
    async (world) => {
      const groups = listWaiting()
      if (groups.length === 0) return null
      const readers = await describeReaders(world, await world.survey(['rights']), { topics: [], groups })
      return {
        reason: [
          `all records are restored, but the consumers of ${joinTruncated(groups, MAX_NAMED_TOPICS)} started without their offsets, and may have skipped records`,
          ...readers,
        ].join('; '),
        action: 'Stop these consumers. A resume then sets their offsets',
      }
    },
  )

/** `listSeen`: the topics and groups whose clients kdr has met, or has kept out. */
export const adviseClientRestarts = (listSeen: () => OpenedNames, wasFenced: () => boolean): Step =>
  inspect<string>({
    id: 'list-surviving-clients',
    title: 'List the clients that need a restart',
    why: 'A client that outlived the old cluster keeps its producer id, positions and epochs. The new cluster has others.',
    budget: BUDGET,
    resolve: async () => {
      const names = describeOpenedNames(listSeen(), 10)
      const known = names === '' ? '' : `, such as those of ${names}`
      // Java and librdkafka ask for a refused topic again only when their metadata expires.
      const delay = wasFenced() ? '. A consumer that was refused may get no partitions for 5 min' : ''
      return {
        target: `restart every client that has run since before the loss${known}. They keep old producer ids, positions and epochs${delay}`,
      }
    },
    isRoutine: () => true,
    followUps: (text) => [{ text, command: null }],
    summary: (text) => text,
  })
