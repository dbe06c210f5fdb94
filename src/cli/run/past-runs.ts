// Reads the journals of earlier runs. A damaged journal is reported as unreadable; kdr never guesses from it.
import { type Folded, fold, hasEnded } from '../../engine/fold.ts'
import { type JournalLine, type JournalReading, readJournal } from '../../engine/journal.ts'
import { usage, wordsOf } from '../../errors.ts'
import type { PastRun } from '../../judgement/health/achieved.ts'
import type { RunFolder, RunStore } from '../../ports/run-store.ts'
import { drillFailureIn } from '../../report/result.ts'
import { VERIFY } from '../../scenarios/verify/id.ts'
import { goOnWith } from '../output/words.ts'

type Of<T extends JournalLine['type']> = Extract<JournalLine, { readonly type: T }>

export interface RunSummary {
  readonly run: string
  readonly path: string
  readonly started: Of<'run.started'> | null
  readonly finished: Of<'run.finished'> | null
  /** `unfinished` covers running and crashed runs: only the lock knows which. */
  readonly state: 'finished' | 'unfinished' | 'unreadable'
  readonly lines: readonly JournalLine[]
  readonly torn: boolean
  /** Why the journal cannot be read or its hash chain is broken, or null. */
  readonly broken: string | null
  /** The run that wrote this journal, if the folder has another name: a copy. kdr takes nothing from a copy. */
  readonly copyOf: string | null
  readonly folded: Folded | null
}

const isStarted = (line: JournalLine | undefined): line is Of<'run.started'> => line?.type === 'run.started'

/** The end of the run since it was last resumed: an earlier end does not count. */
const endOf = (lines: readonly JournalLine[], started: Of<'run.started'> | null): Of<'run.finished'> | null => {
  const last = lines.findLast((line): line is Of<'run.finished'> | Of<'run.resumed'> => line.type === 'run.finished' || line.type === 'run.resumed')
  if (last?.type !== 'run.finished') return null
  // A simulated cluster ends with its drill, so that nothing can go on there as the end of the run advises.
  return started?.platform === 'simulated' && last.hint !== null ? { ...last, hint: goOnWith(started) } : last
}

/** Reads a journal. One that kdr may not read, or that is not a file, counts as damaged. */
const readingOf = (folder: RunFolder): JournalReading => {
  try {
    return readJournal(folder)
  } catch (thrown) {
    return { lines: [], torn: false, broken: wordsOf(thrown) }
  }
}

/** Throws `run-not-found`. */
export const summarise = (store: RunStore, run: string): RunSummary => {
  const folder = store.find(run)
  const { lines, torn, broken } = readingOf(folder)
  const started = isStarted(lines[0]) ? lines[0] : null
  const finished = endOf(lines, started)
  const copyOf = started === null || started.run === run ? null : started.run
  const state = broken !== null || started === null || copyOf !== null ? 'unreadable' : finished === null ? 'unfinished' : 'finished'
  return { run, path: folder.path, started, finished, state, lines, torn, broken, copyOf, folded: state === 'unreadable' ? null : fold(lines) }
}

/** Why kdr takes nothing from this journal; null if the journal is good. */
export const whyUnreadable = ({ state, broken, copyOf }: RunSummary): string | null =>
  state !== 'unreadable' ? null : (broken ?? (copyOf === null ? 'its journal does not begin with a run' : `it holds the journal of run ${copyOf}`))

/**
 * The run with this id, or the only one whose id begins or ends with the text: kdr runs list prints the ends. Throws `run-not-found`,
 * `run-ambiguous`.
 */
export const namedRun = (store: RunStore, text: string): string => {
  const all = store.list()
  const found = text === '' || all.includes(text) ? [] : all.filter((run) => run.startsWith(text) || run.endsWith(text))
  if (found.length < 2) return found[0] ?? text
  throw usage(`${found.length} runs match ${text}: ${found.slice(0, 5).join(', ')}${found.length > 5 ? ' …' : ''}`, 'write more of the id', 'run-ambiguous')
}

/** Newest first. */
export const allRuns = (store: RunStore): readonly RunSummary[] => store.list().map((run) => summarise(store, run))

/** The run ended with a verified recovery, and no drill has found otherwise. */
export const hasRecovered = ({ state, finished, lines }: RunSummary): boolean =>
  state === 'finished' && finished?.outcome === 'recovered' && drillFailureIn(lines) === null

/** RTOs in seconds of earlier verified recoveries of this scenario on this target, newest first. */
export const pastRuns = (store: RunStore, scenario: string, identity: string): readonly number[] =>
  allRuns(store)
    .filter(hasRecovered)
    .flatMap(({ started, finished }) => (started?.scenario === scenario && started.identity === identity ? (finished?.rtoSeconds ?? []) : []))

/**
 * Whether the run can be resumed: it has not finished, or it ended early after it had changed something. A run on a store cannot
 * be resumed, because kdr makes a new plan instead. Nor can a verification: only a new one shows the current state. A simulated cluster
 * ends with its drill.
 */
export const resumable = ({ state, started, folded, finished }: RunSummary): boolean =>
  started?.platform === 'store' || started?.platform === 'simulated' || started?.scenario === VERIFY
    ? false
    : state === 'unfinished' || (folded !== null && finished !== null && !hasEnded(finished) && folded.changed)

/** The latest run that can be resumed. Throws `no-unfinished-run`. */
export const latestUnfinished = (store: RunStore): RunSummary => {
  const found = allRuns(store).find(resumable)
  if (found !== undefined) return found
  throw usage('there is no unfinished run', 'kdr runs list', 'no-unfinished-run')
}

/** Outcomes that count. A declined or refused run recovered nothing and did not try to. */
const TRIED: ReadonlySet<string> = new Set(['recovered', 'unverified', 'stopped', 'failed', 'unknown'])

/** The figures of a run, to compare it with others; none if it does not count. A simulated run proves nothing about real clusters. */
export const pastOf = ({ started, finished, state, lines }: RunSummary): readonly PastRun[] =>
  state !== 'finished' || started === null || started.platform === 'simulated' || finished === null || !TRIED.has(finished.outcome)
    ? []
    : [
        {
          scenario: started.scenario,
          drill: started.mode === 'drill',
          recovered: finished.outcome === 'recovered' && drillFailureIn(lines) === null,
          rtoSeconds: finished.rtoSeconds,
          rpoRecords: finished.rpoRecords,
          rpoSeconds: finished.rpoSeconds ?? null,
        },
      ]
