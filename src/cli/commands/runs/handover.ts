// kdr runs handover [run]: prints one screen for the next shift: what has happened, the current state, and what to do
// next. It is built from the journal of a run, a new diagnosis of the cluster, and the cluster's lock.

import { formatResumeWithLock } from '../../../backup/runs/sharing.ts'
import { unique } from '../../../collections.ts'
import { type ExitName, errorMessage } from '../../../errors.ts'
import { formatKdrCommand, kdr, spellCommands, trackCommands } from '../../../model/advice.ts'
import { formatLeftChange } from '../../../model/left-changes.ts'
import { isSameCluster } from '../../../model/node.ts'
import { isPairRunKind } from '../../../model/pair/pair.ts'
import { DIAGNOSIS_ASPECTS, nameNextCommand, nameVerdict, needsServerRepair } from '../../../model/survey.ts'
import { diagnose } from '../../../operations/diagnose/diagnose.ts'
import { surveyForDiagnosis } from '../../../operations/diagnose/evidence.ts'
import { findLeftChanges, listUncheckedChanges } from '../../../operations/diagnose/left-changes.ts'
import { needsRunningServers, withAbandonedRestore } from '../../../operations/waiting-restore.ts'
import type { World } from '../../../operations/world.ts'
import type { TeamLock } from '../../../ports/run-store.ts'
import { buildHandover, type Handover, type HandoverDiagnosis, type HandoverLock } from '../../../report/handover.ts'
import {
  chooseRunToHandOver,
  describeUnreadableRun,
  isResumable,
  listOtherJournals,
  listRunSummaries,
  type RunSummary,
} from '../../../report/history.ts'
import { formatIncidentTime, listJournalCommands } from '../../../report/journal-summary.ts'
import { formatStepPosition } from '../../../report/numbered-steps.ts'
import { SCENARIOS } from '../../../scenarios/index.ts'
import { formatInstant, seconds } from '../../../units.ts'
import { STORE_FLAG } from '../../flags.ts'
import { defineCommand, type Invocation } from '../../invocation.ts'
import { formatDurationSeconds, formatFollowUps } from '../../output/run-messages.ts'
import { type AdviceLayout, clipText, fitTexts, loadTextStyle, wrapText } from '../../output/text.ts'
import { openDiagnosisPorts } from '../../run/diagnosis-ports.ts'
import { adoptClusterOfRun, openRunHistory, type RunHistory, withClusterOfSummary } from '../../run/team-history.ts'
import { withClusterName } from '../../wiring/cluster-names.ts'
import { selectPair } from '../../wiring/pair.ts'
import { openLocalState, withWorld } from '../../wiring/world.ts'

export const spec = defineCommand({ flags: STORE_FLAG, examples: ['kdr runs handover', 'kdr runs handover d990a4'] })

/**
 * The timeout for reading the cluster. It is short, so that the handover still appears soon if the cluster does not
 * answer.
 */
const HANDOVER_SURVEY_TIMEOUT_MS = seconds(20)

interface HandoverClusterState {
  /** The current diagnosis. In both fields, a string is the reason why kdr could not read the value. */
  readonly now: HandoverDiagnosis | string
  readonly lock: HandoverLock | string | null
  readonly left: Handover['left']
}

const toHandoverLock = ({
  holder: { run, user, host, pid, since },
  alive,
}: Pick<TeamLock, 'holder' | 'alive'>): HandoverLock => ({ run, user, host, pid, since: formatInstant(since), alive })

const readLockState = async (
  history: RunHistory,
  world: World,
  target: Parameters<World['lock']['inspect']>[0],
): Promise<HandoverClusterState['lock']> => {
  try {
    const lockState = await history.inspectLock(world.lock, target)
    return lockState && toHandoverLock(lockState)
  } catch (error) {
    return errorMessage(error)
  }
}

/**
 * Diagnoses the run's cluster and reads its lock. If that fails, `now` and `lock` are the reason as a string, unless
 * the backup store has a copy of the lock.
 */
