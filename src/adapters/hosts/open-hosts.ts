// The platform port over systemd services on hosts that the operator reaches with ssh, with the commands that an
// operator would type there: systemctl, journalctl, and Kafka's tools on a broker's host.
import { basename, dirname } from 'node:path'
import { KdrError } from '../../errors.ts'
import { shellQuote } from '../../model/escaping.ts'
import { addBootstrapArgs, pipeToolInput } from '../../model/kafka-tools.ts'
import type { DataDirArchive, PlatformCommands, PlatformReader, PlatformWriter } from '../../ports/platform.ts'
import { deleteLeftoversByShell, measureDiskUsageByShell } from '../log-dir/disk-usage-by-shell.ts'
import { readReplicasByShell } from '../log-dir/replicas-by-shell.ts'
import type { DiskShell } from '../log-dir/shell.ts'
import { streamTarOutput } from '../system/streams.ts'
import { installZkDataByShell } from '../zookeeper/install-data.ts'
import { hostNodeChangedError, readUnitLog, startSystemdUnit, stopSystemdUnit } from './control.ts'
import { type HostNode, listHostNodes, listHostPrecautions } from './nodes.ts'
import { createHostsDialer, lastSshErrorLine, openSsh, spawnSshAsRoot } from './ssh.ts'

/** Apache's archive has its tools beside its libraries; packages have them in the PATH, without .sh. */
const resolveToolPath = (tool: string, broker: HostNode | undefined): string => {
  const args = broker?.unit?.process?.args ?? []
  const classes = args[args.findIndex((arg) => arg === '-cp' || arg === '-classpath') + 1] ?? ''
  const [, home] = /(?:^|:)(\/[^:]*?)(?:\/bin\/\.\.)?\/libs\//.exec(classes) ?? []
  return home === undefined ? tool : `${home}/bin/${tool}.sh`
}

const buildToolArgs = (tool: string, args: readonly string[], nodes: readonly HostNode[], broker: HostNode | undefined): readonly string[] => {
  if (tool !== 'zookeeper-shell') return addBootstrapArgs(tool, args, broker?.member.addresses[0] ?? 'BROKER:9092')
  const servers = nodes.flatMap(({ roles, member }) => (roles.includes('zookeeper') ? member.addresses.slice(0, 1) : []))
  return /:\d+/.test(args[0] ?? '') ? args : [servers.join(',') || 'ZOOKEEPER:2181', ...args]
}

const formatSshCommand = (host: string, argv: readonly string[]): string => `ssh ${shellQuote(host)} ${shellQuote(argv.map(shellQuote).join(' '))}`

const buildHostsCommands = (hosts: readonly string[], last: () => readonly HostNode[]): PlatformCommands => {
  const service = (nodeName: string, ...argv: readonly string[]): string => {
    const node = last().find(({ name }) => name === nodeName)
    const [host = nodeName, unit = 'kafka'] = node === undefined ? nodeName.split('/') : [node.host, node.unit?.name ?? nodeName.split('/')[1]]
    return formatSshCommand(host, [...argv, unit])
  }
  const stop = (nodeName: string) => service(nodeName, 'sudo', 'systemctl', 'stop')
  const start = (nodeName: string) => service(nodeName, 'sudo', 'systemctl', 'start')
  return {
    list: () => hosts.map((host) => formatSshCommand(host, ['systemctl', 'list-units', '--all', '--type=service', '*kafka*', '*zookeeper*'])).join('; '),
    logs: (nodeName) => service(nodeName, 'journalctl', '--no-pager', '-n', '200', '-u'),
    stop,
    start,
    restart: (nodeName) => `${stop(nodeName)} && ${start(nodeName)}`,
    reconnect: (nodeName) => `# ${nodeName} runs on a host of its own: check the network of that host`,
    format: (nodeName, clusterId) => {
      const node = last().find(({ name }) => name === nodeName)
      return node?.unit?.file == null
        ? null
        : formatSshCommand(node.host, ['sudo', resolveToolPath('kafka-storage', node), 'format', '-t', clusterId, '-c', node.unit.file])
    },
    kafka: (tool, args, input) => {
      const broker = last().find(({ roles, unit }) => roles.includes('broker') && unit?.process != null)
      return pipeToolInput(
        formatSshCommand(broker?.host ?? hosts[0] ?? 'BROKER', [resolveToolPath(tool, broker), ...buildToolArgs(tool, args, last(), broker)]),
        input,
      )
    },
  }
}

interface HostsSettings {
  readonly cluster: string
  /** As ssh takes them: names of ~/.ssh/config, user@host. */
  readonly ssh: readonly string[]
  /** The services of systemd; empty for those with the usual names. */
  readonly units: readonly string[]
}

const unsupportedError = (message: string): KdrError => new KdrError(message, { code: 'not-on-this-platform', exit: 'usage' })

