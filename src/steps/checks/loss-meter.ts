// Measures the loss of a recovery at its verification: asks the leaders where the epochs of the baselines end, and subtracts.
import { few } from '../../judgement/diagnosis/evidence.ts'
import { type EpochEnds, epochKey, measureLoss } from '../../judgement/replicas/loss.ts'
import { type Known, unknown } from '../../model/known.ts'
import { partitionName } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected } from '../../survey/project.ts'
import { seconds } from '../../units.ts'
import { type ReplicaDisks, readEpochEnds } from '../partitions/replica-disks.ts'
import { CANARY_PREFIX } from './round-trip.ts'

export interface LossMeter {
  /** Reads what `judge` needs of the brokers. */
  readonly read: (world: ReadWorld) => Promise<void>
  /** Lost acknowledged records. */
  readonly judge: (now: Survey) => Known<number>
}

/** A leader that has just been elected may not answer yet. */
const ATTEMPTS = 15

/** The doubt about partitions or topics that may have elected a replica outside the ISR; null: there are none. */
export const staleLeaders = (names: readonly string[]): string | null =>
  names.length === 0 ? null : `a stale replica may have led ${few([...new Set(names)], 3)}`

/**
 * `doubt`: why more may be lost than the logs show. `atRisk`: partitions whose leader may have started without their records, by force. A
 * ZooKeeper controller keeps the epoch of a leader that it never saw dead, and new records of that epoch would hide the loss.
 */
export const lossMeter = (disks: ReplicaDisks, doubt: () => string | null = () => null, atRisk: () => readonly string[] = () => []): LossMeter => {
  let after: EpochEnds = new Map()
  return {
    read: async (world) => {
      const baselines = disks.baselines().filter(({ ends }) => Object.keys(ends).length > 0)
      after = new Map()
      for (let attempt = 1; baselines.length > 0 && attempt <= ATTEMPTS; attempt += 1) {
        const now = await world.survey(['partitions'])
        if (isProjected(now)) return
        const led = now.partitions.known ? [...now.partitions.value.rows()].filter(({ leader }) => leader >= 0) : []
        const asked = led.flatMap(({ topic, partition }) =>
          baselines.flatMap(({ ends }) => ends[partitionName({ topic, partition })]?.marks ?? []).map(({ epoch }) => ({ topic, partition, epoch })),
        )
        const open = () => asked.filter((question) => !after.has(epochKey(partitionName(question), question.epoch)))
        after = new Map([...after, ...(await readEpochEnds(world, open()))])
        if (now.partitions.known && open().length === 0) return
        await world.clock.sleep(seconds(1))
      }
    },
    judge: (now) => {
      const measured = measureLoss(now, { baselines: disks.baselines(), after, isOwnTopic: (topic) => topic.startsWith(CANARY_PREFIX) })
      const why = doubt() ?? (measured.known && measured.value === 0 ? staleLeaders(atRisk()) : null)
      if (why === null) return measured
      return unknown(measured.known && measured.value > 0 ? `the logs lack ${measured.value} acknowledged records; ${why}` : why, measured.by)
    },
  }
}

/** For a loss that no log shows. */
export const uncountable = (why: string, by: string): LossMeter => ({ read: async () => {}, judge: () => unknown(why, by) })
