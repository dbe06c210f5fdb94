// Builds the tasks that recover one broker, which steps.ts arranges into numbered steps. The first task finds out which
// broker has failed, and the others read its result.
import { needsRestartWhileServing } from '../../judgement/brokers/status.ts'
import { isKnownTrue, type Known, known, mapKnown } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { inspectBrokerDisks } from '../../steps/brokers/inspect-disks.ts'
import { ensureOperatorCreatesPods, giveOperatorBack } from '../../steps/brokers/operator.ts'
import { endIfDiskStalls } from '../../steps/brokers/stalled-disk.ts'
import { hasStalledReplica } from '../../steps/brokers/stalled-follower.ts'
import { reconnectBroker } from '../../steps/brokers/start.ts'
import { stopFailedBroker, waitForRegistrationExpiry } from '../../steps/brokers/stop.ts'
import { findTrimmedBrokers } from '../../steps/checks/old-records.ts'
import { repairAndStartBroker, repairFailedLogDirs } from '../../steps/disks/repair-and-start.ts'
import { classifyBrokerFailure } from '../../steps/outage/evidence.ts'
import { identifyFailedBroker } from '../../steps/outage/failed-broker.ts'
import { compareReplicasAndElect } from '../../steps/partitions/elect-replica.ts'
import { waitForIsr } from '../../steps/partitions/wait-for-isr.ts'
import { createMissingSets } from '../../steps/rebuild/missing-sets.ts'
import { checkProtectionAfterLostSets } from '../../steps/rebuild/protection.ts'
import type { RecoveryOptions, ScenarioSources } from '../shared/scenario.ts'
import { prepareBrokerRecovery, watchNodes } from '../shared/tasks.ts'

export type SingleBrokerTasks = ReturnType<typeof wireSingleBroker>

export const wireSingleBroker = (options: RecoveryOptions, sources: ScenarioSources) => {
  const failed = identifyFailedBroker(options)
  // `brokerInputs` has the failed broker, and `disks`, which tracks the replicas on the brokers' disks.
  const {
    from: brokerInputs,
    inspections,
    verification,
    watchedNodes,
  } = prepareBrokerRecovery(failed, options, sources)

  const mayStopSilent = options.broker !== null && !options.ifNeeded

  // Decides whether to restart a broker that was serving when the run began. kdr does so if the operator asked for
  // that, or if the broker still has a fault that a restart cures.
  const isRestartWanted = async (now: Survey, world: ReadWorld): Promise<Known<boolean>> => {
    const { broker, healthy } = failed.value()
    const isWanted = healthy && (!options.ifNeeded || needsRestartWhileServing(now, broker))
    if (!healthy || isWanted) return known(isWanted, 'survey')
    const trimmed = (await findTrimmedBrokers(world, now, brokerInputs.disks.leaderStarts)) ?? known([], 'ListOffsets')
    const isTrimmed = mapKnown(trimmed, (all) => all.some((each) => each.broker === broker && each.isRepairable))
    return options.ifStalled && !isKnownTrue(isTrimmed) ? hasStalledReplica(world, broker) : isTrimmed
  }

  const restart = repairAndStartBroker(
    brokerInputs,
    (step) => endIfDiskStalls(step, failed),
    () => waitForIsr(brokerInputs),
  )

  return {
    ...inspections,
    findBroker: [createMissingSets(options.goneVolumes), inspections.findBroker],
    checkBackups: checkProtectionAfterLostSets(sources.useStore),
    classifyFailure: classifyBrokerFailure({ ...brokerInputs, mayStopSilent }),
    ...watchNodes(watchedNodes, {
      checkOperator: ensureOperatorCreatesPods('operator', brokerInputs.disks),
      reconnectBroker: reconnectBroker(brokerInputs),
      repairFailedLogDirs: repairFailedLogDirs(brokerInputs),
      stopBroker: stopFailedBroker({ ...brokerInputs, isRestartWanted, mayStopSilent }),
      waitForRegistrationExpiry: waitForRegistrationExpiry(brokerInputs),
      inspectDisks: inspectBrokerDisks(brokerInputs),
      compareReplicasAndElect: compareReplicasAndElect(brokerInputs),
      repairFilesAndStartBroker: restart.start,
      giveOperatorBack: giveOperatorBack(brokerInputs.disks),
      waitForIsr: restart.catchUp,
      ...verification,
    }),
  }
}
