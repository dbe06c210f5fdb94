// The states that a topic goes through in a restore, and the pure function `findNextWork`, which derives from them what
// to do next for which topics and groups. A topic is "open" once its clients may use it.
//
//   planned ──> loaded ──> verified ──> open
//      │          ^
//      v          │
//   written ──> saved ──> recreated
//
// A topic takes the side path (the lower row) if a client has created it, or has written to it, before its old records
// were loaded. kdr then makes an "attempt" to save the client's records and replace the topic (replace-written.ts). If
// a client writes again before the topic is loaded, it goes back to `written`, and a later attempt begins there.
//
// | State     | The task that journals it | What a resume does                                                        |
// | --------- | ------------------------- | ------------------------------------------------------------------------- |
// | planned   | order-topics              | creates the topic if it is missing, and loads the records that it lacks   |
// | written   | find-written-topics       | begins a new attempt; the resume confirms that the producers are stopped  |
// | saved     | written-combine-records   | deletes and creates the topic if the copy still has all its records       |
// | recreated | written-check-replaced    | loads the missing records of the backup, then the saved ones              |
// | loaded    | find-written-topics       | compares records, restores the settings and commits the groups' offsets   |
// | verified  | verify-topics             | lifts the fence (DENY ACLs); it never loads or deletes the topic again    |
// | open      | open-topics               | nothing                                                                   |
//
// The offsets topic of Kafka Connect stays in its state until the operator confirms that the workers are stopped. If a
// worker has written to it by then, it takes the side path even from `verified`, and kdr appends no saved record.
//
// Where no client may run, as in kdr backup restore, there is no side path, and a topic goes from planned to verified.

import type { TopicOrder } from '../../backup/restore/topic-order.ts'
import { unique } from '../../collections.ts'
import type { OpenedNames } from '../../model/verdict.ts'

type TopicState = 'planned' | 'written' | 'saved' | 'recreated' | 'loaded' | 'verified' | 'open'

export interface TopicTransition {
  readonly to: TopicState
  readonly topics: readonly string[]
  /** Why the topics cannot be replaced yet, if they go to `written`. */
  readonly why?: string
}

/** What the journal of a restore says so far. */
export interface RestoreProgress {
  /** `groups` has the topics that each group reads, and `tied` the sets of topics that must open together. */
  readonly order: TopicOrder & { readonly streamsGroups: readonly string[] }
  /** The changes of state, in the order of the tasks that made them. The changes to `open` are in `opened` instead. */
  readonly transitions: readonly TopicTransition[]
  readonly opened: readonly OpenedNames[]
  /** The written topics that this process has tried to replace. Only a resume tries them again. */
  readonly tried: readonly string[]
  /** Connect's offsets topics whose workers may still run. */
  readonly unconfirmed: readonly string[]
  /**
   * The groups whose consumers were running when kdr wanted to set their offsets. `resetGroups` has those whose offsets
   * this process has set since.
   */
  readonly earlyGroups: readonly string[]
  readonly resetGroups: readonly string[]
  /** Groups whose offsets kdr will not set. The report names them. */
  readonly misplacedGroups: readonly string[]
}

export interface NextWork extends Pick<RestoreProgress, 'unconfirmed'> {
  /** The topics whose stage has yet to load them. */
  readonly planned: readonly string[]
  /** The topics on the side path, each with the reason why it is still there. */
  readonly unrestored: ReadonlyMap<string, string>
  /** The topics for another attempt on the side path. */
  readonly toReplace: readonly string[]
  /** The groups that lack their offsets because they ran too early. `toReset` has those whose topics are ready. */
  readonly waitingGroups: readonly string[]
  readonly toReset: readonly string[]
  /** Everything that clients may use by now. `toOpen` is the part that is not announced yet. */
  readonly usable: OpenedNames
  readonly toOpen: OpenedNames
}

/** The default reason why a topic is still on the side path. A topic is "silent" while it gets no new records. */
const NOT_CONFIRMED = 'it is silent, but its producers may still be running'

/** Replays the transitions, and returns which topics to replace, which groups to reset, and what may open. */
export const findNextWork = (progress: RestoreProgress): NextWork => {
  const { order, transitions, opened, unconfirmed } = progress
  const states = new Map<string, Omit<TopicTransition, 'topics'>>()
  for (const transition of [...transitions, ...opened.map(({ topics }) => ({ to: 'open' as const, topics }))])
    for (const topic of transition.topics) {
      // A resume goes through the tasks again in order, while `opened` already lists every topic that the run has
      // opened. So count a topic as open only once the resume has reached its verification.
      if (transition.to !== 'open' || states.get(topic)?.to === 'verified') states.set(topic, transition)
    }

  const listIn = (...wanted: readonly TopicState[]) =>
    [...states].flatMap(([topic, { to }]) => (wanted.includes(to) ? [topic] : []))

  const unrestored = new Map(
    listIn('written', 'saved', 'recreated').map((topic) => [topic, states.get(topic)?.why ?? NOT_CONFIRMED]),
  )
  const postponed = new Set([...progress.tried, ...unconfirmed])

  // Topics that belong together, such as those that one transaction writes, are opened only when all of them are ready.
  const usableTopics = new Set(listIn('verified', 'open').filter((topic) => !unconfirmed.includes(topic)))
  for (const topic of order.tied.filter((tie) => !tie.every((each) => usableTopics.has(each))).flat())
    usableTopics.delete(topic)

  // Kafka Streams groups open last, because they may write to any topic except Connect's.
  const isComplete = [...states.keys()].every((topic) => usableTopics.has(topic) || unconfirmed.includes(topic))
  const closedStreams = isComplete ? [] : order.streamsGroups

  // A group is opened when all its topics are open and it has its offsets. It then stays open.
  const openGroups = new Set(opened.flatMap(({ groups }) => groups))
  const alreadyReset = progress.earlyGroups.filter(
    (group) => openGroups.has(group) || progress.resetGroups.includes(group),
  )
  const waitingGroups = progress.earlyGroups.filter((group) => !alreadyReset.includes(group))
  const closedGroups = new Set([...waitingGroups, ...progress.misplacedGroups, ...closedStreams])
  const readyGroups = order.groups.filter(
    (each) => !closedGroups.has(each.group) && each.topics.every((topic) => usableTopics.has(topic)),
  )
  const groupsOfUnrestoredTopics = order.groups.flatMap((each) =>
    each.topics.some((topic) => unrestored.has(topic)) ? [each.group] : [],
  )
  const usable = {
    topics: [...usableTopics],
    groups: unique([...readyGroups.map(({ group }) => group), ...alreadyReset]),
  }

  return {
    planned: listIn('planned'),
    unconfirmed,
    unrestored,
    toReplace: [...unrestored.keys()].filter((topic) => !postponed.has(topic)),
    waitingGroups,
    toReset: waitingGroups.filter(
      (group) => !groupsOfUnrestoredTopics.includes(group) && !closedStreams.includes(group),
    ),
    usable,
    toOpen: {
      topics: usable.topics.filter((topic) => states.get(topic)?.to !== 'open'),
      groups: usable.groups.filter((group) => !openGroups.has(group)),
    },
  }
}
