// The tasks that check whether every application works again after a rebuild, and say what to do if one does not.

import { compact } from '../../collections.ts'
import { inspect, perform, type Task } from '../../engine/task.ts'
import { errorMessage, hasCode, KdrError, unlessAborted } from '../../errors.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import type { Message } from '../../model/advice.ts'
import { urlToHostPort } from '../../model/connection.ts'
import { explainUnread, hasFacts, type SurveyWith, type UnreadFact } from '../../model/facts.ts'
import { isMissedAnswer } from '../../model/missed-answers.ts'
import { formatPartition } from '../../model/partitions.ts'
import { isSwitchedOff } from '../../model/rebuild.ts'
import type { Survey } from '../../model/survey.ts'
import type { FollowUp } from '../../model/verdict.ts'
import { mapConcurrently } from '../../ports/async.ts'
import { poll, retry } from '../../ports/retry.ts'
import type { WriteWorld } from '../../ports/world.ts'
import { MIB, minutes, plural, seconds } from '../../units.ts'
import {
  type ApplicationHealthUrls,
  type ApplicationsDecision,
  type ExpectedApplication,
  type FoundApplications,
  findApplicationProblem,
  surveyApplications,
} from './applications.ts'
import { adviseOnSwitchedOff, isRegistrySwitchedOff, STOPPED_REGISTRY_ADVICE } from './switched-off.ts'

/** The problems found so far, by the name of the application, or under `TEST_EVENT_KEY` for the test event. */
export type ApplicationProblems = Map<string, Message>
export const TEST_EVENT_KEY = 'test event'

const recordProblem = (problems: ApplicationProblems, name: string, problem: Message | null): void => {
  if (problem === null) problems.delete(name)
  else problems.set(name, problem)
}

interface ApplicationNamesTarget {
  readonly names: readonly string[]
}

/** Returns the applications that were already stopped when the rebuild found them, and still are. */
const listSwitchedOff = ({ applications }: FoundApplications, now: SurveyWith<'applications'>) =>
  now.applications.value.filter(
    (each) => isSwitchedOff(each) && applications.some(({ name, count }) => name === each.name && count === null),
  )

/**
 * Returns the applications that should be running: those that an earlier task has found or missed, and those that the
 * rebuild of the cluster has created since. One that a person has stopped is not among them.
 */
export const listExpectedApplications = (
  found: FoundApplications,
  now: SurveyWith<'applications'>,
): readonly ExpectedApplication[] => {
  const { applications, missing: notFoundEarlier } = found
  const switchedOff = new Set(listSwitchedOff(found, now).map(({ name }) => name))
  const surveyed = now.applications.value
  const stillNotFound = notFoundEarlier.filter((entry) =>
    surveyed.every(({ selectedBy }) => selectedBy?.pattern !== entry),
  )
  const knownEarlier = [...applications, ...stillNotFound.map((name) => ({ name, role: 'application' as const }))]
  // An application with `savedReplicas` has no instances only because kdr has scaled it to 0.
  const created = surveyed.filter(
    ({ name, replicas, savedReplicas }) =>
      (replicas > 0 || savedReplicas !== null) && knownEarlier.every((each) => each.name !== name),
  )
  return [...knownEarlier, ...created].filter(({ name }) => !switchedOff.has(name))
}

/**
 * Returns a copy of `world` that repeats a health request without an answer. All requests share one stall timeout. The
 * engine cannot do this, because an application that stays silent is a result of the task, and not its failure.
 */
const withRepeatedHealthRequests = (world: WriteWorld): WriteWorld => {
  const { clock, change } = world
  const end = clock.monotonic() + world.stallTimeout
  const health = (url: string, signal: AbortSignal) =>
    retry(clock, () => change.services.health(url, signal), {
      when: (error) => isMissedAnswer(error) || hasCode(error, 'service-silent'),
      every: seconds(2),
      timeout: end - clock.monotonic(),
      signal: AbortSignal.any([signal, world.interruptSignal]),
      onWait: () => world.reportProgress({ detail: 'waiting for an application to answer' }),
    })
  return { ...world, change: { ...change, services: { ...change.services, health } } }
}

/**
 * Builds the task that checks the health of each application, and records the failures in `problems`. Without
 * `asksAgain`, one missed answer is a failure.
 */
