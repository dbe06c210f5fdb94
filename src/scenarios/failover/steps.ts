// Lists the numbered steps of the three ways to move clients between a primary cluster and its standby: an unplanned
// failover, a planned failover, and a failback. runbook.ts builds their tasks.
//
// The clients move from the source cluster to the target. To fence a cluster means to block writes to it.
import { defineNumberedSteps, type Tasks } from '../../engine/outline.ts'
import type { PairRunKind } from '../../model/pair/pair.ts'
import { LOOK, VERIFY } from '../shared/phases.ts'

type TaskName =
  | 'checkPair'
  | 'acceptLoss'
  | 'prepareTarget'
  | 'saveStranded'
  | 'reverseMirror'
  | 'catchUp'
  | 'blockSourceWrites'
  | 'drain'
  | 'stopMirror'
  | 'copyToTarget'
  | 'switchSides'
  | 'verify'
  | 'mirrorBack'
  | 'finish'

/** The tasks of a move by name. Each kind of move has only some of them. */
export type PairTasks = Partial<Record<TaskName, Tasks>>

// These are the phases, each of which groups neighbouring steps. A team can place its own steps at a phase's id.
const CLOSE = { id: 'close', title: 'Close the old primary' }
const STRANDED = { id: 'stranded', title: 'Save the stranded records' }
const REVERSE = { id: 'reverse', title: 'Reverse the mirror' }
const DRAIN = { id: 'drain', title: 'Fence and drain' }
const SWITCH = { id: 'switch', title: 'Switch' }
const REDIRECT = { id: 'redirect', title: 'Redirect the clients' }
const MIRROR_BACK = { id: 'mirror-back', title: 'Mirror the new active side' }
const FINISH = { id: 'finish', title: 'Finish' }

const step = defineNumberedSteps<PairTasks>()

const check = step('check-pair', 'Check both clusters and the mirror', LOOK, (t) => [t.checkPair])
const switchOver = [
  step('switch-sides', 'Move the consumer groups and switch sides', SWITCH, (t) => [t.copyToTarget, t.switchSides]),
  // kdr has no task for this step. The operator redirects the clients, or the team's own steps do.
  step('redirect-clients', 'Redirect the clients', REDIRECT, null),
  step('verify', 'Verify the new active side', VERIFY, (t) => [t.verify]),
]
const mirrorBack = step('mirror-back', 'Mirror the new active side', MIRROR_BACK, (t) => [t.mirrorBack])
const finish = step('finish', 'Record the move and check what is left to do', FINISH, (t) => [t.finish])

/** Lists the steps of one kind of move. `target` names the cluster that the clients move to, for a phase's title. */
export const listPairSteps = (kind: PairRunKind, target: string) => {
  const PREPARE = { id: 'prepare', title: `Prepare ${target}` }
  return {
    failover: [
      check,
      step('accept-loss', 'Accept the loss of records that are not mirrored', LOOK, (t) => [t.acceptLoss]),
      step('stop-mirror', 'Stop the mirror', CLOSE, (t) => [t.stopMirror]),
      step('fence-source', 'Fence the old primary', CLOSE, (t) => [t.blockSourceWrites]),
      ...switchOver,
      finish,
    ],
    'failover-planned': [
      check,
      step('prepare-target', 'Prepare the standby', PREPARE, (t) => [t.prepareTarget]),
      step('catch-up', 'Wait until the mirror has caught up', DRAIN, (t) => [t.catchUp]),
      step('drain-source', 'Fence and drain the primary', DRAIN, (t) => [t.blockSourceWrites, t.drain, t.stopMirror]),
      ...switchOver,
      mirrorBack,
      finish,
    ],
    failback: [
      check,
      step('prepare-target', 'Prepare the primary', PREPARE, (t) => [t.prepareTarget]),
      step('save-stranded', 'Save the stranded records', STRANDED, (t) => [t.saveStranded]),
      step('reverse-mirror', 'Reverse the mirror', REVERSE, (t) => [t.reverseMirror]),
      step('drain-source', 'Fence and drain the standby', DRAIN, (t) => [
        t.catchUp,
        t.blockSourceWrites,
        t.drain,
        t.stopMirror,
      ]),
      ...switchOver,
      mirrorBack,
      finish,
    ],
  }[kind]
}
