// kdr diagnose: surveys the cluster, and says what is broken, which command repairs it and what not to do, as text or
// as JSON (docs/json.md). Repeats with --watch.
import { type ExitName, errorMessage } from '../../errors.ts'
import { type ClientImpact, computeClientImpact, listNotChecked } from '../../judgement/diagnosis/diagnose.ts'
import { valueOr } from '../../model/known.ts'
import { DIAGNOSIS_ASPECTS, type Diagnosis, nameNextCommand, nameVerdict, type Survey } from '../../model/survey.ts'
import { raceAbort } from '../../ports/async.ts'
import { diagnoseCluster } from '../../scenarios/diagnose.ts'
import { formatInstant, type Millis, seconds } from '../../units.ts'
import { CLUSTER_FLAGS, parseIntervalFlag, STORE_FLAG, STREAMING_FORMATS } from '../flags.ts'
import { defineCommand, type Invocation, type InvocationOf } from '../invocation.ts'
import { loadTextStyle, printLines, type TextStyle, wrapText } from '../output/text.ts'
import { getWatchInterval, watchUntilQuit } from '../output/watch.ts'
import { findBackupStore, withStore } from '../wiring/backup-store.ts'
import { addClusterArgs, formatKdrCommand } from '../wiring/cluster-names.ts'
import { withWorld } from '../wiring/world.ts'
import type { World } from '../wiring/world-type.ts'

export const spec = defineCommand({
  flags: {
    '--watch [seconds]': {
      help: 'repeat (default: every 5 s); without a terminal, print a line per change',
      parse: parseIntervalFlag,
    },
    ...STORE_FLAG,
    ...CLUSTER_FLAGS,
  },
  examples: [
    'kdr diagnose',
    'kdr diagnose --cluster prod --output json',
    'kdr diagnose --namespace kafka',
    'kdr diagnose --bootstrap kafka-1:9092',
    'kdr diagnose --watch',
    'kdr diagnose --watch 30 --output ndjson >> incident.ndjson',
  ],
  formats: STREAMING_FORMATS,
})

interface DiagnosisView {
  readonly cluster: string
  /** The value of --config, if the operator gave one: kdr adds it to every command that it prints. */
  readonly config: string | undefined
  /** The same for --store. */
  readonly store?: string | undefined
  /** The flags that name a cluster without a configuration: kdr prints them instead of `--cluster`. */
  readonly flags?: readonly string[] | undefined
  readonly survey: Survey
  readonly diagnosis: Diagnosis
  readonly impact: ClientImpact
}

const formatNextCommand = (next: readonly string[], view: DiagnosisView): string =>
  formatKdrCommand(addClusterArgs(nameNextCommand(next, view.survey), view))

/** The reason stands once on the screen: in the verdict, or else in the impact. */
const formatClusterLabel = ({ cluster, survey: { target, clusterId }, diagnosis, impact }: DiagnosisView): string => {
  if (clusterId.known) return `${cluster} (${target.platform}, cluster id ${clusterId.value})`
  const isRepeated = [diagnosis.because, impact.text].some((text) => text.includes(clusterId.why))
  return `${cluster} (${target.platform}, cluster id unknown${isRepeated ? '' : `: ${clusterId.why}`})`
}

const formatImpact = ({ survey: { partitions }, diagnosis, impact }: DiagnosisView): string =>
  impact.level === 'unknown' && !partitions.known && diagnosis.because.includes(partitions.why)
    ? 'not known'
    : impact.text

const formatVerdict = ({ verdict, brokers }: Pick<Diagnosis, 'verdict' | 'brokers'>, view: DiagnosisView): string =>
  `${nameVerdict(verdict, view.survey)}${brokers.length === 0 ? '' : `, broker ${brokers.join(', ')}`}`

const formatEvidenceList = (view: DiagnosisView, side: 'for' | 'against', columns: number): readonly string[] => {
  const { diagnosis } = view
  const items = diagnosis.evidence
    .filter((item) => side in item)
    .map((item) => {
      const verdict = Object.values(item)[0] as string
      return `${verdict === diagnosis.verdict ? '' : `${nameVerdict(verdict, view.survey)}: `}${item.what} [${item.source}]`
    })
  return formatBulletList(side === 'for' ? 'For:' : 'Against:', items, columns)
}