export const checkApplicationHealth = (
  listApplications: (now: Survey) => readonly ExpectedApplication[] | UnreadFact,
  healthUrls: ApplicationHealthUrls,
  problems: ApplicationProblems,
  { asksAgain = true } = {},
): Task =>
  perform<ApplicationNamesTarget, number>({
    id: 'ask-applications',
    title: 'Ask every application whether it is healthy',
    why: 'The recovery is complete only when the applications work again.',
    effect: 'probe',
    guards: [],
    budget: { expected: seconds(10), deadline: minutes(10) },
    resolve: async (world) => {
      const expected = listApplications(await surveyApplications(world))
      if ('unknown' in expected) return expected
      const names = expected.map(({ name }) => name)
      return names.length === 0 ? { nothing: 'no application is known' } : { target: { names } }
    },
    preview: ({ names }) => `ask ${joinTruncated(names, 10)}`,
    act: async (world, { names }, signal) => {
      const expected = listApplications(await surveyApplications(world))
      if ('unknown' in expected) throw new KdrError(expected.unknown, { code: 'not-seen', exit: 'unknown' })
      const selected = expected.filter(({ name }) => names.includes(name))
      const asking = asksAgain ? withRepeatedHealthRequests(world) : world
      for (const each of selected)
        recordProblem(problems, each.name, await findApplicationProblem(asking, each, healthUrls, signal))
      return names.filter((name) => !problems.has(name)).length
    },
    brief: true,
    summary: (healthy, { names }) => `${healthy} of ${plural(names.length, 'application')} ready and healthy`,
  })

/** Describes the services that do not run, as the end of a sentence. Returns an empty string if all run. */
const describeStoppedServices = ({ deployment }: Survey, problems: ApplicationProblems): string => {
  if (!deployment.known) return `; the other services could not be read: ${deployment.why}`
  const { names = [], advice } = deployment.value.stoppedServices ?? {}
  // Do not repeat the stopped services if they are all among the reported problems.
  const down = names.every((name) => problems.has(name)) ? '' : `; STILL DOWN: ${names.join(', ')}; ${advice}`
  const idle = deployment.value.idleServices
  return idle === undefined ? down : `${down}; not started, because they did not run at the backup: ${idle.join(', ')}`
}

const adviseOnStoppedServices = ({ deployment }: Survey): readonly FollowUp[] => {
  if (!deployment.known)
    return [{ text: `check that the other services run; kdr could not read them: ${deployment.why}`, command: null }]
  const { names = [], advice } = deployment.value.stoppedServices ?? {}
  const text = `start the services that are still down: ${names.join(', ')}; ${advice}`
  return names.length === 0 ? [] : [{ text, command: null }]
}

/** Builds the task that stops the run while an application is not back. The data stays, and the run can be resumed. */
export const requireApplicationsBack = (found: ApplicationsDecision, problems: ApplicationProblems): Task =>
  inspect<ApplicationNamesTarget & { readonly others?: string; readonly down: readonly FollowUp[] }>({
    id: 'demand-applications',
    title: 'Check that every application is back',
    brief: true,
    why: 'This step lists each application that is not back, with the reason. The others do not wait for it.',
    budget: { expected: seconds(1) },
    resolve: async (world) => {
      const now = await world.survey(['applications', 'deployment'], (each) => [each.applications, each.deployment])
      if (!hasFacts(now, 'applications')) return explainUnread(now, 'applications')
      const others = describeStoppedServices(now, problems)
      const names = listExpectedApplications(found.value(), now).map(({ name }) => name)
      const down = [
        ...adviseOnSwitchedOff(listSwitchedOff(found.value(), now), now, world.platform.commands),
        ...adviseOnStoppedServices(now),
      ]
      if (problems.size === 0) return { target: { names, down, ...(others !== '' && { others }) } }

      const text = Array.from(problems, ([name, problem]) =>
        compact([name, problem, found.startErrors.get(name)]).join(': '),
      ).join('; ')
      const advice = isRegistrySwitchedOff(now.applications.value) ? `; ${STOPPED_REGISTRY_ADVICE}` : ''
      return {
        blocked: `INCOMPLETE: the cluster has its data again, but these applications are not back: ${text}${others}`,
        hint: `repair the named problems, then resume this run: it checks again${advice}`,
      }
    },
    isRoutine: ({ names, others }) => names.length > 0 && others === undefined,
    followUps: ({ down }) => down,
    preview: () => 'check that every application is back',
    summary: ({ names, others = '' }) =>
      `${names.length === 0 ? 'no application is known' : `${plural(names.length, 'application')} back`}${others}`,
  })

// The rest of this file sends one event through an application and finds it in Kafka by its id. That proves that events
// are processed again.

interface TestEventTarget {
  readonly url: string
  readonly topic: string
  readonly id: string
}

const ARRIVAL_TIMEOUT_MS = seconds(30)
const FETCH_LIMITS = { maxBytes: MIB, maxWait: 500 }
const PARALLEL_HEALTH_FETCHES = 16

