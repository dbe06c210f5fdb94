// kdr diagnose: takes a survey, and says what is broken, which command repairs it and what not to do, as text or as
// JSON (docs/reference/json.md). Repeats with --watch.

import { topicGlobToRegExp } from '../../../backup/topic-selection.ts'
import { compact, pick } from '../../../collections.ts'
import type { ExitName } from '../../../errors.ts'
import { groupBrokersByVersion } from '../../../judgement/brokers/versions.ts'
import { listNodeCauses } from '../../../judgement/diagnosis/causes.ts'
import { EMPTY_CLIENT_REPORT, judgeClients, needsRepair } from '../../../judgement/diagnosis/client-findings.ts'
import { listNotChecked } from '../../../judgement/diagnosis/diagnose.ts'
import { findUnfinishedRestore } from '../../../judgement/diagnosis/unfinished-restore.ts'
import { UNREAD_STORE_WARNING } from '../../../judgement/store-evidence.ts'
import { spellCommands } from '../../../model/advice.ts'
import type { ClientView } from '../../../model/client-view.ts'
import { DEFAULT_IGNORED_GROUPS, OUTSIDE_LOG_WINDOW_MS } from '../../../model/group-progress.ts'
import { addSelection } from '../../../model/kdr-command.ts'
import { valueForDisplay } from '../../../model/known.ts'
import { formatLeftChange } from '../../../model/left-changes.ts'
import { DIAGNOSIS_ASPECTS, type Diagnosis, isKafkaFailing, type Survey } from '../../../model/survey.ts'
import { diagnoseWithStore, surveyForDiagnosis } from '../../../operations/diagnose/evidence.ts'
import { buildDiagnosisView, type DiagnosisView } from '../../../operations/diagnose/view.ts'
import type { World } from '../../../operations/world.ts'
import { raceAbort } from '../../../ports/async.ts'
import { reportTrimmedReplicas } from '../../../steps/checks/old-records.ts'
import { readClientView } from '../../../survey/client-view.ts'
import { formatInstant, type Millis, seconds } from '../../../units.ts'
import { CLUSTER_FLAGS, DEPLOYMENT_FLAG, parseIntervalFlag, STORE_FLAG, STREAMING_FORMATS } from '../../flags.ts'
import { defineCommand, type Invocation, type InvocationOf } from '../../invocation.ts'
import { loadTextStyle, printLines, type TextStyle } from '../../output/text.ts'
import { getWatchInterval, watchUntilQuit } from '../../output/watch.ts'
import { type RunHistoryWatch, watchRunHistory } from '../../run/team-history.ts'
import { findPairOfCluster } from '../../wiring/pair.ts'
import { withWorld } from '../../wiring/world.ts'
import { listDetachedVolumes } from './detached-volumes.ts'
import { listIdentifiedNodes } from './nodes.ts'
import { formatDiagnosis, formatVerdict } from './screen.ts'

