// Implements kdr's platform interfaces (`PlatformReader` and `PlatformWriter`) for nodes that run as systemd services
// on hosts that the operator reaches with ssh. It also builds the commands that kdr prints for the operator: systemctl,
// journalctl, and Kafka's tools on a broker's host.

import { KdrError, usageError } from '../../errors.ts'
import { advise, kdrNext } from '../../model/advice.ts'
import { shellQuote } from '../../model/escaping.ts'
import { pipeToolInput } from '../../model/kafka-tools.ts'
import { isKnownAs } from '../../model/known.ts'
import type { PlatformCommands, PlatformReader, PlatformWriter } from '../../ports/platform.ts'
import { archiveFolderByShell } from '../log-dir/archive-by-shell.ts'
import { findKafkaLogsDir, readCleanerLogByShell } from '../log-dir/cleaner-log.ts'
import { copyReplicasByShell } from '../log-dir/copy-replicas.ts'
import { moveAsideByShell, readDataFilesByShell } from '../log-dir/data-files.ts'
import { deleteLeftoversByShell, measureDiskUsageByShell } from '../log-dir/disk-usage-by-shell.ts'
import { createShellInstaller, installZkData } from '../log-dir/install-files.ts'
import { installMetadataLog, listMetadataDirByShell, readMetadataLog } from '../log-dir/metadata-log.ts'
import { readReplicasByShell } from '../log-dir/replicas-by-shell.ts'
import type { DiskShell } from '../log-dir/shell.ts'
import { isDiskStalled, READ_PROBE_SECONDS, stalledDiskError } from '../log-dir/stalled-disk.ts'
import {
  getMetadataLogDir,
  isLoopbackAddress,
  isLoopbackHost,
  listBrokerListeners,
  sortMetadataDirFirst,
} from '../nodes/environment.ts'
import { createListenerChoice, type ListenerChoice } from '../nodes/listeners.ts'
import { addServerArgs, refusedChangeError, rejectUnsupported, unknownNodeNameError } from '../system/platforms.ts'
import { checkHostAccess } from './access.ts'
import { hostNodeChangedError, readUnitLog, startSystemdUnit, stopSystemdUnit } from './control.ts'
import { type HostNode, listHostNodes, listHostPrecautions } from './nodes.ts'
import { createHostsDialer, openSsh } from './ssh.ts'
import { findSettingsProblem, formatSettingsHint, toServiceName, type UnitSelection } from './units.ts'

/**
 * Returns how to call a Kafka tool on a broker's host. In Apache's archive, the tools are in `bin` beside the `libs` of
 * the broker's class path. Packages put them in the PATH, without `.sh`.
 */
const resolveHostToolPath = (tool: string, broker: HostNode | undefined): string => {
  const args = broker?.unit?.process?.args ?? []
  const classes = args[args.findIndex((arg) => arg === '-cp' || arg === '-classpath') + 1] ?? ''
  const [, home] = /(?:^|:)(\/[^:]*?)(?:\/bin\/\.\.)?\/libs\//.exec(classes) ?? []
  return home === undefined ? tool : `${home}/bin/${tool}.sh`
}

const formatSshCommand = (host: string, argv: readonly string[]): string =>
  `ssh ${shellQuote(host)} ${shellQuote(argv.map(shellQuote).join(' '))}`

