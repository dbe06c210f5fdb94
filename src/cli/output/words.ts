// Sentences that all renderers share: the time against the target, the end of a run, the question of a gate.
import type { Gate, JournalOutcome, RunEvent } from '../../engine/events.ts'
import type { Plain } from '../../model/evidence.ts'
import { shellWord } from '../../model/shell-word.ts'
import type { Notifier } from '../../ports/notifier.ts'
import { deliveryWords, isResolve } from '../../report/lines.ts'
import { hasObjectives, hasSucceeded, hasVerified, kindOf, type RunKind } from '../../report/result.ts'
import { VERIFY } from '../../scenarios/verify/id.ts'
import { formatDuration, type Millis, plural } from '../../units.ts'

type Of<T extends RunEvent['type']> = Extract<RunEvent, { readonly type: T }>

const OUTCOMES: Readonly<Record<Plain<JournalOutcome>, string>> = {
  recovered: 'RECOVERED and verified',
  delivered: 'DELIVERED',
  finished: 'DONE',
  ended: 'ENDED',
  unverified: 'NOT VERIFIED',
  declined: 'DECLINED, nothing changed',
  refused: 'REFUSED, nothing changed',
  stopped: 'STOPPED before the end',
  failed: 'FAILED',
  unknown: 'UNKNOWN: check the cluster before you do anything else',
}

/** An older kdr wrote `recovered` for these runs, too. */
const OTHER_SUCCESS: Partial<Readonly<Record<RunKind, string>>> = { verification: 'PASSED', call: 'DELIVERED', prune: 'DONE', job: 'ENDED' }

/** The journal of a newer kdr may have outcomes that this version does not know. */
const wordsOf = (outcome: Plain<JournalOutcome>): string => (Object.hasOwn(OUTCOMES, outcome) ? OUTCOMES[outcome] : outcome)

export const duration = (seconds: number): string => formatDuration(seconds * 1000)

/** `RTO 42.0 s of 10 min 00 s`, and OVER after the target. */
export const clockWords = (elapsed: Millis, targetSeconds: number): string =>
  `RTO ${formatDuration(elapsed)} of ${duration(targetSeconds)}${elapsed > targetSeconds * 1000 ? ', OVER' : ''}`

/** `RTO 2 h 00 min of 4 h 00 min: 50 % used`, and the known loss at that time. */
export const usedWords = ({ percent, elapsedSeconds, rtoTargetSeconds, rpoSeconds, rpoTargetSeconds }: Of<'rto.used'>): string => {
  const clock = `RTO ${duration(elapsedSeconds)} of ${duration(rtoTargetSeconds)}: ${percent < 100 ? `${percent} % used` : 'TARGET MISSED, the run goes on'}`
  return rpoSeconds === null || rpoSeconds === 0 ? clock : `${clock}; ${windowWords(rpoSeconds, rpoTargetSeconds, false)}`
}

/** Whom kdr would call during a recovery, for a dry run. */
export const callWords = ({ levels }: Pick<Notifier, 'levels'>, rtoTargetSeconds: number): readonly string[] =>
  levels.flatMap(({ role, at, channels }) =>
    channels.length === 0 ? [] : [`After ${duration((rtoTargetSeconds * at) / 100)}, kdr would call ${role}: ${channels.join('; ')}.`],
  )

/** `called DevOps engineer, Slack`, or why the message did not arrive. It says whether the message opens an alert or resolves some. */
export const pageWords = (event: Of<'page.begun'> | Of<'page.ended'>): string => {
  if (event.type === 'page.ended') return deliveryWords(event)
  return `${isResolve(event) ? 'resolves the alerts of' : 'calls'} ${event.role}, ${event.by}: ${event.text}`
}

