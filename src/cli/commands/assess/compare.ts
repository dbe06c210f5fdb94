// Compares the cluster with the baseline that the operator names, or with the last one before each run of the latest recovery.
import { KdrError } from '../../../errors.ts'
import type { Assessment } from '../../../judgement/assess/assess.ts'
import { combine, doubtsAbout, hasLostNothing, staleDoubts } from '../../../judgement/assess/baselines.ts'
import type { Restored } from '../../../judgement/assess/types.ts'
import type { SavedSurvey } from '../../../model/saved-survey.ts'
import type { KafkaReader } from '../../../ports/kafka.ts'
import type { Invocation } from '../../invocation.ts'
import { findAgainst, requestOf } from './against.ts'
import type { Chosen } from './last-before.ts'
import { latestRecovery, type Recovery } from './past.ts'

export interface Comparison {
  readonly invocation: Invocation
  readonly kafka: KafkaReader
  readonly now: SavedSurvey
  readonly restored: readonly Restored[]
  /** Oldest first. */
  readonly recoveries: readonly Recovery[]
  readonly onProgress: (text: string) => void
}

interface Compared {
  readonly assessment: Assessment
  /** Why kdr chose the baseline, if the operator named none. */
  readonly because: string | null
}

const assessAgainst = async ({ invocation, kafka, now, restored, onProgress }: Comparison, against: Chosen): Promise<Compared> => {
  onProgress(`comparing ${now.columns.highWatermark.length} partitions with ${against.name}`)
  const { assessLosses } = await import('../../../steps/checks/losses.ts')
  return { assessment: await assessLosses(kafka, { against, now, restored }, invocation.interruption.signal), because: against.because }
}

/** The operator asks about the records of this baseline. Still, kdr does not contradict a later run that has reported a loss. */
const compareWithOne = async (comparison: Comparison, latest: readonly Recovery[]): Promise<Compared> => {
  const { invocation, now, restored, recoveries } = comparison
  const { assessment, because } = await assessAgainst(comparison, await findAgainst(invocation, { now, restored, recovery: latest[0] ?? null }))
  const { time } = requestOf(invocation)
  const losing = recoveries.filter(({ began, lost, mayHaveLost }) => began > assessment.against.takenAt && (mayHaveLost || (lost ?? 0) > 0))
  const doubts = [
    ...(time === null ? [] : staleDoubts(assessment, Math.min(time, now.takenAt), 'the time that you named')),
    ...losing.flatMap((recovery) => doubtsAbout(assessment, recovery, recoveries)),
  ]
  return { assessment: combine(assessment, [], doubts), because }
}

const compareWithEach = async (comparison: Comparison, latest: readonly Recovery[]): Promise<Compared> => {
  const { invocation, now, recoveries } = comparison
  const compared = new Map<string, Compared>()
  const doubts: string[] = []
  for (const recovery of latest) {
    // Topics that were restored after the next verified run belong to a later failure.
    const until = latest.find(({ began, verified }) => verified && began >= recovery.began)?.began ?? Number.POSITIVE_INFINITY
    const restored = comparison.restored.filter(({ restoredAt }) => restoredAt <= until)
    const against = await findAgainst(invocation, { now, restored, recovery }).catch((thrown: unknown) => {
      if (thrown instanceof KdrError && thrown.code === 'nothing-to-compare') return null
      throw thrown
    })
    // A backup cannot tell more than a run that has measured its own loss.
    if (against?.kind !== 'survey' && hasLostNothing(recovery)) continue
    if (against === null) {
      doubts.push(`there is no survey and no backup from before run ${recovery.run}`)
      continue
    }
    const found = compared.get(against.name) ?? (await assessAgainst(comparison, against))
    compared.set(against.name, found)
    doubts.push(...doubtsAbout(found.assessment, recovery, recoveries))
  }
  const [first, ...others] = Array.from(compared.values(), ({ assessment }) => assessment)
  if (first === undefined) return compareWithOne(comparison, latest)
  const assessment = combine(first, others, doubts)
  return { assessment, because: compared.get(assessment.against.name)?.because ?? null }
}

/** Throws `nothing-to-compare`, `not-comparable` (both exit 7), and the errors of a missing or damaged survey or backup. */
export const compare = (comparison: Comparison): Promise<Compared> => {
  const latest = latestRecovery(comparison.recoveries, comparison.now.takenAt)
  return requestOf(comparison.invocation).name === null ? compareWithEach(comparison, latest) : compareWithOne(comparison, latest)
}
