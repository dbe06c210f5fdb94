// Reads whether the mirror of one direction between two clusters runs. A mirror on Kafka Connect is asked through the
// REST API. A dedicated MirrorMaker process has no API, so kdr asks the platform whether it runs, and reads the state
// that it stores on its target cluster.
import { compact, parseJsonObject } from '../../collections.ts'
import { unlessAborted } from '../../errors.ts'
import { isUnknownBecause, valueOrSafeChoice } from '../../model/known.ts'
import { SOURCE_CONNECTOR } from '../../model/pair/mirror.ts'
import type { MirrorStatus } from '../../model/pair/pair.ts'
import type { MirrorDirection, PairSide } from '../../ports/pair.ts'
import type { Millis } from '../../units.ts'
import { readCompactedTopic } from '../mirror/mirror-topics.ts'
import { readKnown } from '../requests.ts'

/** The connectors of a dedicated MirrorMaker that write to topics and groups of the target. */
export const COPYING_CONNECTORS = [SOURCE_CONNECTOR, 'MirrorCheckpointConnector'] as const

export const nameConfigTopic = ({ source }: MirrorDirection): string => `mm2-configs.${source.alias}.internal`
export const nameOffsetsTopic = ({ source }: MirrorDirection): string => `mm2-offsets.${source.alias}.internal`

/** The limits of a search. `timeout` applies to each cluster, because a lost one may not answer at all. */
interface MirrorLookup {
  readonly signal: AbortSignal
  readonly timeout: Millis
}

/**
 * Returns what `find` finds on the target, or else on the source. If it finds nothing, returns the reason as a string.
 */
const findOnEitherSide = async <T>(
  { source, target }: MirrorDirection,
  find: (side: PairSide, signal: AbortSignal) => Promise<T | null>,
  { signal, timeout }: MirrorLookup,
): Promise<T | string> => {
  const problems: string[] = []
  for (const side of [target, source]) {
    const scope = { clock: target.ports.clock, surveySignal: signal }
    const found = await readKnown(scope, timeout, side.cluster, (each) => find(side, each))
    if (!found.known) problems.push(`${side.cluster}: ${found.why}`)
    else if (found.value !== null) return found.value
  }
  return problems.join('; ') || `neither ${target.cluster} nor ${source.cluster} has it`
}

const listConnectUrls = async ({ connectUrls, ports }: PairSide, signal: AbortSignal): Promise<readonly string[]> =>
  connectUrls.length > 0
    ? connectUrls
    : (await ports.platform.members(signal)).flatMap(({ roles, addresses: [address] }) =>
        roles.includes('connect') && address !== undefined ? [`http://${address}`] : [],
      )

const HALTED_STATES = ['STOPPED', 'PAUSED']

/** Whether a connector copies nothing. Before Kafka 3.5 it can only be paused, and a failed task then stays FAILED. */
const isHalted = ({
  state,
  tasks,
}: {
  readonly state: string
  readonly tasks: readonly { readonly state: string }[]
}) => HALTED_STATES.includes(state) && tasks.every((task) => [...HALTED_STATES, 'FAILED'].includes(task.state))

const readConnectors = async (side: PairSide, url: string, names: readonly string[], signal: AbortSignal) => {
  const described = compact(await Promise.all(names.map((name) => side.connectors.describe(url, name, signal))))
  if (described.length === 0) return null
  const missingNames = names.filter((name) => !described.some((each) => each.name === name))
  if (missingNames.length > 0) throw new Error(`${url} has no connector ${missingNames.join(', ')}`)

  const connectorsAndTasks = described.flatMap((connector) => [connector, ...connector.tasks])
  const activeState = connectorsAndTasks.every(({ state }) => state === 'RUNNING') ? 'running' : 'down'
  const describe = ({ name, state, tasks }: (typeof described)[number]) =>
    `${name} is ${state}${tasks.some((task) => task.state === 'FAILED') ? ', with a FAILED task' : ''}`

  return {
    state: described.every(isHalted) ? 'stopped' : activeState,
    detail: described.map(describe).join(', '),
    place: { cluster: side.cluster, address: url },
    connectors: described,
    workerClusterId: await side.connectors.clusterId(url, signal),
  } as const
}