/** Connects to nothing until the first call. Calls throw `host-unreachable`, which proves nothing about the node. */
export const openHosts = ({ cluster, ssh: hosts, units }: HostsSettings): PlatformReader & PlatformWriter => {
  const ssh = openSsh()
  const services = units.map((unit) => (/\.\w+$/.test(unit) ? unit : `${unit}.service`))
  let last: readonly HostNode[] = []

  const refresh = async (signal: AbortSignal): Promise<readonly HostNode[]> => {
    const nodes = await listHostNodes(ssh, hosts, services, signal)
    if (nodes.length === 0)
      throw new KdrError(`no Kafka service was found on ${hosts.join(', ')}`, {
        code: 'no-such-member',
        exit: 'usage',
        hint: `name the services of systemd in the configuration: clusters.${cluster}.platform.hosts.unit`,
      })
    last = nodes
    return nodes
  }
  const find = async (name: string, signal: AbortSignal): Promise<HostNode> => {
    const node = last.find((each) => each.name === name) ?? (await refresh(signal)).find((each) => each.name === name)
    if (node !== undefined) return node
    throw new KdrError(`${cluster} has no node ${name}`, {
      code: 'no-such-member',
      exit: 'usage',
      hint: `Its nodes: ${last.map((each) => each.name).join(', ')}`,
    })
  }
  /** Reads all hosts again: whether a process is frozen decides how kdr stops it. */
  const findFresh = async (name: string, signal: AbortSignal): Promise<HostNode> => {
    await refresh(signal)
    return find(name, signal)
  }
  const shell =
    (host: string, signal: AbortSignal): DiskShell =>
    (argv, input) =>
      ssh.run(host, argv, signal, input)
  const listDataPaths = ({ member, name }: HostNode): readonly string[] => {
    const paths = member.volumes.map(({ path }) => path)
    if (paths.length === 0) throw new KdrError(`kdr does not know the data folders of ${name}`, { code: 'data-unreachable', hint: 'kdr diagnose -v says why' })
    return paths
  }
  /** The ssh host of the node that advertises this name. */
  const findSshHost = (name: string): string | null =>
    last.find(({ host, unit, member }) => unit !== null && (host === name || member.addresses.some((address) => address.startsWith(`${name}:`))))?.host ??
    last.find(({ unit }) => unit !== null)?.host ??
    null

  return {
    kind: 'hosts',
    commands: buildHostsCommands(hosts, () => last),
    identity: async () => ({ platform: 'hosts', cluster, identity: `ssh ${[...hosts].sort().join(', ')}` }),
    members: async (signal) => (await refresh(signal)).map(({ member }) => member),
    logs: async (member, options, signal) => readUnitLog(ssh, await find(member, signal), options, signal),
    archiveDataDirs: async (member, signal) => {
      const node = await find(member, signal)
      return copyHostData(node.host, listDataPaths(node), signal)
    },
    replicas: async (member, signal) => {
      const node = await find(member, signal)
      return readReplicasByShell(shell(node.host, signal), listDataPaths(node), true)
    },
    events: async () => [],
    dial: createHostsDialer(findSshHost),
    precautions: async (signal) => listHostPrecautions(await refresh(signal), formatSshCommand),
    // sudo either works or it does not, and every answer says so.
    permissions: async () => [],
    close: async () => {},
    stop: async (ref, { grace }, signal) => stopSystemdUnit(ssh, await findFresh(ref.name, signal), ref, grace, signal),
    start: async (ref, signal) => startSystemdUnit(ssh, await findFresh(ref.name, signal), ref, signal),
    reconnect: async ({ name }) => {
      throw unsupportedError(`${name} runs on a host of its own: its network is that of the host`)
    },
    exec: async (ref, argv, signal) => {
      const { code, stdout, stderr } = await ssh.run((await find(ref.name, signal)).host, argv, signal)
      return { code, stdout: stdout.toString('utf8'), stderr }
    },
    inspect: async ({ name }) => {
      throw unsupportedError(`no need to mount the disk of ${name}: kdr reads it through ssh, whether the service runs or not`)
    },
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
        if (node.uid !== null) throw hostNodeChangedError(name)
        return deleteLeftoversByShell(shell(node.host, signal), listDataPaths(node))
      },
      grow: async () => {
        throw unsupportedError('a disk of a host has no volume claim')
      },
    },
    installZooKeeperData: async (ref, files, signal) => {
      const node = await findFresh(ref.name, signal)
      if (node.uid !== ref.uid) throw hostNodeChangedError(ref.name)
      const [data = '', log = data] = listDataPaths(node)
      return installZkDataByShell(shell(node.host, signal), { data, log }, files, true)
    },
    workloads: null,
    rebuild: null,
    builder: null,
  }
}

/** Throws `data-unreachable`. */
const copyHostData = (host: string, paths: readonly string[], signal: AbortSignal): readonly DataDirArchive[] =>
  paths.map((path) => {
    const start = () => spawnSshAsRoot(host, ['tar', '-czf', '-', '-C', dirname(path), basename(path)], signal)
    const createError = (why: string) => new KdrError(`${path} on ${host} cannot be copied: ${why}`, { code: 'data-unreachable' })
    return { path, tar: streamTarOutput({ start, createError, summarizeStderr: lastSshErrorLine }, signal) }
  })
