// The tasks that restore a lost ZooKeeper ensemble from a "snapshot", which here is a copy of one node's data
// directory. kdr compares the snapshot with the brokers' disks twice: while the brokers still serve, and again when
// they are stopped and their logs no longer change.

import { compact } from '../../collections.ts'
import { act, type Decision, decide, type Guard, type Task, type TaskResolution } from '../../engine/task.ts'
import { errorMessage, hasCode, KdrError } from '../../errors.ts'
import { buildRefusal, buildUnknownRefusal, joinTruncated } from '../../judgement/findings.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import { noToolManagesNodeGuard } from '../../judgement/guards/platform.ts'
import { describeUnreadReplicas } from '../../judgement/loss/unread-replicas.ts'
import { findClusterMismatch, findForeignDisk } from '../../judgement/quorum/identity.ts'
import {
  buildOrdinalConstraint,
  parseZooKeeperMetadata,
  planSnapshotRestore,
  type SnapshotRestorePlan,
  type ZooKeeperMetadata,
} from '../../judgement/quorum/stale-metadata.ts'
import { getQuorumStatus } from '../../judgement/quorum/status.ts'
import { advise, kdrWithout } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import type { ReplicaOnDisk } from '../../model/disks.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import {
  findKafkaChroots,
  replayZooKeeperFiles,
  selectChroot,
  type ZooKeeperFile,
} from '../../model/formats/zookeeper-data.ts'
import { BLANK_DISK_GUARD, MAJORITY_GUARD } from '../../model/guards.ts'
import { known } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import { callWithin } from '../../ports/async.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { formatInstant, type Instant, minutes, seconds } from '../../units.ts'
import { getNodeState, listNodeVolumes, withVolumesChanged } from '../nodes.ts'
import { type QuorumTaskInputs, resolveFromQuorumSurvey } from './failed-quorum.ts'
import { isBrokerOrZooKeeper } from './stop-cluster.ts'

/**
 * A copy of a ZooKeeper data directory that the operator has named. A resumed run checks that its digest is the same.
 */
export interface ZkSnapshotFiles {
  readonly paths: readonly string[]
  /** Lower-case hexadecimal SHA-256 of names and contents. */
  readonly sha256: string
}

interface ZkSnapshotSummary {
  readonly clusterId: string
  readonly zxid: string
  /** The time of the transaction `zxid`, the last one in the snapshot, or null if it is not known. */
  readonly at: Instant | null
  readonly topics: number
}

/**
 * Reads the files of the snapshot. Throws an error with the code `bad-snapshot` if they have changed since the run
 * began, and `file-unreadable` if they cannot be read.
 */
const loadSnapshot = async (
  world: Pick<ReadWorld, 'files'>,
  { paths, sha256 }: ZkSnapshotFiles,
): Promise<readonly ZooKeeperFile[]> => {
  const { files, sha256: currentDigest } = await world.files.readZooKeeperFiles(paths)
  if (currentDigest === sha256) return files
  throw new KdrError(`${paths.join(', ')} has changed since this run began`, {
    code: 'bad-snapshot',
    exit: 'refused',
    hint: 'a running server still writes to its folder: copy that folder, and name the copy',
  })
}

/**
 * Reads one cluster's metadata from the copy, and lists the other clusters in it. An ensemble may serve several
 * clusters, each in its own chroot. `own` is the id of the cluster to restore; with null, the first one is taken.
 */
const readClusterMetadata = async (world: ReadWorld, snapshot: ZkSnapshotFiles, ownClusterId: string | null) => {
  const tree = replayZooKeeperFiles(await loadSnapshot(world, snapshot))
  const clusters = findKafkaChroots(tree.data)
  const ownCluster = clusters.find(({ clusterId }) => clusterId === ownClusterId) ?? clusters[0]
  const others = clusters
    .filter((each) => each !== ownCluster)
    .map(({ chroot, clusterId }) => `${clusterId} below ${chroot || '/'}`)
  return { tree, others, record: parseZooKeeperMetadata(selectChroot(tree.data, ownCluster?.chroot ?? '')) }
}

/**
 * The refusal if the operator has not passed --snapshot. A dry run can also reach these tasks without one, if it does
 * not know the kind of failure yet.
 */
