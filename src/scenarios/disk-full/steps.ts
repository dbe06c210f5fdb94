// Room first, by what is safe; then the broker comes back and is verified as by single-broker. One that serves is restarted only if its
// disk needs that.

import { type Decision, type Part, phase, type Step } from '../../engine/step.ts'
import { fullDisk } from '../../judgement/failures/room.ts'
import { servingFull } from '../../judgement/plans/room.ts'
import { captureEvidence } from '../../steps/brokers/evidence.ts'
import { checkStatus, type FailedBroker } from '../../steps/brokers/failed-broker.ts'
import { lookAtDisks } from '../../steps/brokers/look-at-disks.ts'
import { awaitRejoin } from '../../steps/brokers/rejoined.ts'
import { awaitExpiry, stopRemains } from '../../steps/brokers/restart.ts'
import { startBroker } from '../../steps/brokers/start-broker.ts'
import { noteBefore } from '../../steps/checks/found-before.ts'
import { lossMeter } from '../../steps/checks/loss-meter.ts'
import { checkRoom } from '../../steps/disks/check-room.ts'
import { clearLeftovers } from '../../steps/disks/clear.ts'
import { growVolume } from '../../steps/disks/grow.ts'
import { measureDisk } from '../../steps/disks/measure.ts'
import { moveAway } from '../../steps/disks/move-away.ts'
import { stopToClear } from '../../steps/disks/stop.ts'
import { electForBroker } from '../../steps/partitions/elect-whole.ts'
import { readReplicaDisks } from '../../steps/partitions/replica-disks.ts'
import { awaitIsr } from '../../steps/partitions/replicas.ts'
import type { Options } from '../options.ts'
import { verifyPhase } from '../verify-phase.ts'

/**
 * The same step, which ends as soon as the disk is full again: by other programs, or by the records that the broker copies. Waiting on does
 * not help then, and a resumed run makes room again.
 */
const whileRoom = (step: Step, from: Decision<FailedBroker>): Step => ({
  ...step,
  done: (now, target) => {
    const progress = step.done(now, target)
    const full = progress.state === 'done' ? null : fullDisk(now, from.value().broker)
    if (full === null) return progress
    return { ...progress, hopeless: `the disk is full again: ${full}. Find out what fills it; the resumed run then makes room again` }
  },
})

export const steps = (options: Options): readonly Part[] => {
  const { thresholds, stability } = options
  const { diskUsed } = thresholds
  const failed = checkStatus({ ...options, leaveHealthy: true, serving: (now) => servingFull(now, diskUsed) })
  const disks = readReplicaDisks(() => [failed.value()])
  const from = { from: failed, disks }
  const proof = {
    through: () => [failed.value().broker],
    before: failed.before,
    loss: lossMeter(disks),
    thresholds,
  }
  const noted = noteBefore(proof)
  const measured = measureDisk({ ...from, diskUsed })
  const full = { ...from, measured, diskUsed }
  const clearing = clearLeftovers(from)
  const room = checkRoom({ ...full, clearing })
  const restarted = { ...failed, value: () => ({ ...failed.value(), healthy: room.restarts() }) }
  return [
    phase('look', 'Look before touching anything', failed.step, noted.step, disks.record('record-replicas').step, captureEvidence(from).step, measured.step),
    phase('room', 'Make room on the disk', stopToClear(full), clearing.step, growVolume(full), room.step),
    phase(
      'restore',
      'Bring the broker back',
      stopRemains({ from: restarted, disks }),
      awaitExpiry(from),
      lookAtDisks(from),
      ...electForBroker(from),
      whileRoom(startBroker(from), failed),
      whileRoom(awaitRejoin(from), failed),
    ),
    phase('spread', 'Keep the disk from filling up again', ...moveAway({ ...from, diskUsed })),
    phase('replicas', 'Bring its replicas back in sync', whileRoom(awaitIsr(from), failed)),
    verifyPhase({ ...proof, noted }, () => failed.value().broker, stability),
  ]
}