const buildHostsCommands = (hosts: readonly string[], lastNodes: () => readonly HostNode[]): PlatformCommands => {
  const formatUnitCommand = (nodeName: string, ...argv: readonly string[]): string => {
    const node = lastNodes().find(({ name }) => name === nodeName)
    const [host = nodeName, unit = 'kafka'] =
      node === undefined ? nodeName.split('/') : [node.host, node.unit?.name ?? nodeName.split('/')[1]]
    return formatSshCommand(host, [...argv, unit])
  }

  const stop = (nodeName: string) => formatUnitCommand(nodeName, 'sudo', 'systemctl', 'stop')
  const start = (nodeName: string) => formatUnitCommand(nodeName, 'sudo', 'systemctl', 'start')
  return {
    list: () =>
      hosts
        .map((host) =>
          formatSshCommand(host, ['systemctl', 'list-units', '--all', '--type=service', '*kafka*', '*zookeeper*']),
        )
        .join('; '),
    logs: (nodeName) => formatUnitCommand(nodeName, 'journalctl', '--no-pager', '-n', '200', '-u'),
    stop,
    start,
    restart: (nodeName) => `${stop(nodeName)} && ${start(nodeName)}`,
    exec: (nodeName, argv) =>
      formatSshCommand(lastNodes().find(({ name }) => name === nodeName)?.host ?? nodeName.replace(/\/.*/, ''), argv),
    reconnect: (nodeName) => `# ${nodeName} runs on a host of its own: check the network of that host`,
    format: (nodeName, clusterId) => {
      const node = lastNodes().find(({ name }) => name === nodeName)
      return node?.unit?.file == null
        ? null
        : formatSshCommand(node.host, [
            'sudo',
            resolveHostToolPath('kafka-storage', node),
            'format',
            '-t',
            clusterId,
            '-c',
            node.unit.file,
          ])
    },
    kafka: (tool, args, input, node) => {
      const broker = lastNodes().find(({ roles, unit }) => roles.includes('broker') && unit?.process != null)
      const servers = lastNodes().flatMap(({ roles, view }) =>
        roles.includes('zookeeper') ? view.addresses.slice(0, 1) : [],
      )
      const place = lastNodes().find(({ view }) => view.name === node) ?? broker
      const toolArgs = addServerArgs(
        tool,
        args,
        broker?.view.addresses[0] ?? 'BROKER:9092',
        servers.join(',') || 'ZOOKEEPER:2181',
      )
      return pipeToolInput(
        formatSshCommand(place?.host ?? hosts[0] ?? 'BROKER', [resolveHostToolPath(tool, place), ...toolArgs]),
        input,
      )
    },
  }
}

interface HostsSettings extends UnitSelection {
  readonly cluster: string
  /** The hosts, in any form that ssh accepts: a name from ~/.ssh/config, or user@host. */
  readonly ssh: readonly string[]
  readonly listeners?: ListenerChoice
}

/**
 * Returns the node with its broker addresses sorted, the best one first. Loopback addresses come last, because they do
 * not say which host they belong to.
 */
const sortBrokerAddresses = (node: HostNode, listeners: ListenerChoice): HostNode => {
  const { name, roles, env, view } = node
  if (!roles.includes('broker') || !view.machine.known || view.machine.value === null || view.addresses.length === 0)
    return node
  const notLoopback = listBrokerListeners(env, view.machine.value).filter(({ address }) => !isLoopbackAddress(address))
  const addresses = [...listeners.sort(name, notLoopback), ...view.addresses.filter(isLoopbackAddress)]
  return { ...node, view: { ...view, addresses } }
}

/**
 * Opens a cluster of systemd services. It connects to no host until the first call. Calls throw `host-unreachable` if
 * ssh fails, which says nothing about the state of the node.
 */