const NO_SNAPSHOT_GIVEN = {
  blocked: 'no copy to restore from was given',
  hint: 'give the copy of one node: --snapshot <file or folder>',
} as const

const describeSnapshot = ({ zxid, at, topics }: ZkSnapshotSummary): string =>
  `${topics} topics, as of zxid ${zxid}${at === null ? '' : `, ${formatInstant(at)}`}; ` +
  'later changes to configurations, ACLs, quotas and SCRAM users are lost'

/** Builds the task that reads the snapshot, and refuses one that has another cluster's metadata. */
export const readZkSnapshot = (
  snapshot: ZkSnapshotFiles | null,
  { failedQuorum }: QuorumTaskInputs,
): Decision<ZkSnapshotSummary> =>
  decide<ZkSnapshotSummary>({
    id: 'read-snapshot',
    title: 'Read the snapshot',
    why:
      'Topics, users and settings that the snapshot lacks are lost. ' +
      'A snapshot of another cluster would do more harm than no snapshot.',
    budget: { expected: seconds(5) },
    resolve: async (world) => {
      if (snapshot === null) return NO_SNAPSHOT_GIVEN
      const { clusterId, foreign } = failedQuorum.value()
      const { tree, record: metadata, others } = await readClusterMetadata(world, snapshot, clusterId)
      if (metadata.clusterId === null)
        return {
          blocked: 'the snapshot has no cluster.id: it is not from a Kafka cluster, or the cluster never started',
        }

      const ownClusterId = clusterId ?? metadata.clusterId
      // `foreign` means that ZooKeeper serves without the data of this cluster. It is then known not to match, so only
      // the brokers' disks are checked.
      const findProblem = foreign ? findForeignDisk : findClusterMismatch
      const problem =
        metadata.clusterId === ownClusterId
          ? findProblem(await world.survey(), ownClusterId)
          : `the snapshot is from cluster ${metadata.clusterId}, but this is cluster ${ownClusterId}`
      if (problem !== null) return { blocked: problem, hint: 'find a copy of this cluster; never edit meta.properties' }
      if (others.length > 0)
        return {
          blocked:
            'the snapshot also has the metadata of other clusters, which would go back to an old state too: ' +
            joinTruncated(others),
          hint:
            'stop the brokers of those clusters too, and put the copy on one ZooKeeper node by hand: ' +
            'kdr restores only ensembles of a single cluster',
        }

      return {
        target: {
          clusterId: metadata.clusterId,
          zxid: `0x${tree.zxid.toString(16)}`,
          at: tree.at,
          topics: metadata.topics.size,
        },
      }
    },
    preview: (target) => `use ${snapshot?.paths.join(', ')}: ${describeSnapshot(target)}`,
    summary: (target) => describeSnapshot(target),
  })

interface SnapshotComparison extends Omit<SnapshotRestorePlan, 'problems'> {
  readonly file: string
}

const DISK_READ_TIMEOUT_MS = minutes(5)

const formatReplicaLine = (
  broker: number,
  { topic, partition, end, highWatermark, epoch, topicId }: ReplicaOnDisk,
): string => [`${topic}-${partition}`, broker, end, highWatermark ?? '-', epoch ?? '-', topicId ?? '-'].join('\t')

/**
 * Lists the replicas on the disks of every broker. The result is unknown if an `expected` broker is not found. It also
 * has the `lines` of the evidence file, and `mayFollow`, which tells the start orders that StatefulSets allow.
 */
const readBrokerDisks = async (world: ReadWorld, expected: readonly number[]) => {
  const now = await world.survey()
  if (!hasFacts(now, 'brokers')) return explainUnread(now, 'brokers')
  const { brokers } = now

  const missing = expected.filter((id) => !brokers.value.some((broker) => broker.id === id))
  if (missing.length > 0) return { unknown: `kdr cannot see which disk belongs to ${nameBrokers(missing)}` }
  const disks = new Map<number, readonly ReplicaOnDisk[]>()
  const lines: string[] = []
  for (const { id, member } of brokers.value) {
    if (!member.known) return { unknown: `kdr cannot see which node runs broker ${id}: ${member.why}` }
    const listed = await callWithin(world.clock, DISK_READ_TIMEOUT_MS, (signal) =>
      world.platform.replicas(member.value, signal),
    )
    const unread = describeUnreadReplicas(listed)
    if (unread !== null)
      throw new KdrError(`on ${member.value}, kdr cannot read ${unread}`, { code: 'data-unreachable' })
    const found = listed.filter((replica) => replica.missing !== true)
    disks.set(id, found)
    lines.push(...found.map((replica) => formatReplicaLine(id, replica)))
  }
  return { target: { disks, lines: lines.sort(), mayFollow: buildOrdinalConstraint(now) } }
}

