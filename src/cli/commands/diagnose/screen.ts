// Formats the text of `kdr diagnose` so that it fits on one screen. It begins with a summary, called the story: the
// cluster, the verdict, the impact on clients, and other failures. It ends with `Next:`, the command to run. Long texts
// are cut to fit. With -v nothing is cut, and the evidence follows the story.

import { compact, sumBy } from '../../../collections.ts'
import { nameFailureKind } from '../../../judgement/brokers/failure-rules.ts'
import { listNotChecked } from '../../../judgement/diagnosis/diagnose.ts'
import { isNotice } from '../../../judgement/diagnosis/notices.ts'
import { formatWhereabouts } from '../../../judgement/diagnosis/whereabouts.ts'
import { describeLargestTopics, MAKE_ROOM_ADVICE } from '../../../judgement/full-disks.ts'
import { usesKraft } from '../../../judgement/quorum/identity.ts'
import { adviseOnUnreadStore, UNREAD_STORE_WARNING } from '../../../judgement/store-evidence.ts'
import { findDoubtfulRoles } from '../../../judgement/unknown-roles.ts'
import { advise, isCommandPart, kdr, type Message } from '../../../model/advice.ts'
import { hasFacts } from '../../../model/facts.ts'
import { spellCommand } from '../../../model/kdr-command.ts'
import { type Diagnosis, type Incident, nameVerdict, type Survey } from '../../../model/survey.ts'
import { nameDeletion } from '../../../model/volume-deletion.ts'
import type { DiagnosisView } from '../../../operations/diagnose/view.ts'
import { formatDuration } from '../../../units.ts'
import { formatLeftChanges } from '../../output/left-changes.ts'
import {
  clipLongWord,
  countScreenRows,
  fitTexts,
  joinWithLimit,
  measureColumns,
  type TextStyle,
  wrapText,
} from '../../output/text.ts'
import { layOutClientFindings, layOutNotices } from './clients.ts'
import { formatDetachedVolumes } from './detached-volumes.ts'
import { describeIdentifiedNodes } from './nodes.ts'

/** The rows for the diagnosis. A terminal of 24 rows needs the other two for the prompt and the header of --watch. */
const SCREEN_ROWS = 22
const MAX_WARNINGS = 3
/** The rows that each entry of the story keeps, however many findings about clients there are. */
const STORY_ROWS_BESIDE_CLIENTS = 3
/** The rows that the story gives up for notices if kdr has no recovery. Otherwise it gives up one. */
const RESERVED_NOTICE_ROWS = 4
const MAX_BROKER_IDS = 8
const LABEL_COLUMNS = 9

/** A label and its text. An empty label continues the entry before. */
type ScreenEntry = readonly [label: string, text: string]

const labelLines = (label: string, lines: readonly string[]): readonly string[] =>
  lines.map((line, at) => `${(at === 0 ? label : '').padEnd(LABEL_COLUMNS - 1)} ${line}`)

const formatBrokers = (ids: readonly number[]): string =>
  `${ids.length === 1 ? 'broker' : 'brokers'} ${joinWithLimit(ids.map(String), MAX_BROKER_IDS)}`

export const formatVerdict = ({ verdict, brokers }: Pick<Diagnosis, 'verdict' | 'brokers'>, survey: Survey): string =>
  `${nameVerdict(verdict, survey)}${brokers.length === 0 ? '' : `, ${formatBrokers(brokers)}`}`

/** Names the cluster with its platform and id. The id is left out if the name leaves no room for it. */
const formatClusterLabel = ({ cluster, hasPlatform, survey }: DiagnosisView, width: number): string => {
  const { clusterId, target } = survey
  const platform = hasPlatform ? target.platform : null
  const format = (...facts: readonly (string | null)[]): string =>
    facts.some(Boolean) ? `${cluster} (${compact(facts).join(', ')})` : cluster
  const withId = format(platform, clusterId.known ? `cluster id ${clusterId.value}` : null)
  return measureColumns(withId) <= width ? withId : format(platform)
}

