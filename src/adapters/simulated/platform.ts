// The platform of the simulation: its nodes are processes, with the same preconditions as real ones.
import { Duplex } from 'node:stream'
import { KdrError } from '../../errors.ts'
import { fed } from '../../model/kafka-tools.ts'
import type { TargetIdentity } from '../../model/member.ts'
import { missingReplica, type ReplicaOnDisk } from '../../model/replicas.ts'
import type { MemberRef, PlatformCommands, PlatformReader, PlatformWriter } from '../../ports/platform.ts'
import { formatDuration } from '../../units.ts'
import type { Call } from './call.ts'
import type { Cluster } from './cluster.ts'
import { createDiskReader, createRoomMaker } from './disks.ts'
import { harmOfStart, harmOfStop } from './harm.ts'
import { until } from './kafka-logs.ts'
import type { Life } from './life.ts'
import { dataOf, killMember, startMember, terminateMember } from './lifecycle.ts'
import { memberView } from './member-view.ts'
import { createRebuildReader, createRebuildWriter } from './rebuild.ts'
import { createWorkloads, placeIn } from './set.ts'
import { hasNoPod, type SimMember, type SimPartition, uidOf } from './state.ts'
import { restoreFrom, snapshotOf } from './znode-file.ts'

export const identityOf = (cluster: Cluster): TargetIdentity => ({
  platform: 'simulated',
  cluster: cluster.name,
  identity: `simulated/${cluster.name}/${cluster.origin}`,
})

const commands = (cluster: Cluster): PlatformCommands => ({
  list: () => `(simulated) list members of ${cluster.name}`,
  logs: (member) => `(simulated) logs of ${member}`,
  stop: (member, grace) => `(simulated) stop ${member} within ${formatDuration(grace)}`,
  start: (member) => `(simulated) start ${member}`,
  restart: (member, grace) => `(simulated) restart ${member} within ${formatDuration(grace)}`,
  reconnect: (member) => `(simulated) reconnect ${member}`,
  format: (member, clusterId) => `(simulated) format ${member} for ${clusterId}`,
  kafka: (tool, args, input) => fed([`${tool}.sh`, ...args].join(' '), input),
})

const find = (cluster: Cluster, name: string): SimMember => {
  const member = cluster.members.find((candidate) => candidate.name === name)
  if (member === undefined) throw new KdrError(`${cluster.name} has no node ${name}`, { code: 'no-such-member', exit: 'usage' })
  return member
}

/** Throws `member-changed` when the node is no longer the incarnation that kdr saw. */
const findUnchanged = (cluster: Cluster, ref: MemberRef): SimMember => {
  const member = find(cluster, ref.name)
  const uid = uidOf(member)
  if (uid === ref.uid) return member
  const words = (value: string | null) => value ?? 'not running'
  throw new KdrError(`${ref.name} changed since kdr checked it: it was ${words(ref.uid)} and is ${words(uid)}`, {
    code: 'member-changed',
    exit: 'refused',
    hint: 'look again',
  })
}

/** The snapshot of a ZooKeeper server. For other nodes, only a line with the state of the disk. */
async function* contentsOf(cluster: Cluster, { name, role, disk }: SimMember): AsyncGenerator<Uint8Array> {
  yield role === 'zookeeper' && disk === 'intact' ? snapshotOf(cluster) : Buffer.from(`${name}: ${disk}`)
}

const OTHER_TOPIC_ID = 'b3RoZXItdG9waWMtaWQtMQ'

const replicaOf = (cluster: Cluster, broker: number, partition: SimPartition): ReplicaOnDisk => {
  const { records, end, damage } = cluster.logOf(broker, partition)
  const highWatermark = cluster.checkpointOf(broker, partition)
  if (damage?.kind === 'missing') return missingReplica(partition.topic.name, partition.index, highWatermark)
  const last = records.at(-1)
  return {
    topic: partition.topic.name,
    partition: partition.index,
    topicId: damage?.kind === 'foreign' ? OTHER_TOPIC_ID : partition.topic.id,
    end,
    highWatermark,
    epoch: last?.epoch ?? null,
    epochStart: records.find(({ epoch }) => epoch === last?.epoch)?.offset ?? null,
    written: last?.epoch ?? null,
    writtenAt: last?.timestamp ?? null,
    machineSince: cluster.poweredSince,
    producerId: null,
  }
}

const replicasOf = (cluster: Cluster, { id, disk }: SimMember): readonly ReplicaOnDisk[] =>
  disk === 'blank' ? [] : [...cluster.partitions()].filter(({ replicas }) => replicas.includes(id)).map((partition) => replicaOf(cluster, id, partition))

/** There is nothing to connect to, because the simulation's ports work without sockets. */
const dial = (host: string, port: number): Duplex => {
  const stream = new Duplex({ read: () => undefined, write: (_chunk, _encoding, done) => done() })
  stream.destroy(new KdrError(`the simulation has no sockets: nothing listens on ${host}:${port}`, { code: 'simulated-socket' }))
  return stream
}