const readClusterState = async (
  invocation: Invocation,
  history: RunHistory,
  summary: RunSummary,
): Promise<HandoverClusterState> => {
  const { started, shared } = summary
  const unavailable = (why: string): HandoverClusterState => ({
    now: why,
    left: spellCommands(listUncheckedChanges(history.store, summary), invocation.terminal.selection),
    lock: shared?.lock ? toHandoverLock(shared.lock) : why,
  })

  if (started === null) return unavailable('the journal does not name it')
  if (started.platform === 'store') return unavailable('the run worked on a backup store, and on no cluster')
  if (started.platform === 'simulated') return unavailable('a simulated cluster ends with its run')

  try {
    const ofRun = withClusterOfSummary(invocation, summary)
    // For a failover or failback, diagnose the cluster that the clients move to.
    const pair = isPairRunKind(started.scenario) ? await selectPair(ofRun, started.cluster) : null
    const target = pair?.[started.scenario === 'failback' ? 'primary' : 'standby'].cluster

    const ofCluster = target === undefined ? ofRun : withClusterName(ofRun, target)

    return await withWorld(ofCluster, 'read', async (world) => {
      const [ports, { signal }] = [openDiagnosisPorts(ofCluster), invocation.interruption]
      const survey = await surveyForDiagnosis(world, world.ports.clock.deadline(HANDOVER_SURVEY_TIMEOUT_MS, signal))
      if (!isSameCluster(survey.target, started.identity))
        return unavailable(`${started.cluster} is now another cluster, or kdr cannot identify it`)

      const { diagnosis } = await diagnose({ world, survey, signal, skipsClients: true }, ports)
      const { verdict, because, next, instead, doNot } = withAbandonedRestore(diagnosis, history.store, survey)
      const comesFirst = needsRunningServers(summary) && needsServerRepair(diagnosis)
      const left = await findLeftChanges(ports, world, {
        store: history.store,
        survey,
        fresh: DIAGNOSIS_ASPECTS,
        timeout: world.surveyTimeout,
        signal,
      })
      // JSON keeps the stable name of the failure, such as `zookeeper`. The screen uses the word that fits this
      // cluster.
      const name = invocation.terminal.format === 'json' ? verdict : nameVerdict(verdict, survey)
      const command = next.length === 0 ? instead : formatKdrCommand(nameNextCommand(next, survey), world)

      return {
        now: spellCommands({ verdict: name, because, next: command, doNot, comesFirst }, invocation.terminal.selection),
        left: spellCommands(left, invocation.terminal.selection),
        lock: await readLockState(history, world, survey.target),
      }
    })
  } catch (error) {
    invocation.interruption.signal.throwIfAborted()
    return unavailable(errorMessage(error))
  }
}

const describeLockHolderState = (alive: HandoverLock['alive']): string => {
  if (alive === 'unknown') return 'kdr cannot see from here whether it works'
  return alive ? 'it is working' : 'its process is gone'
}

interface LockContext {
  /**
   * Whether other machines see the lock too, as a Kubernetes Lease or through the backup store. A local lock file says
   * nothing about runs on other machines.
   */
  readonly isShared: boolean
  /** Whether kdr could read the cluster. If not, the line about the cluster already says why the lock is unknown. */
  readonly isClusterRead: boolean
}

const formatLockState = ({ lock, lockUnknown }: Handover, { isShared, isClusterRead }: LockContext): string => {
  if (lockUnknown !== null) return isClusterRead ? `not known: ${lockUnknown}` : 'not known'
  if (lock === null) return isShared ? 'free' : 'free on this machine'
  const state = describeLockHolderState(lock.alive)
  return `${lock.user}@${lock.host}, pid ${lock.pid}, since ${lock.since.slice(11, 16)} UTC; ${state}`
}

/**
 * The most rows for each section, chosen so that the handover fits a terminal of 24 rows. `Blocked`, `To do` and `Left`
 * are never shortened.
 */
const MAX_ROWS_BY_SECTION = {
  heading: 2,
  step: 1,
  happened: 5,
  now: 4,
  underWay: 2,
  next: 2,
  doNot: 4,
  lock: 2,
} as const

/** Returns a text such as `, 4 min of 10 min`, or an empty one if either time is unknown. It counts the whole incident. */
const formatElapsedTime = ({ elapsedSeconds, incidentTime, rtoTargetSeconds: target, state }: Handover): string => {
  if (elapsedSeconds === null || target === null) return ''
  const time = incidentTime ?? { seconds: elapsedSeconds, isLowerBound: false }
  const missed = time.seconds > target && state !== 'finished' ? ': target missed' : ''
  const separator = time.isLowerBound && time.seconds <= target ? '; RTO' : ' of'
  return `, ${formatIncidentTime(time)}${separator} ${formatDurationSeconds(target)}${missed}`
}