/** Formats the impact on clients. If it is unknown, it does not repeat a reason that the verdict already gives. */
const formatImpact = ({ survey: { partitions }, diagnosis, impact }: DiagnosisView): string =>
  impact.level === 'unknown' && !partitions.known && diagnosis.because.includes(partitions.why)
    ? 'not known'
    : impact.text

const nameAffectedPart = ({ layer, brokers }: Incident, survey: Survey): string =>
  ({
    quorum: usesKraft(survey) ? 'the controllers' : 'ZooKeeper',
    brokers: brokers.length === 0 ? 'the brokers' : formatBrokers(brokers),
    'schema-registry': 'the schema registry',
    connect: 'Connect',
    applications: 'applications',
  })[layer]

/**
 * Lists the failures other than the main one. They get no commands, because the first recovery names the next one when
 * it ends. A failure that only follows from another is listed just by name.
 */
const listOtherFailures = ({ diagnosis, survey }: DiagnosisView): readonly ScreenEntry[] => {
  const others = diagnosis.incidents.filter(({ layer }) => layer !== diagnosis.mainLayer)
  const affected = others.flatMap((each) => (each.consequenceOf === null ? [] : nameAffectedPart(each, survey)))
  // The failure that the next command repairs is labelled `First:`.
  const repairedFirst = diagnosis.recovery && diagnosis.incidents.find(({ recovery }) => recovery !== null)
  const separate = others.filter(({ consequenceOf }) => consequenceOf === null)
  return compact<ScreenEntry>([
    affected.length > 0 && ['', `also affected: ${affected.join('; ')}`],
    ...separate.map(
      (each): ScreenEntry => [
        each === repairedFirst ? 'First:' : 'Also:',
        `${nameVerdict(each.verdict, survey)}: ${each.because}`,
      ],
    ),
  ])
}

const listFullDiskEntries = ({ fullDisks }: Diagnosis): readonly ScreenEntry[] =>
  fullDisks === undefined
    ? []
    : compact<ScreenEntry>([
        ['Disks:', describeLargestTopics(fullDisks)],
        !fullDisks.isClearable && ['', `if kdr cannot make room: ${MAKE_ROOM_ADVICE}`],
      ])

const getFirstClause = (text: string): string => text.split(': ')[0] ?? text

/** Summarises in one line what kdr has not seen or checked on a healthy cluster. Returns null if there is nothing. */
const summarizeCaveats = ({ diagnosis, survey, unreadRuns = [] }: DiagnosisView): ScreenEntry | null => {
  const notSeen = diagnosis.notSeen.filter((text) => !unreadRuns.includes(text))
  const [firstUnseen, ...more] = notSeen
  const unchecked = listNotChecked(survey).map(getFirstClause).join(', ')
  if (firstUnseen === undefined) return unchecked === '' ? null : ['', `not checked: ${unchecked}`]
  if (diagnosis.storedData === 'unread') return ['Unknown:', [firstUnseen, ...more.map(getFirstClause)].join('; ')]
  // A single caveat gets its whole first sentence. Of several, there is room only for their first clauses.
  const caveats =
    more.length === 0 && unchecked === '' ? firstUnseen.split('. ').slice(0, 1) : notSeen.map(getFirstClause)
  return ['Unknown:', compact([...caveats, unchecked !== '' && `not checked: ${unchecked}`]).join('; ')]
}