/** Several incidents, ordered by what depends on what: a repair in another order would not last. */
const formatIncidents = (view: DiagnosisView, columns: number): readonly string[] => {
  const { incidents } = view.diagnosis
  if (incidents.length < 2) return []
  return [
    'Several things are broken. Repair them in this order:',
    ...incidents.flatMap((incident, at) => [
      ...wrapText(`${at + 1}. ${formatVerdict(incident, view)}: ${incident.because}`, columns, '  ', '     '),
      // Commands are never wrapped, so that they can be copied.
      ...(incident.next.length === 0 ? [] : [`     ${formatNextCommand(incident.next, view)}`]),
      ...(incident.instead === null ? [] : wrapText(incident.instead, columns, '     ')),
    ]),
  ]
}

const getVerdictColour = (verdict: Diagnosis['verdict'], style: TextStyle) => {
  if (verdict === 'healthy') return style.green
  return verdict === 'unknown' ? style.yellow : style.red
}

const formatHeader = (view: DiagnosisView, style: TextStyle, columns: number): readonly string[] => {
  const { diagnosis } = view
  const rows = [
    `Cluster: ${formatClusterLabel(view)}`,
    `Verdict: ${getVerdictColour(diagnosis.verdict, style)(formatVerdict(diagnosis, view))}`,
  ]
  return [
    ...rows.flatMap((line) => wrapText(line, columns, '', '         ')),
    ...wrapText(diagnosis.because, columns, '         '),
    ...(diagnosis.verdict === 'healthy' ? [] : wrapText(`Impact:  ${formatImpact(view)}`, columns, '', '         ')),
    ...formatIncidents(view, columns),
  ]
}

const formatBulletList = (head: string, items: readonly string[], columns: number): readonly string[] =>
  items.length === 0 ? [] : [head, ...items.flatMap((text) => wrapText(text, columns, '  - ', '    '))]

const formatNextStep = (view: DiagnosisView, style: TextStyle, columns: number): readonly string[] => {
  const { next, instead } = view.diagnosis
  if (next.length > 0) return [`Next:    ${style.bold(formatNextCommand(next, view))}`]
  return instead === null ? [] : wrapText(`Next:    ${instead}`, columns, '', '         ')
}

/**
 * The next command comes first: a terminal may be too short for all the evidence. `verbose` adds the evidence against
 * every other verdict.
 */
const formatDiagnosis = (
  view: DiagnosisView,
  style: TextStyle,
  columns: number,
  verbose: boolean,
): readonly string[] => {
  const { verdict, notSeen, doNot } = view.diagnosis
  const warnings = doNot.map((text) => text.replace(/^do not /, ''))
  return [
    ...formatHeader(view, style, columns),
    ...formatNextStep(view, style, columns),
    ...formatBulletList('Do not:', warnings, columns),
    ...formatEvidenceList(view, 'for', columns),
    ...formatBulletList('Unknown:', verdict === 'unknown' ? [] : notSeen, columns),
    ...formatBulletList('Not checked:', listNotChecked(view.survey), columns),
    ...(verbose ? formatEvidenceList(view, 'against', columns) : []),
  ]
}

/** A text that changes only with the verdict, so that --watch prints only changes. */
const computeDiagnosisKey = ({ diagnosis: { verdict, brokers, incidents } }: DiagnosisView): string =>
  JSON.stringify([verdict, brokers, incidents.map((incident) => [incident.layer, incident.verdict, incident.brokers])])

const formatDiagnosisLogLine = (view: DiagnosisView): string => {
  const { diagnosis, survey } = view
  const next = diagnosis.next.length === 0 ? '' : `; next: ${formatNextCommand(diagnosis.next, view)}`
  return `${formatInstant(survey.takenAt)} ${formatVerdict(diagnosis, view)}: ${diagnosis.because}${next}`
}

const toDiagnosisJson = (view: DiagnosisView): unknown => {
  const { cluster, survey, diagnosis, impact } = view
  const { verdict, brokers, because, evidence, compound, incidents, notSeen, doNot, next, instead } = diagnosis
  return {
    schema: 'kdr/diagnosis/1',
    takenAt: formatInstant(survey.takenAt),
    cluster,
    clusterId: valueOr(survey.clusterId, null),
    platform: survey.target.platform,
    verdict,
    brokers,
    because,
    impact,
    evidence,
    compound,
    incidents: incidents.map((incident) => ({ ...incident, next: addClusterArgs(incident.next, view) })),
    notSeen,
    notChecked: listNotChecked(survey),
    doNot,
    next: addClusterArgs(next, view),
    instead,
  }
}

