// The simulation as the cluster of an episode, recovered by the loop of `kdr recover`.
import { createSimTopic } from '../../src/adapters/simulated/controller.ts'
import { emptySimDisk } from '../../src/adapters/simulated/disks.ts'
import { pauseSimNode, terminateSimNode } from '../../src/adapters/simulated/lifecycle.ts'
import { getProcessUid, isNodeUp, type SimNode, type SimRecord } from '../../src/adapters/simulated/state.ts'
import { classifyTransactions } from '../../src/adapters/simulated/transactions.ts'
import { writeSavedSurvey } from '../../src/backup/store/saved-surveys.ts'
import { compact } from '../../src/collections.ts'
import { parsePartitionRanges } from '../../src/engine/accepted-loss.ts'
import { createGrantApprover } from '../../src/engine/approval.ts'
import { executeRun } from '../../src/engine/runner.ts'
import { EXIT_CODES } from '../../src/errors.ts'
import { spellCommands } from '../../src/model/advice.ts'
import { resolveScenario } from '../../src/operations/recover/options.ts'
import { poll } from '../../src/ports/retry.ts'
import type { RunLock } from '../../src/ports/run-store.ts'
import { loadRunbook } from '../../src/scenarios/shared/scenario.ts'
import { takeSavedSurvey } from '../../src/survey/saved-survey.ts'
import { seconds } from '../../src/units.ts'
import { createMemoryStore, type MemoryStore } from '../helpers/memory-store.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { getDisasters } from '../simulated/disasters.ts'
import { composeRealRun } from '../simulated/harness.ts'
import { recoverAlone } from '../simulated/recover-alone.ts'
import type { Simulation } from '../simulated/simulation.ts'
import { type ChaosCluster, type ExtraFlags, type RecoverResult, toNodeNumber } from './cluster.ts'
import { type StoredReplica, toRecordId } from './ledger.ts'
import { BROKER_NODES } from './plan.ts'
import { openSimulatedTransactions } from './simulated-transactions.ts'

const recordIds = new WeakMap<SimRecord, string>()
let otherRecords = 0

/** Replicas share their record objects. A record that no client of the episode wrote gets a number. */
const getRecordId = (record: SimRecord): string => {
  otherRecords += 1
  const id = recordIds.get(record) ?? toRecordId(record) ?? `record ${otherRecords}`
  recordIds.set(record, id)
  return id
}

const readSimDisks = ({ state }: Simulation): readonly StoredReplica[] =>
  [...state.disks].flatMap(([broker, disk]) =>
    [...disk].map(([partition, { records, end, firstSegment }]) => ({
      broker,
      partition: `${partition.topic.name}-${partition.index}`,
      records: records.slice(firstSegment).map(getRecordId),
      open: classifyTransactions(records).open.map(getRecordId),
      // The simulation has no log cleaner.
      cleaned: [],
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

/** A run begins by taking the lock. This lock is granted only after `delay`. */
const delayLock = ({ lock }: Simulation, delay: (() => Promise<unknown>) | null): RunLock => ({
  ...lock,
  acquire: async (...args) => {
    await delay?.()
    return lock.acquire(...args)
  },
})

const recoverPartitions = async (
  life: Simulation,
  given: Parameters<typeof recoverAlone>[1],
): Promise<RecoverResult> => {
  const scenario = await loadRunbook(resolveScenario('partitions'))
  const pace = { poll: seconds(5), heartbeat: seconds(60) }
  const { exit } = await executeRun(composeRealRun(life, { scenario, pace, mode: 'scripted', ...given }))
  return { end: 'run-stopped', exitCode: EXIT_CODES[exit].code, diagnosis: '' }
}

export const openSimulatedCluster = (simulation: Simulation): ChaosCluster => {
  const { state, clock } = simulation
  const disasters = getDisasters(simulation)
  const find = (node: string) =>
    (BROKER_NODES.includes(node) ? state.brokers : state.ensemble.nodes)[toNodeNumber(node) - 1] as SimNode
  const kill = (node: string) => disasters.cutPower([find(node).name])
  let kdr = { life: simulation.beside(), isKilled: false }
  let store: MemoryStore | undefined
  return {
    ports: simulation.ports,
    write: simulation.write,
    writeInterval: seconds(2),
    createTopic: (topic) => createSimTopic(state, topic),
    openTransactionalProducer: (id) => openSimulatedTransactions(simulation, id),
    hurryCleaners: () => {},
    configure: (nodes, key, value) => {
      state.hooks.nodeFiles = Object.fromEntries(nodes.map((node) => [find(node).name, { [key]: value }]))
    },
    asColleague: (act) => act(simulation.ports.kafka, simulation.write.kafka),
    readDisks: () => readSimDisks(simulation),
    readState: async (node) => find(node).state,
    readUid: async (node) => getProcessUid(find(node)),
    isServing: async (node) => isNodeUp(find(node)),
    isolate: (node) => disasters.isolate(find(node).name, true),
    reconnect: () => {
      for (const { name, id } of state.brokers) if (state.isolated.has(id)) disasters.isolate(name, false)
    },
    kill,
    stop: async (node) => {
      terminateSimNode(state, find(node))
      await poll(clock, () => find(node).state, { until: (now) => now === 'stopped', every: 500, timeout: seconds(15) })
      kill(node)
    },
    hang: (node) => pauseSimNode(state, find(node)),
    start: (node) => disasters.revive(find(node).name),
    emptyDisk: (node) => emptySimDisk(state, find(node)),
    formatDisk: (node) => disasters.format(find(node).name),
    saveState: async () => {
      store ??= createMemoryStore()
      const saved = await takeSavedSurvey(simulation.ports, { cluster: state.name, timeout: seconds(30) }, NO_ABORT)
      await writeSavedSurvey(store, saved, NO_ABORT)
    },
    copyDisk: async (node) => disasters.copyDisk(find(node).name),
    removeOldSegments: (node, isChosen) => {
      for (const [{ topic, index }, log] of state.disks.get(find(node).id) ?? [])
        if (isChosen(`${topic.name}-${index}`)) log.removed = { until: Math.floor(log.end / 2), hasRunSince: false }
    },
    // The simulation has no times of files, so each power cut shows its reboot.
    cutLogs: (node, drawFlushTime) => disasters.dropUnflushed(find(node).name, drawFlushTime),
    setWritable: (node, isWritable) =>
      isWritable ? disasters.mend(find(node).name) : disasters.ail(find(node).name, 'read-only'),
    formatAsAdvised: async (node, advice) => {
      const isAdvised = advice.includes(`format ${find(node).name} for ${state.clusterId}`)
      if (isAdvised) disasters.format(find(node).name)
      return isAdvised
    },
    recover: async (flags, { onEvent: events, afterDiagnosis }) => {
      const life = simulation.beside()
      kdr = { life, isKilled: false }
      const lock = delayLock(life, afterDiagnosis)
      const given = { approver: toApprover(flags, state.name), takeOver: flags.takeOver, events, lock }
      try {
        if (flags.repairsPartitions) return await recoverPartitions(life, given)
        const {
          end,
          exit,
          state: last,
        } = await recoverAlone({ ...life, beside: () => life }, { ...given, backups: store })
        const diagnosis = spellCommands([last.diagnosis.because, ...last.view.next, last.diagnosis.instead]).join(' ')
        return { end, exitCode: EXIT_CODES[exit].code, diagnosis, next: last.view.next }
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
