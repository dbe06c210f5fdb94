// Holds the part of `kdr verify` that checks the applications: they answer, a test event passes through them, and the
// consumers keep up.
//
// Earlier steps have already asked the health URLs and sent the test event. `problems` has what they found wrong, and
// `probeFailures` says why such a step could not run.

import { topicGlobToRegExp } from '../../backup/read/topic-selection.ts'
import type { Decision } from '../../engine/task.ts'
import { errorMessage } from '../../errors.ts'
import { describeFailedGroupCoordinators } from '../../judgement/diagnosis/coordinators.ts'
import { buildDiagnosisFacts, toCheckOutcome } from '../../judgement/diagnosis/rules.ts'
import { applicationFailureRule } from '../../judgement/diagnosis/services.ts'
import {
  failCheck,
  type GradedCheck,
  isFailedOrUnknown,
  joinTruncated,
  passCheck,
  unknownCheck,
} from '../../judgement/findings.ts'
import {
  awaitsRareCommit,
  checkConsumerLag,
  computeGroupLags,
  type LagSample,
  listSilentGroups,
  type WatchedGroups,
} from '../../judgement/performance.ts'
import { advise, joinAdvice, type Message } from '../../model/advice.ts'
import { toEvidence } from '../../model/evidence.ts'
import { explainUnread, hasFacts, listNodesWithRole } from '../../model/facts.ts'
import {
  endLogsAt,
  isStalled,
  keepSubscribed,
  listUnmovedPositions,
  shouldReturnToLog,
  watchPositions,
} from '../../model/group-progress.ts'
import { toKnown, unknown } from '../../model/known.ts'
import { isNamedBy, isSwitchedOffInPattern, type KafkaApplication } from '../../model/rebuild.ts'
import type { Survey } from '../../model/survey.ts'
import { poll } from '../../ports/retry.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { type ApplicationProblems, TEST_EVENT_KEY } from '../../steps/applications/verify-applications.ts'
import type { ProbeFailures } from '../../steps/checks/verify-probes.ts'
import { findAbortedTails } from '../../survey/aborted-tails.ts'
import { minutes, plural, seconds } from '../../units.ts'
import {
  buildVerifyTask,
  mergeVerifyChecks,
  skipVerifyCheck,
  toVerifyChecks,
  type VerifyChecks,
  type VerifyOptions,
  type VerifyPartReport,
  type VerifySetup,
} from './report.ts'
import type { KafkaMetadataReader } from './system.ts'

const LAG_SAMPLE_COUNT = 3
/** With the default interval, this many samples span the longest pause between the commits of a working consumer. */
const MAX_LAG_SAMPLE_COUNT = 8
/** How often kdr tries to read the offsets. A busy coordinator may answer late once. */
const MAX_GROUP_OFFSET_ATTEMPTS = 3
const GROUP_OFFSETS_RETRY_INTERVAL_MS = seconds(2)
const APPLICATION_METADATA_TIMEOUT_MS = minutes(1)
const APPLICATION_FETCH_TIMEOUT_MS = seconds(15)

const COORDINATOR_ASPECTS = [
  'members',
  'brokers',
  'coordination',
  'partitions',
  'reassigning',
  'all-signals',
  'coordinators',
] as const
const COORDINATORS_CHECK = {
  id: 'group-coordinators',
  title: 'Every group coordinator serves',
  source: 'OffsetFetch, logs of the brokers',
}

type ApplicationToVerify = Pick<KafkaApplication, 'name' | 'role' | 'selectedBy'>

/**
 * Selects the applications to check: the configured ones, or otherwise those that the platform shows. The Schema
 * Registry and Connect are checked with the system instead.
 */
export const selectApplications =
  ({ applications }: Pick<VerifyOptions, 'applications'>) =>
  (now: Survey): readonly ApplicationToVerify[] => {
    // Without the platform's list, the configured applications are still checked, and the report says if there are
    // none.
    if (!now.applications.known) return applications.map(({ name }) => ({ name, role: 'application' }))
    const discovered = now.applications.value
    if (applications.length === 0) return discovered.filter(({ role, finished }) => role === 'application' && !finished)
    return applications.flatMap(({ name }): readonly ApplicationToVerify[] => {
      const named = discovered.filter((each) => isNamedBy(name, each))
      return named.length === 0
        ? [{ name, role: 'application' }]
        : named.filter((each) => !isSwitchedOffInPattern(each))
    })
  }

/** Appends a sample. Aborted records at the end of a log count as lag in none of the samples. */
const appendSample = async ({ backup, clock }: ReadWorld, earlier: readonly LagSample[], sample: LagSample) => {
  const previous = earlier.at(-1)
  const unmoved = previous === undefined ? [] : listUnmovedPositions(previous, sample)
  const tails = await findAbortedTails(backup, unmoved, clock.deadline(APPLICATION_FETCH_TIMEOUT_MS))
  return [...earlier, sample].map((each) => endLogsAt(each, tails))
}

