// Records a Job as a run: its name and the command that follows it are on disk before kdr creates it. So a killed kdr leaves no Job that only a lost
// terminal has named.
import type { JournalOutcome } from '../../../engine/events.ts'
import { Journal } from '../../../engine/journal.ts'
import { EXIT_CODES, type Exit, KdrError } from '../../../errors.ts'
import type { RunStore } from '../../../ports/run-store.ts'
import { formatInstant } from '../../../units.ts'
import type { Invocation } from '../../invocation.ts'
import { followOf } from '../../output/words.ts'
import type { Keeping } from '../../wiring/open-world.ts'
import { summarise } from '../past-runs.ts'

const IN_PODS = 'run-in-pods'
const placeOf = (job: string) => ({ step: 'job', key: `job/${job}` })

export interface PodJob {
  readonly job: string
  /** The command that follows it again. */
  readonly follow: string
}

interface About extends PodJob {
  /** `kdr backup create` */
  readonly command: string
  readonly cluster: string
  readonly namespace: string
  /** The command that deletes it. */
  readonly remove: string
}

export interface JobRecord {
  /** `gone`: nothing of the Job is left. */
  end(exit: Exit, why: string, gone: boolean): void
}

const OUTCOMES: Partial<Readonly<Record<Exit, JournalOutcome>>> = { ok: 'ended', interrupted: 'stopped', terminated: 'stopped', unknown: 'unknown' }

/** Throws `run-store-unwritable`, `journal-failed`: then there must be no Job. */
export const recordJob = ({ terminal, interruption }: Invocation, { store, clock, actor }: Keeping, about: About): JobRecord => {
  const { job, follow, command, cluster, namespace, remove } = about
  const id = `${formatInstant(clock.now()).slice(0, 19).replaceAll(/[-:]/g, '').replace('T', '-')}-${IN_PODS}-${clock.randomHex(3)}`
  const journal = new Journal(store.create(id), { clock, redact: terminal.redact, events: interruption.watch, check: () => {} })
  const began = clock.monotonic()
  const target = { namespace, job }
  journal.record({
    type: 'run.started',
    schema: 'kdr/events/1',
    run: id,
    scenario: IN_PODS,
    title: `${command} in pods`,
    cluster,
    platform: 'store',
    identity: cluster,
    options: { job, follow },
    mode: terminal.interactive ? 'interactive' : 'scripted',
    actor,
    rtoTargetSeconds: 0,
    rpoTargetRecords: 0,
    pastRunsSeconds: [],
    fence: 0,
    planDigest: '',
  })
  const preview = { sentence: `Run ${command} as Job ${job}`, changes: [`Job ${job} in namespace ${namespace}`], commands: [follow, remove] }
  journal.record({ type: 'step.intent', ...placeOf(job), effect: 'change', target, preview })
  return {
    end: (exit, why, gone) => {
      try {
        const seconds = (clock.monotonic() - began) / 1000
        if (gone) journal.record({ type: 'step.settled', ...placeOf(job), effect: 'change', target, detail: 'the Job is gone', seconds, proves: null })
        const ending = { outcome: OUTCOMES[exit] ?? 'failed', exitCode: EXIT_CODES[exit].code, rtoSeconds: null, rpoRecords: null }
        journal.record({ type: 'run.finished', run: id, ...ending, why, hint: gone ? null : follow })
        journal.close()
      } catch (thrown) {
        // The operator still gets the result. The journal names the Job.
        if (!(thrown instanceof KdrError)) throw thrown
      }
    },
  }
}

/** Jobs beside this cluster of which no run on this machine has seen the end. The newest first. */
export const jobsLeft = (store: RunStore, cluster: string): readonly PodJob[] => {
  const gone = new Set<string>()
  const left = new Map<string, PodJob>()
  for (const run of store.list()) {
    if (!run.includes(`-${IN_PODS}-`)) continue
    const { started, folded } = summarise(store, run)
    const follow = started === null || started.cluster !== cluster ? null : followOf(started.options)
    for (const [key, { status }] of follow === null ? [] : (folded?.steps ?? [])) {
      const job = key.slice(key.indexOf('/') + 1)
      if (status === 'settled') gone.add(job)
      else left.set(job, { job, follow: follow ?? '' })
    }
  }
  return [...left.values()].filter(({ job }) => !gone.has(job))
}
