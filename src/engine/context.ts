// The state of one process of a run: its world, its journal, and the changes that it knows of.
import { createHash, type Hash } from 'node:crypto'
import { KdrError } from '../errors.ts'
import type { Evidence } from '../model/evidence.ts'
import { type Known, known, unknown } from '../model/known.ts'
import type { Aspect, Finding, Survey } from '../model/survey.ts'
import { ALL_ASPECTS } from '../model/survey.ts'
import type { RunFolder } from '../ports/run-store.ts'
import type { ReadWorld, WriteWorld } from '../ports/world.ts'
import type { Instant, Millis } from '../units.ts'
import type { Gate } from './events.ts'
import type { Folded } from './fold.ts'
import type { RehearsalDeps, RunDeps } from './interaction.ts'
import type { Journal } from './journal.ts'
import { type Sampler, sampler } from './samples.ts'
import type { Preview, Step } from './step.ts'

/** A read world over `observe`. Every survey includes the results of probes. */
export const readWorld = (
  deps: RehearsalDeps<never>,
  notes: { finding: Finding; last: Survey | null },
  keeping: Pick<ReadWorld, 'evidence' | 'keep'>,
): ReadWorld => ({
  clock: deps.ports.clock,
  platform: deps.ports.platform,
  kafka: deps.ports.kafka,
  backup: deps.ports.backup,
  coordination: deps.ports.coordination,
  files: deps.ports.files,
  diagnose: deps.diagnose,
  survey: async (aspects?: readonly Aspect[]) => {
    const wanted = aspects ?? [...ALL_ASPECTS, ...(deps.scenario.aspects ?? [])]
    const base = aspects === undefined ? null : notes.last
    const { about, topics } = deps.scenario
    const seen = await deps.observe(wanted, base, deps.interrupt.signal, about?.(deps.options), topics?.(deps.options))
    notes.last = { ...seen, ...notes.finding }
    return notes.last
  },
  tell: () => {},
  ...keeping,
})

async function* hashed(source: AsyncIterable<Uint8Array>, hash: Hash): AsyncGenerator<Uint8Array> {
  for await (const chunk of source) {
    hash.update(chunk)
    yield chunk
  }
}

/** The value that an earlier process journalled. */
const windowTold = (told: Folded['lossSeconds']): Known<Millis> | null => {
  if (told === undefined) return null
  return told === null ? unknown('it was not known before the resume', 'journal') : known(told * 1000, 'journal')
}

export class Context {
  readonly deps: RunDeps<never>
  readonly journal: Journal
  readonly past: Folded
  /** Ids of the list's own steps, in order, without steps that repeat for each item. */
  readonly order: readonly string[]
  /** The step that stops the RTO clock; null: the first one that proves the recovery. */
  readonly lastProof: string | null
  readonly world: WriteWorld
  readonly notes: { finding: Finding; last: Survey | null } = { finding: {}, last: null }
  /** Intents of this or an earlier process that are not settled, by step key. */
  readonly open = new Map<string, unknown>()
  /** Decisions of an earlier process that later steps read, by step key. */
  readonly readBack = new Map<string, Step>()
  /** Keys of earlier decisions that do not fit the current steps. */
  readonly stale = new Set<string>()
  /** Decisions that were taken too late to show the state before the run, and that the current step has read. */
  readonly lateRead = new Set<string>()
  /** Why the loss of this run can no longer be measured; null: it can. */
  unproven: string | null = null
  readonly gates: Gate[] = []
  readonly samples: Sampler
  /** Skipped steps that have not run since, with the reason, by key. */
  readonly skipped: Map<string, string>
  /** Optional steps that the operator declined. */
  readonly leftOut: Preview[] = []
  changed: boolean
  /** The time of the latest proof of the recovery. */
  recoveredAt: number | null = null
  /** What that proof has examined; null: nothing. */
  examined: Evidence | null = null
  /** Proofs of an earlier process, until they are repeated or lost: a run that is resumed a day later is not a day late. */
  readonly proved: Map<string, Instant>
  /** The last proof is done, so the RTO clock has stopped. */
  clockStopped: boolean
  /** Lets the RTO clock go on: set by its watch. */
  startClock: () => void = () => {}
  /** Lost acknowledged records, as the proof of the recovery reports them; null: no step has reported a loss. */
  lost: Known<number> | null = null
  /** The length of the period whose records are lost, as the last step reports it; null: no step has reported one. */
  lostWindow: Known<Millis> | null
  /** Partitions whose loss was accepted at a gate, for example `orders-3`, or `all`. */
  readonly lossAccepted: Set<string>

  constructor(deps: RunDeps<never>, parts: { folder: RunFolder; journal: Journal; past: Folded; order: readonly string[]; lastProof: string | null }) {
    this.deps = deps
    this.journal = parts.journal
    this.past = parts.past
    this.order = parts.order
    this.lastProof = parts.lastProof
    this.changed = parts.past.changed
    this.proved = new Map(parts.past.proved)
    this.clockStopped = parts.lastProof !== null && this.proved.has(parts.lastProof)
    this.skipped = new Map(parts.past.skipped)
    this.lossAccepted = new Set(parts.past.lossAccepted)
    this.lostWindow = windowTold(parts.past.lossSeconds)
    for (const [key, step] of parts.past.steps) if (step.status === 'intent') this.open.set(key, step.target)
    const kept = (file: string, sha256: string): string => {
      this.journal.record({ type: 'evidence.kept', file, sha256 })
      return file
    }
    const evidence: ReadWorld['evidence'] = (name, content) => {
      const clean = deps.redact(typeof content === 'string' ? content : content())
      try {
        return kept(parts.folder.evidence(name, clean), createHash('sha256').update(clean).digest('hex'))
      } catch (thrown) {
        // Evidence explains what happened. The recovery can continue without it.
        if (!(thrown instanceof KdrError && thrown.code === 'no-room')) throw thrown
        this.journal.record({ type: 'note', text: `${name} could not be saved: ${thrown.message}` })
        return `${name} (no room for it)`
      }
    }
    const keep = async (name: string, source: AsyncIterable<Uint8Array>): Promise<string> => {
      const hash = createHash('sha256')
      const file = await parts.folder.keep(name, hashed(source, hash))
      return kept(file, hash.digest('hex'))
    }
    this.samples = sampler(deps.ports.clock, parts.past.startedAt, (entry) => void this.journal.record(entry))
    const reading = readWorld(deps, this.notes, { evidence, keep })
    this.world = {
      ...reading,
      survey: async (aspects) => {
        const now = await reading.survey(aspects)
        this.samples.take(now)
        return now
      },
      run: parts.folder.id,
      kafka: deps.ports.kafka,
      registry: deps.ports.registry,
      change: deps.write,
      stopping: deps.interrupt.signal,
    }
  }

  /** A step has failed, or must change the cluster, before kdr could repeat an earlier proof: the recovery is open again. */
  loseProofs(): void {
    if (this.proved.size === 0) return
    this.proved.clear()
    this.clockStopped = false
    this.startClock()
  }

  get cluster(): string {
    return this.past.cluster
  }
}