/** Takes several samples of the consumer lag, some time apart. Returns the reason if one cannot be read. */
const sampleLag = async (
  world: ReadWorld,
  { thresholds }: VerifyOptions,
): Promise<readonly LagSample[] | { readonly why: string }> => {
  const ignored = thresholds.ignoreGroups.map(topicGlobToRegExp)
  let samples: readonly LagSample[] = []
  // All samples share one budget of attempts: each retry leaves one fewer for the later samples.
  let attempts = MAX_GROUP_OFFSET_ATTEMPTS
  const takeSample = async () => {
    const options = { every: GROUP_OFFSETS_RETRY_INTERVAL_MS, attempts, onWait: () => attempts-- }
    const { progress, takenAt: at } = await poll(world.clock, () => world.survey(['progress']), {
      ...options,
      until: (now) => now.progress.known,
    })
    if (progress.known) {
      const groups = progress.value.filter(({ group }) => !ignored.some((pattern) => pattern.test(group)))
      samples = await appendSample(world, samples, { at, groups })
    }
    return progress
  }

  const onWait = () => {
    const total = samples.length < LAG_SAMPLE_COUNT ? LAG_SAMPLE_COUNT : MAX_LAG_SAMPLE_COUNT
    world.reportProgress({
      detail: `sample ${samples.length} of ${total} of consumer lag`,
      measure: { done: samples.length, total, unit: 'samples' },
    })
  }
  const lastRead = await poll(world.clock, takeSample, {
    // Take more samples while a group that may commit only rarely has not committed yet.
    until: ({ known }) => !known || (samples.length >= LAG_SAMPLE_COUNT && !awaitsRareCommit(samples)),
    attempts: MAX_LAG_SAMPLE_COUNT,
    every: thresholds.lagInterval,
    onWait,
  })
  return lastRead.known ? samples : lastRead
}

/**
 * Finds the committed offsets that have not moved across the samples. If any would be reported, it reads the groups'
 * subscriptions, to leave out topics that a group no longer reads.
 */
const watchGroups = async ({ backup, clock }: ReadWorld, samples: readonly LagSample[]): Promise<WatchedGroups> => {
  const positions = samples.reduce(watchPositions, [])
  if (!positions.some((each) => isStalled(each) || shouldReturnToLog(each))) return { positions }
  const running = await toKnown(backup.runningGroups(clock.deadline(APPLICATION_METADATA_TIMEOUT_MS)), 'ListGroups')
  return running.known ? { positions: keepSubscribed(positions, running.value) } : { positions, why: running.why }
}

/** Returns those of the groups that the saved surveys show to work without members. */
export type MemberlessGroupFinder = (groups: readonly string[], signal: AbortSignal) => Promise<readonly string[]>

/** Asks the configuration, and then the saved surveys, about the groups that would fail for lack of members. */
const explainSilentGroups = async (
  { clock }: ReadWorld,
  samples: readonly LagSample[],
  { thresholds }: VerifyOptions,
  findSaved: MemberlessGroupFinder,
): Promise<Pick<WatchedGroups, 'memberless' | 'whyNoHistory'>> => {
  const patterns = thresholds.memberlessGroups.map(topicGlobToRegExp)
  const silent = listSilentGroups(samples)
  const configured = silent.filter((group) => patterns.some((pattern) => pattern.test(group)))
  if (configured.length === silent.length) return { memberless: configured }
  return findSaved(silent, clock.deadline(APPLICATION_METADATA_TIMEOUT_MS)).then(
    (saved) => ({ memberless: [...configured, ...saved] }),
    (error: unknown) => ({ memberless: configured, whyNoHistory: errorMessage(error) }),
  )
}

/** Returns a remark about the applications without a health URL, of which kdr knows only what the platform says. */
const describeMissingHealthUrls = (
  checked: readonly ApplicationToVerify[],
  { applications }: VerifyOptions,
): string => {
  const hasUrl = (each: ApplicationToVerify) =>
    applications.some(({ name, health }) => health.length > 0 && isNamedBy(name, each))
  const withoutUrl = checked.filter((each) => !hasUrl(each)).map(({ name }) => name)
  return withoutUrl.length === 0
    ? ''
    : `; only the platform was asked about ${joinTruncated(withoutUrl)}: no health URL is configured`
}

const verifyApplicationHealth = (
  now: Survey,
  options: VerifyOptions,
  problems: ApplicationProblems,
  whyNotRun: Message | undefined,
): VerifyChecks => {
  const checked = selectApplications(options)(now)
  const names = checked.map(({ name }) => name)
  const check = { id: 'applications', title: 'Every application is ready and healthy', source: 'health URLs, platform' }
  if (names.length === 0) {
    const found = now.applications.known ? 'kdr found none' : `kdr cannot find them: ${now.applications.why}`
    return skipVerifyCheck('Applications', `none is configured, and ${found}`)
  }
  const failures = names.flatMap((name) => (problems.has(name) ? [advise`${name}: ${problems.get(name)}`] : []))
  if (failures.length > 0) return toVerifyChecks({ ...check, ...failCheck(joinAdvice(failures, '; ')) })
  if (whyNotRun !== undefined) return toVerifyChecks({ ...check, ...unknownCheck(whyNotRun) })
  const text = `${plural(names.length, 'application')}${describeMissingHealthUrls(checked, options)}`
  return toVerifyChecks({ ...check, ...passCheck(toEvidence(names.length, 'application'), text) })
}

