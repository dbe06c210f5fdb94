// kdr diagnose: takes a survey (one reading of the cluster's state), and says what is broken, which command repairs it
// and what not to do, as text or as JSON (docs/reference/json.md). Repeats with --watch.
//
// The verdict is the name of the failure, or `healthy`. The open run is a recovery that is under way or unfinished. The
// store is the folder or bucket with the backups, where colleagues also share their runs.

import { topicGlobToRegExp } from '../../../backup/topic-selection.ts'
import { compact, pick } from '../../../collections.ts'
import { type ExitName, errorMessage } from '../../../errors.ts'
import { groupBrokersByVersion } from '../../../judgement/brokers/versions.ts'
import { listNodeCauses } from '../../../judgement/diagnosis/causes.ts'
import { judgeClients } from '../../../judgement/diagnosis/client-findings.ts'
import { listNotChecked } from '../../../judgement/diagnosis/diagnose.ts'
import { listLeftChanges } from '../../../judgement/diagnosis/left-changes.ts'
import { findUnfinishedRestore } from '../../../judgement/diagnosis/unfinished-restore.ts'
import { listDataNodes } from '../../../judgement/loss/complete-loss.ts'
import { getRegistryView } from '../../../judgement/schema-registry.ts'
import type { ClientView } from '../../../model/client-view.ts'
import { DEFAULT_IGNORED_GROUPS, OUTSIDE_LOG_WINDOW_MS } from '../../../model/group-progress.ts'
import { addSelection } from '../../../model/kdr-command.ts'
import { isKnownAs, known, valueOr } from '../../../model/known.ts'
import { DIAGNOSIS_ASPECTS, type Diagnosis, type Survey } from '../../../model/survey.ts'
import { raceAbort } from '../../../ports/async.ts'
import { diagnoseCluster } from '../../../scenarios/diagnose.ts'
import { readClientView } from '../../../survey/client-view.ts'
import { formatInstant, type Millis, seconds } from '../../../units.ts'
import { CLUSTER_FLAGS, DEPLOYMENT_FLAG, parseIntervalFlag, STORE_FLAG, STREAMING_FORMATS } from '../../flags.ts'
import { defineCommand, type Invocation, type InvocationOf } from '../../invocation.ts'
import { loadTextStyle, printLines, type TextStyle } from '../../output/text.ts'
import { getWatchInterval, watchUntilQuit } from '../../output/watch.ts'
import { type RunHistory, type RunHistoryWatch, watchRunHistory } from '../../run/team-history.ts'
import { type ChosenStore, findBackupStore, withoutOutageWait, withStore } from '../../wiring/backup-store.ts'
import { findPairOfCluster } from '../../wiring/pair.ts'
import { withWorld } from '../../wiring/world.ts'
import type { World } from '../../wiring/world-type.ts'
import { listDetachedVolumes } from './detached-volumes.ts'
import { listIdentifiedNodes } from './nodes.ts'
import { formatDiagnosis, formatVerdict } from './screen.ts'
import { buildDiagnosisView, type DiagnosisView } from './view.ts'

export const spec = defineCommand({
  flags: {
    '--watch [seconds]': {
      help: 'repeat (default: every 5 s); without a terminal, print a line per change',
      parse: parseIntervalFlag,
    },
    ...STORE_FLAG,
    ...DEPLOYMENT_FLAG,
    ...CLUSTER_FLAGS,
  },
  examples: [
    'kdr diagnose',
    'kdr diagnose -v',
    'kdr diagnose --cluster prod --output json',
    'kdr diagnose --namespace kafka',
    'kdr diagnose --namespace kafka --kafka-user kdr',
    'kdr diagnose --bootstrap kafka-1:9092',
    'kdr diagnose --watch',
    'kdr diagnose --watch 30 --output ndjson >> incident.ndjson',
  ],
  formats: STREAMING_FORMATS,
})