/** `9 partitions lack replicas, 2 have no leader`; null if the run has looked at none of it. */
export const sampleWords = ({ partitions, underReplicated, leaderless, consumerLag }: Of<'cluster.sampled'>): string | null => {
  const words = [
    ...(underReplicated === null
      ? []
      : [`${plural(underReplicated, 'partition lacks', 'partitions lack')} replicas${partitions ? `, of ${partitions} seen` : ''}`]),
    ...(leaderless === null || leaderless === 0 ? [] : [`${leaderless} without a leader`]),
    ...(consumerLag === null ? [] : [`consumer groups are ${plural(consumerLag, 'record')} behind`]),
  ]
  return words.length === 0 ? null : words.join(', ')
}

const minutesAndSeconds = (length: Millis): string => `${Math.floor(length / 60_000)}:${String(Math.floor(length / 1000) % 60).padStart(2, '0')}`

/** `RTO 0:42/10:00`, for a line with little space. */
export const shortClock = (elapsed: Millis, targetSeconds: number): string =>
  `RTO ${minutesAndSeconds(elapsed)}/${minutesAndSeconds(targetSeconds * 1000)}${elapsed > targetSeconds * 1000 ? ' OVER' : ''}`

const pastWords = (past: readonly number[]): string | null => (past.length === 0 ? null : `past runs took ${past.slice(0, 5).map(duration).join(', ')}`)

const rpoWords = ({ rpoTargetRecords, rpoTargetSeconds }: Pick<Of<'run.started'>, 'rpoTargetRecords' | 'rpoTargetSeconds'>): string =>
  typeof rpoTargetSeconds === 'number' ? `at most the records of ${duration(rpoTargetSeconds)} lost` : `${rpoTargetRecords} records lost`

export const objectiveWords = ({ rtoTargetSeconds, pastRunsSeconds, ...rpo }: Of<'run.started'>): string => {
  const past = pastWords(pastRunsSeconds)
  return `Target: recovered within ${duration(rtoTargetSeconds)}, ${rpoWords(rpo)}${past === null ? '' : `; ${past}`}`
}

/** How to go on with a prune. Such a run cannot be resumed: kdr decides from the current files of the store what to delete. */
export const planAnew = (store: string): string => `kdr backup prune --store ${shellWord(store)} makes a new plan`

/** The command that follows the Job of a run, from the run's options; null: it has none. */
export const followOf = (options: unknown): string | null =>
  typeof options === 'object' && options !== null && 'follow' in options && typeof options.follow === 'string' ? options.follow : null

/** The command that goes on where a run has ended. Only the recovery of a cluster that still exists can be resumed. */
export const goOnWith = ({
  platform,
  cluster,
  scenario,
  run,
  options,
}: Pick<Of<'run.started'>, 'platform' | 'cluster' | 'scenario' | 'run' | 'options'>): string => {
  if (platform === 'store') return followOf(options) ?? planAnew(cluster)
  if (platform === 'simulated') return `kdr drill ${shellWord(scenario)} --simulated`
  return scenario === VERIFY ? 'kdr verify' : `kdr runs resume ${shellWord(run)}`
}

const outcomeWords = (finished: Of<'run.finished'>, dryRun: boolean, kind: RunKind): string => {
  const other = hasSucceeded(finished) ? OTHER_SUCCESS[kind] : undefined
  if (other !== undefined) return other
  if (dryRun && finished.exitCode === 0) return 'DRY RUN complete: nothing was changed, verification was not evaluated'
  if (dryRun) return `DRY RUN: ${finished.outcome === 'unknown' ? 'kdr cannot see what it needs' : 'kdr would refuse this recovery'}`
  if (finished.exitCode === 130 || finished.exitCode === 143) return 'INTERRUPTED before anything changed'
  if (finished.exitCode === 4) return 'APPROVAL MISSING, nothing changed'
  if (finished.outcome === 'unverified' && finished.exitCode === 9) return 'RECOVERED, but kdr cannot tell whether records were lost'
  return finished.outcome === 'recovered' && finished.exitCode === 9 ? 'RECOVERED and verified, but a target was missed' : wordsOf(finished.outcome)
}

