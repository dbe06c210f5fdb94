// The simulation as the cluster of an episode, recovered by the loop of `kdr recover`.
import { createSimTopic } from '../../src/adapters/simulated/controller.ts'
import { emptySimDisk } from '../../src/adapters/simulated/disks.ts'
import { pauseSimNode, terminateSimNode } from '../../src/adapters/simulated/lifecycle.ts'
import type { SimNode } from '../../src/adapters/simulated/state.ts'
import { compact } from '../../src/collections.ts'
import { parsePartitionRanges } from '../../src/engine/accepted-loss.ts'
import { createGrantApprover } from '../../src/engine/approval.ts'
import { EXIT_CODES } from '../../src/errors.ts'
import { poll } from '../../src/ports/retry.ts'
import { seconds } from '../../src/units.ts'
import { getDisasters } from '../simulated/disasters.ts'
import { recoverAlone } from '../simulated/recover-alone.ts'
import type { Simulation } from '../simulated/simulation.ts'
import { type ChaosCluster, type ExtraFlags, toNodeNumber } from './cluster.ts'
import type { StoredReplica } from './ledger.ts'
import { BROKER_NODES } from './plan.ts'

const readSimDisks = ({ state }: Simulation): readonly StoredReplica[] =>
  [...state.disks].flatMap(([broker, disk]) =>
    [...disk].map(([partition, { records, end }]) => ({
      broker,
      partition: `${partition.topic.name}-${partition.index}`,
      records: records.map(({ value }) => String(value)),
      end,
      highWatermark: state.getCheckpoint(broker, partition),
    })),
  )

const toApprover = ({ acceptLoss }: ExtraFlags, cluster: string) =>
  createGrantApprover(
    {
      allow: compact(['restart', 'change', 'stop', 'delete', acceptLoss.length > 0 && 'lose-data'] as const),
      confirm: cluster,
      acceptLoss: acceptLoss.flatMap((text) => parsePartitionRanges(text) ?? []),
    },
    cluster,
  )

export const openSimulatedCluster = (simulation: Simulation): ChaosCluster => {
  const { state, clock } = simulation
  const disasters = getDisasters(simulation)
  const find = (node: string) =>
    (BROKER_NODES.includes(node) ? state.brokers : state.ensemble.nodes)[toNodeNumber(node) - 1] as SimNode
  const kill = (node: string) => disasters.cutPower([find(node).name])
  let kdr = { life: simulation.beside(), isKilled: false }
  return {
    ports: simulation.ports,
    write: simulation.write,
    writeInterval: seconds(2),
    createTopic: (topic) => createSimTopic(state, topic),
    readDisks: () => readSimDisks(simulation),
    readState: async (node) => find(node).state,
    kill,
    stop: async (node) => {
      terminateSimNode(state, find(node))
      await poll(clock, () => find(node).state, { until: (now) => now === 'stopped', every: 500, timeout: seconds(15) })
      kill(node)
    },
    hang: (node) => pauseSimNode(state, find(node)),
    start: (node) => disasters.revive(find(node).name),
    emptyDisk: (node) => emptySimDisk(state, find(node)),
    copyDisk: async (node) => disasters.copyDisk(find(node).name),
    // The simulation has no times of files, so each power cut shows its reboot.
    cutLogs: (node, drawFlushTime) => disasters.dropUnflushed(find(node).name, drawFlushTime),
    setWritable: (node, isWritable) =>
      isWritable ? disasters.mend(find(node).name) : disasters.ail(find(node).name, 'read-only'),
    formatAsAdvised: async (node, advice) => {
      const isAdvised = advice.includes(`format ${find(node).name} for ${state.clusterId}`)
      if (isAdvised) disasters.format(find(node).name)
      return isAdvised
    },
    recover: async (flags, events) => {
      const life = simulation.beside()
      kdr = { life, isKilled: false }
      const given = { approver: toApprover(flags, state.name), takeOver: flags.takeOver, events }
      try {
        const { end, exit, state: last } = await recoverAlone({ ...life, beside: () => life }, given)
        const diagnosis = [last.diagnosis.because, ...last.next, last.diagnosis.instead].join(' ')
        return { end, exitCode: EXIT_CODES[exit].code, diagnosis }
      } catch (error) {
        return { end: kdr.isKilled ? 'killed' : 'crashed', exitCode: null, diagnosis: String(error) }
      }
    },
    killKdr: () => {
      kdr.isKilled = true
      kdr.life.kill()
    },
  }
}