/** Lists the entries of the story, which is the summary at the top of the screen. */
const listStoryEntries = (view: DiagnosisView, width: number, verbose: boolean): readonly ScreenEntry[] => {
  const { diagnosis, survey, run, mirror, unreadRuns = [] } = view
  // On a healthy cluster of a pair, the line about the mirror takes the place of the impact.
  const isMirrorImpact = mirror !== null && diagnosis.verdict === 'healthy' && !verbose
  // If the impact is a finding about clients, leave it out here, because those findings get their own lines.
  const isFindingImpact = view.impact.isClientFinding === true
  // Partitions with all their replicas are no good news if their data may be gone.
  const hasImpact = !isMirrorImpact && !isFindingImpact && diagnosis.isStoreVerdict !== true
  const caveats = view.serverDiagnosis.verdict === 'healthy' && !verbose ? summarizeCaveats(view) : null

  return compact<ScreenEntry>([
    diagnosis.volumeDeletion !== undefined && ['Warning:', nameDeletion(diagnosis.volumeDeletion)],
    diagnosis.storedData === 'unread' && ['Warning:', UNREAD_STORE_WARNING],
    ['Cluster:', formatClusterLabel(view, verbose ? Number.POSITIVE_INFINITY : width)],
    diagnosis.where !== undefined && ['Where:', formatWhereabouts(diagnosis.where)],
    ['Verdict:', formatVerdict(diagnosis, survey)],
    ['', diagnosis.because],
    caveats ?? (hasImpact && ['Impact:', formatImpact(view)]),
    diagnosis.lostRecords !== undefined && ['Lost:', diagnosis.lostRecords],
    ...listFullDiskEntries(diagnosis),
    ...listOtherFailures(view),
    mirror !== null && ['Mirror:', mirror.text],
    run !== null && ['Run:', run],
    // Say if the runs of colleagues could not be read. With -v, this is listed with the evidence instead.
    !verbose && unreadRuns.length > 0 && ['Unknown:', unreadRuns.join('; ')],
  ])
}

const listWarningEntries = ({ doNot }: DiagnosisView, limit?: number): readonly ScreenEntry[] =>
  doNot.slice(0, limit).map((text) => ['Do not:', text.replace(/^do not /, '')])

/** Formats the details for -v: the clues for and against the verdict, what kdr could not see, and the nodes. */
const formatEvidence = ({ diagnosis, survey, selection }: DiagnosisView, columns: number): readonly string[] => {
  const { verdict, evidence, notSeen, incidents, recovery, instead } = diagnosis
  const listClues = (side: 'for' | 'against'): readonly string[] =>
    evidence
      .filter((item) => side in item)
      .map((item) => {
        const about = 'for' in item ? item.for : item.against
        return `${about === verdict ? '' : `${nameFailureKind(nameVerdict(about, survey))}: `}${item.what} [${item.source}]`
      })

  // Say why the cluster id is unknown only if no other text has given that reason.
  const givenReasons = [diagnosis.because, ...notSeen].join()
  const { clusterId } = survey
  const noId = !clusterId.known && !givenReasons.includes(clusterId.why) && `the cluster id: ${clusterId.why}`
  const lists: readonly (readonly [head: string, items: readonly string[]])[] = [
    ['For:', listClues('for')],
    ['Against:', listClues('against')],
    ['Consequences:', incidents.flatMap(({ consequenceOf, because }) => (consequenceOf === null ? [] : because))],
    ['Unknown:', compact([...notSeen.filter((text) => text !== diagnosis.because), noId])],
    ['Not checked:', listNotChecked(survey, diagnosis)],
    ['Nodes:', describeIdentifiedNodes(survey)],
    ['Without kdr:', compact([recovery && instead])],
  ]
  return lists.flatMap(([head, items]) =>
    items.length === 0
      ? []
      : [head, ...items.flatMap((text) => wrapText(text, { columns, selection }, '  - ', '    '))],
  )
}

/**
 * Lists the ways to restore service, each with its time and loss: the recoveries, and a failover to the standby. The
 * failover appears only here and never as `Next:`, because it loses records.
 */
const formatChoices = ({ mirror, selection }: DiagnosisView, style: TextStyle, width: number): readonly string[] =>
  (mirror?.choices ?? []).flatMap(({ scenario, command, rto, loss }, at) => {
    const what = scenario ?? `failover to ${mirror?.target}`
    const lines = wrapText(`${what}: target ${formatDuration(rto)}; ${loss}`, width, '', '  ')
    const commandLines = scenario === null ? [`  ${style.bold(spellCommand({ words: command }, selection))}`] : []
    return labelLines(at === 0 ? 'Choice:' : 'Or:', [...lines, ...commandLines])
  })

/** More names would push the diagnosis off the screen. */
const MAX_DELETED_TOPICS = 20