/** Returns a key that changes only with the verdict, the findings and the run, so that --watch prints only changes. */
const computeDiagnosisKey = ({
  diagnosis: { verdict, brokers, incidents },
  clients,
  openRun,
  mirror,
}: DiagnosisView): string =>
  JSON.stringify([
    verdict,
    brokers,
    incidents.map((incident) => [incident.layer, incident.verdict, incident.brokers]),
    clients.findings.map(({ kind, names }) => [kind, names]),
    openRun?.id,
    openRun?.state,
    mirror?.state,
  ])

const formatDiagnosisLogLine = (view: DiagnosisView): string => {
  const { diagnosis, clients, verdictFinding, survey, run, command, mirror } = view
  const parts = compact([
    diagnosis.because,
    ...clients.findings.map(({ kind, text }) => kind !== verdictFinding && text),
    mirror && `mirror: ${mirror.text}`,
    run,
    command !== null && `next: ${command}`,
  ])
  return `${formatInstant(survey.takenAt)} ${formatVerdict(diagnosis, survey)}: ${parts.join('; ')}`
}

/**
 * Returns the JSON document of a diagnosis. Its `next` ignores the open run, because scripts append the flags of `kdr
 * recover` to that command. The command that follows or resumes the run is in `run.next`.
 */
export const toDiagnosisJson = (view: DiagnosisView): unknown => {
  const { cluster, survey, diagnosis, serverDiagnosis, clients, openRun, doNot, mirror } = view
  // `isClientFinding` is only for the layout of the screen.
  const { isClientFinding: _, ...impact } = view.impact
  const { next, instead } =
    openRun === null ? view : buildDiagnosisView(view, survey, serverDiagnosis, null, mirror, clients)
  const { verdict, brokers, because, evidence, compound, incidents, notSeen } = diagnosis

  return {
    schema: 'kdr/diagnosis/1',
    takenAt: formatInstant(survey.takenAt),
    cluster,
    clusterId: valueOr(survey.clusterId, null),
    platform: survey.target.platform,
    verdict,
    brokers,
    because,
    causes: listNodeCauses(survey),
    versions: groupBrokersByVersion(survey),
    impact,
    clients: clients.findings,
    evidence,
    compound,
    incidents: incidents.map((incident) => ({ ...incident, next: addSelection(incident.next, view.selection) })),
    notSeen,
    notChecked: listNotChecked(survey),
    nodes: listIdentifiedNodes(survey),
    left: listLeftChanges(survey),
    unfinishedRestore: findUnfinishedRestore(survey),
    fullDisks: diagnosis.fullDisks ?? null,
    detachedVolumes: listDetachedVolumes(survey),
    run: openRun && {
      id: openRun.id,
      scenario: openRun.summary?.started?.scenario ?? null,
      state: openRun.state,
      by: openRun.by,
      hasLock: openRun.hasLock,
      next: view.next,
      instead: view.instead,
    },
    mirror: mirror && {
      ...pick(mirror, ['pair', 'source', 'target', 'state', 'text']),
      lagSeconds: mirror.lag === null ? null : mirror.lag / 1000,
    },
    choices: (mirror?.choices ?? []).map(({ command, rto, loss }) => ({
      command: addSelection(command, view.selection),
      rtoTargetSeconds: rto / 1000,
      loss,
    })),
    doNot,
    next,
    instead: instead ?? diagnosis.instead,
  }
}

/**
 * kdr answers within 10 s, even if servers hang. The survey gets the time that is left after kdr's own start, which is
 * slow on a busy machine. A platform that is reached through tunnels keeps its longer time.
 */
const RESPONSE_BUDGET_MS: Millis = seconds(9)
const MAX_SURVEY_TIMEOUT_MS: Millis = seconds(8)
const MIN_SURVEY_TIMEOUT_MS: Millis = seconds(5)
const computeSurveyTimeout = (usual: Millis): Millis =>
  usual > MAX_SURVEY_TIMEOUT_MS
    ? usual
    : Math.max(MIN_SURVEY_TIMEOUT_MS, Math.min(MAX_SURVEY_TIMEOUT_MS, RESPONSE_BUDGET_MS - performance.now()))
