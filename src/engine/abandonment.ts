// Finds out which runs were given up. `kdr runs abandon` is a run of its own, and never edits the journal of the run
// that it closes. That run counts as abandoned from the first change of the abandoning run on, because a resume would
// rely on what has been undone since.
import { isPlainObject } from '../collections.ts'
import { type KdrError, usageError } from '../errors.ts'
import { kdr, type Message } from '../model/advice.ts'
import { ABANDON_RUNBOOK_ID, isRunOfScenario } from '../model/run-id.ts'
import type { RunStore } from '../ports/run-store.ts'
import { type JournalLine, readJournal } from './journal.ts'
import { isHarmlessEffect } from './task.ts'

export const KEEP_TOPICS_ID = 'abandon-keep-topics'
export const TOPIC_CHOICES = ['keep', 'delete'] as const
export type TopicChoice = (typeof TOPIC_CHOICES)[number]

/** The options of an abandoning run. */
export interface AbandonOptions {
  /** The run to give up. */
  readonly run: string
  /** Earlier attempts to abandon that run. This one closes those that are unfinished. */
  readonly earlierRuns: readonly string[]
  /** What becomes of the topics of an unfinished restore, or null if there are none. */
  readonly topics: TopicChoice | null
  readonly producersStopped: boolean
  /** Whether the operator wants the stopped applications to start on the topics as they are. */
  readonly startApplications?: boolean
}

interface AbandonAttempt {
  readonly id: string
  readonly options: AbandonOptions
  readonly hasChanged: boolean
  readonly hasKeptTopics: boolean
  readonly isFinished: boolean
}

export interface Abandonment {
  /** The latest abandoning run. */
  readonly by: string
  readonly isFinished: boolean
  readonly topics: TopicChoice | null
  /** All abandoning runs that have changed something, oldest first. */
  readonly runs: readonly string[]
}

/** Returns null unless the journal is that of an abandoning run. */
export const readAbandonAttempt = (lines: readonly JournalLine[]): AbandonAttempt | null => {
  const [first] = lines
  if (first?.type !== 'run.started' || first.scenario !== ABANDON_RUNBOOK_ID) return null
  const { options } = first
  if (!isPlainObject(options) || typeof options['run'] !== 'string' || !Array.isArray(options['earlierRuns']))
    return null
  return {
    id: first.run,
    options: options as unknown as AbandonOptions,
    hasChanged: lines.some((line) => line.type === 'step.intent' && !isHarmlessEffect(line.effect)),
    hasKeptTopics: lines.some((line) => line.type === 'step.intent' && line.step === KEEP_TOPICS_ID),
    isFinished: lines.some((line) => line.type === 'run.finished' && line.outcome === 'abandoned'),
  }
}

/** A damaged journal counts up to its damage. One that kdr may not read must not block the other commands. */
export const readRunLines = (store: RunStore, run: string): readonly JournalLine[] => {
  try {
    return readJournal(store.find(run)).lines
  } catch {
    return []
  }
}

/** Reads the journals of all runs of these scenarios. */
export const readJournalsOf = (store: RunStore, scenarios: readonly string[]): readonly (readonly JournalLine[])[] =>
  store
    .list()
    .flatMap((run) => (scenarios.some((each) => isRunOfScenario(run, each)) ? [readRunLines(store, run)] : []))

/** Lists the abandoning runs. Those of one run are in their order, even if the clocks of two machines differ. */
export const listAbandonAttempts = (store: RunStore): readonly AbandonAttempt[] =>
  store
    .list()
    .filter((run) => isRunOfScenario(run, ABANDON_RUNBOOK_ID))
    .toReversed()
    .flatMap((run) => {
      const attempt = readAbandonAttempt(readRunLines(store, run))
      return attempt?.id === run ? [attempt] : []
    })
    .sort((a, b) => a.options.earlierRuns.length - b.options.earlierRuns.length)

/** Returns how the run was given up, or null if it was not. */
export const findAbandonment = (
  store: RunStore,
  run: string,
  attempts = listAbandonAttempts(store),
): Abandonment | null => {
  if (attempts.some(({ id, isFinished }) => id === run && isFinished)) return null
  const closing = attempts.filter(
    ({ options, hasChanged }) => hasChanged && (options.run === run || options.earlierRuns.includes(run)),
  )
  const last = closing.at(-1)
  if (last === undefined) return null
  const lastChoice = closing.findLast(({ options }) => options.topics !== null)?.options.topics ?? null
  // Kept topics are open to clients, and no later choice takes that back.
  const topics = closing.some(({ hasKeptTopics }) => hasKeptTopics) ? 'keep' : lastChoice
  return { by: last.id, isFinished: last.isFinished, topics, runs: closing.map(({ id }) => id) }
}

/** Returns the command that replaces the resume of an abandoned run. */
export const adviseAfterAbandonment = ({ by, isFinished }: Abandonment): Message =>
  isFinished ? kdr('diagnose') : kdr('runs', 'resume', by)

export const runAbandonedError = (run: string, abandonment: Abandonment): KdrError =>
  usageError(
    `run ${run} was abandoned by run ${abandonment.by}${abandonment.isFinished ? '' : ', which is unfinished'}`,
    adviseAfterAbandonment(abandonment),
    'run-abandoned',
  )
