// Builds the run with which `kdr recover` begins while the namespace or volume claims are being deleted. It only keeps
// their volumes, and so recovers nothing yet.
import { arrangeTasks, defineNumberedSteps, type Tasks, toOutline } from '../../engine/outline.ts'
import { createReceipt, type Runbook } from '../../engine/task.ts'
import { KEEP_VOLUMES_RUNBOOK_ID } from '../../model/run-id.ts'
import { adviseAfterRetain, type RetainResult, type VolumeDeletion } from '../../model/volume-deletion.ts'
import { describeRetained, retainDeletedVolumes } from '../../steps/disks/retain-volumes.ts'

const KEEP = { id: 'keep', title: 'Keep' }

const step = defineNumberedSteps<Record<'retain', Tasks>>()
const STEPS = [step('keep-volumes', 'Keep the volumes', KEEP, (t) => [t.retain])]

export const buildKeepVolumesRunbook = (): Runbook<VolumeDeletion> => {
  const receipt = createReceipt<RetainResult>()
  return {
    id: KEEP_VOLUMES_RUNBOOK_ID,
    title: 'Keep the volumes',
    verdict: 'complete-loss',
    symptoms: ['The namespace or volume claims are Terminating'],
    objectives: { rto: 0, rpoRecords: 0 },
    outline: toOutline(STEPS),
    steps: (deletion) => arrangeTasks(STEPS, { retain: retainDeletedVolumes(deletion, receipt) }),
    preparesRecovery: (deletion) =>
      receipt.value && { result: describeRetained(deletion, receipt.value), next: adviseAfterRetain(deletion) },
  }
}
