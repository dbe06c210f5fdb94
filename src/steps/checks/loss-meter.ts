// Measures the loss of a recovery at its verification: asks the leaders where the epochs of the baselines end, and subtracts.
import { few } from '../../judgement/diagnosis/evidence.ts'
import { type EpochEnds, measureLoss } from '../../judgement/replicas/loss.ts'
import { type Known, unknown } from '../../model/known.ts'
import { partitionName } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected } from '../../survey/project.ts'
import { type ReplicaDisks, readEpochEnds, surveyWithTable } from '../partitions/replica-disks.ts'
import { CANARY_PREFIX } from './round-trip.ts'

export interface LossMeter {
  /** Reads what `judge` needs of the brokers. */
  readonly read: (world: ReadWorld) => Promise<void>
  /** Lost acknowledged records. */
  readonly judge: (now: Survey) => Known<number>
}

const EPOCH_ATTEMPTS = 8

/** The doubt about partitions or topics that may have elected a replica outside the ISR; null: there are none. */
export const staleLeaders = (names: readonly string[]): string | null =>
  names.length === 0 ? null : `a stale replica may have led ${few([...new Set(names)], 3)}`

/** What a scenario knows that the baselines do not. */
interface Findings {
  /** Why more may be lost than the logs show. */
  readonly doubt?: () => string | null
  /**
   * Partitions whose leader may have started without their records, by force. A ZooKeeper controller keeps the epoch of a leader that it never
   * saw dead, and new records of that epoch would hide the loss.
   */
  readonly atRisk?: () => readonly string[]
  /** Topics that had unclean election on at some time of the run. */
  readonly uncleanSeen?: () => readonly string[]
}

export const lossMeter = (disks: ReplicaDisks, { doubt = () => null, atRisk = () => [], uncleanSeen = () => [] }: Findings = {}): LossMeter => {
  let after: EpochEnds = new Map()
  return {
    read: async (world) => {
      const baselines = disks.baselines().filter(({ ends }) => Object.keys(ends).length > 0)
      if (baselines.length === 0) return
      const now = await surveyWithTable(world)
      const led = now.partitions.known && !isProjected(now) ? [...now.partitions.value.rows()].filter(({ leader }) => leader >= 0) : []
      const asked = led.flatMap(({ topic, partition }) =>
        baselines.flatMap(({ ends }) => ends[partitionName({ topic, partition })]?.marks ?? []).map(({ epoch }) => ({ topic, partition, epoch })),
      )
      after = await readEpochEnds(world, asked, EPOCH_ATTEMPTS)
    },
    judge: (now) => {
      const measured = measureLoss(now, {
        baselines: disks.baselines(),
        after,
        uncleanSeen: uncleanSeen(),
        isOwnTopic: (topic) => topic.startsWith(CANARY_PREFIX),
      })
      const why = doubt() ?? (measured.known && measured.value === 0 ? staleLeaders(atRisk()) : null)
      if (why === null) return measured
      return unknown(measured.known && measured.value > 0 ? `the logs lack ${measured.value} acknowledged records; ${why}` : why, measured.by)
    },
  }
}

/** For a loss that no log shows. */
export const uncountable = (why: string, by: string): LossMeter => ({ read: async () => {}, judge: () => unknown(why, by) })