const WATCH_INTERVAL_MS: Millis = seconds(5)

/**
 * How long kdr waits for the store. The shorter time `slow` applies if reading the shared runs from it has already
 * timed out.
 */
const STORE_TIMEOUT_MS = { usual: seconds(3), slow: seconds(1) } as const

/** Finds the schemas that the backups have and the registry lacks. Returns undefined if kdr cannot compare them. */
const findLostSchemas = async (chosen: ChosenStore, survey: Survey, signal: AbortSignal) => {
  if (getRegistryView(survey)?.stored.known !== true) return undefined
  const { compareWithBackups } = await import('../../wiring/backup-schemas.ts')
  return raceAbort(compareWithBackups(chosen, survey, signal), signal)
}

/**
 * Diagnoses the cluster, and compares one that looks healthy with the backup store, because a cluster that has lost
 * everything looks like a new one. If the store cannot be read, the verdict stays, and the diagnosis says what kdr
 * could not see.
 */
const diagnoseWithStore = async (
  world: World,
  invocation: Invocation,
  survey: Survey,
  history: Promise<RunHistory>,
  signal: AbortSignal,
): Promise<Diagnosis> => {
  const diagnosis = diagnoseCluster(survey)
  const problem = world.ports.platform.listener?.current()?.problem
  // The platform, such as Strimzi, may supply the Kafka listener and the login. If kdr certainly cannot connect with
  // them (exit `usage`), report that as the cause, instead of whichever fact the diagnosis missed first.
  if (diagnosis.verdict === 'unknown' && problem?.exit === 'usage' && !survey.clusterId.known)
    return { ...diagnosis, brokers: [], because: problem.message, instead: problem.hint ?? diagnosis.instead }
  if (diagnosis.verdict !== 'healthy' && diagnosis.verdict !== 'schema-registry') return diagnosis

  try {
    const chosen = findBackupStore(invocation)
    if (chosen === null) return diagnosis
    const { readEarlierTopics } = await import('../../../backup/earlier-topics.ts')
    const { clock } = world.ports
    const [usualDeadline, shortDeadline] = [
      clock.deadline(STORE_TIMEOUT_MS.usual, signal),
      clock.deadline(STORE_TIMEOUT_MS.slow, signal),
    ]
    const readingTopics = withStore(withoutOutageWait(chosen), (store) =>
      readEarlierTopics(store, world.name, survey, usualDeadline),
    )

    // Opening a large or encrypted backup may need the time of --timeout.
    const schemasDeadline = clock.deadline(invocation.globals.timeout ?? STORE_TIMEOUT_MS.usual, signal)
    const comparingSchemas = findLostSchemas(withoutOutageWait(chosen), survey, schemasDeadline).catch(errorMessage)

    // After the short deadline, give up if the store has already failed to deliver the shared runs. Otherwise wait
    // until the usual deadline.
    const earlier = await raceAbort(readingTopics, shortDeadline).catch(async (error: unknown) => {
      if ((await history).views.some(({ problem }) => problem !== null)) throw error
      return raceAbort(readingTopics, usualDeadline)
    })

    // A string is the error message of a comparison that has failed.
    const lostSchemas = await comparingSchemas
    if (typeof lostSchemas !== 'string') return diagnoseCluster(survey, { earlier, lostSchemas })

    const withoutSchemas = diagnoseCluster(survey, { earlier })
    return {
      ...withoutSchemas,
      notSeen: [...withoutSchemas.notSeen, `whether the registry has the schemas of the backups: ${lostSchemas}`],
    }
  } catch (error) {
    signal.throwIfAborted()
    const unanswered = `whether saved states have topics that the cluster lacks: ${errorMessage(error)}`
    return { ...diagnosis, notSeen: [...diagnosis.notSeen, unanswered] }
  }
}

