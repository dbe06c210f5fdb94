// Lists, stops and starts the applications of a cluster of local processes: its Schema Registries, and the nodes with
// the role `service`. kdr holds such an application while it rebuilds the cluster. A file named `held` in the node's
// home folder then records how many instances were running.

import { existsSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { KdrError } from '../../errors.ts'
import { type Known, known } from '../../model/known.ts'
import { CLEAN_EXIT_CODES } from '../../model/node.ts'
import type { KafkaApplication } from '../../model/rebuild.ts'
import { type Millis, seconds } from '../../units.ts'
import { requireSameAppVersion, type SurveyedApplication, toApplicationRole } from '../system/platforms.ts'
import { replaceFileAtomically } from '../system/state-folder.ts'
import { readNodeProcess, startNodeProcess, stopNodeProcess } from './control.ts'
import { isPortListening } from './nodes.ts'
import type { NodeProcess } from './process-table.ts'
import { readProcessLastExit } from './start-script.ts'
import type { ProcessNode, ProcessState } from './state-file.ts'

const PROCESS_TABLE_SOURCE = 'process table'
/** How long an application may take to stop. This is also Kubernetes' default for a pod. */
const STOP_GRACE_MS: Millis = seconds(30)

const getHeldFile = (node: ProcessNode): string => join(node.home, 'held')

/** Returns how many instances were running when kdr stopped the application, or null if kdr has not stopped it. */
const readSavedReplicaCount = (node: ProcessNode): number | null => {
  if (!existsSync(getHeldFile(node))) return null
  const count = Number(readFileSync(getHeldFile(node), 'utf8'))
  return Number.isInteger(count) && count > 0 ? count : 1
}

const getProcessVersion = (running: NodeProcess | null): string => running?.uid ?? 'not running'

/**
 * Returns whether an application without a process is meant to be running, judged by its last exit. An unclean or
 * unrecorded exit counts as yes, because many programs exit by themselves when Kafka is down.
 */
const shouldProcessRun = async (node: ProcessNode): Promise<boolean> => {
  const exit = await readProcessLastExit(node, false)
  return !exit.known || (exit.value !== null && !CLEAN_EXIT_CODES.includes(exit.value.code))
}

/**
 * Returns 1 if the application runs and listens on all its addresses, and 0 otherwise. It does not run yet if its
 * process is only the start script (`shell`).
 */
const countReady = async (node: ProcessNode, running: NodeProcess | null): Promise<Known<number>> => {
  if (running === null || running.paused || running.shell) return known(0, PROCESS_TABLE_SOURCE)
  const answers = await Promise.all(node.listeners.map(isPortListening))
  return known(answers.every(Boolean) ? 1 : 0, node.listeners.join(', ') || PROCESS_TABLE_SOURCE)
}

const readApplication = async (
  state: ProcessState,
  node: ProcessNode,
  role: KafkaApplication['role'],
): Promise<KafkaApplication> => {
  const running = await readNodeProcess(node)
  const savedReplicas = readSavedReplicaCount(node)
  return {
    name: node.name,
    role,
    version: getProcessVersion(running),
    replicas: running !== null || (savedReplicas === null && (await shouldProcessRun(node))) ? 1 : 0,
    ready: await countReady(node, running),
    savedReplicas,
    because: `the state file of ${state.cluster} says so`,
    owner: known(null, 'local processes have no other manager'),
  }
}

/** Returns every Schema Registry and the services in `named`. If `named` is empty, all services are included. */
export const listProcessApplications = async (
  state: ProcessState,
  named: readonly string[],
): Promise<readonly KafkaApplication[]> => {
  const all = state.nodes.map(async (node) => {
    const role = toApplicationRole(node.roles)
    const isSkipped = role === null || (role === 'application' && named.length > 0 && !named.includes(node.name))
    return isSkipped ? [] : [await readApplication(state, node, role)]
  })
  return (await Promise.all(all)).flat()
}

/** Finds the application's node and process. Throws if the process has changed since kdr listed the application. */
const recheckProcessApplication = async (state: ProcessState, application: SurveyedApplication) => {
  const { name } = application
  const node = state.nodes.find((each) => each.name === name && toApplicationRole(each.roles) !== null)
  if (node === undefined)
    throw new KdrError(`${state.cluster} has no application ${name}`, { code: 'no-such-application', exit: 'usage' })
  const running = await readNodeProcess(node)
  requireSameAppVersion(application, getProcessVersion(running))
  return { node, running }
}

/**
 * Stops an application and marks it as held. The mark is written first: if kdr is killed before the stop, the program
 * still runs, and the next run stops it.
 */
export const holdProcessApplication = async (
  state: ProcessState,
  application: SurveyedApplication,
  signal: AbortSignal,
  grace = STOP_GRACE_MS,
): Promise<void> => {
  const { node, running } = await recheckProcessApplication(state, application)
  if (running === null && !(await shouldProcessRun(node))) return
  replaceFileAtomically(getHeldFile(node), '1\n')
  if (running !== null) await stopNodeProcess(node, { name: node.name, uid: running.uid }, grace, signal)
}

/**
 * Starts a held application again and removes its mark. A process has one instance, so any `replicas` above 0 starts
 * it.
 */
export const releaseProcessApplication = async (
  state: ProcessState,
  application: SurveyedApplication,
  replicas: number,
  signal: AbortSignal,
): Promise<void> => {
  const { node, running } = await recheckProcessApplication(state, application)
  if (replicas > 0 && running === null) await startNodeProcess(node, { name: node.name, uid: null }, signal)
  rmSync(getHeldFile(node), { force: true })
}
