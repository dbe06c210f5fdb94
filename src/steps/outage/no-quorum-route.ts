// Ends a wait for an answer of the quorum, if kdr has no route to the quorum.
import type { TaskProgress } from '../../engine/task.ts'
import type { Survey } from '../../model/survey.ts'

/** Returns the failure of such a wait, or null if waiting may help. The reason names the ports to publish. */
export const checkQuorumRoute = ({ coordination, target }: Survey): TaskProgress | null => {
  // On these platforms a route comes back by itself, once a name has the new pod's address or a host has booted.
  if (target.platform === 'kubernetes' || target.platform === 'hosts' || !coordination.known) return null
  const { quorum } = coordination.value
  if (quorum.known || quorum.code !== 'no-route') return null
  const detail = `kdr has no route to the quorum: ${quorum.why}`
  return { state: 'unknown', detail, fatalReason: detail }
}
