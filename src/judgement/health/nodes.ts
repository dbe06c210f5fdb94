// Checks of the nodes themselves. A cluster may serve although a node of its quorum or a Connect worker is down.

import { examined } from '../../model/evidence.ts'
import { isLeftover, type Member, type Role } from '../../model/member.ts'
import type { Survey } from '../../model/survey.ts'
import { formatDuration, type Millis } from '../../units.ts'
import { few, fewOf } from '../diagnosis/evidence.ts'
import { failed, type Outcome, passed, unseen } from './check.ts'
import type { Graded } from './graded.ts'

/** Applications may end on purpose, and have checks of their own. */
const NODES: ReadonlySet<Role> = new Set(['broker', 'controller', 'zookeeper', 'schema-registry', 'connect'])

const nodesOf = (all: readonly Member[]): readonly Member[] => all.filter((member) => member.roles.some((role) => NODES.has(role)) && !isLeftover(member))

const running = (nodes: readonly Member[]): Outcome => {
  const down = nodes.flatMap(({ name, state }) => (state.known && state.value !== 'running' ? [`${name} is ${state.value}`] : []))
  if (down.length > 0) return failed(few(down))
  const blind = nodes.flatMap(({ name, state }) => (state.known ? [] : [`${name} (${state.why})`]))
  if (blind.length > 0) return unseen(`the state of ${few(blind)}`)
  return passed(examined(nodes.length, 'node'), `${nodes.length} of ${nodes.length} run`, unseen('the state of any node'))
}

/** A node that has just started may fail again. Only time can tell, so this is no failure. */
const steady = (now: Survey, nodes: readonly Member[], wanted: Millis): Pick<Graded, 'result' | 'detail'> => {
  const ages = nodes.flatMap(({ name, startedAt }) => (startedAt.known && startedAt.value !== null ? [{ name, age: now.takenAt - startedAt.value }] : []))
  const young = ages.filter(({ age }) => age < wanted).sort((a, b) => a.age - b.age)
  const [youngest] = young
  if (youngest !== undefined) {
    const names = fewOf(young, ({ name, age }) => `${name} started ${formatDuration(Math.max(0, age))} ago`, 3)
    return { result: 'INCONCLUSIVE', detail: `${names}; check again in ${formatDuration(wanted - Math.max(0, youngest.age))}` }
  }
  const blind = nodes.filter(({ startedAt }) => !startedAt.known).map(({ name }) => name)
  if (blind.length > 0) return unseen(`when ${few(blind)} started`)
  return passed(examined(ages.length, 'node'), `no node has started within ${formatDuration(wanted)}`, unseen('when any node started'))
}

/** `uptime`: how long a node must have run without a restart. */
export const checkNodes = (now: Survey, uptime: Millis): readonly Graded[] => {
  const { members } = now
  const rows = [
    { id: 'nodes', title: 'Every node runs', source: members.by },
    { id: 'uptime', title: 'No node has started recently', source: members.by },
  ] as const
  if (!members.known) return rows.map((row) => ({ ...row, ...unseen(members.why) }))
  const nodes = nodesOf(members.value)
  return [
    { ...rows[0], ...running(nodes) },
    { ...rows[1], ...steady(now, nodes, uptime) },
  ]
}
