// Compares the znodes of the servers of an ensemble. ZooKeeper itself only compares the numbers of transactions. So a
// server that has run standalone joins again with a history of its own, and every four-letter word shows it in sync.
import { compact } from '../collections.ts'
import { valueOrSafeChoice } from '../model/known.ts'
import { hasServerMode, listAgreeingMajority, type ServerComparison, type ZooKeeperView } from '../model/quorum.ts'
import type { ZNodeReader, ZooKeeperReader } from '../ports/services.ts'
import { seconds } from '../units.ts'
import { keepLasting } from './lasting.ts'
import { type RequestWave, readKnown, type SurveyContext, type WaveScope } from './requests.ts'
import { buildZooKeeperView, readZooKeeper } from './zookeeper.ts'
import { type ClusterHints, parseControllerId } from './zookeeper-tree.ts'

/** Every read follows a sync. So only a change between the reads can explain a difference, and only for one look. */
const CONFIRM_DIFFERENCE_MS = seconds(1)
/** The least time for one look. A server that hangs may have used up the first wave. */
const SERVER_READ_TIMEOUT_MS = seconds(2)

/** Kafka leaves a znode in these folders for each change of a setting or an ACL, and keeps it for at least 15 min. */
const CHANGE_FOLDERS = ['/config/changes', '/kafka-acl-changes', '/kafka-acl-extended-changes']

const readComparedItems = async (zk: ZNodeReader, signal: AbortSignal): Promise<ReadonlySet<string>> => {
  const [brokers, controller, topics, changes] = await Promise.all([
    zk.children('/brokers/ids', signal),
    zk.get('/controller', signal).then(parseControllerId),
    zk.children('/brokers/topics', signal),
    Promise.all(CHANGE_FOLDERS.map((folder) => zk.children(folder, signal))),
  ])
  return new Set([
    ...(brokers ?? []).toSorted().map((id) => `broker ${id}`),
    ...(controller === null ? [] : [`controller ${controller}`]),
    ...(topics ?? []).toSorted().map((name) => `topic ${name}`),
    ...changes.flatMap((names, at) => (names ?? []).toSorted().map((name) => `${CHANGE_FOLDERS[at]}/${name}`)),
  ])
}

/** An item that only the servers in `on` have. */
interface UnsharedItem {
  readonly item: string
  readonly on: readonly string[]
}

const listUnsharedItems = (trees: ReadonlyMap<string, ReadonlySet<string>>): readonly UnsharedItem[] =>
  [...new Set([...trees.values()].flatMap((items) => [...items]))]
    .map((item) => ({ item, on: [...trees.keys()].filter((server) => trees.get(server)?.has(item)) }))
    .filter(({ on }) => on.length < trees.size)

/**
 * Compares the servers that answer, or returns null if there are not two. `addresses` are those of `view.servers`, in
 * their order. A server that kdr cannot read is left out, and causes no difference.
 */
const compareZooKeeperServers = async (
  scope: WaveScope,
  zk: ZooKeeperReader,
  view: ZooKeeperView,
  addresses: readonly string[],
): Promise<ServerComparison | null> => {
  const answering = view.servers.map(
    (server, at) =>
      (server.isSplitOff || hasServerMode(server, 'leader', 'follower', 'observer')) &&
      ([server.member, addresses[at] ?? ''] as const),
  )
  const readable = new Map(compact(answering))
  if (readable.size < 2) return null

  const unread: string[] = []
  const look = async () => {
    // A server whose disk stalls still answers `srvr`. It must leave time for the rest of the survey.
    const timeout = Math.max(SERVER_READ_TIMEOUT_MS, scope.timeLeft('first') / 2)
    const reads = [...readable].map(async ([member, address]) => {
      const read = (signal: AbortSignal) => readComparedItems(zk.onServer(address), signal)
      const items = valueOrSafeChoice(await readKnown(scope, timeout, `ZooKeeper ${address}`, read), null)
      if (items !== null) return [member, items] as const
      readable.delete(member)
      unread.push(member)
      return null
    })
    return listUnsharedItems(new Map(compact(await Promise.all(reads))))
  }

  const findLasting = async (): Promise<readonly UnsharedItem[]> => {
    const first = await look()
    const compared = readable.size
    const found = await keepLasting(scope.clock, first, look, scope.surveySignal, CONFIRM_DIFFERENCE_MS)
    // Looks at different servers cannot confirm each other.
    return readable.size < compared ? findLasting() : found
  }
  const lasting = await findLasting()
  const differences = [...Map.groupBy(lasting, ({ on }) => on.join()).values()].map((same) => ({
    on: same[0]?.on ?? [],
    items: same.map(({ item }) => item),
  }))
  return { compared: [...readable.keys()], unread: unread.sort(), differences }
}

/** Reads ZooKeeper, and compares its servers if the survey asks for that. The znodes are those of an agreeing majority. */
export const readEnsemble = async (
  context: SurveyContext,
  zk: ZooKeeperReader,
  addresses: readonly string[],
  hints: ClusterHints,
) => {
  const read = async (wave: RequestWave) => {
    const zookeeper = await readZooKeeper(context, zk, addresses, context.timeLeft(wave), hints)
    return { zookeeper, view: buildZooKeeperView(zookeeper, addresses, hints.members) }
  }
  const first = await read('first')
  const comparison =
    context.wants('zookeeper-trees') && (await compareZooKeeperServers(context, zk, first.view, addresses))
  if (!comparison) return first

  const majority = comparison.differences.length === 0 ? [] : listAgreeingMajority({ ...first.view, comparison })
  const agreeing = addresses.filter((_, at) => majority.includes(first.view.servers[at]?.member ?? ''))
  const { zookeeper, view } = agreeing.length > 0 && zk.preferServers(agreeing) ? await read('second') : first
  return { zookeeper, view: { ...view, comparison } }
}
