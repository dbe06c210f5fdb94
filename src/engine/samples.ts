// Journals how many partitions lack replicas or a leader, and how far consumers are behind, when a survey of the run shows other numbers.
// It asks the cluster for nothing. A report draws these numbers over the time of the run.
import type { Contents, Rights } from '../model/contents.ts'
import type { Known } from '../model/known.ts'
import type { PartitionTable } from '../model/partitions.ts'
import type { Survey } from '../model/survey.ts'
import type { Clock } from '../ports/clock.ts'
import { type Millis, seconds } from '../units.ts'
import type { JournalEntry } from './events.ts'

type Sample = Omit<Extract<JournalEntry, { readonly type: 'cluster.sampled' }>, 'type'>

/** The shortest time between two lines, and its share of the run so far: a run of a whole day has at most about 450 lines. */
const GAP = { least: seconds(1), share: 0.02 } as const

const shortages = (partitions: Known<PartitionTable>): Omit<Sample, 'consumerLag'> => {
  // Brokers that have just started, or that hide their topics, answer with an empty table.
  if (!partitions.known || partitions.value.size === 0) return { partitions: null, underReplicated: null, leaderless: null }
  let underReplicated = 0
  let leaderless = 0
  for (const { replicas, isr, leader } of partitions.value.rows()) {
    if (leader < 0) leaderless += 1
    if (replicas.some((id) => !isr.includes(id))) underReplicated += 1
  }
  return { partitions: partitions.value.size, underReplicated, leaderless }
}

/** Records between the committed offsets and the log ends, where the run has read both; null: it has not. */
const lagOf = (rights: Known<Rights>, contents: Known<Contents>): number | null => {
  if (!rights.known || !rights.value.groups.known || !contents.known) return null
  let lag: bigint | null = null
  for (const { offsets } of rights.value.groups.value.values()) {
    for (const [{ topic, partition }, { offset }] of offsets) {
      const extent = contents.value.topics.get(topic)?.partitions[partition]
      if (extent === undefined) continue
      if (!extent.known) return null
      lag = (lag ?? 0n) + (extent.value.end > offset ? extent.value.end - offset : 0n)
    }
  }
  return lag === null ? null : Number(lag)
}

export interface Sampler {
  readonly take: (survey: Survey) => void
  /** Journals numbers that came too soon after the last line. Call it once, at the end of the run. */
  readonly last: () => void
}

export const sampler = (clock: Clock, startedAt: Millis, record: (entry: JournalEntry) => void): Sampler => {
  let seen: Pick<Survey, 'partitions' | 'rights' | 'contents'> | null = null
  let now: Sample = { partitions: null, underReplicated: null, leaderless: null, consumerLag: null }
  let kept = JSON.stringify(now)
  let next = Number.NEGATIVE_INFINITY
  const keep = (): void => {
    const text = JSON.stringify(now)
    if (text === kept) return
    kept = text
    try {
      record({ type: 'cluster.sampled', ...now })
    } catch {
      // A journal that cannot be written, or a lost lock, ends the run at its next step, which reports it.
    }
  }
  return {
    take: ({ partitions, rights, contents }) => {
      // A survey that did not read a part has the same object as the one before.
      const counted = seen?.partitions === partitions ? now : shortages(partitions)
      const consumerLag = seen?.rights === rights && seen.contents === contents ? now.consumerLag : lagOf(rights, contents)
      now = { ...counted, consumerLag }
      seen = { partitions, rights, contents }
      const at = clock.now()
      if (at < next) return
      const before = kept
      keep()
      if (kept !== before) next = at + Math.max(GAP.least, (at - startedAt) * GAP.share)
    },
    last: keep,
  }
}
