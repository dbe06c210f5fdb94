// Checks that every application is back, and names what is left to do if one is not.
import { act, type Decision, inspect, type Step } from '../../engine/step.ts'
import { errorMessage } from '../../errors.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { ApplicationRole } from '../../model/rebuild.ts'
import type { Survey } from '../../model/survey.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { OffsetResult } from '../../ports/kafka.ts'
import type { WriteWorld } from '../../ports/world.ts'
import { minutes, plural, seconds } from '../../units.ts'
import { type ApplicationHealthUrls, type FoundApplications, findApplicationProblem } from '../rebuild/applications.ts'

/** Problems that this process has found, by the name of an application or of the test event. */
export type ApplicationProblems = Map<string, string>
export const TEST_EVENT_KEY = 'test event'

interface ApplicationNamesTarget {
  readonly names: readonly string[]
}

interface ApplicationNameAndRole {
  readonly name: string
  readonly role: ApplicationRole
}

export const listExpectedApplications = ({ applications, missing }: FoundApplications): readonly ApplicationNameAndRole[] => [
  ...applications,
  ...missing.map((name) => ({ name, role: 'application' as const })),
]

export const checkApplicationHealth = (
  listApplications: (now: Survey) => readonly ApplicationNameAndRole[],
  healthUrls: ApplicationHealthUrls,
  problems: ApplicationProblems,
): Step => {
  let checked = false
  return act<ApplicationNamesTarget>({
    id: 'ask-applications',
    title: 'Ask every application whether it is healthy',
    why: 'The recovery is complete only when the applications work again.',
    effect: 'probe',
    guards: [],
    budget: { expected: seconds(10), deadline: minutes(10) },
    resolve: async (world) => {
      const names = listApplications(await world.survey(['applications'])).map(({ name }) => name)
      return names.length === 0 ? { nothing: 'no application is known' } : { target: { names } }
    },
    preview: ({ names }) => `ask ${joinTruncated(names, 10)}`,
    act: async (world, { names }, signal) => {
      for (const { name, role } of listApplications(await world.survey(['applications'])).filter((each) => names.includes(each.name))) {
        const problem = await findApplicationProblem(world, name, role, healthUrls, signal)
        if (problem === null) problems.delete(name)
        else problems.set(name, problem)
      }
      checked = true
    },
    expect: (now) => now,
    done: (_, { names }) =>
      checked
        ? { state: 'done', detail: `${names.filter((name) => !problems.has(name)).length} of ${plural(names.length, 'application')} ready and healthy` }
        : { state: 'not-started', detail: 'no application was asked' },
  })
}

/** The recovered data stays. The run ends as one that can be resumed once the named problems are repaired. */
export const requireApplicationsBack = (found: Decision<FoundApplications>, problems: ApplicationProblems): Step =>
  inspect<ApplicationNamesTarget>({
    id: 'demand-applications',
    title: 'Check that every application is back',
    why: 'This step names each application that is not back, with the reason. The others do not wait for it.',
    budget: { expected: seconds(1), deadline: minutes(1) },
    resolve: async () => {
      if (problems.size === 0) return { target: { names: listExpectedApplications(found.value()).map(({ name }) => name) } }
      const text = Array.from(problems, ([name, problem]) => `${name}: ${problem}`).join('; ')
      return {
        blocked: `INCOMPLETE: the cluster has its data again, but these applications are not back: ${text}`,
        hint: 'repair the named problems, then resume this run: it checks again',
      }
    },
    preview: () => 'check that every application is back',
    summary: ({ names }) => (names.length === 0 ? 'no application is known' : `${plural(names.length, 'application')} back`),
  })

// Sends one event through an application and finds it in Kafka by its id. This proves that events are processed again.

interface TestEventRoute {
  readonly url: string
  readonly topic: string
}

interface TestEventTarget extends TestEventRoute {
  readonly id: string
}

const ARRIVAL_TIMEOUT_MS = seconds(30)
const FETCH_LIMITS = { maxBytes: 1_048_576, maxWait: 500 }
const PARALLEL_FETCHES = 16

