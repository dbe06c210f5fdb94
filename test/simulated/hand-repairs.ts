// Faults that an operator repairs by hand. A repair is made only if kdr's advice asks for it, and only on the nodes that
// kdr names.
import { getSimNode } from '../../src/adapters/simulated/cluster.ts'
import type { SimNode } from '../../src/adapters/simulated/state.ts'
import { getDisasters, type StartupFault } from './disasters.ts'
import type { Simulation } from './simulation.ts'

/** Unlike the wrong permissions of `read-only`, kdr can measure a `read-only-mount`. It then postpones the start. */
export type RepairableFault = StartupFault | 'read-only-mount'

export const breakNode = (simulation: Simulation, name: string, fault: RepairableFault): void => {
  getDisasters(simulation).ail(name, fault === 'read-only-mount' ? 'read-only' : fault)
  Object.assign(getSimNode(simulation.state, name).startupFault ?? {}, { kind: fault })
}

/** The words that ask for the repair of each fault. */
const ADVICE_BY_FAULT: Readonly<Record<string, RegExp>> = {
  'bad-keystore': /undo the last change/,
  'read-only': /permissions/,
  'read-only-mount': /mount it for writing/,
  'disk-full': /space|room|grow/,
} satisfies Partial<Record<RepairableFault, RegExp>>

const isNamed = ({ name, role, id }: SimNode, text: string): boolean =>
  text.includes(name) || (role === 'broker' && new RegExp(`brokers? (?:\\d+, )*${id}\\b`).test(text))

/** `reason` is what kdr has printed above its `advice`. Returns whether there was something to repair. */
export const repairAsAdvised = (simulation: Simulation, advice: string, reason: string): boolean => {
  const due = simulation.state.nodes.filter(
    (node) => isNamed(node, `${reason} ${advice}`) && ADVICE_BY_FAULT[node.startupFault?.kind ?? '']?.test(advice),
  )
  for (const { name } of due) getDisasters(simulation).mend(name)
  return due.length > 0
}
