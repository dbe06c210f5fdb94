// The diagnosis rules for Kafka Connect and the applications. They are the last layers of the table, because they
// depend on everything else. kdr has no recovery for them, but reports their failures, so that a cluster with failed
// applications is not called healthy.

import { compact, unique } from '../../collections.ts'
import { toEvidence } from '../../model/evidence.ts'
import { hasFacts, listNodesWithRole } from '../../model/facts.ts'
import type { ClusterNode } from '../../model/node.ts'
import type { Connector, ConnectWorker } from '../../model/survey.ts'
import { plural } from '../../units.ts'
import { joinTruncated, listNames } from '../findings.ts'
import { isWaitingFor } from '../survey-views.ts'
import {
  type DiagnosisTableRule,
  isKafkaUnusable,
  type RuleResult,
  ruleExcluded,
  ruleMatches,
  ruleUnknown,
} from './rules.ts'
import { KEEP_CONNECT_WORKERS, NO_APPLICATION_RESTART } from './warnings.ts'

/** The states that are no failure. Paused and stopped connectors are that way on purpose (KIP-875). */
const HEALTHY_CONNECTOR_STATES = new Set(['RUNNING', 'PAUSED', 'STOPPED'])

const isHealthyState = (state: string): boolean => HEALTHY_CONNECTOR_STATES.has(state.toUpperCase())

/**
 * Lists texts such as `orders-sink task 1 is FAILED`. A connector may be RUNNING although all its tasks have failed.
 */
const listConnectorProblems = ({ name, state, tasks }: Connector): readonly string[] =>
  compact([
    !isHealthyState(state) && `${name} is ${state}`,
    ...tasks.filter((task) => !isHealthyState(task.state)).map((task) => `${name} task ${task.id} is ${task.state}`),
  ])

const checkConnectWorkers = (
  workers: readonly ConnectWorker[],
  down: readonly ClusterNode[],
  by: string,
): RuleResult => {
  const reported = workers.flatMap(({ connectors }) => (connectors.known ? [connectors] : []))
  const problems = unique(reported.flatMap(({ value }) => value.flatMap(listConnectorProblems)))
  const downTexts = down.map(({ name }) => `${name} does not run`)
  if (problems.length + downTexts.length > 0)
    return ruleMatches('connect', joinTruncated([...downTexts, ...problems]), reported[0]?.by ?? by)

  const unreadable = workers.filter(({ connectors }) => !connectors.known)
  const [first] = unreadable
  if (first !== undefined && !first.connectors.known)
    return ruleUnknown(
      `the connectors of ${joinTruncated(unreadable.map(({ member: node }) => node))}: ${first.connectors.why}`,
    )

  const distinctConnectors = [
    ...new Map(
      reported.flatMap(({ value }) => value.map((connector) => [connector.name, connector] as const)),
    ).values(),
  ]
  const idle = distinctConnectors
    .filter(({ tasks }) => !tasks.some(({ state }) => state.toUpperCase() === 'RUNNING'))
    .map(({ name }) => name)
  const runningCount = distinctConnectors.length - idle.length
  const text = compact([
    runningCount > 0 && `${plural(runningCount, 'connector runs', 'connectors run')}, with every task`,
    idle.length > 0 && `${joinTruncated(idle)} runs no task: it is paused or stopped, or has none`,
  ])

  return {
    ...ruleExcluded('connect', text.join('; ') || 'Connect has no connectors', reported[0]?.by ?? by),
    examined: toEvidence(runningCount, 'connector'),
  }
}

/** Holds if a connector or task has failed, or a worker does not run. HTTP 200 only proves that a process runs. */
export const connectFailureRule: DiagnosisTableRule = {
  layer: 'connect',
  verdict: 'connect',
  scenario: null,
  instead:
    'once Kafka and the schema registry are healthy, restart the failed connectors and tasks: ' +
    'POST /connectors/<name>/restart?includeTasks=true&onlyFailed=true (KIP-745)',
  doNot: [KEEP_CONNECT_WORKERS],
  lacksKafka: isKafkaUnusable,
  evaluate: ({ survey }) => {
    if (!hasFacts(survey, 'members')) return ruleUnknown('whether Connect is expected')
    const nodes = listNodesWithRole(survey, 'connect')
    if (!survey.connect.known) return ruleUnknown(`Connect: ${survey.connect.why}`)
    const workers = survey.connect.value
    if (workers === null) return ruleExcluded('connect', 'kdr is not configured to check Connect', survey.connect.by)
    if (nodes.length + workers.length === 0) return ruleExcluded('connect', 'no Connect is expected', survey.members.by)
    const down = nodes.filter(({ state }) => state.known && state.value !== 'running')
    const unreadable = nodes.filter(({ state }) => !state.known).map(({ name }) => name)
    if (down.length === 0 && unreadable.length > 0) return ruleUnknown(`whether ${joinTruncated(unreadable)} runs`)
    const liveWorkers = workers.filter(({ member: node }) => !down.some(({ name }) => name === node))
    return checkConnectWorkers(liveWorkers, down, survey.members.by)
  },
}

/**
 * Whether the application has exited with an error, or restarts again and again. An exit without an error is no
 * failure, because the application may have finished its work. Returns null if the state is not known.
 */
const hasFailed = ({ state, lastExit, waiting }: ClusterNode): boolean | null => {
  if (!state.known) return null
  if (state.value === 'running') return false
  if (state.value === 'pending') return waiting.known ? waiting.value !== null : null
  return lastExit.known
    ? lastExit.value !== null && (lastExit.value.oomKilled || (lastExit.value.code ?? 0) !== 0)
    : null
}

/** Holds if another service on the platform has failed. kdr knows only the state that the platform reports. */
export const applicationFailureRule: DiagnosisTableRule = {
  layer: 'applications',
  verdict: 'applications',
  scenario: null,
  instead: 'restart them, or let the platform restart them, once Kafka and the services they need are healthy',
  doNot: [NO_APPLICATION_RESTART],
  lacksKafka: isKafkaUnusable,
  evaluate: ({ survey }) => {
    if (!hasFacts(survey, 'members')) return ruleUnknown('the applications')

    const all = listNodesWithRole(survey, 'service')
    // A compose file may have many services that this machine never runs.
    const absent = all.filter((node) => isWaitingFor(node, 'NoContainer'))
    const nodes = all.filter((node) => !absent.includes(node))
    const { by } = survey.members
    const failed = listNames(nodes.filter((node) => hasFailed(node) === true))
    const unreadable = listNames(nodes.filter((node) => hasFailed(node) === null))
    if (failed.length > 0)
      return ruleMatches('applications', `${joinTruncated(failed)} ${failed.length === 1 ? 'does' : 'do'} not run`, by)
    if (unreadable.length > 0) return ruleUnknown(`whether ${joinTruncated(unreadable)} runs, or has finished its work`)

    const text = nodes.length === 0 ? 'no application is watched' : `no application of ${nodes.length} has failed`
    const stillUnknown = `whether ${joinTruncated(listNames(absent))} should run: there is no such container`
    return {
      ...ruleExcluded('applications', text, by),
      examined: toEvidence(nodes.length, 'service'),
      ...(absent.length > 0 && { stillUnknown }),
    }
  },
}
