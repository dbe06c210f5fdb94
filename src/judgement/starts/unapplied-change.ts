// Recognises a pod that keeps failing while a newer setting waits for its Kubernetes operator. The operator applies no
// change until its wait for that very pod has timed out, which takes minutes. A restart of the operator ends the wait.
// kdr cannot tell whether the change is the repair, so it only prints that restart.

import { advise, type Message, shellLine } from '../../model/advice.ts'
import { isKnownAs, isKnownFalse, valueForDisplay } from '../../model/known.ts'
import type { ClusterNode } from '../../model/node.ts'
import { MIN_LOOP_RESTARTS } from '../../model/node.ts'
import { isWaitingFor } from '../survey-views.ts'

const UNSTARTABLE_POD_PATTERN = /CrashLoopBackOff|Image|CreateContainer|Unschedulable/

/** Whether the pod exits again and again, or cannot start at all. Between two exits, it may run. */
export const keepsFailing = (node: ClusterNode): boolean => {
  if (isWaitingFor(node, 'Terminating')) return false
  if (UNSTARTABLE_POD_PATTERN.test(valueForDisplay(node.waiting, null)?.reason ?? '')) return true
  const isServing = isKnownAs(node.state, 'running') && node.isUnready !== true
  return !isServing && valueForDisplay(node.restarts, 0) >= MIN_LOOP_RESTARTS
}

/** Returns null unless a restart of the operator would bring a change to this failing pod. */
export const adviseOnUnappliedChange = (node: ClusterNode): Message | null => {
  const { operator } = node
  if (operator?.unappliedChange === undefined || operator.pause !== null || !keepsFailing(node)) return null
  // The change may be kdr's own, which grows the volume. A full disk needs no new pod.
  if (valueForDisplay(node.signals, []).some(({ kind }) => kind === 'disk-full')) return null
  const action = isKnownFalse(operator.isRunning) ? 'start' : 'restart'
  return advise`the last change of ${operator.unappliedChange} has not reached ${node.name}.
    If that change repairs it, ${action} the operator: ${shellLine(operator.commands.restart)}`
}