/**
 * The timeout for reading the cluster's lock. It is short, so that a platform that does not answer causes no further
 * delay.
 */
const LOCK_TIMEOUT_MS: Millis = seconds(1)

/**
 * Reads the state of the mirror (MirrorMaker 2) between this cluster and its standby or primary. Returns a function
 * that judges the mirror once the survey is done, or null if the cluster has no such partner.
 */
const startMirrorDiagnosis = async (world: World, invocation: Invocation, signal: AbortSignal) => {
  const pair = await findPairOfCluster(invocation, world.name)
  if (pair === null) return null
  const { diagnoseMirror, findLastBackupTime, glanceAtPairOf, isClusterDown } = await import('./mirror.ts')
  const { clock } = world.ports
  const glance = (await glanceAtPairOf(invocation, world.name, clock, signal)) ?? 'the pair is gone'
  return async (survey: Survey, diagnosis: Diagnosis) => {
    const backedUpAt = isClusterDown(diagnosis, survey)
      ? await findLastBackupTime(invocation, survey, clock, signal)
      : null
    return diagnoseMirror(pair, glance, { cluster: world.name, diagnosis, survey }, backedUpAt)
  }
}

const VOLUMES_TIMEOUT_MS: Millis = seconds(3)

/**
 * Surveys the cluster. If no node is running on Kubernetes, it also lists the unused volumes, which may be all that is
 * left of the cluster.
 */
const surveyForDiagnosis = async ({ observe, ports }: World, signal: AbortSignal): Promise<Survey> => {
  const survey = await observe(DIAGNOSIS_ASPECTS, null, signal)
  const { rebuild } = ports.platform
  const isGone = survey.members.known && listDataNodes(survey).every(({ state }) => !isKnownAs(state, 'running'))
  if (!isGone || rebuild?.saved === undefined) return survey
  const volumes = await rebuild.unusedVolumes(ports.clock.deadline(VOLUMES_TIMEOUT_MS, signal)).catch(() => null)
  return volumes === null ? survey : { ...survey, volumes: known(volumes, 'volumes of the platform') }
}

/** Reads the state of the consumer groups and other clients, while the survey and the diagnosis are under way. */
const observeClients = (
  { ports, settings, surveyTimeout, timeout }: World,
  surveying: Promise<Survey>,
  diagnosing: Promise<Diagnosis>,
  previous: ClientView | undefined,
  signal: AbortSignal,
): Promise<ClientView> => {
  const ignored = (settings.thresholds.ignoreGroups ?? DEFAULT_IGNORED_GROUPS).map(topicGlobToRegExp)
  const isIgnored = (group: string) => ignored.some((pattern) => pattern.test(group))
  // A second sample of a group takes `OUTSIDE_LOG_WINDOW_MS`. Skip it if the operator's --timeout is not longer.
  const mayWait = timeout === undefined || timeout > OUTSIDE_LOG_WINDOW_MS
  return readClientView(ports, surveying, { timeout: surveyTimeout, diagnosing, mayWait, isIgnored, previous }, signal)
}

/**
 * Makes one diagnosis of the servers, clients, open run and mirror. `previous` is what the last diagnosis of `--watch`
 * has read about clients.
 */
