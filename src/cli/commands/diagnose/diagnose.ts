// kdr diagnose: takes a survey, and says what is broken, which command repairs it and what not to do, as text or as
// JSON (docs/reference/json.md). Repeats with --watch.

import { compact, pick } from '../../../collections.ts'
import type { ExitName } from '../../../errors.ts'
import { groupBrokersByVersion } from '../../../judgement/brokers/versions.ts'
import { listNodeCauses } from '../../../judgement/diagnosis/causes.ts'
import { needsRepair } from '../../../judgement/diagnosis/client-findings.ts'
import { listNotChecked } from '../../../judgement/diagnosis/diagnose.ts'
import { isNotice } from '../../../judgement/diagnosis/notices.ts'
import { findUnfinishedRestore } from '../../../judgement/diagnosis/unfinished-restore.ts'
import { UNREAD_STORE_WARNING } from '../../../judgement/store-evidence.ts'
import type { ClientView } from '../../../model/client-view.ts'
import { addSelection } from '../../../model/kdr-command.ts'
import { valueForDisplay } from '../../../model/known.ts'
import { formatLeftChange } from '../../../model/left-changes.ts'
import { diagnoseAndAdvise } from '../../../operations/diagnose/advise.ts'
import { buildDiagnosisView, type DiagnosisView } from '../../../operations/diagnose/view.ts'
import type { DiagnosisPorts } from '../../../operations/ports.ts'
import type { World } from '../../../operations/world.ts'
import { formatInstant, type Millis, seconds } from '../../../units.ts'
import { CLUSTER_FLAGS, DEPLOYMENT_FLAG, parseIntervalFlag, STORE_FLAG, STREAMING_FORMATS } from '../../flags.ts'
import { defineCommand, type Invocation, type InvocationOf } from '../../invocation.ts'
import { loadTextStyle, printLines, type TextStyle } from '../../output/text.ts'
import { getWatchInterval, watchUntilQuit } from '../../output/watch.ts'
import { openDiagnosisPorts } from '../../run/diagnosis-ports.ts'
import { endIncident, noteIfClosed } from '../../run/incident.ts'
import { watchRunHistory } from '../../run/team-history.ts'
import { withWorld } from '../../wiring/world.ts'
import { listDetachedVolumes } from './detached-volumes.ts'
import { listIdentifiedNodes } from './nodes.ts'
import { formatDiagnosis, formatVerdict } from './screen.ts'

