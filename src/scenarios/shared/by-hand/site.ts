// Describes the cluster that the instructions of `kdr show` are written for, which is called the site. A site has the
// names of the nodes, and functions that build commands for its platform. Without a cluster, `kdr show` uses
// `ANY_SITE`, which has placeholders in capitals for the names, and one command for each platform.
import { compact } from '../../../collections.ts'
import { shellQuote } from '../../../model/escaping.ts'
import { completeToolArgs, pipeToolInput } from '../../../model/kafka-tools.ts'
import { isKnownAs, valueForDisplay } from '../../../model/known.ts'
import type { ClusterNode } from '../../../model/node.ts'
import { findBrokerNode, type Survey } from '../../../model/survey.ts'
import { GRACEFUL_STOP_MS, type PlatformCommands } from '../../../ports/platform.ts'

interface PageBroker {
  readonly id: string
  readonly node: string
  readonly dataDirs: readonly string[]
  /** The broker's volume claims on Kubernetes. */
  readonly claims: readonly string[]
}

interface PageRegistry {
  readonly url: string
  /** The node that runs the registry, or null if kdr knows only its address. */
  readonly node: string | null
}

/** The arguments of `kubectl` and of `docker`. */
type PlatformLines = Readonly<Partial<Record<'kubernetes' | 'docker', readonly string[]>>>

type NonEmpty<T> = readonly [T, ...T[]]

export interface PageSite {
  /** This field and the next are both true if the cluster is not known. */
  readonly mayHaveZooKeeper: boolean
  readonly mayHaveKraft: boolean
  /** The cluster's platform, or null if the page is for every platform. */
  readonly platform: Survey['target']['platform'] | null
  /** The brokers that are down, or else those of the page's example. */
  readonly failedBrokers: NonEmpty<PageBroker>
  readonly brokerIds: readonly string[]
  /** The ZooKeeper servers, each with the address of its client port as the server itself reaches it. */
  readonly zooKeepers: readonly { readonly node: string; readonly address: string }[]
  /** The nodes of the quorum that are down, or else all of them. */
  readonly failedVoters: NonEmpty<string>
  readonly registries: NonEmpty<PageRegistry>
  readonly schemasTopic: string
  /** Writes the command line of a Kafka tool. Like the functions below, it only returns text, and runs nothing. */
  readonly kafka: PlatformCommands['kafka']
  readonly listNodes: () => readonly string[]
  readonly logs: (node: string) => readonly string[]
  readonly stop: (node: string) => readonly string[]
  readonly start: (node: string) => readonly string[]
  readonly restart: (node: string) => readonly string[]
  readonly reconnect: (node: string) => readonly string[]
  /** Runs a program on the node. In a container or pod, the node must be running. */
  readonly exec: (node: string, ...argv: readonly string[]) => readonly string[]
  /** Picks the lines for this cluster's platform and makes commands of them. The result is empty if none is for it. */
  readonly cli: (lines: PlatformLines) => readonly string[]
}

export const mayRunOn = ({ platform }: PageSite, kind: keyof PlatformLines): boolean =>
  platform === null || platform === kind

const toShellLine = (argv: readonly string[]): string => argv.map(shellQuote).join(' ')

const KUBECTL = 'kubectl -n NAMESPACE'
const GRACE_SECONDS = GRACEFUL_STOP_MS / 1000

/** Returns one command for each platform that has one, with the platform's name as a shell comment. */
const labelPlatforms = (kubernetes: string | null, docker: string | null, systemd: string | null): readonly string[] =>
  compact([
    kubernetes !== null && `${KUBECTL} ${kubernetes}   # Kubernetes`,
    docker !== null && `docker ${docker}   # Docker`,
    systemd !== null && `${systemd}   # systemd`,
  ])

const deletePod = (node: string): string => `delete pod ${node} --grace-period=${GRACE_SECONDS}`

/** Returns a function that writes the command line of a Kafka tool for the cluster at this address. */
export const buildPlainKafkaCommand =
  (bootstrap: string): PageSite['kafka'] =>
  (tool, args, input) =>
    pipeToolInput(toShellLine([tool, ...completeToolArgs(tool, args, bootstrap)]), input)