const formatHandover = (
  handover: Handover,
  lockContext: LockContext,
  { columns, selection }: AdviceLayout,
  bold: (text: string) => string,
): readonly string[] => {
  const layout = { columns: columns - 11, selection }
  const label = (name: string, lines: readonly string[]): readonly string[] =>
    lines.map((line, at) => `${at === 0 ? bold(name.padEnd(11)) : ' '.repeat(11)}${line}`)
  const section = (name: string, texts: readonly string[], rows: number): readonly string[] =>
    label(name, fitTexts(texts.slice(0, rows), rows, layout).flat())

  const { blocker, followUps, next } = handover
  const toDo = [
    ...(blocker?.hint && blocker.hint !== next ? wrapText(blocker.hint, layout, '', '  ') : []),
    ...formatFollowUps(followUps, layout, ''),
  ]
  const { title, cluster, result, startedAt } = handover
  const subject = `${title ?? handover.run} on ${cluster ?? 'an unknown cluster'}`
  const heading = `${subject}: ${result}${formatElapsedTime(handover)}`

  return [
    ...fitTexts([heading], MAX_ROWS_BY_SECTION.heading, columns)
      .flat()
      .map((line) => bold(line)),
    clipText(
      `Run ${handover.run}${startedAt === null ? '' : `, began ${startedAt.slice(0, 16).replace('T', ' ')} UTC`}`,
      columns,
    ),
    ...(handover.step === null ? [] : section('Step', [formatStepPosition(handover.step)], MAX_ROWS_BY_SECTION.step)),
    ...section('Happened', handover.happened, MAX_ROWS_BY_SECTION.happened),
    ...label('Blocked', blocker === null ? [] : wrapText(blocker.why, layout)),
    ...section('Now', handover.now, MAX_ROWS_BY_SECTION.now),
    ...section('Left', handover.left.map(formatLeftChange), 2 * handover.left.length),
    ...section('Under way', [handover.underWay ?? 'nothing'], MAX_ROWS_BY_SECTION.underWay),
    ...label('To do', toDo),
    ...section('Next', [handover.next ?? 'nothing'], MAX_ROWS_BY_SECTION.next),
    ...section(
      'Do not',
      handover.doNot.length === 0 ? ['-'] : handover.doNot.map((text) => text.replace(/^do not /, '')),
      MAX_ROWS_BY_SECTION.doNot,
    ),
    ...section('Lock', [formatLockState(handover, lockContext)], MAX_ROWS_BY_SECTION.lock),
  ]
}

export const run = async (invocation: Invocation): Promise<ExitName> => {
  const { args, env, terminal } = invocation
  const { clock } = await openLocalState(env)
  const history = await openRunHistory(invocation)
  const { store, views } = history
  const summary = adoptClusterOfRun(invocation, chooseRunToHandOver(store, args[0], invocation.globals.cluster))
  const rules = SCENARIOS.find((each) => each.id === summary.started?.scenario)?.diagnosis?.rules ?? []
  const cluster = await readClusterState(invocation, history, summary)
  const handover = buildHandover({
    ...summary,
    ...cluster,
    at: formatInstant(clock.now()),
    incidentRuns: summary.finished === null ? listOtherJournals(summary, listRunSummaries(store)) : [],
    isAbandoned: summary.abandoned !== undefined,
    unreadable: describeUnreadableRun(summary),
    doNot: unique(rules.flatMap(({ doNot }) => doNot.map(({ text }) => text))),
    ...spellCommands(
      {
        resumable: isResumable(summary) ? formatResumeWithLock(summary.run, summary.shared?.lock) : null,
        follow: kdr('runs', 'show', summary.run, '--follow'),
        report: kdr('runs', 'report', summary.run),
        diagnose: kdr('diagnose'),
      },
      terminal.selection,
    ),
  })

  const isShared =
    summary.started?.platform === 'kubernetes' ||
    views.some(({ team, problem }) => team.where === summary.shared?.store && problem === null)
  if (terminal.format === 'json') terminal.json(handover)
  else
    terminal.out(
      ...formatHandover(
        handover,
        { isShared, isClusterRead: typeof cluster.now !== 'string' },
        { columns: terminal.columns, selection: trackCommands(terminal.selection, listJournalCommands(summary.lines)) },
        (await loadTextStyle(terminal)).bold,
      ),
    )
  return summary.broken === null ? 'ok' : 'corrupt'
}