/** Finds the mirror's connectors on either side. A string as the result says why kdr did not find them. */
const findMirrorConnectors = (direction: MirrorDirection, names: readonly string[], lookup: MirrorLookup) =>
  findOnEitherSide(
    direction,
    async (side, signal) => {
      const urls = await listConnectUrls(side, signal)
      // If a worker fails, try the next one. Only the error of the last worker is reported.
      for (const url of urls.slice(0, -1)) {
        const found = await readConnectors(side, url, names, signal).catch(unlessAborted(signal, () => undefined))
        if (found !== undefined) return found
      }
      const last = urls.at(-1)
      return last === undefined ? null : readConnectors(side, last, names, signal)
    },
    lookup,
  )

/**
 * Finds a dedicated MirrorMaker by name. On Docker and Kubernetes it is one of the platform's applications. On plain
 * hosts it is one or more services.
 */
export const findMirrorService = (direction: MirrorDirection, name: string, lookup: MirrorLookup) =>
  findOnEitherSide(
    direction,
    async (side, signal) => {
      const { rebuild, members } = side.ports.platform
      const application = (await rebuild?.applications([name], signal))?.find((each) => each.name === name) ?? null
      const isNamed = (node: string) => node === name || node.replace(/\.service$/, '').endsWith(`/${name}`)
      const nodes = rebuild === null ? (await members(signal)).filter((node) => isNamed(node.name)) : []
      return application === null && nodes.length === 0 ? null : { side, application, nodes }
    },
    lookup,
  )

/** Reads the state of a mirror that kdr does not control through Kafka Connect. */
const readDedicatedStatus = async (direction: MirrorDirection, lookup: MirrorLookup): Promise<MirrorStatus> => {
  const { control, target } = direction
  const scope = { clock: target.ports.clock, surveySignal: lookup.signal }
  const [configTopic, service] = await Promise.all([
    readKnown(scope, lookup.timeout, 'Fetch', (signal) =>
      readCompactedTopic(target.ports, nameConfigTopic(direction), signal),
    ),
    control.kind === 'service' ? findMirrorService(direction, control.name, lookup) : null,
  ])

  const stored = valueOrSafeChoice(configTopic, null)
  const readStored = (key: string) => parseJsonObject(stored?.get(key) ?? null)
  const isPaused = COPYING_CONNECTORS.every((name) => readStored(`target-state-${name}`)?.['state'] === 'PAUSED')
  const common = { connectors: [], ...(stored !== null && { isPaused }) }
  if (control.kind !== 'service' || service === null)
    return { ...common, state: 'unknown', detail: 'the operator runs it by hand', place: null }
  if (typeof service === 'string')
    return { ...common, state: 'unknown', detail: `kdr cannot see ${control.name}: ${service}`, place: null }

  const { side, application, nodes } = service
  const place = { cluster: side.cluster, address: control.name }
  const states = nodes.map(({ state }) => valueOrSafeChoice(state, 'unknown'))
  const isOff =
    application === null
      ? states.every((state) => state === 'stopped')
      : application.replicas === 0 && valueOrSafeChoice(application.ready, 1) === 0
  const isUp = application === null ? states.includes('running') : valueOrSafeChoice(application.ready, 0) > 0
  const activeState = isUp && !isPaused ? 'running' : 'down'
  // A mirror whose processes are off could be started by a reboot. So it counts as `stopped` only if its connectors are
  // paused too, or if kdr has found no stored state to pause. Otherwise, and after a missed answer, it is only `down`.
  const state =
    isOff && (isPaused || (stored === null && !isUnknownBecause(configTopic, 'timeout'))) ? 'stopped' : activeState
  const notUp = states.includes('unknown') ? 'may run on a host that kdr cannot read' : 'does not run'
  const detail = `${control.name} ${isUp ? 'runs' : notUp}${isPaused ? ', and its connectors are paused' : ''}`
  return { ...common, state, detail, place }
}

/** Reads whether the mirror of this direction runs. Throws only if the signal is aborted. */
export const readMirrorStatus = async (
  direction: MirrorDirection,
  signal: AbortSignal,
  timeout: Millis,
): Promise<MirrorStatus> => {
  const { control } = direction
  if (control.kind !== 'connect') return readDedicatedStatus(direction, { signal, timeout })
  const found = await findMirrorConnectors(direction, control.connectors, { signal, timeout })
  if (typeof found !== 'string') return found
  const detail = `kdr cannot see ${control.connectors.join(', ')}: ${found}`
  return { state: 'unknown', detail, place: null, connectors: [] }
}