/** Names the deleted topics in the command that brings them back. A command is never cut, so that it can be copied. */
const formatDeletedTopics = ({ diagnosis: { deletions } }: DiagnosisView, width: number, verbose: boolean) => {
  if (deletions?.text == null) return []
  const { topics, text, command } = deletions
  const isLong = !verbose && command !== null && topics.length > MAX_DELETED_TOPICS
  return labelLines(
    'Deleted:',
    compact([...wrapText(text, width), isLong ? '-v prints the command that brings them back' : command]),
  )
}

/** Returns the last line for a cluster whose servers need no repair. */
const describeNextForClients = ({ diagnosis, clients, survey, isVerified }: DiagnosisView): Message => {
  if (diagnosis.instead !== null) return advise`do the above, then run ${kdr('diagnose')}`
  if (diagnosis.storedData === 'unread') return adviseOnUnreadStore()
  const labels = compact([
    diagnosis.deletions?.hasReaders && 'Deleted',
    clients.findings.length + clients.noticed.length > 0 && (clients.findings.every(isNotice) ? 'Noticed' : 'Clients'),
  ])
  const state = labels.length > 0 ? `see ${labels.join(' and ')} above` : 'nothing to repair'
  if (survey.writeTest === undefined && !isVerified)
    return advise`${state}. No write was tested; to test: ${kdr('recover')}`
  return advise`${state}. To check the applications: ${kdr('verify', 'application')}`
}

/** Formats the advice in at most `rows` rows. If it needs several, it stands above `Next:`, which comes last. */
const formatEnding = (view: DiagnosisView, style: TextStyle, width: number, rows: number): readonly string[] => {
  const { command, instead, advice, repairLoss, selection } = view
  const layout = { columns: width, selection }
  if (command !== null) return labelLines('Next:', [style.bold(command)])
  if (instead === null || advice === null) return labelLines('Next:', wrapText(describeNextForClients(view), layout))
  const fitRepair = (room: number) => fitTexts([instead], room, layout, style.busy).flat()
  // The advice has a kdr command to run. That becomes `Next:`, with the rest as a note above it.
  if (advice.command !== null) {
    const note = advice.text.every(isCommandPart) ? [] : fitRepair(rows - 1)
    return [...labelLines('Note:', note), ...labelLines('Next:', [style.bold(spellCommand(advice.command, selection))])]
  }

  // Otherwise the repair is done by hand. If it costs records, `Next:` names them, because the repair may be cut.
  const decision =
    repairLoss === undefined ? [] : wrapText(`decide whether you can give up ${repairLoss}. Only if so,`, width)
  const next = [...decision, ...wrapText(advise`do the above, then run ${kdr('diagnose')}`, layout)]
  const repair = fitRepair(rows - next.length)
  if (repair.length === 1 && repairLoss === undefined) return labelLines('Next:', repair)
  return [...labelLines('By hand:', repair), ...labelLines('Next:', next)]
}

/**
 * Names the nodes whose roles (such as broker or controller) kdr is not sure of. It returns nothing for the verdict
 * `unknown`, whose advice already names them.
 */
const formatUnknownRoles = ({ survey, diagnosis }: DiagnosisView, width: number): readonly string[] => {
  const roles = diagnosis.verdict === 'unknown' || !hasFacts(survey, 'members') ? null : findDoubtfulRoles(survey)
  return roles === null
    ? []
    : labelLines('Roles:', [...wrapText(`${roles.why}; ${roles.advice}:`, width), ...roles.lines])
}

const getVerdictColour = (verdict: Diagnosis['verdict'], style: TextStyle) => {
  if (verdict === 'healthy') return style.green
  return verdict === 'unknown' ? style.yellow : style.red
}