export const spec = defineCommand({
  flags: {
    '--check': 'exit with 1 if something is broken; the verdict unknown always exits with 7',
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
  diagnosis: { verdict, brokers, incidents, storedData, lostRecords },
  clients,
  openRun,
  mirror,
  left = [],
}: DiagnosisView): string =>
  JSON.stringify([
    verdict,
    brokers,
    incidents.map((incident) => [incident.layer, incident.verdict, incident.brokers]),
    clients.findings.map(({ kind, names }) => [kind, names]),
    storedData,
    lostRecords,
    openRun?.id,
    openRun?.state,
    mirror?.state,
    left.map(({ kind }) => kind),
  ])

const formatDiagnosisLogLine = (view: DiagnosisView): string => {
  const { diagnosis, clients, verdictFinding, survey, run, command, mirror } = view
  const parts = compact([
    diagnosis.storedData === 'unread' && UNREAD_STORE_WARNING,
    diagnosis.because,
    diagnosis.lostRecords && `lost: ${diagnosis.lostRecords}`,
    ...clients.findings.map(({ kind, text }) => kind !== verdictFinding && text),
    mirror && `mirror: ${mirror.text}`,
    run,
    ...(view.left ?? []).map((change) => `left: ${formatLeftChange(change)}`),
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
    clusterId: valueForDisplay(survey.clusterId, null),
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
    incidents: incidents.map(({ recovery, ...rest }) => ({ ...rest, next: addSelection(rest.next, view.selection) })),
    notSeen,
    notChecked: listNotChecked(survey),
    nodes: listIdentifiedNodes(survey),
    left: view.left ?? [],
    unfinishedRestore: findUnfinishedRestore(survey),
    storedData: diagnosis.storedData ?? null,
    lostRecords: diagnosis.lostRecords ?? null,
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
 * The timeout for reading the cluster's lock. It is short, so that a platform that does not answer causes no further
 * delay.
 */
const LOCK_TIMEOUT_MS: Millis = seconds(1)
/** kdr spends this time only if a run has left a change that the survey does not show. */
const LEFT_CHANGES_TIMEOUT_MS: Millis = seconds(3)

/**
 * Reads the state of the mirror between this cluster and its standby or primary. Returns a function that judges the
 * mirror once the survey is done, or null if the cluster has no such partner.
 */
const startMirrorDiagnosis = async (world: World, invocation: Invocation, signal: AbortSignal) => {
  const pair = await findPairOfCluster(invocation, world.name)
  if (pair === null) return null
  const { diagnoseMirror, findLastBackupTime, glanceAtPairOf, isClusterDown } = await import(
    '../../../operations/diagnose/mirror.ts'
  )
  const { clock } = world.ports
  const glance = (await glanceAtPairOf(invocation, world.name, clock, signal)) ?? 'the pair is gone'
  return async (survey: Survey, diagnosis: Diagnosis) => {
    const backedUpAt = isClusterDown(diagnosis, survey)
      ? await findLastBackupTime(invocation, survey, clock, signal)
      : null
    return diagnoseMirror(
      pair,
      glance,
      { cluster: world.name, diagnosis, survey },
      backedUpAt,
      world.settings.objectives,
    )
  }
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
  const diagnosing = surveying.then((takenSurvey) => diagnoseWithStore(invocation, world, takenSurvey, signal))
  const [survey, clientView, ofServers, history, { findOpenRun, adviseWithRun }, { findLeftChanges }, judgeMirror] =
    await Promise.all([
      surveying,
      observeClients(world, surveying, diagnosing, previous, signal),
      diagnosing,
      readingHistory,
      import('../../../operations/diagnose/open-run.ts'),
      import('../../../operations/diagnose/left-changes.ts'),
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
  const { withAbandonedRestore } = await import('../../../operations/waiting-restore.ts')
  const withUnreadRuns = {
    ...withAbandonedRestore(ofServers, history.store, survey),
    notSeen: [...ofServers.notSeen, ...unreadRuns],
  }
  const hasPlatform = world.settings.platform.kind !== 'none'
  // Without a platform, kdr cannot start or stop nodes, so the advice becomes a recovery by hand.
  const diagnosis = hasPlatform
    ? withUnreadRuns
    : (await import('../../wiring/no-platform.ts')).withManualRecovery(withUnreadRuns)

  const run = findOpenRun(history.store, lock, survey, clock.now(), diagnosis.unfinishedRestore !== undefined)
  const naming = { cluster: world.name, hasPlatform, selection: invocation.terminal.selection }
  const [mirror = null, left, trimmed] = await Promise.all([
    judgeMirror?.(survey, diagnosis),
    findLeftChanges(invocation, world, {
      store: history.store,
      survey,
      fresh: DIAGNOSIS_ASPECTS,
      timeout: world.timeout ?? LEFT_CHANGES_TIMEOUT_MS,
      signal,
      workingRun: run?.state === 'running' ? run.id : undefined,
    }),
    isKafkaFailing(diagnosis)
      ? EMPTY_CLIENT_REPORT
      : reportTrimmedReplicas({ ...world.ports, readTimeout: world.surveyTimeout }, survey),
  ])
  const report = judgeClients(survey, diagnosis, clientView, { commands: world.ports.platform.commands, hasPlatform })
  const clients = {
    findings: [...trimmed.findings, ...report.findings],
    notSeen: [...report.notSeen, ...trimmed.notSeen],
  }
  const runAdvice = run && adviseWithRun(diagnosis, run, clock.now())
  const view = buildDiagnosisView(naming, survey, diagnosis, runAdvice, mirror, clients)
  return { ...view, left: spellCommands(left, naming.selection), clientView, runs: history.store, unreadRuns }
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

export const getDiagnosisExit = ({ diagnosis: { verdict }, clients }: DiagnosisView, isCheck = false): ExitName => {
  if (verdict === 'unknown') return 'unknown'
  return isCheck && (verdict !== 'healthy' || clients.findings.some(needsRepair)) ? 'failed' : 'ok'
}

const diagnose = async (
  invocation: InvocationOf<typeof spec>,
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
      exit: (view) => getDiagnosisExit(view, invocation.options.check),
    })

  const view = await poll(interruption.signal)
  if (terminal.format === 'text') printLines(terminal, screen(view, await loadTextStyle(terminal)))
  else terminal.json(toDiagnosisJson(view))
  return getDiagnosisExit(view, invocation.options.check)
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
