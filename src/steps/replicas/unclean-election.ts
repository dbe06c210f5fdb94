// Switches unclean election off before brokers start. While it is on, a stale replica that starts first may be elected,
// and records that only other replicas have are deleted (KIP-106).
import { unique } from '../../collections.ts'
import { act, type Decision, decide, doneWith, inspect, type Task } from '../../engine/task.ts'
import { findMissedFact, findUnknownStatus, isBrokerUp } from '../../judgement/brokers/status.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { hasQuorumGuard } from '../../judgement/guards/start-stop.ts'
import { advise, shellLine } from '../../model/advice.ts'
import { explainUnread, hasFacts, listAllBrokerIds, type SurveyWith } from '../../model/facts.ts'
import { isKnownFalse, isKnownTrue, type Known } from '../../model/known.ts'
import { isUncleanOffWhereRead, UNCLEAN_ELECTION_KEY } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { isProjected, projectUncleanOff, projectUnknownUncleanOff } from '../../survey/projection.ts'
import { minutes, seconds } from '../../units.ts'

/** The reason to give in a dry run, when the brokers may not answer yet. */
const CHECKED_LATER = 'kdr checks this once a broker answers'

const isAnyBrokerUp = (now: Survey): boolean =>
  hasFacts(now, 'brokers') && listAllBrokerIds(now).some((id) => isBrokerUp(now, id))

/** Whether the setting can be changed with no broker up. KRaft controllers accept the change themselves (KIP-919). */
const canAlterWithoutBroker = ({ coordination }: Survey): boolean =>
  coordination.known && coordination.value.kind === 'kraft'

export const listUncleanElectionTopics = ({ partitions }: Survey): readonly string[] =>
  partitions.known
    ? partitions.value.topics.filter(({ uncleanElection }) => isKnownTrue(uncleanElection)).map(({ name }) => name)
    : []

/** Whether unclean election is on for some topic, and kdr can switch it off now. */
export const canDisableUncleanElection = (now: Survey): boolean =>
  listUncleanElectionTopics(now).length > 0 && (isAnyBrokerUp(now) || canAlterWithoutBroker(now))

/** Returns the topic's unclean election setting, or undefined if the survey lacks the topic. */
const findUncleanSetting = ({ partitions }: SurveyWith<'partitions'>, topic: string): Known<boolean> | undefined =>
  partitions.value.topic(topic)?.uncleanElection

export interface UncleanElectionTopics {
  readonly on: readonly string[]
}

/**
 * Builds the task that runs before each broker's start, and journals the topics that have unclean election on. These
 * may already have elected a stale replica.
 */
export const recordUncleanElectionTopics = (): Decision<UncleanElectionTopics> =>
  decide<UncleanElectionTopics>({
    id: 'see-unclean',
    title: 'Check whether unclean election is on',
    why: 'If it is on, a broker that started earlier may lead although it lacks records.',
    budget: { expected: seconds(2) },
    resolve: async (world) => {
      const now = await world.survey()
      return findMissedFact(now, 'partitions') ?? { target: { on: listUncleanElectionTopics(now) } }
    },
    preview: (_, commands) => ({
      sentence: 'check which topics have unclean election on',
      commands: [commands.kafka('kafka-configs', ['--describe', '--entity-type', 'topics'])],
    }),
    // A dry run cannot read the settings from a broker that it has only predicted to be up. It assumes that they are
    // off, because a real run switches them off as soon as the first broker is back.
    expect: (now) => (isProjected(now) && isAnyBrokerUp(now) ? projectUnknownUncleanOff(now) : now),
    isRoutine: ({ on }) => on.length === 0,
    summary: ({ on }) => (on.length === 0 ? 'off for every topic that kdr can read' : `on for ${joinTruncated(on)}`),
  })