const TSV_HEADER = '# partition\tbroker\tlog end\thigh watermark\tleader epoch\ttopic id'

const compareWithDisks = async (
  world: ReadWorld,
  metadata: ZooKeeperMetadata,
  expected: readonly number[],
  fileName: string,
): Promise<TaskResolution<SnapshotComparison>> => {
  const read = await readBrokerDisks(world, expected).catch((error: unknown) => {
    if (!hasCode(error, 'data-unreachable')) throw error
    return {
      blocked: `kdr cannot compare the disks of the brokers with the snapshot: ${errorMessage(error)}`,
      hint:
        'an older snapshot has older ISRs, which could elect a broker that lacks records: ' +
        'acknowledged records would be lost',
    }
  })
  if (!('target' in read)) return read

  const { disks, lines, mayFollow } = read.target
  const { problems, ...plan } = planSnapshotRestore(metadata, disks, mayFollow)
  const file = world.saveEvidence(fileName, `${[TSV_HEADER, ...lines].join('\n')}\n`)
  if (problems.length === 0) return { target: { ...plan, file } }

  return {
    blocked: `the snapshot is older than the disks: ${problems.join('; ')}`,
    hint: `find a later copy; ${file} lists the log end offsets on the disks`,
  }
}

const describeSnapshotComparison = ({ order, late, revived, file }: SnapshotComparison): string =>
  compact([
    `the snapshot is as recent as the disks (${file})`,
    `brokers start in this order: ${order.join(', ')}`,
    late.length > 0 && `broker ${joinTruncated(late)} lacks some records and starts after the brokers that have them`,
    revived.length > 0 &&
      `no disk has records of ${joinTruncated(revived)} (deleted since, or never written): it comes back empty`,
  ]).join('; ')

/**
 * Builds a task that refuses a snapshot which is older than the brokers' disks. `compare-disks` runs while the brokers
 * still serve, so that nothing stops for an unsuitable snapshot. `compare-stopped` repeats it after the stop.
 */
export const compareSnapshotWithDisks = (
  id: 'compare-disks' | 'compare-stopped',
  snapshot: ZkSnapshotFiles | null,
  { failedQuorum }: QuorumTaskInputs,
): Decision<SnapshotComparison> =>
  decide<SnapshotComparison>({
    id,
    title:
      id === 'compare-disks'
        ? 'Compare the snapshot with the disks of the running brokers'
        : 'Compare the snapshot with the disks of the stopped brokers',
    why:
      'An older snapshot has older ISRs. ' +
      'They could elect a broker that lacks records, and these records would be lost.',
    budget: { expected: seconds(10), deadline: minutes(30) },
    resolve: async (world) => {
      if (snapshot === null) return NO_SNAPSHOT_GIVEN
      const { record: metadata } = await readClusterMetadata(world, snapshot, failedQuorum.value().clusterId)
      const file = id === 'compare-disks' ? 'log-ends-before.tsv' : 'log-ends.tsv'
      return compareWithDisks(world, metadata, failedQuorum.value().brokers, file)
    },
    summary: describeSnapshotComparison,
  })

// The rest of this file installs the snapshot on one ZooKeeper node, which then starts like any node with data. Its old
// data is kept next to the new.

/**
 * Refuses to install the snapshot while any broker or ZooKeeper node runs, because it could still act on the old
 * metadata.
 */
const allNodesStoppedGuard: Guard<unknown> = defineGuard({
  name: MAJORITY_GUARD,
  needs: ['members'],
  check: ({ members }) => {
    const left = members.value.filter((node) => isBrokerOrZooKeeper(node) && getNodeState(node) !== 'stopped')
    if (left.length === 0) return null
    const names = left.map(({ name }) => name)
    const because = `${joinTruncated(names)} may still run: stop it before the metadata is replaced`
    return left.every(({ state }) => !state.known)
      ? buildUnknownRefusal(MAJORITY_GUARD, because, names)
      : buildRefusal(MAJORITY_GUARD, because, names, `stop ${joinTruncated(names)} first`)
  },
})