const readTopicOffsets = async (
  world: WriteWorld,
  ask: 'high-watermark' | 'last-stable',
  topic: string,
  signal: AbortSignal,
): Promise<readonly OffsetResult[]> => {
  const { partitions } = await world.kafka.metadata(signal)
  const at = Array.from(partitions.rowsOf(topic), ({ partition }) => ({ topic, partition }))
  return world.kafka.offsets({ ask }, at, signal)
}

interface EventSearchResult {
  readonly found: boolean
  /** Why a partition could not be read; null: all of them could. */
  readonly unread: string | null
}

/**
 * Continues to read each partition from `next`. It fetches only partitions with new records: a broker answers the fetches of a
 * connection one after another, and waits for records at every empty partition.
 */
const searchForEvent = async (
  world: WriteWorld,
  { topic, id }: TestEventTarget,
  next: Map<number, bigint>,
  signal: AbortSignal,
): Promise<EventSearchResult> => {
  const results = await mapConcurrently(
    await readTopicOffsets(world, 'last-stable', topic, signal),
    PARALLEL_FETCHES,
    async ({ partition, offset: end }): Promise<EventSearchResult> => {
      const from = next.get(partition) ?? 0n
      if (!end.known) return { found: false, unread: `${formatPartition({ topic, partition })}: ${end.why}` }
      if (end.value <= from) return { found: false, unread: null }
      try {
        const page = await world.kafka.fetch({ topic, partition }, from, FETCH_LIMITS, signal)
        next.set(partition, page.next)
        return { found: page.records.some(({ key, value }) => value?.includes(id) === true || key?.includes(id) === true), unread: null }
      } catch (error) {
        signal.throwIfAborted()
        return { found: false, unread: errorMessage(error) }
      }
    },
  )
  return { found: results.some(({ found }) => found), unread: results.find(({ unread }) => unread !== null)?.unread ?? null }
}

/** Why the event did not arrive; null: it did. */
const sendAndFindEvent = async (world: WriteWorld, sent: TestEventTarget, signal: AbortSignal): Promise<string | null> => {
  const before = await readTopicOffsets(world, 'high-watermark', sent.topic, signal)
  const next = new Map(before.flatMap(({ partition, offset }) => (offset.known ? [[partition, offset.value] as const] : [])))
  const status = await world.change.services.send(sent.url, { id: sent.id, test: 'recovery', sentBy: 'kdr' }, signal)
  if (status < 200 || status > 299) return `${sent.url} answers HTTP ${status}`
  let unread: string | null = null
  for (const deadline = world.clock.monotonic() + ARRIVAL_TIMEOUT_MS; world.clock.monotonic() < deadline; await world.clock.sleep(seconds(1), signal)) {
    const result = await searchForEvent(world, sent, next, signal)
    if (result.found) return null
    unread = result.unread
  }
  const accepted = `${sent.url} accepted the event, but ${sent.topic}`
  return unread === null ? `${accepted} does not have it` : `${accepted} could not be read completely: ${unread}`
}

export const sendTestEvent = (event: TestEventRoute | null, problems: ApplicationProblems): Step => {
  let result: string | null = null
  return act<TestEventTarget>({
    id: 'send-event',
    title: 'Send one test event and find it in its topic',
    why: 'An application can answer although it cannot reach Kafka.',
    effect: 'probe',
    guards: [],
    budget: { expected: seconds(5), deadline: minutes(2) },
    resolve: async (world) => (event === null ? { nothing: 'no test event is configured' } : { target: { ...event, id: `kdr-${world.clock.randomHex(8)}` } }),
    preview: ({ url, topic, id }) => ({
      sentence: `send an event with the id ${id} to ${url}, and look for it in ${topic}`,
      changes: ['one more event in the topic'],
    }),
    act: async (world, sent, signal) => {
      const problem = await sendAndFindEvent(world, sent, signal).catch((error: unknown) => {
        signal.throwIfAborted()
        return errorMessage(error)
      })
      if (problem === null) problems.delete(TEST_EVENT_KEY)
      else problems.set(TEST_EVENT_KEY, problem)
      result = problem ?? `${sent.topic} has the event ${sent.id}`
    },
    expect: (now) => now,
    done: () => (result === null ? { state: 'not-started', detail: 'no event was sent' } : { state: 'done', detail: result }),
  })
}
