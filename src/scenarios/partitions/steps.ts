// The numbered steps that repair stuck partitions. kdr ends hanging transactions first, because later repairs change
// leaders. Then it restarts dead log cleaners, and repairs stuck replicas. No broker is stopped.
import { defineNumberedSteps } from '../../engine/outline.ts'
import { LOOK, VERIFY } from '../shared/phases.ts'
import type { PartitionsTasks } from './tasks.ts'

const REPAIR = { id: 'repair', title: 'Repair the partitions' }

const step = defineNumberedSteps<PartitionsTasks>()

export const PARTITIONS_STEPS = [
  step('check-partitions', 'Find the stuck partitions', LOOK, (t) => [
    t.findStuckPartitions,
    t.recordState,
    t.findHangingTransactions,
  ]),
  step('abort-transactions', 'Abort hanging transactions', REPAIR, (t) => [t.abortTransactions]),
  step('restart-cleaners', 'Restart dead log cleaners', REPAIR, (t) => [t.restartCleaners]),
  step('repair-replicas', 'Repair stuck replicas', REPAIR, (t) => [
    t.repairReplicas,
    t.requireCleanersWork,
    t.requireCoordinatorsServe,
  ]),
  step('verify', 'Verify the recovery', VERIFY, (t) => [
    t.sendCanary,
    t.verify,
    t.electPreferredLeaders,
    t.checkStability,
    t.checkConsumers,
  ]),
]
