// Harm that kdr must never do to a working node. It is judged by the real state at that moment, which no port shows.
import type { Cluster } from './cluster.ts'
import { minIsrOf } from './controller.ts'
import { isUp, type SimMember, takesPart } from './state.ts'

/** Partitions that accept writes with acks=all now, but would not without this broker. */
const shortWithout = (cluster: Cluster, { id }: SimMember): readonly string[] =>
  [...cluster.partitions()].flatMap((partition) => {
    const bar = Math.max(minIsrOf(partition), 1)
    const { isr, leader, topic, index } = partition
    return leader >= 0 && isr.includes(id) && isr.length === bar ? [`${topic.name}-${index}`] : []
  })

/** What the cluster loses when this node is stopped now; empty: nothing. */
export const harmOfStop = (cluster: Cluster, member: SimMember): readonly string[] => {
  const { ensemble } = cluster
  if (ensemble.serving && ensemble.keepsId && member.role === 'broker' && isUp(member))
    return [`${member.name} was stopped, and cannot start again: the quorum has forgotten the cluster`]
  if (!ensemble.serving || ensemble.emptied) return []
  const voters = ensemble.voters.filter(takesPart)
  const majority = Math.floor(ensemble.voters.length / 2) + 1
  const harms = voters.includes(member) && voters.length === majority ? [`${member.name} was stopped, and the quorum lost its majority`] : []
  const short = member.role === 'broker' && isUp(member) && cluster.live(member.id) ? shortWithout(cluster, member) : []
  return [...harms, ...(short.length > 0 ? [`${member.name} was stopped, and ${short.join(', ')} fell below min ISR`] : [])]
}

/** What a start of this node destroys now: a node that joins a quorum without its old data loses its own, too. */
export const harmOfStart = ({ ensemble }: Cluster, member: SimMember): readonly string[] => {
  const hasData = ensemble.remembers(member) || (ensemble.keepsId && member.role === 'broker' && member.disk === 'intact')
  return ensemble.serving && hasData ? [`${member.name} was started, and lost its data to a quorum that had lost its own`] : []
}
