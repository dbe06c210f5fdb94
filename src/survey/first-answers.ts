// What a survey asks first: the platform, Metadata, and the quorum. These answers decide what kdr asks next, and what it may trust.

import type { Known } from '../model/known.ts'
import { isKnownFalse, isKnownTrue, known, unknown } from '../model/known.ts'
import type { QuorumView } from '../model/kraft.ts'
import type { Member, TargetIdentity } from '../model/member.ts'
import type { LogDir, Survey } from '../model/survey.ts'
import type { ZooKeeperView } from '../model/zookeeper.ts'
import type { MetadataView, Ping } from '../ports/kafka.ts'
import { whereMembersListen } from './brokers.ts'
import { readConnect } from './connect.ts'
import { readKraft } from './kraft.ts'
import { type Looking, NOT_ASKED, notAsked, type Wave } from './looking.ts'
import type { Sightings } from './match-brokers.ts'
import { compareZooKeeper } from './quorum-memory.ts'
import { reading } from './reading.ts'
import { readZooKeeper, zooKeeperAddresses, zooKeeperView } from './zookeeper.ts'
import type { ZooKeeperReading } from './zookeeper-tree.ts'

export interface First {
  readonly target: TargetIdentity
  readonly members: Known<readonly Member[]>
  readonly metadata: Known<MetadataView>
  readonly coordination: Known<ZooKeeperView | QuorumView>
  readonly zookeeper: ZooKeeperReading | null
  readonly reassigning: Survey['reassigning']
  readonly groups: Survey['groups']
  readonly connect: Survey['connect']
  readonly early: Promise<readonly Ping[]>
  readonly logDirs: Promise<Sightings['logDirs']>
}

const readMembers = async (look: Looking): Promise<Known<readonly Member[]>> => {
  if (!look.asked('members', 'signals')) return look.base?.members ?? notAsked('platform')
  return reading(look, look.left('first'), 'platform', (signal) => look.ports.platform.members(signal))
}

const readCoordination = async (
  look: Looking,
  members: Promise<Known<readonly Member[]>>,
  metadata: Promise<Known<MetadataView>>,
): Promise<Pick<First, 'coordination' | 'zookeeper'>> => {
  const { coordination: zk } = look.ports
  // Registrations and partitions are only reliable with a quorum, so the quorum is read again with each of them.
  if (!look.asked('coordination', 'brokers', 'partitions')) return { coordination: look.base?.coordination ?? notAsked('coordination'), zookeeper: null }
  if (zk !== null) {
    const named = zooKeeperAddresses(look.settings.zookeeper, await members)
    // Several clusters may share an ensemble. The brokers or an earlier survey show whose znodes are wanted.
    const before = look.base?.clusterId.known === true ? look.base.clusterId.value : null
    const clusterId = metadata.then((seen) => (seen.known ? seen.value.clusterId : null) ?? before)
    const read = await readZooKeeper(look, zk, named, look.left('first'), { members: await members, clusterId })
    const view = zooKeeperView(read, named, await members)
    const served = isKnownTrue(view.quorum) ? await metadata : null
    return {
      coordination: known(served?.known === true ? await compareZooKeeper(look, zk, view, read.topics, served.value) : view, 'ZooKeeper'),
      zookeeper: read,
    }
  }
  return { coordination: await readKraft(look, members, metadata), zookeeper: null }
}

const readTarget = async (look: Looking): Promise<TargetIdentity> => {
  const { platform } = look.ports
  const seen = await reading(look, look.left('first'), 'platform', (signal) => platform.identity(signal))
  // An empty identity means unknown: a run that belongs to a target must refuse it.
  return seen.known ? seen.value : (look.base?.target ?? { platform: platform.kind, cluster: '', identity: '' })
}

export const readPings = async (look: Looking, endpoints: readonly string[], wave: Wave): Promise<readonly Ping[]> => {
  if (endpoints.length === 0 || !look.asked('brokers')) return []
  const pings = await reading(look, look.left(wave), 'ApiVersions', (signal) => look.ports.kafka.ping(endpoints, signal))
  if (pings.known) return pings.value
  return endpoints.map((endpoint): Ping => ({ endpoint, answer: 'silent', id: null, detail: pings.why }))
}