export const createPlatformReader = (cluster: Cluster, life: Life, call: Call): PlatformReader => ({
  kind: 'simulated',
  commands: commands(cluster),
  identity: (signal) => call('platform.identity', signal, () => identityOf(cluster)),
  members: (signal) => call('platform.members', signal, () => cluster.members.map((member) => memberView(cluster, life, member))),
  logs: (name, options, signal) =>
    call('platform.logs', signal, () => {
      const member = find(cluster, name)
      return (options.previous ? member.previousLog : member.log).slice(-options.tail)
    }),
  data: (name, signal) =>
    call('platform.data', signal, () => {
      const member = find(cluster, name)
      return [{ path: dataOf(member), tar: contentsOf(cluster, member) }]
    }),
  replicas: (name, signal) =>
    call('platform.replicas', signal, () => {
      const member = find(cluster, name)
      const looked = life.looked.get(name)
      if (cluster.misbehaviour.hidesDisk(member.id)) throw new KdrError(`cannot read the disk of ${name}: permission denied`, { code: 'data-unreachable' })
      if (member.unmounted) throw new KdrError(`the disk of ${name} is not mounted`, { code: 'data-unreachable' })
      if (cluster.setOf(member) === null || !hasNoPod(member) || (looked?.boot === member.boot && looked.replicas)) return replicasOf(cluster, member)
      throw new KdrError(`cannot read the disk of ${name}: no pod mounts it`, { code: 'data-unreachable' })
    }),
  events: (_since, signal) => call('platform.events', signal, () => []),
  dial,
  permissions: (_need, signal) => call('platform.permissions', signal, () => []),
  rebuild: createRebuildReader(cluster, call),
  disks: createDiskReader(cluster, call),
  close: async () => undefined,
})

/** Keeps the old data under another name. The other nodes of the quorum will send theirs. */
const setAside = (member: SimMember): string => {
  member.disk = 'blank'
  if (member.ails === 'torn-log') member.ails = null
  return 'version-2.kept-1'
}

const notHere = (words: string): never => {
  throw new KdrError(words, { code: 'not-on-this-platform', exit: 'usage' })
}

export const createPlatformWriter = (cluster: Cluster, life: Life, call: Call): PlatformWriter => ({
  stop: (ref, options, signal) =>
    call('platform.stop', signal, async () => {
      const member = findUnchanged(cluster, ref)
      if (member.state === 'stopped') return
      cluster.note('kdr', life.number, 'stop', member.name)
      cluster.truth.harms.push(...harmOfStop(cluster, member))
      const boot = member.boot
      terminateMember(cluster, member)
      // A paused process cannot act on SIGTERM, so it is killed at once, as on the process platform.
      const grace = member.state === 'paused' ? 0 : options.grace
      await until(cluster, grace, signal, () => member.boot !== boot || member.state === 'paused')
      if (member.boot === boot) killMember(cluster, member)
    }),
  start: (ref, signal) =>
    call(
      'platform.start',
      signal,
      () => {
        const member = findUnchanged(cluster, ref)
        if (member.state !== 'stopped') throw new KdrError(`${ref.name} already runs`, { code: 'member-changed', exit: 'refused' })
        cluster.note('kdr', life.number, 'start', member.name)
        cluster.truth.harms.push(...harmOfStart(cluster, member))
        member.exits = 0
        const set = cluster.setOf(member)
        if (set === null) startMember(cluster, member)
        else placeIn(set, member)
      },
      cluster.random.between(30, 90),
    ),
  reconnect: async ({ name }) => notHere(`${find(cluster, name).name} has no network of its own`),
  exec: async ({ name }) => notHere(`${find(cluster, name).name} has no container to run a command in`),
  inspect: (ref, { replicas }, signal) =>
    call(
      'platform.inspect',
      signal,
      () => {
        const member = find(cluster, ref.name)
        if (cluster.setOf(member) === null) notHere(`no need to mount the disk of ${ref.name}`)
        if (!hasNoPod(findUnchanged(cluster, ref))) throw new KdrError(`${ref.name} has a pod`, { code: 'member-changed', exit: 'refused' })
        if (!member.claimed) throw new KdrError(`the volume claim of ${ref.name} does not exist`, { code: 'disk-unreachable' })
        cluster.note('kdr', life.number, 'look', member.name)
        life.looked.set(member.name, { boot: member.boot, replicas })
      },
      cluster.random.between(2000, 6000),
    ),
  place: (ref, files, signal) =>
    call('platform.place', signal, () => {
      const member = findUnchanged(cluster, ref)
      cluster.note('kdr', life.number, 'place', member.name)
      if (files.length === 0) return setAside(member)
      restoreFrom(cluster, files)
      cluster.ensemble.restored()
      member.disk = 'intact'
      member.claimed = true
      life.looked.set(member.name, { boot: member.boot, replicas: false })
      return null
    }),
  builder: createRebuildWriter(cluster, life, call),
  room: createRoomMaker(cluster, life, call),
  workloads: cluster.sets.length === 0 ? null : createWorkloads(cluster, life, call),
})
