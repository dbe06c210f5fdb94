// The platform port over services of systemd on hosts that the operator reaches with ssh.
import { basename, dirname } from 'node:path'
import { KdrError } from '../../errors.ts'
import type { DataCopy, PlatformReader, PlatformWriter } from '../../ports/platform.ts'
import { clearBy } from '../log-dir/clear-by-commands.ts'
import { replicasAt } from '../log-dir/replicas-by-commands.ts'
import type { Run } from '../log-dir/run.ts'
import { useBy } from '../log-dir/use-by-commands.ts'
import { tarFrom } from '../system/child-stream.ts'
import { placeBy } from '../zookeeper/place-by-commands.ts'
import { commandsOf, on } from './commands.ts'
import { changed, startUnit, stopUnit } from './control.ts'
import { dialer } from './dial.ts'
import { logOf } from './logs.ts'
import { type Node, nodesOn } from './members.ts'
import { precautionsOf } from './precautions.ts'
import { lastLine, openSsh, startAsRoot } from './ssh.ts'

export interface HostsSettings {
  readonly cluster: string
  /** As ssh takes them: names of ~/.ssh/config, user@host. */
  readonly ssh: readonly string[]
  /** The services of systemd; empty for those with the usual names. */
  readonly units: readonly string[]
}

const notHere = (words: string): KdrError => new KdrError(words, { code: 'not-on-this-platform', exit: 'usage' })

/** Connects to nothing until the first call. Calls throw `host-unreachable`, which proves nothing about the node. */
export const openHosts = ({ cluster, ssh: hosts, units }: HostsSettings): PlatformReader & PlatformWriter => {
  const ssh = openSsh()
  const services = units.map((unit) => (/\.\w+$/.test(unit) ? unit : `${unit}.service`))
  let last: readonly Node[] = []

  const look = async (signal: AbortSignal): Promise<readonly Node[]> => {
    const nodes = await nodesOn(ssh, hosts, services, signal)
    if (nodes.length === 0)
      throw new KdrError(`no Kafka service was found on ${hosts.join(', ')}`, {
        code: 'no-such-member',
        exit: 'usage',
        hint: `name the services of systemd in the configuration: clusters.${cluster}.platform.hosts.unit`,
      })
    last = nodes
    return nodes
  }
  const find = async (name: string, signal: AbortSignal): Promise<Node> => {
    const node = last.find((each) => each.name === name) ?? (await look(signal)).find((each) => each.name === name)
    if (node !== undefined) return node
    throw new KdrError(`${cluster} has no node ${name}`, {
      code: 'no-such-member',
      exit: 'usage',
      hint: `Its nodes: ${last.map((each) => each.name).join(', ')}`,
    })
  }
  /** A fresh look: whether a process is frozen decides how kdr stops it. */
  const fresh = async (name: string, signal: AbortSignal): Promise<Node> => {
    await look(signal)
    return find(name, signal)
  }
  const shell =
    (host: string, signal: AbortSignal): Run =>
    (argv, input) =>
      ssh.run(host, argv, signal, input)
  const pathsOf = ({ member, name }: Node): readonly string[] => {
    const paths = member.volumes.map(({ path }) => path)
    if (paths.length === 0) throw new KdrError(`kdr does not know the data folders of ${name}`, { code: 'data-unreachable', hint: 'kdr diagnose -v says why' })
    return paths
  }
  /** The host for ssh of the node that advertises this name. */
  const hostOf = (name: string): string | null =>
    last.find(({ host, unit, member }) => unit !== null && (host === name || member.addresses.some((address) => address.startsWith(`${name}:`))))?.host ??
    last.find(({ unit }) => unit !== null)?.host ??
    null

  return {
    kind: 'hosts',
    commands: commandsOf(hosts, () => last),
    identity: async () => ({ platform: 'hosts', cluster, identity: `ssh ${[...hosts].sort().join(', ')}` }),
    members: async (signal) => (await look(signal)).map(({ member }) => member),
    logs: async (member, options, signal) => logOf(ssh, await find(member, signal), options, signal),
    data: async (member, signal) => {
      const node = await find(member, signal)
      return dataOf(node.host, pathsOf(node), signal)
    },
    replicas: async (member, signal) => {
      const node = await find(member, signal)
      return replicasAt(shell(node.host, signal), pathsOf(node), true)
    },
    events: async () => [],
    dial: dialer(hostOf),
    precautions: async (signal) => precautionsOf(await look(signal), on),
    // sudo either works or it does not, and every answer says so.
    permissions: async () => [],
    close: async () => {},
    stop: async (ref, { grace }, signal) => stopUnit(ssh, await fresh(ref.name, signal), ref, grace, signal),
    start: async (ref, signal) => startUnit(ssh, await fresh(ref.name, signal), ref, signal),
    reconnect: async ({ name }) => {
      throw notHere(`${name} runs on a host of its own: its network is that of the host`)
    },
    exec: async (ref, argv, signal) => {
      const { code, stdout, stderr } = await ssh.run((await find(ref.name, signal)).host, argv, signal)
      return { code, stdout: stdout.toString('utf8'), stderr }
    },
    inspect: async ({ name }) => {
      throw notHere(`no need to mount the disk of ${name}: kdr reads it through ssh, whether the service runs or not`)
    },
    disks: {
      use: async (name, _, signal) => {
        const node = await find(name, signal)
        return useBy(shell(node.host, signal), pathsOf(node))
      },
      claim: null,
      clearsUnseen: false,
    },
    room: {
      clear: async (name, signal) => {
        const node = await fresh(name, signal)
        if (node.uid !== null) throw changed(name)
        return clearBy(shell(node.host, signal), pathsOf(node))
      },
      grow: async () => {
        throw notHere('a disk of a host has no volume claim')
      },
    },
    place: async (ref, files, signal) => {
      const node = await fresh(ref.name, signal)
      if (node.uid !== ref.uid) throw changed(ref.name)
      const [data = '', log = data] = pathsOf(node)
      return placeBy(shell(node.host, signal), { data, log }, files, true)
    },
    workloads: null,
    rebuild: null,
    builder: null,
  }
}

/** Throws `data-unreachable`. */
const dataOf = (host: string, paths: readonly string[], signal: AbortSignal): readonly DataCopy[] =>
  paths.map((path) => {
    const start = () => startAsRoot(host, ['tar', '-czf', '-', '-C', dirname(path), basename(path)], signal)
    const failed = (why: string) => new KdrError(`${path} on ${host} cannot be copied: ${why}`, { code: 'data-unreachable' })
    return { path, tar: tarFrom({ start, failed, words: lastLine }, signal) }
  })
