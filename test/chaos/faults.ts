// Plays the steps of a plan on a cluster, and makes the repairs by hand that a broken machine needs.
import type { SeededRandom } from '../../src/adapters/simulated/clock.ts'
import { errorMessage } from '../../src/errors.ts'
import { formatPartition, MIN_ISR_KEY, UNCLEAN_ELECTION_KEY } from '../../src/model/partitions.ts'
import { poll } from '../../src/ports/retry.ts'
import { seconds } from '../../src/units.ts'
import type { ChaosClients } from './clients.ts'
import { type ChaosCluster, toNodeNumber } from './cluster.ts'
import type { IncidentLedger } from './ledger.ts'
import { BROKER_NODES, type PlanAction, type PlanStep, pickRandom } from './plan.ts'

const UNFLUSHED_SECONDS = [2, 4, 6]
const DISK_REPAIR_PATTERN = /may not write|permission|read-only|repair the disk|writable|log dirs in \S+ have failed/i

const NETWORK_REPAIR_PATTERN = /network|firewall/i
/** A node counts as healed once it has served for this long. */
const HEALED_AFTER_MS = seconds(3)
/** A leader removes a silent follower from the ISR after at most 1.5 times replica.lag.time.max.ms. */
const ISR_SHRINK_MS = seconds(47)
const SESSION_END_MS = seconds(11)
/** A controller gives up a connection attempt after at most 30 s plus a fifth, and only then makes the next one. */
const CONTROLLER_RECONNECT_MS = seconds(40)

export type ChaosFaults = Awaited<ReturnType<typeof prepareFaults>>