/**
 * kdr answers within 10 s, even if servers hang. The survey gets the time that is left after kdr's own start, which is
 * slow on a busy machine.
 */
const RESPONSE_BUDGET_MS: Millis = seconds(9)
const MAX_SURVEY_TIMEOUT_MS: Millis = seconds(8)
const MIN_SURVEY_TIMEOUT_MS: Millis = seconds(5)
const computeSurveyTimeout = (): Millis =>
  Math.max(MIN_SURVEY_TIMEOUT_MS, Math.min(MAX_SURVEY_TIMEOUT_MS, RESPONSE_BUDGET_MS - performance.now()))
const WATCH_INTERVAL_MS: Millis = seconds(5)

const STORE_TIMEOUT_MS: Millis = seconds(3)

/**
 * A cluster that forgot everything looks like a new one, so `healthy` is compared with the configured store. A store
 * that cannot be read says nothing about the cluster.
 */
const diagnoseWithStore = async (
  world: World,
  invocation: Invocation,
  survey: Survey,
  signal: AbortSignal,
): Promise<Diagnosis> => {
  const diagnosis = diagnoseCluster(survey)
  if (diagnosis.verdict !== 'healthy') return diagnosis
  try {
    const chosen = findBackupStore(invocation)
    if (chosen === null) return diagnosis
    const { readEarlierTopics } = await import('../../backup/earlier-topics.ts')
    const timeout = world.ports.clock.deadline(STORE_TIMEOUT_MS, signal)
    const reading = withStore(chosen, (store) => readEarlierTopics(store, world.name, survey, timeout))
    return diagnoseCluster(survey, { earlier: await raceAbort(reading, timeout) })
  } catch (error) {
    signal.throwIfAborted()
    const open = `whether saved surveys know topics that the cluster lacks: ${errorMessage(error)}`
    return { ...diagnosis, notSeen: [...diagnosis.notSeen, open] }
  }
}

const diagnoseOnce = async (world: World, invocation: Invocation, signal: AbortSignal): Promise<DiagnosisView> => {
  const survey = await world.observe(DIAGNOSIS_ASPECTS, null, signal)
  const general = await diagnoseWithStore(world, invocation, survey, signal)
  const diagnosis =
    world.settings.platform.kind === 'none'
      ? (await import('../wiring/no-platform.ts')).withManualRecovery(general, world.flags)
      : general
  return {
    cluster: world.name,
    config: invocation.globals.config,
    store: invocation.options.store,
    flags: world.flags,
    survey,
    diagnosis,
    impact: computeClientImpact(survey, diagnosis),
  }
}

const getDiagnosisExit = ({ diagnosis: { verdict } }: DiagnosisView): ExitName =>
  verdict === 'unknown' ? 'unknown' : 'ok'

const diagnose = async (invocation: Invocation, world: World, interval: Millis | null): Promise<ExitName> => {
  const { terminal, interruption } = invocation
  const screen = (view: DiagnosisView, style: TextStyle) =>
    formatDiagnosis(view, style, terminal.columns, terminal.verbose)
  if (interval !== null)
    return watchUntilQuit(invocation, world.ports.clock, interval, {
      poll: (signal) => diagnoseOnce(world, invocation, signal),
      at: ({ survey }) => survey.takenAt,
      screen,
      line: formatDiagnosisLogLine,
      json: toDiagnosisJson,
      key: computeDiagnosisKey,
      exit: getDiagnosisExit,
    })
  const view = await diagnoseOnce(world, invocation, interruption.signal)
  if (terminal.format === 'text') printLines(terminal, screen(view, await loadTextStyle(terminal)))
  else terminal.json(toDiagnosisJson(view))
  return getDiagnosisExit(view)
}

export const run = async (invocation: InvocationOf<typeof spec>): Promise<ExitName> => {
  const interval = getWatchInterval(invocation, WATCH_INTERVAL_MS)
  return withWorld(invocation, 'read', (world) => diagnose(invocation, world, interval), computeSurveyTimeout)
}
