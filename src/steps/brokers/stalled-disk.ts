// Ends a run promptly if a broker that has hung does not come back. Its disk has then most likely stalled, and holds up
// the end of the old process or the start of the new one. The stop has already moved the leaders, so the operator needs
// to know whether clients work again.

import type { Decision, Task, TaskProgress } from '../../engine/task.ts'
import { classifyFailure } from '../../judgement/brokers/classify-failure.ts'
import { adviseDiskRepair } from '../../judgement/brokers/silent-broker.ts'
import { BROKER_STARTUP_MS } from '../../judgement/brokers/status.ts'
import { describeClientAccess } from '../../judgement/diagnosis/impact.ts'
import { findMachineObstacle } from '../../judgement/starts/obstacles.ts'
import { advise } from '../../model/advice.ts'
import { SUSPECT_MEMORY_ADVICE } from '../../model/failure-causes.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import { isProjected } from '../../survey/projection.ts'
import { formatDuration, type Instant } from '../../units.ts'
import { getNodeState } from '../nodes.ts'
import { type FailedBroker, isBrokerRegistered } from '../outage/failed-broker.ts'

/** Returns for how long the surveys of one wait have shown the same state of a start. */
const createQuietTimer = () => {
  let last: { readonly state: string; readonly since: Instant } | null = null
  return ({ takenAt }: Survey, state: string): number => {
    if (last?.state !== state) last = { state, since: takenAt }
    return takenAt - last.since
  }
}

const explainQuietStart = ({ broker, member }: FailedBroker) => ({
  fatalReason: `${member} runs, but its start has made no progress for ${formatDuration(BROKER_STARTUP_MS)}`,
  repair:
    `broker ${broker} hung before its restart too, so its disk has most likely stalled: ${adviseDiskRepair([broker])}. ` +
    `If the disk works, ${SUSPECT_MEMORY_ADVICE}`,
})

/** Watches the start of one broker that was silent. The watch explains a start that stands still, and else returns null. */
export const watchQuietStart = () => {
  const measureQuiet = createQuietTimer()
  return (now: Survey, failed: FailedBroker, progress: TaskProgress) => {
    const node = findNodeByName(now, failed.member)
    // An error that the log repeats names another cause, and a pod may wait for its image or its volume. Without
    // the log, kdr cannot see whether the broker is loading its partitions.
    const mayHang =
      getNodeState(node) === 'running' && node?.signals.known === true && node.repeatedErrors === undefined
    // A broker that registers again can write to its disk. If it does not answer, `awaitFirstAnswer` ends the wait.
    const isRegistered = isBrokerRegistered(now, failed.broker)
    const quiet = measureQuiet(now, JSON.stringify([mayHang, node?.uid, node?.logsLoadedAt, progress.activity]))
    return mayHang && !isRegistered && quiet >= BROKER_STARTUP_MS ? explainQuietStart(failed) : null
  }
}

/** Amends a task that starts the failed broker or waits for it. It changes nothing unless that broker was silent. */
export const endIfDiskStalls = (step: Task, failed: Decision<FailedBroker>): Task => {
  const explainIfQuiet = watchQuietStart()
  const addClientAccess = (progress: TaskProgress, now: Survey): TaskProgress =>
    progress.fatalReason === undefined || !failed.value().wasSilent
      ? progress
      : { ...progress, fatalReason: advise`${progress.fatalReason}. ${describeClientAccess(now)}` }
  return {
    ...step,
    ...(step.awaits && { awaits: { ...step.awaits, onDeadEnd: (progress, _, now) => addClientAccess(progress, now) } }),
    resolve: async (world) => {
      const resolution = await step.resolve(world)
      const { broker, member, wasSilent } = failed.value()
      if (!wasSilent || !('target' in resolution)) return resolution
      const now = await world.survey()
      const node = findNodeByName(now, member)
      if (isProjected(now) || node === undefined || findMachineObstacle(node) === null) return resolution
      const { because, instead } = classifyFailure(now, broker)
      return {
        blocked: `${member} cannot start: ${because}. ${describeClientAccess(now)}`,
        ...(instead && { hint: instead }),
      }
    },
    done: (now, target) => {
      const own = step.done(now, target)
      if (!failed.value().wasSilent || own.state === 'done') return own
      const progress: TaskProgress =
        own.fatalReason === undefined ? { ...own, ...explainIfQuiet(now, failed.value(), own) } : own
      return addClientAccess(progress, now)
    },
  }
}