export const disableUncleanElection = (): Task =>
  act<{ readonly topics: readonly string[] }>({
    id: 'disable-unclean',
    title: 'Switch unclean election off',
    why:
      'While it is on, the first broker that starts may be elected although it lacks records. ' +
      'The others then delete those records.',
    effect: 'change',
    aspects: ['partitions'],
    // The deadline is long because each topic takes one request. If unclean election is the brokers' default, every
    // topic needs one.
    budget: { expected: seconds(5), deadline: minutes(20) },
    guards: [hasQuorumGuard()],
    resolve: async (world) => {
      const now = await world.survey()
      if (canDisableUncleanElection(now)) return { target: { topics: listUncleanElectionTopics(now) } }
      if (!hasFacts(now, 'members', 'brokers')) return explainUnread(now, 'members', 'brokers')
      if (!isAnyBrokerUp(now))
        return (
          findUnknownStatus(now, listAllBrokerIds(now)) ?? {
            nothing: 'no broker answers yet: kdr checks again before each start',
          }
        )
      if (!now.partitions.known && isProjected(now)) return { nothing: CHECKED_LATER }
      if (!now.partitions.known)
        return { unknown: `kdr cannot tell whether unclean election is on: ${now.partitions.why}` }

      const unknown = now.partitions.value.topics.filter(({ uncleanElection }) => !uncleanElection.known)
      const unreadable = unknown.filter((topic) => !isUncleanOffWhereRead(topic)).map(({ name }) => name)
      if (unreadable.length > 0 && isProjected(now)) return { nothing: CHECKED_LATER }
      if (unreadable.length > 0)
        return { unknown: `kdr cannot tell whether unclean election is on for ${joinTruncated(unreadable)}` }
      if (unknown.length > 0) return { nothing: 'it is off wherever kdr could read it: the guards check each start' }
      return { nothing: `unclean election is off for all ${now.partitions.value.topics.length} topics` }
    },
    preview: ({ topics }, commands) => ({
      sentence: `set ${UNCLEAN_ELECTION_KEY}=false on ${topics.length} topics: ${joinTruncated(topics)}`,
      changes: ['unclean election stays off; to allow it again, set it to true on each topic'],
      commands: topics
        .slice(0, 5)
        .map((topic) =>
          commands.kafka('kafka-configs', [
            '--alter',
            '--topic',
            topic,
            '--add-config',
            `${UNCLEAN_ELECTION_KEY}=false`,
          ]),
        ),
    }),
    act: async (world, { topics }, signal) => {
      for (const name of topics)
        await world.change.kafka.alterConfigs({ type: 'topic', name }, { [UNCLEAN_ELECTION_KEY]: 'false' }, signal)
    },
    expect: projectUncleanOff,
    done: doneWith(['partitions'], (now, { topics }) => {
      const left = topics.filter((name) => {
        const unclean = findUncleanSetting(now, name)
        return unclean !== undefined && !isKnownFalse(unclean)
      })
      if (left.length === 0) return { state: 'done', detail: `off for ${joinTruncated(topics)}` }

      // Report `not-started`, so that kdr offers the task again for the rest after a crash.
      return {
        state: 'not-started',
        detail: `unclean election is still on, or could not be read, for ${joinTruncated(left)}`,
      }
    }),
  })

// The override that kdr has set stays on the topics. It is easily forgotten, so kdr lists it near the end of the run.

/** Builds the task that lists those overrides. `switched` returns the topics that had unclean election on before. */
export const reportRemainingOverrides = (switched: () => readonly string[]): Task =>
  inspect<{ readonly topics: readonly string[] }>({
    id: 'name-overrides',
    title: 'List the settings that stay changed',
    why:
      'kdr switched unclean election off for the recovery. ' +
      'It does not switch it on again, because unclean elections lose records.',
    budget: { expected: seconds(2) },
    resolve: async (world) => {
      const now = await world.survey()
      // An override counts as still set unless kdr sees that it is gone.
      const mayBeOff = (name: string) => {
        if (!hasFacts(now, 'partitions')) return true
        const unclean = findUncleanSetting(now, name)
        return unclean !== undefined && !isKnownTrue(unclean)
      }
      const topics = unique(switched()).filter(mayBeOff)
      return topics.length === 0 ? { nothing: 'this run left no setting changed' } : { target: { topics } }
    },
    preview: ({ topics }, commands) => ({
      sentence: `${UNCLEAN_ELECTION_KEY}=false stays on ${joinTruncated(topics)}`,
      commands: topics
        .slice(0, 5)
        .map((topic) =>
          commands.kafka('kafka-configs', [
            '--alter',
            '--topic',
            topic,
            '--add-config',
            `${UNCLEAN_ELECTION_KEY}=true`,
          ]),
        ),
    }),
    summary: ({ topics }) =>
      advise`${UNCLEAN_ELECTION_KEY}=false stays on ${joinTruncated(topics)}. Such an election loses records; to allow it again:
        ${shellLine(`kafka-configs --alter --topic TOPIC --add-config ${UNCLEAN_ELECTION_KEY}=true`)}`,
  })