export const ANY_SITE: PageSite = {
  mayHaveZooKeeper: true,
  mayHaveKraft: true,
  platform: null,
  failedBrokers: [{ id: 'BROKER_ID', node: 'NODE', dataDirs: ['LOG_DIR'], claims: ['CLAIM'] }],
  brokerIds: ['BROKER_ID'],
  zooKeepers: [{ node: 'ZOOKEEPER_NODE', address: 'localhost:2181' }],
  failedVoters: ['NODE'],
  registries: [{ url: 'REGISTRY_URL', node: 'NODE' }],
  schemasTopic: '_schemas',
  kafka: buildPlainKafkaCommand('BOOTSTRAP'),
  listNodes: () => labelPlatforms('get pods -o wide', 'ps --all', "systemctl list-units --all '*kafka*' '*zookeeper*'"),
  logs: (node) =>
    labelPlatforms(`logs ${node} --tail=200`, `logs --tail 200 ${node}`, `journalctl --no-pager -n 200 -u ${node}`),
  stop: (node) => labelPlatforms(null, `stop --time ${GRACE_SECONDS} ${node}`, `sudo systemctl stop ${node}`),
  start: (node) => labelPlatforms(deletePod(node), `start ${node}`, `sudo systemctl start ${node}`),
  restart: (node) =>
    labelPlatforms(deletePod(node), `restart --time ${GRACE_SECONDS} ${node}`, `sudo systemctl restart ${node}`),
  reconnect: (node) => labelPlatforms(null, `network connect --alias SERVICE NETWORK ${node}`, null),
  exec: (node, ...argv) =>
    labelPlatforms(`exec ${node} -- ${toShellLine(argv)}`, `exec ${node} ${toShellLine(argv)}`, toShellLine(argv)),
  cli: ({ kubernetes = [], docker = [] }) => [
    ...kubernetes.flatMap((line) => labelPlatforms(line, null, null)),
    ...docker.flatMap((line) => labelPlatforms(null, line, null)),
  ],
}

const orElse = <T>([first, ...others]: readonly T[], fallback: NonEmpty<T>): NonEmpty<T> =>
  first === undefined ? fallback : [first, ...others]

const toPageBroker = (now: Survey, id: number): PageBroker => {
  const node = findBrokerNode(now, id)
  const volumes = node?.volumes ?? []
  return {
    id: String(id),
    node: node?.name ?? `broker ${id}`,
    dataDirs: orElse(
      volumes.map(({ path }) => path),
      ['LOG_DIR'],
    ),
    claims: orElse(
      volumes.flatMap(({ backing }) => backing?.claim ?? []),
      ['CLAIM'],
    ),
  }
}

/** Returns the address of a ZooKeeper server's client port, for a command that runs on that node. */
const findZooKeeperAddress = ({ target }: Survey, { addresses, configured }: ClusterNode): string => {
  const inside = `localhost:${(configured && valueForDisplay(configured, null))?.['clientPort'] ?? 2181}`
  return target.platform === 'kubernetes' || target.platform === 'docker' ? inside : (addresses[0] ?? inside)
}

/** Builds the site from a survey. `failed` lists the brokers whose names go into the commands. */
export const describeSite = (now: Survey, commands: PlatformCommands, failed: readonly number[]): PageSite => {
  const { platform } = now.target
  const mode = valueForDisplay(now.coordination, null)?.kind
  const nodes = valueForDisplay(now.members, [])
  const zooKeepers = nodes.filter(({ roles }) => roles.includes('zookeeper'))
  const voters = [...zooKeepers, ...nodes.filter(({ roles }) => roles.includes('controller'))]
  const downVoters = voters.filter(({ state }) => !isKnownAs(state, 'running'))
  const registry = valueForDisplay(now.registry, null)

  return {
    mayHaveZooKeeper: mode !== 'kraft',
    mayHaveKraft: mode !== 'zookeeper',
    platform,
    failedBrokers: orElse(
      failed.map((id) => toPageBroker(now, id)),
      ANY_SITE.failedBrokers,
    ),
    brokerIds: orElse(
      valueForDisplay(now.brokers, []).map(({ id }) => String(id)),
      ['BROKER_ID'],
    ),
    zooKeepers:
      zooKeepers.length === 0
        ? ANY_SITE.zooKeepers
        : zooKeepers.map((node) => ({ node: node.name, address: findZooKeeperAddress(now, node) })),
    failedVoters: orElse(
      (downVoters.length > 0 ? downVoters : voters).map(({ name }) => name),
      ANY_SITE.failedVoters,
    ),
    registries: orElse(
      (registry?.instances ?? []).map(({ url, member }) => ({ url, node: member })),
      ANY_SITE.registries,
    ),
    schemasTopic: registry?.topic ?? ANY_SITE.schemasTopic,
    kafka: (...args) => commands.kafka(...args),
    listNodes: () => [commands.list()],
    logs: (node) => [commands.logs(node)],
    // To delete a pod does not stop its node: the next pod starts at once.
    stop: (node) => (platform === 'kubernetes' ? [] : [commands.stop(node, GRACEFUL_STOP_MS)]),
    start: (node) => [commands.start(node)],
    restart: (node) => [commands.restart(node, GRACEFUL_STOP_MS)],
    reconnect: (node) => [commands.reconnect(node)],
    exec: (node, ...argv) => [commands.exec?.(node, argv) ?? `${toShellLine(argv)}   # on the machine of ${node}`],
    cli: (lines) => {
      const platformLines = platform === 'kubernetes' || platform === 'docker' ? (lines[platform] ?? []) : []
      return platformLines.flatMap((line) => commands.cli?.(line) ?? [])
    },
  }
}