/** Checks the other containers and pods beside Kafka, as far as the platform shows them. */
const checkServices = (now: Survey, { platform }: VerifyOptions): VerifyChecks => {
  const check = { id: 'services', title: 'No service beside Kafka has failed', source: now.members.by }
  if (!hasFacts(now, 'members'))
    return platform
      ? toVerifyChecks({ ...check, ...unknownCheck(explainUnread(now, 'members').unknown) })
      : toVerifyChecks()
  if (listNodesWithRole(now, 'service').length === 0) return toVerifyChecks()
  const outcome = toCheckOutcome(applicationFailureRule.evaluate(buildDiagnosisFacts(now, {})))
  return toVerifyChecks({ ...check, ...outcome })
}

const checkTestEvent = (
  { event: configured }: VerifyOptions,
  problems: ApplicationProblems,
  whyNotRun: Message | undefined,
): VerifyChecks => {
  if (configured === null) return skipVerifyCheck('Test event', 'not configured: set event')
  const problem = problems.get(TEST_EVENT_KEY)
  const check = { id: 'event', title: 'A test event arrives in its topic', source: configured.topic }
  if (problem !== undefined) return toVerifyChecks({ ...check, ...failCheck(problem) })
  return toVerifyChecks({
    ...check,
    ...(whyNotRun === undefined
      ? passCheck(toEvidence(1, 'test event'), `${configured.topic} has it`)
      : unknownCheck(whyNotRun)),
  })
}

/**
 * Marks the checks of offsets as unknown if topics may be hidden from kdr. Brokers silently leave out the offsets of
 * topics that the principal may not describe. A check that has failed stays failed.
 */
const downgradeIfTopicsHidden = async (
  kafka: KafkaMetadataReader,
  { clock }: ReadWorld,
  checks: readonly GradedCheck[],
): Promise<readonly GradedCheck[]> => {
  const complete = await kafka.metadata(clock.deadline(APPLICATION_METADATA_TIMEOUT_MS)).then(
    (view) => view.complete,
    (error: unknown) => unknown(errorMessage(error), 'Metadata'),
  )
  if (complete.known) return checks
  const hidden = unknownCheck(`the offsets of topics that may be hidden: ${complete.why}`)
  return checks.map((check) =>
    check.id === 'group-state' || isFailedOrUnknown(check) ? check : { ...check, ...hidden },
  )
}

/** Builds the step that judges the applications, the test event and the consumer lag. */
export const verifyApplications = (
  options: VerifySetup,
  kafka: KafkaMetadataReader,
  problems: ApplicationProblems,
  probeFailures: ProbeFailures,
  findMemberless: MemberlessGroupFinder = async () => [],
): Decision<VerifyPartReport> =>
  buildVerifyTask('application', options, {
    title: 'Check applications and consumer lag',
    why: 'A healthy cluster does not help while consumers are stuck.',
    budget: {
      expected: options.thresholds.lagInterval * (LAG_SAMPLE_COUNT - 1),
      deadline: options.thresholds.lagInterval * MAX_LAG_SAMPLE_COUNT + minutes(5),
    },
    judge: async (world) => {
      const now = await world.survey(['members', 'applications'])
      // A failed coordinator does not list its groups, so a sample would lack them.
      const failed = describeFailedGroupCoordinators(await world.survey(COORDINATOR_ASPECTS))
      const samples = failed === null ? await sampleLag(world, options) : { why: 'a group coordinator has failed' }
      const taken = 'why' in samples ? [] : samples
      const watched = {
        ...(await watchGroups(world, taken)),
        ...(await explainSilentGroups(world, taken, options, findMemberless)),
      }
      const found = mergeVerifyChecks(
        checkServices(now, options),
        failed === null ? toVerifyChecks() : toVerifyChecks({ ...COORDINATORS_CHECK, ...failCheck(failed) }),
        verifyApplicationHealth(now, options, problems, probeFailures.get('ask-applications')),
        checkTestEvent(options, problems, probeFailures.get('send-event')),
        toVerifyChecks(...(await downgradeIfTopicsHidden(kafka, world, checkConsumerLag(samples, watched)))),
      )
      const hasStreamsGroups = taken.some(({ groups }) => groups.some(({ isStreams }) => isStreams))
      return { now, ...found, groups: computeGroupLags(taken), hasStreamsGroups }
    },
  })