const readTopicOffsets = async (
  world: WriteWorld,
  kind: 'high-watermark' | 'last-stable',
  topic: string,
  signal: AbortSignal,
) => {
  const { partitions } = await world.kafka.metadata(signal)
  const topicPartitions = Array.from(partitions.rowsOf(topic), ({ partition }) => ({ topic, partition }))
  return world.kafka.offsets({ kind }, topicPartitions, signal)
}

/**
 * Searches the topic for the test event, from `nextOffsets`, which it advances. In the result, `found` says whether the
 * event was there, and `unread` why a partition could not be read. Partitions without new records are skipped, because
 * a broker answers the fetches of one connection in turn and would wait at each of them.
 */
const searchForEvent = async (
  world: WriteWorld,
  { topic, id }: TestEventTarget,
  nextOffsets: Map<number, bigint>,
  signal: AbortSignal,
) => {
  const ends = await readTopicOffsets(world, 'last-stable', topic, signal)
  // Each result says whether the partition has the event, or is the text of an error.
  const results = await mapConcurrently(
    ends,
    PARALLEL_HEALTH_FETCHES,
    async ({ partition, offset: end }): Promise<boolean | string> => {
      const from = nextOffsets.get(partition) ?? 0n
      if (!end.known) return `${formatPartition({ topic, partition })}: ${end.why}`
      if (end.value <= from) return false
      const page = await world.kafka
        .fetch({ topic, partition }, from, FETCH_LIMITS, signal)
        .catch(unlessAborted(signal, errorMessage))
      if (typeof page === 'string') return page
      nextOffsets.set(partition, page.next)
      return page.records.some(({ key, value }) => value?.includes(id) === true || key?.includes(id) === true)
    },
  )
  return { found: results.includes(true), unread: results.find((result) => typeof result === 'string') ?? null }
}

/** Sends the event. Returns why it did not arrive in its topic, or null if it did. */
const sendAndFindEvent = async (
  world: WriteWorld,
  sent: TestEventTarget,
  signal: AbortSignal,
): Promise<string | null> => {
  const before = await readTopicOffsets(world, 'high-watermark', sent.topic, signal)
  const nextOffsets = new Map(
    before.flatMap(({ partition, offset }) => (offset.known ? [[partition, offset.value] as const] : [])),
  )
  const status = await world.change.services.send(sent.url, { id: sent.id, test: 'recovery', sentBy: 'kdr' }, signal)
  if (status < 200 || status > 299) return `${sent.url} answers HTTP ${status}`

  const search = () => searchForEvent(world, sent, nextOffsets, signal)
  const { found, unread } = await poll(world.clock, search, {
    until: (result) => result.found,
    every: seconds(1),
    timeout: ARRIVAL_TIMEOUT_MS,
    signal,
  })
  if (found) return null

  const accepted = `${sent.url} accepted the event, but ${sent.topic}`
  return unread === null ? `${accepted} does not have it` : `${accepted} could not be read completely: ${unread}`
}

/** Returns the application that a person has stopped, if one of its health URLs is on the same server as `url`. */
export const findSwitchedOffAt = (
  url: string,
  found: ApplicationsDecision,
  healthUrls: ApplicationHealthUrls,
  now: Survey,
): string | undefined =>
  (hasFacts(now, 'applications') ? listSwitchedOff(found.value(), now) : []).find(({ name }) =>
    healthUrls.get(name)?.some((each) => urlToHostPort(each) === urlToHostPort(url)),
  )?.name

/** Builds the task. `findStopped` returns the application behind a URL, if it is meant to stay stopped. */
export const sendTestEvent = (
  event: Omit<TestEventTarget, 'id'> | null,
  problems: ApplicationProblems,
  findStopped?: (url: string, now: Survey) => string | undefined,
): Task =>
  perform<TestEventTarget, string | null>({
    id: 'send-event',
    title: 'Send one test event and find it in its topic',
    brief: true,
    why: 'An application can answer although it cannot reach Kafka.',
    effect: 'probe',
    guards: [],
    budget: { expected: seconds(5) },
    resolve: async (world) => {
      if (event === null) return { nothing: 'no test event is configured' }
      const stopped = findStopped?.(event.url, await surveyApplications(world))
      return stopped === undefined
        ? { target: { ...event, id: `kdr-${world.clock.randomHex(8)}` } }
        : { nothing: `the test event is for ${stopped}, which stays stopped` }
    },
    preview: ({ url, topic, id }) => ({
      sentence: `send an event with the id ${id} to ${url}, and look for it in ${topic}`,
      changes: ['one more event in the topic'],
    }),
    act: async (world, sent, signal) => {
      const problem = await sendAndFindEvent(world, sent, signal).catch(unlessAborted(signal, errorMessage))
      recordProblem(problems, TEST_EVENT_KEY, problem)
      return problem
    },
    summary: (problem, { topic, id }) => problem ?? `${topic} has the event ${id}`,
  })