export const openHosts = ({
  cluster,
  ssh: hosts,
  units,
  settings,
  listeners = createListenerChoice(),
}: HostsSettings): PlatformReader & PlatformWriter => {
  const ssh = openSsh()
  const selection = { units: units.map(toServiceName), settings }
  let lastNodes: readonly HostNode[] = []

  const refresh = async (signal: AbortSignal): Promise<readonly HostNode[]> => {
    const earlierNames = lastNodes.flatMap(({ name, unit }) => (unit === null ? [] : [name]))
    const nodes = await listHostNodes(ssh, hosts, selection, signal, earlierNames)
    const hint = `name the services of systemd in the configuration: clusters.${cluster}.platform.hosts.unit`
    if (nodes.length === 0)
      throw usageError(`no Kafka service was found on ${hosts.join(', ')}`, hint, 'no-such-member')
    lastNodes = nodes.map((node) => sortBrokerAddresses(node, listeners))
    return lastNodes
  }

  const find = async (name: string, signal: AbortSignal): Promise<HostNode> => {
    const node =
      lastNodes.find((each) => each.name === name) ?? (await refresh(signal)).find((each) => each.name === name)
    if (node !== undefined) return node
    throw unknownNodeNameError(cluster, name, lastNodes)
  }

  /**
   * Finds a node after reading all hosts again. kdr needs the current state, such as a frozen process, to change a
   * node.
   */
  const findFresh = async (name: string, signal: AbortSignal): Promise<HostNode> => {
    await refresh(signal)
    return find(name, signal)
  }

  const listNeighbours = ({ host, name }: HostNode) =>
    lastNodes.filter((other) => other.host === host && other.name !== name)

  /**
   * Refuses to stop a node if kdr finds its settings only through its running process. After the stop, kdr would no
   * longer know that node's roles and disks.
   */
  const requireKnownWhenStopped = async ({ name, roles, unit }: HostNode, signal: AbortSignal): Promise<void> => {
    if (unit === null || roles.includes('service')) return
    const problem = await findSettingsProblem(ssh, unit, selection, signal)
    if (problem !== null)
      throw refusedChangeError(`kdr does not stop ${name}: ${problem}`, formatSettingsHint(unit), 'settings-unknown')
  }

  const shell =
    (host: string, signal: AbortSignal): DiskShell =>
    (argv, input) =>
      ssh.run(host, argv, signal, input)
  const openInstaller = ({ host, unit }: HostNode, signal: AbortSignal) =>
    createShellInstaller(shell(host, signal), { runsAs: unit?.properties.get('User') ?? '' })

  const listDataPaths = ({ view, name }: HostNode): readonly string[] => {
    const paths = view.volumes.map(({ path }) => path)
    if (paths.length === 0)
      throw new KdrError(`kdr does not know the data folders of ${name}`, {
        code: 'data-unreachable',
        hint: advise`${kdrNext('diagnose', '-v')} says why`,
      })
    return paths
  }

  const listKraftDirs = (node: HostNode) => sortMetadataDirFirst(listDataPaths(node), getMetadataLogDir(node.env))

  /** Returns the ssh host of the node that advertises this name, or else any host that answers. */
  const findSshHost = (name: string): string | null => {
    const answering = lastNodes.filter(({ unit }) => unit !== null)
    const advertising = answering.find(
      ({ host, view }) => host === name || view.addresses.some((address) => address.startsWith(`${name}:`)),
    )
    // A loopback name never means this machine, even if no host answers.
    return (advertising ?? answering[0] ?? (isLoopbackHost(name) ? lastNodes[0] : undefined))?.host ?? null
  }

  return {
    kind: 'hosts',
    commands: buildHostsCommands(hosts, () => lastNodes),
    identity: async () => ({ platform: 'hosts', cluster, identity: `ssh ${[...hosts].sort().join(', ')}` }),
    members: async (signal) => (await refresh(signal)).map(({ view }) => view),
    logs: async (name, options, signal) => readUnitLog(ssh, await find(name, signal), options, signal),
    cleanerLog: async (name, tail, signal) => {
      const { host, unit } = await find(name, signal)
      const folder = findKafkaLogsDir(unit?.process?.args ?? [])
      return folder === undefined ? [] : readCleanerLogByShell(shell(host, signal), folder, tail)
    },
    archiveDataDirs: async (name, signal) => {
      const node = await find(name, signal)
      return listDataPaths(node).map((path) => ({ path, tar: archiveFolderByShell(shell(node.host, signal), path) }))
    },
    replicas: async (name, signal) => {
      const node = await find(name, signal)
      if (await isDiskStalled(shell(node.host, signal), listDataPaths(node), READ_PROBE_SECONDS))
        throw stalledDiskError(name)
      // `true` says that the disks cannot have come from another machine, so the host's boot time applies to them.
      return readReplicasByShell(shell(node.host, signal), listDataPaths(node), true)
    },
    dataFiles: async (name, paths, signal) => {
      const run = shell((await find(name, signal)).host, signal)
      if (await isDiskStalled(run, paths, READ_PROBE_SECONDS)) throw stalledDiskError(name)
      return readDataFilesByShell(run, paths)
    },
    moveAside: async (ref, entries, signal) => {
      const node = await findFresh(ref.name, signal)
      if (node.uid !== ref.uid) throw hostNodeChangedError(ref.name)
      return moveAsideByShell(shell(node.host, signal), entries)
    },
    copyReplicas: async ({ from, to, ...request }, signal) => {
      const open = async (name: string) => {
        const node = await find(name, signal)
        return { run: shell(node.host, signal), paths: listDataPaths(node) }
      }
      const requireStopped = async () => {
        await refresh(signal)
        for (const { name } of [from, to])
          if (!isKnownAs((await find(name, signal)).view.state, 'stopped')) throw hostNodeChangedError(name)
      }
      return copyReplicasByShell(await open(from.name), { ...(await open(to.name)), requireStopped }, request)
    },
    metadataLog: async (name, previous, signal) => {
      const node = await find(name, signal)
      const [dir = ''] = listKraftDirs(node)
      return readMetadataLog(() => listMetadataDirByShell(shell(node.host, signal), dir), previous, signal)
    },
    events: async () => [],
    dial: createHostsDialer(findSshHost),
    precautions: async (signal) => listHostPrecautions(await refresh(signal), formatSshCommand),
    // Each action checks for itself what sudo allows.
    permissions: async () => [],
    checkAccess: async (signal) => checkHostAccess(ssh, hosts, await refresh(signal), selection, signal),
    close: async () => {},
    stop: async (ref, { grace }, signal) => {
      const node = await findFresh(ref.name, signal)
      await requireKnownWhenStopped(node, signal)
      await stopSystemdUnit(ssh, node, listNeighbours(node), ref, grace, signal)
    },
    start: async (ref, signal) => {
      const node = await findFresh(ref.name, signal)
      await startSystemdUnit(ssh, node, listNeighbours(node), ref, signal)
    },
    reconnect: ({ name }) => rejectUnsupported(`${name} runs on a host of its own: its network is that of the host`),
    exec: async (ref, argv, signal) => {
      const { code, stdout, stderr } = await ssh.run((await find(ref.name, signal)).host, argv, signal)
      return { code, stdout: stdout.toString('utf8'), stderr }
    },
    inspect: ({ name }) =>
      rejectUnsupported(
        `no need to mount the disk of ${name}: kdr reads it through ssh, whether the service runs or not`,
      ),
    disks: {
      usage: async (name, _, signal) => {
        const node = await find(name, signal)
        return measureDiskUsageByShell(shell(node.host, signal), listDataPaths(node))
      },
      claim: null,
      canClearUninspected: false,
    },
    diskSpace: {
      clear: async (name, signal) => {
        const node = await findFresh(name, signal)
        // A node has a uid only while it runs, and this one must be stopped.
        if (node.uid !== null) throw hostNodeChangedError(name)
        return deleteLeftoversByShell(shell(node.host, signal), listDataPaths(node))
      },
      grow: () => rejectUnsupported('a disk of a host has no volume claim'),
    },
    installZooKeeperData: async (ref, files, signal) => {
      const node = await findFresh(ref.name, signal)
      if (node.uid !== ref.uid) throw hostNodeChangedError(ref.name)
      const [data = '', log = data] = listDataPaths(node)
      return installZkData(openInstaller(node, signal), { data, log }, files)
    },
    installMetadataLog: async (ref, install, signal) => {
      const node = await findFresh(ref.name, signal)
      if (node.uid !== ref.uid) throw hostNodeChangedError(ref.name)
      return installMetadataLog(openInstaller(node, signal), listKraftDirs(node), install)
    },
    workloads: null,
    rebuild: null,
    builder: null,
  }
}