/** Asked as soon as Metadata has named the brokers. */
const readLogDirs = async (look: Looking, asked: Promise<Known<MetadataView>>): Promise<Sightings['logDirs']> => {
  if (!look.asked('log-dirs')) return new Map((look.base?.brokers.known ? look.base.brokers.value : []).map((broker) => [broker.id, broker.logDirs]))
  const metadata = await asked
  const ids = metadata.known ? metadata.value.brokers.map((broker) => broker.id) : []
  if (ids.length === 0) return new Map()
  const seen = await reading(look, look.left('second'), 'DescribeLogDirs', (signal) => look.ports.kafka.logDirs(ids, signal))
  return seen.known ? seen.value : new Map(ids.map((id): [number, Known<readonly LogDir[]>] => [id, seen]))
}

/** Endpoints that are not in the settings. */
export const unnamed = ({ settings }: Looking, endpoints: readonly string[]): readonly string[] =>
  endpoints.filter((endpoint) => !settings.endpoints.includes(endpoint))

/** If there can be no controller, brokers wait for one in vain. kdr then does not wait for the brokers. */
const unlessLost = <T>(asked: Promise<Known<T>>, coordination: Promise<Pick<First, 'coordination'>>): Promise<Known<T>> => {
  asked.catch(() => {})
  const lost = coordination.then(({ coordination: seen }) =>
    seen.known && isKnownFalse(seen.value.quorum) ? unknown<T>('the quorum is lost', seen.value.quorum.by) : asked,
  )
  return Promise.race([asked, lost])
}

/** `asked`: Metadata, which is already being read. */
export const readFirst = async (look: Looking, asked: Promise<Known<MetadataView>>): Promise<First> => {
  const { kafka } = look.ports
  const length = look.left('first')
  const members = readMembers(look)
  // kdr waits for a hung broker in parallel with the second group of requests, and brokers that answer do not wait for it.
  const early = Promise.all([
    readPings(look, look.settings.endpoints, 'first'),
    members.then((seen) => readPings(look, unnamed(look, whereMembersListen(seen)), 'second')),
  ]).then((pings) => pings.flat())
  early.catch(() => {})
  const logDirs = readLogDirs(look, asked)
  logDirs.catch(() => {})
  const quorum = readCoordination(look, members, asked)
  const [target, seen, metadata, coordination, reassigning, groups, connect] = await Promise.all([
    readTarget(look),
    members,
    asked,
    quorum,
    look.asked('reassigning')
      ? unlessLost(
          reading(look, length, 'ListPartitionReassignments', (signal) => kafka.reassigning(signal)),
          quorum,
        )
      : (look.base?.reassigning ?? notAsked('ListPartitionReassignments')),
    look.asked('groups') ? reading(look, length, 'ListGroups', (signal) => kafka.groups(signal)) : (look.base?.groups ?? notAsked('ListGroups')),
    readConnect(look, members),
  ])
  return { target, members: seen, metadata, ...coordination, reassigning, groups, connect, early, logDirs }
}

export const quorumOf = (first: First): Known<boolean> =>
  first.coordination.known ? first.coordination.value.quorum : unknown(first.coordination.why, first.coordination.by)

/** The ids of ZooKeeper and Metadata must match. If they differ, the reason names both. */
export const clusterIdOf = (look: Looking, first: First): Known<string> => {
  const { metadata, coordination } = first
  if (!look.asked('brokers', 'partitions', 'coordination') && look.base !== null) return look.base.clusterId
  const told: Known<string> = metadata.known
    ? metadata.value.clusterId === null
      ? unknown('Metadata has none', metadata.by)
      : known(metadata.value.clusterId, `Metadata from ${metadata.value.by}`)
    : metadata
  const kept = coordination.known && coordination.value.kind === 'zookeeper' ? coordination.value.clusterId : null
  if (kept === null) return told.known ? told : carriedClusterId(look, told)
  if (kept.known && told.known && kept.value !== told.value)
    return unknown(`ZooKeeper ${kept.value === null ? 'has none' : `says ${kept.value}`}, Metadata says ${told.value}`, `${kept.by}, ${told.by}`)
  if (!kept.known) return told
  return kept.value === null ? unknown('ZooKeeper has none', kept.by) : known(kept.value, kept.by)
}

/** If a wait did not ask for Metadata, the cluster id of the previous survey still counts. */
const carriedClusterId = (look: Looking, told: Known<string>): Known<string> => (!told.known && told.why === NOT_ASKED ? (look.base?.clusterId ?? told) : told)
