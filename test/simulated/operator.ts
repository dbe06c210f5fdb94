// An operator over the simulation, with the two loops of Strimzi's: one creates the missing pods of its list, also
// under a pause; the other confirms a pause or restores the list, unless it is stuck.

import { killSimNode, startSimNode } from '../../src/adapters/simulated/lifecycle.ts'
import { createDrillApprover } from '../../src/engine/approval.ts'
import { KdrError } from '../../src/errors.ts'
import { isKnownAs, known, unknown } from '../../src/model/known.ts'
import type { ClusterNode, NodeOperator, OperatorPause } from '../../src/model/node.ts'
import type { OperatorWriter, PlatformWriter } from '../../src/ports/platform.ts'
import { seconds } from '../../src/units.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { quorumRunbook } from '../helpers/runbooks.ts'
import { openSimulation } from './harness.ts'
import type { Simulation } from './simulation.ts'

export interface SimOperator {
  pause: OperatorPause | null
  runs: boolean
  isStuck: boolean
  isVisible: boolean
  readonly held: Map<string, 'alone' | 'together'>
  /** Nodes whose volume claim is Lost. */
  readonly lost: Set<string>
  /** Changes what kdr sees of a node. */
  amend: (node: ClusterNode) => ClusterNode
  /** What kdr has asked of it, in order. */
  readonly calls: string[]
}

export type OperatedSimulation = Simulation & { readonly operator: SimOperator }

const COMMANDS = { pause: 'pause it', unpause: 'unpause it', restart: 'restart the operator' }

const describeNode = (operator: SimOperator, node: ClusterNode): ClusterNode => {
  const heldDown = operator.pause === null ? null : (operator.held.get(node.name) ?? null)
  const isLost = operator.lost.has(node.name)
  const unheld = isLost ? 'VolumeLost' : 'NotCreated'
  const reason = heldDown === null ? unheld : 'ScaledDown'
  const view: NodeOperator = {
    name: 'Sim',
    resource: 'Kafka sim',
    pause: operator.pause,
    isRunning: operator.isVisible ? known(operator.runs, 'Deployment sim') : unknown('kdr does not find it', 'sim'),
    heldDown,
    commands: COMMANDS,
  }
  const backing = {
    claim: `data-${node.name}`,
    phase: isLost ? 'Lost' : 'Bound',
    volume: 'pv',
    reclaim: null,
    node: null,
  }
  return {
    ...node,
    operator: view,
    owner: known({ name: 'Sim', reconciles: 'restart', instead: 'ask it', pause: null }, 'sim'),
    restartPolicy: heldDown === null ? 'always' : 'never',
    waiting: known(isKnownAs(node.state, 'stopped') ? { reason, message: 'it has no pod' } : null, 'sim'),
    volumes: node.volumes.map((volume) => ({ ...volume, backing, ...(isLost && { state: known('gone', 'sim') }) })),
  }
}

const createWriter = (
  { clock }: Simulation,
  operator: SimOperator,
): OperatorWriter & Required<Pick<PlatformWriter, 'replaceVolumes'>> => {
  const call = async (what: string, change: () => unknown): Promise<void> => {
    await clock.sleep(20)
    operator.calls.push(what)
    change()
  }
  return {
    pause: (_, run) => call('pause', () => (operator.pause ??= { run, isConfirmed: false })),
    unpause: () => call('unpause', () => (operator.pause = null)),
    restart: () => call('restart', () => Object.assign(operator, { runs: true, isStuck: false })),
    hold: (name, saveManifest) =>
      call(`hold ${name}`, () => {
        if (operator.pause === null || (operator.runs && !operator.pause.isConfirmed))
          throw new KdrError('it is not paused', { code: 'workload-changed' })
        saveManifest('{}')
        operator.held.set(name, 'alone')
      }),
    replaceVolumes: (name) => call(`replace ${name}`, () => operator.lost.delete(name)),
  }
}

const attach = (simulation: Simulation, operator: SimOperator): OperatedSimulation => {
  const { ports, write, clock, state } = simulation
  const { replaceVolumes, ...writer } = createWriter(simulation, operator)
  const members: typeof ports.platform.members = async (signal) =>
    (await ports.platform.members(signal)).map((node) => operator.amend(describeNode(operator, node)))
  const start: typeof write.platform.start = async ({ name }, signal) => {
    await clock.sleep(20)
    if (operator.held.get(name) === 'together') await writer.unpause(name, signal)
    else if (operator.held.delete(name)) operator.calls.push(`release ${name}`)
    while (state.nodes.some((node) => node.name === name && node.state === 'stopped')) await clock.sleep(200, signal)
  }
  return {
    ...simulation,
    operator,
    ports: { ...ports, platform: { ...ports.platform, members } },
    write: { ...write, platform: { ...write.platform, start, replaceVolumes, operator: writer } },
    reboot: () => attach(simulation.reboot(), operator),
  }
}

/** `given`: its state from the beginning. */
export const openOperatedSimulation = (
  given: Partial<SimOperator> = {},
  options: Partial<Parameters<typeof openSimulation>[0]> = {},
): OperatedSimulation => {
  const topics = [{ name: 'orders', partitions: 2, configs: { 'min.insync.replicas': '2' } }]
  const simulation = openSimulation({ mode: 'kraft', topics, ...options })
  const cluster = simulation.state
  const defaults = { pause: null, runs: true, isStuck: false, isVisible: true, amend: (node: ClusterNode) => node }
  const operator: SimOperator = { ...defaults, held: new Map(), lost: new Set(), calls: [], ...given }
  const reconcile = (): void => {
    cluster.time.after(seconds(1), reconcile)
    if (!operator.runs) return
    if (!operator.isStuck && operator.pause === null) operator.held.clear()
    if (!operator.isStuck && operator.pause !== null) operator.pause = { ...operator.pause, isConfirmed: true }
    for (const node of cluster.nodes)
      if (node.state === 'stopped' && !operator.held.has(node.name) && !operator.lost.has(node.name))
        startSimNode(cluster, node)
  }
  reconcile()
  return attach(simulation, operator)
}

/** These nodes lose their pods. */
export const withoutPods = async (
  names: readonly string[],
  given: Partial<SimOperator>,
): Promise<OperatedSimulation> => {
  const simulation = openOperatedSimulation(given)
  for (const node of simulation.state.nodes) {
    if (!names.includes(node.name)) continue
    killSimNode(simulation.state, node)
    if (given.lost?.has(node.name)) node.disk = 'blank'
    await simulation.clock.sleep(seconds(25))
  }
  return simulation
}

/** Its reconciliation is stuck on controllers that came back empty. */
export const withEmptyControllers = async (given: Partial<SimOperator> = {}): Promise<OperatedSimulation> => {
  const simulation = openOperatedSimulation({ isStuck: true, ...given })
  await simulation.faults.inject('reformat-controllers', {}, NO_ABORT)
  await simulation.clock.sleep(seconds(10))
  return simulation
}

export const REBUILD = { scenario: quorumRunbook, approver: createDrillApprover(true) }
