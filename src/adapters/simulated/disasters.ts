// Disasters beyond the faults of a real lab, each with the repair that an operator would make by hand.

import { KdrError } from '../../errors.ts'
import type { Cluster } from './cluster.ts'
import { settle } from './controller.ts'
import { type Filling, fillDisk } from './disks.ts'
import { dieOf, killMember, startMember } from './lifecycle.ts'
import type { FolderDamage } from './replica-log.ts'
import type { Ailment, SimMember } from './state.ts'
import { uuid } from './topics.ts'

export interface Disasters {
  /** Kills all nodes at once, or only these. */
  cutPower(members?: readonly string[]): void
  /**
   * The same, and brokers also lose records that they had not flushed. At least one replica of each partition keeps everything.
   */
  blackout(): void
  /** Starts the node, as a platform or an operator may do. */
  revive(member: string): void
  /** The node runs on, but does not reach the others of its quorum. */
  cutOff(member: string, apart: boolean): void
  /**
   * Breaks the second of two log directories: the broker runs on with the first. After a repair, its next start uses it again.
   */
  failDirectory(member: string, broken: boolean): void
  /** Fills a disk of a broker: see Filling. */
  fill(member: string, filling: Filling): void
  /** Sends clients to an address where no program listens. The brokers still reach each other. */
  mislead(member: string, misled: boolean): void
  /** The node dies of this, and again at every start, until it is mended. */
  ail(member: string, of: Ailment): void
  /** Repairs the node. Its log keeps the old errors. */
  mend(member: string): void
  /** The node dies, and its disk, which keeps its data, is no longer mounted. */
  unmount(member: string): void
  /** Damages the folder of one partition on a broker that does not run. A `shortened` log loses the second half of its records. */
  damageFolder(member: string, at: { readonly topic: string; readonly partition: number }, kind: FolderDamage): void
  /** Every node dies, and every mounted disk is emptied. Applications run on. */
  loseEverything(): void
  /**
   * Every node of the quorum dies, and starts again on an empty disk with the old cluster id. Brokers serve on from memory. Not for combined nodes.
   * kdr cannot repair this: to stop or start a broker is harm from now on.
   */
  forgetQuorum(): void
  /** The node dies, and its volume claim is deleted. Its volume is kept, as with reclaim policy Retain. */
  release(member: string): void
  /** Gives the volume back to its claim, so that the node may start. */
  giveBack(member: string): void
  /** Only for a node that does not run. */
  mount(member: string): void
}

const find = (cluster: Cluster, name: string): SimMember => {
  const member = cluster.members.find((candidate) => candidate.name === name)
  if (member === undefined) throw new KdrError(`${cluster.name} has no node ${name}`, { code: 'no-such-member', exit: 'usage' })
  return member
}

const kill = (cluster: Cluster, member: SimMember): void => {
  cluster.note('fault', 0, 'kill', member.name)
  killMember(cluster, member)
}

/** Empties only mounted disks: an unmounted disk keeps its data. */
export const loseEverything = (cluster: Cluster): readonly SimMember[] => {
  const lost = cluster.members.filter(({ role }) => role !== 'schema-registry')
  // Without this, a StatefulSet would recreate its nodes at once.
  for (const set of cluster.sets) Object.assign(set, { replicas: 0, version: set.version + 1 })
  for (const member of cluster.members) kill(cluster, member)
  for (const member of lost) {
    if (member.unmounted || member.released) continue
    cluster.note('fault', 0, 'wipe', member.name)
    if (member.role === 'broker') cluster.wipe(member.id)
    Object.assign(member, { disk: 'blank', formatted: false, cleanShutdown: false, claimed: cluster.setOf(member) === null })
  }
  cluster.forgetEverything(uuid(cluster.random.hex(16)))
  for (const app of cluster.applications) app.wrote = false
  cluster.changed()
  return lost
}

export const createDisasters = (cluster: Cluster): Disasters => ({
  cutPower: (names) => {
    for (const member of cluster.members) if (names === undefined || names.includes(member.name)) kill(cluster, member)
  },
  revive: (name) => {
    const member = find(cluster, name)
    if (member.state === 'stopped') startMember(cluster, member)
  },
  blackout: () => {
    cluster.poweredSince = cluster.now
    for (const member of cluster.members) kill(cluster, member)
    for (const partition of cluster.partitions()) {
      const whole = partition.isr[cluster.random.between(0, partition.isr.length - 1)]
      for (const id of partition.isr) if (id !== whole) cluster.logOf(id, partition).forgetLast(cluster.random.between(0, 2))
    }
  },
  cutOff: (name, apart) => {
    find(cluster, name).cutOff = apart
    cluster.ensemble.review()
  },
  failDirectory: (name, broken) => {
    const { second } = find(cluster, name)
    if (cluster.logDirs === 1) throw new KdrError(`${name} has one log directory`, { code: 'not-on-this-platform', exit: 'usage' })
    Object.assign(second, { broken, offline: broken || second.offline })
    settle(cluster)
  },
  fill: (name, filling) => fillDisk(cluster, find(cluster, name), filling),
  mislead: (name, misled) => {
    find(cluster, name).misled = misled
  },
  ail: (name, of) => {
    const member = find(cluster, name)
    member.ails = of
    dieOf(cluster, member, of)
  },
  mend: (name) => {
    find(cluster, name).ails = null
  },
  unmount: (name) => {
    const member = find(cluster, name)
    kill(cluster, member)
    Object.assign(member, { unmounted: true, disk: 'blank' })
    cluster.unmount(member.id)
  },
  damageFolder: (name, at, kind) => {
    const member = find(cluster, name)
    const partition = cluster.partition(at.topic, at.partition)
    if (member.state !== 'stopped' || partition?.replicas.includes(member.id) !== true)
      throw new KdrError(`${name} runs, or has no replica of ${at.topic}-${at.partition}`, { code: 'nothing-to-break', exit: 'usage' })
    const highWatermark = cluster.checkpointOf(member.id, partition)
    if (kind === 'missing') cluster.drop(member.id, partition)
    const log = cluster.logOf(member.id, partition)
    if (kind === 'shortened') log.forgetLast(Math.ceil(log.end / 2))
    log.damage = { kind: kind === 'shortened' ? (log.damage?.kind ?? kind) : kind, highWatermark }
  },
  loseEverything: () => {
    loseEverything(cluster)
  },
  forgetQuorum: () => {
    const { ensemble } = cluster
    if (ensemble.members.some(({ combined }) => combined))
      throw new KdrError(`the quorum of ${cluster.name} has combined nodes`, { code: 'not-on-this-platform', exit: 'usage' })
    for (const member of ensemble.members) {
      kill(cluster, member)
      cluster.note('fault', 0, 'wipe', member.name)
      Object.assign(member, { disk: 'blank', formatted: true })
    }
    ensemble.keepsId = true
    for (const member of ensemble.members) startMember(cluster, member)
  },
  release: (name) => {
    const member = find(cluster, name)
    kill(cluster, member)
    Object.assign(member, { released: true, claimed: false, disk: 'blank' })
    if (member.role === 'broker') cluster.unmount(member.id)
  },
  giveBack: (name) => {
    const member = find(cluster, name)
    Object.assign(member, { released: false, claimed: true, disk: 'intact' })
    if (member.role === 'broker') cluster.mount(member.id)
  },
  mount: (name) => {
    const member = find(cluster, name)
    if (member.state !== 'stopped') throw new KdrError(`${name} runs on another folder in place of its disk`, { code: 'member-changed', exit: 'refused' })
    Object.assign(member, { unmounted: false, disk: 'intact' })
    cluster.mount(member.id)
  },
})
