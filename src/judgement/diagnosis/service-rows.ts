// The last layers of the diagnosis table: Kafka Connect and the applications, which depend on everything else. The runbook has no page
// for them, but kdr reports their failures, so that a cluster with failed applications is not called healthy.
import { examined } from '../../model/evidence.ts'
import type { Member } from '../../model/member.ts'
import type { Connector, ConnectWorker } from '../../model/survey.ts'
import { few } from './evidence.ts'
import { type Answer, fails, holds, membersWith, type TableRow, unseen } from './rows.ts'

/** Paused and stopped connectors are that way on purpose (KIP-875). */
const WELL = new Set(['RUNNING', 'PAUSED', 'STOPPED'])

const isWell = (state: string): boolean => WELL.has(state.toUpperCase())

/** `orders-sink task 1 is FAILED`: a connector may be RUNNING although all its tasks have failed. */
const troublesOf = ({ name, state, tasks }: Connector): readonly string[] => [
  ...(isWell(state) ? [] : [`${name} is ${state}`]),
  ...tasks.filter((task) => !isWell(task.state)).map((task) => `${name} task ${task.id} is ${task.state}`),
]

const judgeWorkers = (workers: readonly ConnectWorker[], down: readonly Member[], by: string): Answer => {
  const told = workers.flatMap(({ connectors }) => (connectors.known ? [connectors] : []))
  const troubles = [...new Set(told.flatMap(({ value }) => value.flatMap(troublesOf)))]
  const dead = down.map(({ name }) => `${name} does not run`)
  if (troubles.length + dead.length > 0) return holds('connect', few([...dead, ...troubles]), told[0]?.by ?? by)
  const blind = workers.filter(({ connectors }) => !connectors.known)
  const [first] = blind
  if (first !== undefined && !first.connectors.known) return unseen(`the connectors of ${few(blind.map(({ member }) => member))}: ${first.connectors.why}`)
  const all = [...new Map(told.flatMap(({ value }) => value.map((connector) => [connector.name, connector] as const))).values()]
  const idle = all.filter(({ tasks }) => !tasks.some(({ state }) => state.toUpperCase() === 'RUNNING')).map(({ name }) => name)
  const running = all.length - idle.length
  const words = [
    ...(running > 0 ? [`${running} connectors run, with every task`] : []),
    ...(idle.length > 0 ? [`${few(idle)} runs no task: it is paused or stopped, or has none`] : []),
  ]
  return { ...fails('connect', words.join('; ') || 'Connect has no connectors', told[0]?.by ?? by), examined: examined(running, 'connector') }
}

/** A connector or one of its tasks has failed, or a worker does not run. HTTP 200 only proves that a process runs. */
export const connectFails: TableRow = {
  layer: 'connect',
  verdict: 'connect',
  scenario: null,
  instead:
    'once Kafka and the schema registry are healthy, restart the failed connectors and tasks: POST /connectors/<name>/restart?includeTasks=true&onlyFailed=true (KIP-745)',
  doNot: ['do not restart Connect before Kafka and the schema registry are healthy: every restart moves all tasks'],
  ask: ({ survey }) => {
    const members = membersWith(survey, 'connect')
    if (members === null || !survey.members.known) return unseen('whether Connect is expected')
    if (!survey.connect.known) return unseen(`Connect: ${survey.connect.why}`)
    const workers = survey.connect.value
    if (workers === null) return fails('connect', 'kdr is not configured to check Connect', survey.connect.by)
    if (members.length + workers.length === 0) return fails('connect', 'no Connect is expected', survey.members.by)
    const down = members.filter(({ state }) => state.known && state.value !== 'running')
    const blind = members.filter(({ state }) => !state.known).map(({ name }) => name)
    if (down.length === 0 && blind.length > 0) return unseen(`whether ${few(blind)} runs`)
    const asked = workers.filter(({ member }) => !down.some(({ name }) => name === member))
    return judgeWorkers(asked, down, survey.members.by)
  },
}

/** The application ended with an error, or restarts again and again. One that ended without an error may have been meant to. null: not known. */
const hasFailed = ({ state, lastExit, waiting }: Member): boolean | null => {
  if (!state.known) return null
  if (state.value === 'running') return false
  if (state.value === 'pending') return waiting.known ? waiting.value !== null : null
  return lastExit.known ? lastExit.value !== null && (lastExit.value.oomKilled || (lastExit.value.code ?? 0) !== 0) : null
}

/** All other services on the platform. kdr knows only the state that the platform reports. */
export const applicationsFail: TableRow = {
  layer: 'applications',
  verdict: 'applications',
  scenario: null,
  instead: 'restart them, or let the platform restart them, once Kafka and the services they need are healthy',
  doNot: ['do not restart applications before Kafka and the services they need are healthy'],
  ask: ({ survey }) => {
    const members = membersWith(survey, 'service')
    if (members === null || !survey.members.known) return unseen('the applications')
    const { by } = survey.members
    const named = (failed: boolean | null) => members.filter((member) => hasFailed(member) === failed).map(({ name }) => name)
    const [failed, blind] = [named(true), named(null)]
    if (failed.length > 0) return holds('applications', `${few(failed)} ${failed.length === 1 ? 'does' : 'do'} not run`, by)
    if (blind.length > 0) return unseen(`whether ${few(blind)} runs, or has finished its work`)
    const words = members.length === 0 ? 'no application is watched' : `no application of ${members.length} has failed`
    return { ...fails('applications', words, by), examined: examined(members.length, 'service') }
  },
}