/** Refuses unless every ZooKeeper disk is blank, so that a node's own data is never replaced with an older copy. */
const allDisksBlankGuard: Guard<unknown> = defineGuard({
  name: BLANK_DISK_GUARD,
  needs: [],
  check: (now) => {
    const quorum = getQuorumStatus(now)
    if (!quorum.known) return buildUnknownRefusal(BLANK_DISK_GUARD, `the quorum could not be read: ${quorum.why}`, [])
    const left = quorum.value.members.filter(({ disk }) => disk !== 'blank')
    if (left.length === 0) return null

    const names = left.map(({ name }) => name)
    const because = `${joinTruncated(names)} may still have its own data, which is better than any copy`
    return left.every(({ disk }) => disk === 'unknown')
      ? buildUnknownRefusal(BLANK_DISK_GUARD, because, names)
      : buildRefusal(
          BLANK_DISK_GUARD,
          because,
          names,
          advise`run ${kdrWithout('--snapshot', 'recover', 'zookeeper')} without --snapshot: it starts the node with its own data`,
        )
  },
})

const classifyDisk = (now: Survey, name: string): 'intact' | 'blank' | 'unknown' => {
  const states = listNodeVolumes(now, name).map(({ state }) => (state.known ? state.value : 'unknown'))
  if (states.length === 0 || states.includes('unknown')) return 'unknown'
  return states.every((state) => state === 'intact') ? 'intact' : 'blank'
}

/** Returns the node that gets the snapshot, which is the first broken one by name. */
export const chooseSnapshotNode = ({ failedQuorum }: QuorumTaskInputs): string | null =>
  [...(failedQuorum.valueOrNull()?.broken ?? [])].map(({ name }) => name).sort()[0] ?? null

export const installZkSnapshot = (
  inputs: QuorumTaskInputs,
  snapshot: ZkSnapshotFiles | null,
  compared: Decision<unknown>,
): Task =>
  act<{ readonly member: string; readonly files: ZkSnapshotFiles }>({
    id: 'place-snapshot',
    title: 'Put the snapshot on one ZooKeeper node',
    brief: true,
    why:
      'The other nodes copy it from there, one at a time. ' +
      'A majority of empty nodes would elect one of them, and the snapshot would be lost.',
    effect: 'change',
    aspects: ['members', 'coordination'],
    budget: { expected: seconds(10), deadline: minutes(15) },
    guards: [noToolManagesNodeGuard(), allNodesStoppedGuard, allDisksBlankGuard],
    resolve: (world) =>
      resolveFromQuorumSurvey(world, (now) => {
        if (snapshot === null) return NO_SNAPSHOT_GIVEN
        const member = chooseSnapshotNode(inputs)
        if (member === null) return { unknown: 'kdr has not decided which node gets the snapshot' }
        // This call throws unless the snapshot has been compared with the disks.
        compared.value()
        const state = classifyDisk(now, member)
        if (state === 'intact') return { nothing: `${member} has data on its disk` }
        return state === 'unknown'
          ? { unknown: `the disk of ${member} could not be read` }
          : { target: { member, files: snapshot } }
      }),
    preview: ({ member, files }) => ({
      sentence: `put ${files.paths.join(', ')} on the disk of ${member}`,
      changes: [`${member} has the data of the snapshot`, 'the old version-2 stays as version-2.kept-1'],
    }),
    act: async (world, { member, files }, signal) => {
      await world.change.platform.installZooKeeperData(
        { name: member, uid: null },
        await loadSnapshot(world, files),
        signal,
      )
    },
    expect: (now, { member }) =>
      withVolumesChanged(now, member, (volume) => ({ ...volume, state: known('intact', 'projected') })),
    done: (now, { member }) => {
      const state = classifyDisk(now, member)
      if (state === 'unknown') return { state: 'unknown', detail: `the disk of ${member} could not be read` }
      return state === 'intact'
        ? { state: 'done', detail: `${member} has the snapshot` }
        : { state: 'not-started', detail: `the disk of ${member} is empty` }
    },
  })