/** Returns the lines of the whole screen. */
export const formatDiagnosis = (
  view: DiagnosisView,
  style: TextStyle,
  { columns, verbose }: { readonly columns: number; readonly verbose: boolean },
): readonly string[] => {
  const width = columns - LABEL_COLUMNS
  const layout = { columns: width, selection: view.selection }
  const entries = listStoryEntries(view, width, verbose)
  const { verdict } = view.diagnosis
  const leftChanges = formatLeftChanges(view.left ?? [], width, view.command, !verbose).flatMap((lines) =>
    labelLines('Left:', lines),
  )

  // These lines can have any length, so the story is not cut to make room for them.
  const volumes = formatDetachedVolumes(view.survey, width).flatMap((lines) => labelLines('Volume:', lines))
  const extraLines = [
    ...formatDeletedTopics(view, width, verbose),
    ...leftChanges,
    ...formatUnknownRoles(view, width),
    ...formatChoices(view, style, width),
    ...labelLines('By hand:', compact([view.diagnosis.volumeDeletion?.command])),
  ]
  const format = ([label]: ScreenEntry, lines: readonly string[]): readonly string[] =>
    labelLines(label, label === 'Verdict:' ? lines.map(getVerdictColour(verdict, style)) : lines)

  const formatClients = (rows: number): readonly string[] => {
    const countRows = (line: string) => countScreenRows(' '.repeat(LABEL_COLUMNS) + line, columns)
    const room = { ...layout, rows, countRows, verdictFinding: view.verdictFinding }
    const findings = view.clients.findings.filter((each) => !isNotice(each))
    return layOutClientFindings(findings, room, style).flatMap((block) => labelLines(...block))
  }
  const formatNotices = (rows: number): readonly string[] =>
    layOutNotices(view.clients.noticed, { ...layout, rows }, style).flatMap((block) => labelLines(...block))

  if (verbose) {
    const formatWhole = (entry: ScreenEntry) => format(entry, wrapText(entry[1], layout))
    const warnings = listWarningEntries(view).flatMap(formatWhole)
    const clients = [...formatNotices(Number.POSITIVE_INFINITY), ...formatClients(Number.POSITIVE_INFINITY)]
    const ending = [...clients, ...extraLines, ...formatEnding(view, style, width, Number.POSITIVE_INFINITY)]
    return [...entries.flatMap(formatWhole), ...formatEvidence(view, columns), ...warnings, ...volumes, ...ending]
  }

  // Share out the rows. The advice comes first, but leaves one row for each entry of the story. The findings about
  // clients come next, and leave up to `STORY_ROWS_BESIDE_CLIENTS` rows for each entry. The story gets the rest,
  // but for a few rows of notices, which also take what it leaves.
  const storyEntries = [...entries, ...listWarningEntries(view, MAX_WARNINGS)]
  const countAllRows = (lines: readonly string[]) => sumBy(lines, (line) => countScreenRows(line, columns))
  const advice = [
    ...extraLines,
    ...formatEnding(view, style, width, SCREEN_ROWS - storyEntries.length - extraLines.length),
  ]
  const storyRows = sumBy(storyEntries, ([, text]) =>
    Math.min(wrapText(text, layout).length, STORY_ROWS_BESIDE_CLIENTS),
  )
  const ending = [...formatClients(SCREEN_ROWS - storyRows - countAllRows(advice)), ...advice]

  // If the cluster is healthy and there is nothing else to tell, each entry gets only one row.
  const unseen = [...(view.unreadRuns ?? []), ...view.clients.notSeen]
  const isQuiet =
    verdict === 'healthy' &&
    view.run === null &&
    unseen.length === 0 &&
    view.diagnosis.storedData === undefined &&
    view.diagnosis.lostRecords === undefined
  const rowsLeft = SCREEN_ROWS - countAllRows(ending)
  const reservedRows = formatNotices(view.command === null ? RESERVED_NOTICE_ROWS : 1).length
  const rows = isQuiet ? storyEntries.length : rowsLeft - reservedRows
  const texts = storyEntries.map(([, text]) => text)
  const fitted = fitTexts(texts, rows, layout, style.busy)

  const clip = (line: string): string => clipLongWord(line, width, style.busy)
  const story = storyEntries.flatMap((entry, at) => format(entry, (fitted[at] ?? []).map(clip)))
  return [...story, ...formatNotices(rowsLeft - countAllRows(story)), ...volumes, ...ending]
}
