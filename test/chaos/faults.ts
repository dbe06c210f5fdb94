// Plays the steps of a plan on a cluster, and makes the repairs by hand that a broken machine needs.
import type { SeededRandom } from '../../src/adapters/simulated/clock.ts'
import { poll } from '../../src/ports/retry.ts'
import { seconds } from '../../src/units.ts'
import type { ChaosClients } from './clients.ts'
import { type ChaosCluster, toNodeNumber } from './cluster.ts'
import type { IncidentLedger } from './ledger.ts'
import { BROKER_NODES, type PlanAction, type PlanStep, pickRandom } from './plan.ts'

const UNFLUSHED_SECONDS = [2, 4, 6]
const DISK_REPAIR_PATTERN = /may not write|permission|read-only|repair the disk|writable|log dirs in \S+ have failed/i

export type ChaosFaults = Awaited<ReturnType<typeof prepareFaults>>

/** Copies now the disks that the plan puts back later. */
export const prepareFaults = async (
  cluster: ChaosCluster,
  ledger: IncidentLedger,
  clients: ChaosClients,
  steps: readonly PlanStep[],
  random: SeededRandom,
) => {
  const { clock } = cluster.ports
  const restorers = new Map<string, () => void>()
  for (const { action, args } of steps)
    for (const node of action === 'rollback' ? args : []) restorers.set(node, await cluster.copyDisk(node))
  const [damaged, readOnly, wiped] = [new Set<string>(), new Set<string>(), new Set<string>()]

  const makeWritable = (node: string) => readOnly.delete(node) && cluster.setWritable(node, true)
  const onEach = (act: (node: string) => unknown) => (nodes: readonly string[]) => Promise.all(nodes.map(act))
  const prepareDamage = async (nodes: readonly string[], isVisible: boolean): Promise<void> => {
    await onEach(cluster.kill)(nodes)
    ledger.recordDisks()
    for (const node of nodes) {
      damaged.add(node)
      if (isVisible && BROKER_NODES.includes(node)) ledger.visiblyDamaged.add(toNodeNumber(node))
    }
  }
  const replaceDisks = (isEmpty: boolean) => async (nodes: readonly string[]) => {
    await prepareDamage(nodes, isEmpty)
    for (const node of nodes) {
      makeWritable(node)
      cluster.emptyDisk(node)
      if (isEmpty) wiped.add(node)
      else restorers.get(node)?.()
    }
  }
  // The logs of the quorum are flushed before each answer.
  const cutPower = (reboots: boolean) => async (nodes: readonly string[]) => {
    const at = clock.now()
    await prepareDamage(nodes, reboots)
    await clock.sleep(seconds(2))
    const flushTimes = [clock.now(), ...UNFLUSHED_SECONDS.map((length) => at - seconds(length))]
    for (const node of nodes.filter((each) => BROKER_NODES.includes(each)))
      cluster.cutLogs(node, () => pickRandom(random, flushTimes), reboots)
  }
  const actions: Readonly<Record<PlanAction, (args: readonly string[]) => unknown>> = {
    kill: onEach(cluster.kill),
    stop: onEach(cluster.stop),
    hang: onEach(cluster.hang),
    wipe: replaceDisks(true),
    rollback: replaceDisks(false),
    powercut: cutPower(false),
    blackout: cutPower(true),
    readonly: onEach(async (node) => {
      readOnly.add(node)
      cluster.setWritable(node, false)
      // The broker serves until its next checkpoint fails.
      await poll(clock, () => cluster.readState(node), {
        until: (now) => now !== 'running',
        every: 500,
        timeout: seconds(30),
      })
    }),
    reassign: clients.reassign,
    // Not on a damaged disk: the colleague would then lose records, not kdr.
    start: async () => {
      const states = await Promise.all(BROKER_NODES.map(cluster.readState))
      const node = BROKER_NODES.find((each, at) => states[at] === 'stopped' && !damaged.has(each))
      if (node !== undefined) await cluster.start(node)
    },
    killkdr: cluster.killKdr,
    wait: ([length]) => clock.sleep(seconds(Number(length))),
  }

  return {
    play: async ({ action, args }: PlanStep): Promise<void> => void (await actions[action](args)),
    /** Repairs a broken machine, but only if kdr's advice names the repair. Returns what it did. */
    repair: async (advice: string): Promise<string | null> => {
      for (const node of wiped)
        if ((await cluster.formatAsAdvised(node, advice)) && wiped.delete(node))
          return `formatted the new disk of ${node}`
      const nodes = DISK_REPAIR_PATTERN.test(advice) ? [...readOnly] : []
      for (const node of nodes) makeWritable(node)
      return nodes.length === 0 ? null : `made ${nodes} writable`
    },
    release: () => onEach(makeWritable)([...readOnly]),
  }
}