export const diagnoseOnce = async (
  world: World,
  invocation: Invocation,
  runs: RunHistoryWatch,
  signal: AbortSignal,
  previous?: ClientView,
): Promise<DiagnosisView> => {
  const [surveying, readingHistory] = [surveyForDiagnosis(world, signal), runs.read()]
  const diagnosing = surveying.then((takenSurvey) =>
    diagnoseWithStore(world, invocation, takenSurvey, readingHistory, signal),
  )
  const [survey, clientView, ofServers, history, { findOpenRun, adviseWithRun }, judgeMirror] = await Promise.all([
    surveying,
    observeClients(world, surveying, diagnosing, previous, signal),
    diagnosing,
    readingHistory,
    import('./open-run.ts'),
    startMirrorDiagnosis(world, invocation, signal),
  ])

  const { clock } = world.ports
  const lock = await raceAbort(
    history.inspectLock(world.lock, survey.target),
    clock.deadline(LOCK_TIMEOUT_MS, signal),
  ).catch(() => 'unreadable' as const)
  signal.throwIfAborted()

  const unreadRuns = history.views.flatMap(({ problem }) =>
    problem === null ? [] : `whether a colleague works on it: kdr could not read the shared runs (${problem.message})`,
  )
  const withUnreadRuns = { ...ofServers, notSeen: [...ofServers.notSeen, ...unreadRuns] }
  const hasPlatform = world.settings.platform.kind !== 'none'
  // Without a platform, kdr cannot start or stop nodes, so the advice becomes a recovery by hand.
  const diagnosis = hasPlatform
    ? withUnreadRuns
    : (await import('../../wiring/no-platform.ts')).withManualRecovery(withUnreadRuns)

  const run = findOpenRun(history.store, lock, survey.target, clock.now(), diagnosis.unfinishedRestore !== undefined)
  const naming = { cluster: world.name, hasPlatform, selection: invocation.terminal.selection }
  const mirror = (await judgeMirror?.(survey, diagnosis)) ?? null
  const clients = judgeClients(survey, diagnosis, clientView, { commands: world.ports.platform.commands, hasPlatform })
  const runAdvice = run && adviseWithRun(diagnosis, run, clock.now())
  const view = buildDiagnosisView(naming, survey, diagnosis, runAdvice, mirror, clients)
  return { ...view, clientView, runs: history.store, unreadRuns }
}

/**
 * Records that an incident is over, if the cluster is healthy and no recovery is running. Returns its loss, or null if
 * it had none.
 */
export const endDiagnosedIncident = async (
  invocation: Invocation,
  { runs, survey, serverDiagnosis, openRun }: DiagnosisView,
) =>
  runs === undefined || openRun?.state === 'running'
    ? null
    : (await import('../../run/incident.ts')).endIncident(invocation, runs, survey, serverDiagnosis)

const getDiagnosisExit = ({ diagnosis: { verdict } }: DiagnosisView): ExitName =>
  verdict === 'unknown' ? 'unknown' : 'ok'

const diagnose = async (
  invocation: Invocation,
  world: World,
  runs: RunHistoryWatch,
  interval: Millis | null,
): Promise<ExitName> => {
  const { terminal, interruption } = invocation
  const screen = (view: DiagnosisView, style: TextStyle) => formatDiagnosis(view, style, terminal)
  let previous: ClientView | undefined

  const poll = async (signal: AbortSignal): Promise<DiagnosisView> => {
    const diagnosed = await diagnoseOnce(world, invocation, runs, signal, previous)
    previous = diagnosed.clientView
    await endDiagnosedIncident(invocation, diagnosed)
    return diagnosed
  }

  if (interval !== null)
    return watchUntilQuit(invocation, world.ports.clock, interval, {
      poll,
      at: ({ survey }) => survey.takenAt,
      screen,
      line: formatDiagnosisLogLine,
      json: toDiagnosisJson,
      key: computeDiagnosisKey,
      exit: getDiagnosisExit,
    })

  const view = await poll(interruption.signal)
  if (terminal.format === 'text') printLines(terminal, screen(view, await loadTextStyle(terminal)))
  else terminal.json(toDiagnosisJson(view))
  return getDiagnosisExit(view)
}

export const run = async (invocation: InvocationOf<typeof spec>): Promise<ExitName> => {
  const interval = getWatchInterval(invocation, WATCH_INTERVAL_MS)
  const runs = await watchRunHistory(invocation, { quick: true })
  return withWorld(
    invocation,
    'read',
    (world) => diagnose(invocation, world, runs, interval),
    computeSurveyTimeout,
  ).finally(runs.close)
}