export const spec = defineCommand({
  flags: {
    '--check':
      'exit with 1 if something is broken, and with 7 if the backup store was not compared; the verdict unknown always exits with 7',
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
  diagnosis: { verdict, brokers, incidents, storedData, lostRecords, deletions },
  clients,
  openRun,
  mirror,
  left = [],
}: DiagnosisView): string =>
  JSON.stringify([
    verdict,
    brokers,
    incidents.map((incident) => [incident.layer, incident.verdict, incident.brokers]),
    [...clients.findings, ...clients.noticed].map(({ kind, names }) => [kind, names]),
    storedData,
    lostRecords,
    deletions?.topics.map(({ name }) => name),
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
    diagnosis.deletions?.text &&
      compact([`deleted: ${diagnosis.deletions.text}`, diagnosis.deletions.command]).join(' '),
    ...clients.findings.map((each) => each.kind !== verdictFinding && !isNotice(each) && each.text),
    ...clients.noticed.map(({ text }) => `noticed: ${text}`),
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
    where: diagnosis.where ?? null,
    verdict,
    brokers,
    because,
    causes: listNodeCauses(survey),
    versions: groupBrokersByVersion(survey),
    impact,
    clients: clients.findings,
    noticed: clients.noticed,
    evidence,
    compound,
    incidents: incidents.map(({ recovery, ...rest }) => ({ ...rest, next: addSelection(rest.next, view.selection) })),
    notSeen,
    notChecked: listNotChecked(survey, diagnosis),
    nodes: listIdentifiedNodes(survey),
    left: view.left ?? [],
    unfinishedRestore: findUnfinishedRestore(survey),
    storedData: diagnosis.storedData ?? null,
    lostRecords: diagnosis.lostRecords ?? null,
    deletedTopics: diagnosis.deletions?.topics ?? [],
    fullDisks: diagnosis.fullDisks ?? null,
    volumeDeletion: diagnosis.volumeDeletion ?? null,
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
 * kdr answers within 10 s, even if servers hang, unless it watches a slow broker. The survey gets the time that is left after kdr's own start, which is
 * slow on a busy machine. A platform that is reached through tunnels keeps its longer time.
 */
const RESPONSE_BUDGET_MS: Millis = seconds(9)
const MAX_SURVEY_TIMEOUT_MS: Millis = seconds(8)
const MIN_SURVEY_TIMEOUT_MS: Millis = seconds(5)
const computeSurveyTimeout = (usual: Millis): Millis =>
  usual > MAX_SURVEY_TIMEOUT_MS
    ? usual
    : Math.max(MIN_SURVEY_TIMEOUT_MS, Math.min(MAX_SURVEY_TIMEOUT_MS, RESPONSE_BUDGET_MS - performance.now()))
const DIAGNOSE_WATCH_INTERVAL_MS: Millis = seconds(5)

/**
 * Records that an incident is over, if the cluster is healthy and no recovery is running. Returns its loss, or null if
 * it had none.
 */
export const endDiagnosedIncident = async (
  invocation: Invocation,
  { runs, survey, serverDiagnosis, openRun }: DiagnosisView,
) =>
  runs === undefined || openRun?.state === 'running' ? null : endIncident(invocation, runs, survey, serverDiagnosis)

export const getDiagnosisExit = (
  { diagnosis: { verdict, lostRecords, isUncompared }, clients }: DiagnosisView,
  isCheck = false,
): ExitName => {
  if (verdict === 'unknown') return 'unknown'
  const isBroken = verdict !== 'healthy' || lostRecords !== undefined || clients.findings.some(needsRepair)
  if (isCheck && isBroken) return 'failed'
  return isCheck && isUncompared ? 'unknown' : 'ok'
}

const showDiagnosis = async (
  invocation: InvocationOf<typeof spec>,
  world: World,
  ports: DiagnosisPorts,
  interval: Millis | null,
): Promise<ExitName> => {
  const { terminal, interruption } = invocation
  const screen = (view: DiagnosisView, style: TextStyle) => formatDiagnosis(view, style, terminal)
  let previous: ClientView | undefined

  const poll = async (signal: AbortSignal): Promise<DiagnosisView> => {
    const request = { world, signal, previous, selection: terminal.selection }
    const onWait = (reason: string) => previous === undefined && !terminal.quiet && terminal.err(`kdr is ${reason}.`)
    const diagnosed = await diagnoseAndAdvise({ ...request, onWait }, ports)
    previous = diagnosed.clientView
    await endDiagnosedIncident(invocation, diagnosed)
    const { runs, openRun, survey } = diagnosed
    if (runs === undefined || openRun?.state !== 'stopped' || openRun.hasDeletedSet) return diagnosed
    // The end of the incident may have closed that run, and its advice is then out of date.
    const isClosed = noteIfClosed(invocation, runs, openRun.id)
    return isClosed ? diagnoseAndAdvise({ ...request, survey }, ports) : diagnosed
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
  const interval = getWatchInterval(invocation, DIAGNOSE_WATCH_INTERVAL_MS)
  const runs = await watchRunHistory(invocation, { quick: true })
  const ports = openDiagnosisPorts(invocation, runs)
  return withWorld(
    invocation,
    'read',
    (world) => showDiagnosis(invocation, world, ports, interval),
    computeSurveyTimeout,
  ).finally(runs.close)
}