/** Copies now the disks that the plan puts back later. */
export const prepareFaults = async (
  cluster: ChaosCluster,
  ledger: IncidentLedger,
  clients: ChaosClients,
  steps: readonly PlanStep[],
  random: SeededRandom,
  log: (line: string) => void,
) => {
  const { clock } = cluster.ports
  const restorers = new Map<string, () => void>()
  for (const { action, args } of steps)
    for (const node of action === 'rollback' ? args : []) restorers.set(node, await cluster.copyDisk(node))
  const [damaged, readOnly, wiped] = [new Set<string>(), new Set<string>(), new Set<string>()]

  /** The process of each node that has restarted by itself and served, until another fault strikes it. */
  const healed = new Map<string, string>()
  const supervisors: Promise<void>[] = []
  const struck: string[] = []
  const countStrikes = (node: string) => struck.filter((each) => each === node).length
  let isPartitioned = false
  const unclean = steps.flatMap(({ action, args }) => (action === 'unclean' ? args : []))

  const makeWritable = (node: string) => readOnly.delete(node) && cluster.setWritable(node, true)
  const onEach = (act: (node: string) => unknown) => (nodes: readonly string[]) => Promise.all(nodes.map(act))
  const prepareDamage = async (nodes: readonly string[], isVisible: boolean): Promise<void> => {
    await onEach(cluster.kill)(nodes)
    ledger.recordDisks()
    for (const node of nodes) {
      damaged.add(node)
      if (!BROKER_NODES.includes(node)) continue
      ledger.damaged.add(toNodeNumber(node))
      if (isVisible) ledger.visiblyDamaged.add(toNodeNumber(node))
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

  const isolate = async (nodes: readonly string[]): Promise<void> => {
    for (const node of nodes) await cluster.isolate(node)
    isPartitioned = true
    await clock.sleep(ISR_SHRINK_MS)
  }

  /** Waits until the broker has a part of the slow partition, and is in sync in all others. */
  const waitForPartialCopy = async (broker: number): Promise<void> => {
    const isReady = async (): Promise<boolean> => {
      const { partitions } = await cluster.ports.kafka.metadata(clock.deadline(seconds(10)))
      const behind = [...partitions.rows()].filter(({ isr, replicas }) => isr.length < replicas.length)
      const copy = cluster.readDisks().find((at) => at.broker === broker && at.partition === clients.slowPartition)
      return behind.map(formatPartition).join() === clients.slowPartition && (copy?.end ?? 0) > 0
    }
    const wait = { until: Boolean, every: 500, timeout: seconds(120) }
    if (!(await poll(clock, () => isReady().catch(() => false), wait))) throw new Error('no partial copy')
  }
  const recopy = async ([node = '']: readonly string[]): Promise<void> => {
    await clients.slowDownCopy(toNodeNumber(node))
    await replaceDisks(true)([node])
    await clock.sleep(SESSION_END_MS)
    await cluster.formatDisk(node)
    wiped.delete(node)
    await cluster.start(node)
    await waitForPartialCopy(toNodeNumber(node))
  }
  const raise = async (nodes: readonly string[]): Promise<void> => {
    const [added = 0, first = 0] = nodes.map(toNodeNumber)
    await clients.slowDownCopy(added)
    await clients.raiseReplicas([first, added])
    await waitForPartialCopy(added)
  }

  const watchHealing = async (node: string, strikesBefore: number): Promise<void> => {
    const uid = await cluster.readUid(node)
    const isSame = async () => (await cluster.readUid(node)) === uid && countStrikes(node) === strikesBefore
    const isDecided = async () => !(await isSame()) || (await cluster.isServing(node))
    await poll(clock, isDecided, { until: Boolean, every: 500, timeout: seconds(90) })

    await clock.sleep(HEALED_AFTER_MS)
    if (uid !== null && (await cluster.isServing(node)) && (await isSame())) healed.set(node, uid)
  }
  // Not on a damaged disk: the supervisor or the colleague would then lose records, not kdr.
  const canStart = async (node: string) => !damaged.has(node) && (await cluster.readState(node)) === 'stopped'
  const restart = async (node: string): Promise<void> => {
    if (!(await canStart(node))) return
    await cluster.start(node)
    supervisors.push(watchHealing(node, countStrikes(node)))
  }

  /** Kafka takes the change only while it has a quorum, and a broker or a KRaft controller to take the request. */
  const lowerMinIsr = ([scope]: readonly string[]): Promise<void> =>
    cluster.asColleague(async (kafka, write) => {
      const deadline = () => clock.deadline(seconds(10))
      const change = (type: 'topic' | 'broker', name: string, value: string) =>
        write.alterConfigs({ type, name }, { [MIN_ISR_KEY]: value }, deadline())
      const nodes = await cluster.ports.platform.members(deadline())
      const addresses = nodes.flatMap((node) => (node.roles.includes('controller') ? node.addresses : []))
      // This finds the controller that takes requests while no broker runs.
      if (addresses.length > 0) await kafka.controllerMetadata(addresses, deadline())
      if (scope === 'cluster') await change('broker', '', '1')
      // Some topics have 1 already, and Kafka ignores a change to the same value.
      else for (const topic of clients.topics) for (const value of ['2', '1']) await change('topic', topic, value)
    })

  const actions: Readonly<Record<PlanAction, (args: readonly string[]) => unknown>> = {
    kill: onEach(cluster.kill),
    stop: onEach(cluster.stop),
    hang: onEach(cluster.hang),
    wipe: replaceDisks(true),
    rollback: replaceDisks(false),
    trim: async (nodes) => {
      await prepareDamage(nodes, false)
      // The judge cannot tell a removed record of the other topics from one that is compacted or aborted.
      const isChosen = (partition: string) => /\.(?:rolls-0|orders-1|pairs-2)$/.test(partition)
      ledger.recordRemoval(() => {
        for (const node of nodes) cluster.removeOldSegments(node, isChosen)
      })
    },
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
    recopy,
    raise,
    save: cluster.saveState,
    isolate,
    restart: onEach(restart),
    minisr: (args) => lowerMinIsr(args).catch((error) => log(`min.insync.replicas stays: ${errorMessage(error)}`)),
    // This setting and these clients are there from the beginning.
    unclean: () => {},
    transact: () => {},
    compact: () => {},
    start: async () => {
      const startable = await Promise.all(BROKER_NODES.map(canStart))
      await onEach(restart)(BROKER_NODES.filter((_, at) => startable[at]).slice(0, 1))
    },
    killkdr: cluster.killKdr,
    wait: ([length]) => clock.sleep(seconds(Number(length))),
  }

  return {
    play: async ({ action, args }: PlanStep): Promise<void> => {
      for (const node of action === 'restart' || action === 'isolate' ? [] : args) {
        struck.push(node)
        healed.delete(node)
      }
      await actions[action](args)
    },
    /** Resolves when every restarted node has healed or failed. */
    waitForRestarts: () => Promise.all(supervisors),
    /** The healed nodes that no longer have the same process. After damage to a disk, kdr may have to stop any node. */
    listStoppedHealed: async (): Promise<readonly string[]> => {
      const stopped: string[] = []
      for (const [node, uid] of damaged.size > 0 ? [] : healed)
        if ((await cluster.readUid(node)) !== uid) stopped.push(node)
      return stopped
    },
    isPartitioned: () => isPartitioned,
    /** Repairs a broken machine, but only if kdr's advice names the repair. Returns what it did. */
    repair: async (advice: string): Promise<string | null> => {
      for (const node of wiped)
        if ((await cluster.formatAsAdvised(node, advice)) && wiped.delete(node))
          return `formatted the new disk of ${node}`
      const nodes = DISK_REPAIR_PATTERN.test(advice) ? [...readOnly] : []
      for (const node of nodes) makeWritable(node)
      if (nodes.length > 0) return `made ${nodes} writable`

      if (unclean.length > 0 && advice.includes(`set ${UNCLEAN_ELECTION_KEY}=false in the configuration`)) {
        await cluster.configure(unclean.splice(0), UNCLEAN_ELECTION_KEY, 'false')
        return 'switched unclean election off in the files'
      }

      if (!isPartitioned || !NETWORK_REPAIR_PATTERN.test(advice)) return null
      await cluster.reconnect()
      isPartitioned = false
      if (advice.includes('no controller has reached it')) await clock.sleep(CONTROLLER_RECONNECT_MS)
      return 'repaired the network'
    },
    release: () => Promise.all([onEach(makeWritable)([...readOnly]), cluster.reconnect()]),
  }
}