/** `isMet`: the run has ended, and the engine has found the loss within the target. Before that, a loss can only miss it. */
const windowWords = (lost: number, target: number | null, isMet: boolean): string => {
  const loss = `RPO ${lost === 0 ? 'no record lost' : `the records of ${duration(lost)} are lost`}`
  if (target === null) return loss
  if (lost > target) return `${loss}, of ${duration(target)}: TARGET MISSED`
  return `${loss}, of ${duration(target)}${isMet ? ': target met' : ''}`
}

const rtoWords = (finished: Of<'run.finished'>, started: Of<'run.started'> | null): readonly string[] => {
  const { rtoSeconds } = finished
  if (rtoSeconds === null || !hasVerified(finished)) return []
  const target = started?.rtoTargetSeconds
  const verdict = target === undefined ? '' : ` of ${duration(target)}: ${rtoSeconds <= target ? 'target met' : 'TARGET MISSED'}`
  const past = pastWords(started?.pastRunsSeconds ?? [])
  return [`RTO ${duration(rtoSeconds)}${verdict}${past === null ? '' : ` (${past})`}`]
}

/** A run that did not recover shows the losses that it has found, and never that there are none. */
const lossWords = (finished: Of<'run.finished'>, started: Of<'run.started'> | null): readonly string[] => {
  const { outcome, rpoRecords, rpoSeconds = null, lossAccepted = [] } = finished
  const isFinal = outcome === 'recovered'
  const isShown = (loss: number | null): loss is number => loss !== null && (loss > 0 || isFinal)
  const isMet = isFinal && (rpoSeconds === 0 || lossAccepted.length > 0)
  return [
    ...(isShown(rpoRecords) ? [`Acknowledged records lost: ${rpoRecords}`] : []),
    ...(isShown(rpoSeconds) && (rpoSeconds > 0 || !rpoRecords) ? [windowWords(rpoSeconds, started?.rpoTargetSeconds ?? null, isMet)] : []),
  ]
}

/** The result of a run as lines for a person. */
export const endingLines = (finished: Of<'run.finished'>, started: Of<'run.started'> | null): readonly string[] => {
  const dryRun = started?.mode === 'dry-run'
  const kind = started === null ? 'recovery' : kindOf(started)
  const head = outcomeWords(finished, dryRun, kind)
  const why = finished.why.replace(/^(declined: |stopped by the operator: |recovered and verified; )/, '')
  const said = head === 'PASSED' || head.startsWith('INTERRUPTED') || head.toLowerCase().includes(why.toLowerCase()) || why.startsWith('dry run:')
  return [
    said ? head : `${head}: ${why}`,
    ...(hasObjectives(kind) ? [...rtoWords(finished, started), ...lossWords(finished, started)] : []),
    ...(finished.hint === null ? [] : [`Next: ${finished.hint}`]),
    ...(dryRun || finished.run === '' ? [] : [`Record: kdr runs show ${shellWord(finished.run)}`]),
  ]
}

/** `asks y/N` or `asks to type "kafka2"`, with the flags that grant the effect. */
export const gateWords = (gate: Gate): string => `${gate.ask === 'yes' ? 'asks y/N' : `asks to type "${gate.challenge}"`}; unattended: ${gate.flags.join(' ')}`

export const progressWords = (event: Of<'step.progress'>): string => {
  const parts = [event.detail]
  if (event.done !== null && event.total !== null) parts.push(`${event.done}/${event.total}${event.unit === null ? '' : ` ${event.unit}`}`)
  if (event.remainingSeconds !== null) parts.push(`about ${duration(event.remainingSeconds)} left`)
  parts.push(`${duration(event.elapsedSeconds)}, gives up at ${duration(event.deadlineSeconds)}`)
  return parts.filter((part) => part !== '').join(', ')
}
