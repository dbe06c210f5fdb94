// The copy from which kdr restores a lost ensemble. kdr compares it with the disks of the brokers twice: while they still serve, and
// when they are stopped and their logs no longer change.

import { type Decision, decide, type Resolution } from '../../engine/step.ts'
import { within } from '../../engine/within.ts'
import { KdrError, wordsOf } from '../../errors.ts'
import { few } from '../../judgement/diagnosis/evidence.ts'
import { besideTheirs } from '../../judgement/plans/ordinals.ts'
import { diskProblem, identityProblem } from '../../judgement/quorum/quorum-identity.ts'
import { type Disks, type JudgedRestore, judgeRestore, type KafkaRecord, type MayFollow, recordOf } from '../../judgement/quorum/snapshot-fits.ts'
import { below, clustersIn } from '../../model/chroot.ts'
import type { ReplicaOnDisk } from '../../model/replicas.ts'
import type { CopiedFile } from '../../model/zookeeper-copy/copied-file.ts'
import { readTree } from '../../model/zookeeper-copy/tree.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { formatInstant, type Instant, minutes, seconds } from '../../units.ts'
import type { From } from './failed-quorum.ts'

/** A copy of a ZooKeeper data directory that the operator named. A resumed run compares the digest. */
export interface SnapshotFiles {
  readonly paths: readonly string[]
  /** Lower-case hexadecimal SHA-256 of names and contents. */
  readonly sha256: string
}

interface ReadSnapshot {
  readonly clusterId: string
  readonly zxid: string
  readonly at: Instant | null
  readonly topics: number
}

/** Reads the copy again and refuses it if it has changed. Throws `file-unreadable`, `bad-snapshot`. */
export const loadSnapshot = async (world: Pick<ReadWorld, 'files'>, { paths, sha256 }: SnapshotFiles): Promise<readonly CopiedFile[]> => {
  const { files, sha256: now } = await world.files.copy(paths)
  if (now === sha256) return files
  throw new KdrError(`${paths.join(', ')} has changed since this run began`, {
    code: 'bad-snapshot',
    exit: 'refused',
    hint: 'a running server still writes to its folder: copy that folder, and name the copy',
  })
}

/** An ensemble may serve several clusters, each in its own chroot. `own` is the cluster that kdr restores; null: the only one. */
const recordIn = async (world: ReadWorld, snapshot: SnapshotFiles, own: string | null) => {
  const tree = readTree(await loadSnapshot(world, snapshot))
  const clusters = clustersIn(tree.data)
  const mine = clusters.find(({ clusterId }) => clusterId === own) ?? clusters[0]
  const others = clusters.filter((each) => each !== mine).map(({ chroot, clusterId }) => `${clusterId} below ${chroot || '/'}`)
  return { tree, others, record: recordOf(below(tree.data, mine?.chroot ?? '')) }
}

/** A dry run that does not know the case yet also reaches this. */
export const NONE_NAMED = { blocked: 'no copy to restore from was given', hint: 'give the copy of one node: --snapshot <file or folder>' } as const

const said = ({ zxid, at, topics }: ReadSnapshot): string =>
  `${topics} topics, as of zxid ${zxid}${at === null ? '' : `, ${formatInstant(at)}`}; later changes to configurations, ACLs, quotas and SCRAM users are lost`

export const readSnapshot = (snapshot: SnapshotFiles | null, { from }: From): Decision<ReadSnapshot> =>
  decide<ReadSnapshot>({
    id: 'read-snapshot',
    title: 'Read the snapshot',
    why: 'Topics, users and settings that the snapshot lacks are lost. A snapshot of another cluster would do more harm than no snapshot.',
    effect: 'read',
    aspects: [],
    budget: { expected: seconds(5), deadline: minutes(5) },
    resolve: async (world) => {
      if (snapshot === null) return NONE_NAMED
      const { clusterId, foreign } = from.value()
      const { tree, record, others } = await recordIn(world, snapshot, clusterId)
      if (record.clusterId === null) return { blocked: 'the snapshot has no cluster.id: it is not from a Kafka cluster, or the cluster never started' }
      const own = clusterId ?? record.clusterId
      const judge = foreign ? diskProblem : identityProblem
      const problem =
        record.clusterId === own ? judge(await world.survey(), own) : `the snapshot is from cluster ${record.clusterId}, but this is cluster ${own}`
      if (problem !== null) return { blocked: problem, hint: 'find a copy of this cluster; never edit meta.properties' }
      if (others.length > 0)
        return {
          blocked: `the snapshot also has the metadata of other clusters, which would go back to an old state too: ${few(others)}`,
          hint: 'stop the brokers of those clusters too, and put the copy on one ZooKeeper node by hand: kdr restores only ensembles of a single cluster',
        }
      return { target: { clusterId: record.clusterId, zxid: `0x${tree.zxid.toString(16)}`, at: tree.at, topics: record.topics.size } }
    },
    preview: (target) => ({ sentence: `use ${snapshot?.paths.join(', ')}: ${said(target)}`, changes: [], commands: [] }),
    expect: (now) => now,
    done: (_, target) => ({ state: 'done', detail: said(target) }),
  })

interface Compared {
  readonly order: readonly number[]
  readonly late: readonly number[]
  readonly revived: readonly string[]
  readonly file: string
}

const READ = minutes(5)

interface OnDisk {
  readonly disks: Disks
  readonly lines: readonly string[]
  readonly mayFollow: MayFollow
}

const lineOf = (broker: number, { topic, partition, end, highWatermark, epoch, topicId }: ReplicaOnDisk): string =>
  [`${topic}-${partition}`, broker, end, highWatermark ?? '-', epoch ?? '-', topicId ?? '-'].join('\t')

/** The disks of every broker that should exist. */
const readDisks = async (world: ReadWorld, expected: readonly number[]): Promise<OnDisk | { readonly unknown: string }> => {
  const now = await world.survey()
  const { brokers } = now
  if (!brokers.known) return { unknown: `the brokers could not be read: ${brokers.why}` }
  const missing = expected.filter((id) => !brokers.value.some((broker) => broker.id === id))
  if (missing.length > 0) return { unknown: `kdr cannot see which disk belongs to broker ${few(missing)}` }
  const disks = new Map<number, readonly ReplicaOnDisk[]>()
  const lines: string[] = []
  for (const { id, member } of brokers.value) {
    if (!member.known) return { unknown: `kdr cannot see which node runs broker ${id}: ${member.why}` }
    const limit = world.clock.deadline(READ)
    const found = (await within(world.platform.replicas(member.value, limit), limit)).filter(({ missing }) => missing !== true)
    disks.set(id, found)
    lines.push(...found.map((replica) => lineOf(id, replica)))
  }
  return { disks, lines: lines.sort(), mayFollow: besideTheirs(now) }
}

const HEAD = '# partition\tbroker\tlog end\thigh watermark\tleader epoch\ttopic id'

const compare = async (world: ReadWorld, record: KafkaRecord, expected: readonly number[], file: string): Promise<Resolution<Compared>> => {
  const read = await readDisks(world, expected).catch((thrown: unknown) => {
    if (thrown instanceof KdrError && thrown.code === 'data-unreachable') return thrown
    throw thrown
  })
  if (read instanceof KdrError)
    return {
      blocked: `kdr cannot compare the disks of the brokers with the snapshot: ${wordsOf(read)}`,
      hint: 'an older snapshot has older ISRs, which could elect a broker that lacks records: acknowledged records would be lost',
    }
  if ('unknown' in read) return read
  const { problems, ...judged }: JudgedRestore = judgeRestore(record, read.disks, read.mayFollow)
  const kept = world.evidence(file, `${[HEAD, ...read.lines].join('\n')}\n`)
  if (problems.length > 0)
    return {
      blocked: `the snapshot is older than the disks: ${problems.join('; ')}`,
      hint: `find a later copy; ${kept} lists the log end offsets on the disks`,
    }
  return { target: { ...judged, file: kept } }
}

const words = ({ order, late, revived, file }: Compared): string =>
  [
    `the snapshot is as recent as the disks (${file})`,
    `brokers start in this order: ${order.join(', ')}`,
    ...(late.length > 0 ? [`broker ${few(late)} lacks some records and starts after the brokers that have them`] : []),
    ...(revived.length > 0 ? [`no disk has records of ${few(revived)} (deleted since, or never written): it comes back empty`] : []),
  ].join('; ')

/** The first comparison runs while the brokers still serve, so that an unsuitable snapshot is found before anything stops. */
export const compareDisks = (id: 'compare-disks' | 'compare-stopped', snapshot: SnapshotFiles | null, { from }: From): Decision<Compared> =>
  decide<Compared>({
    id,
    title: id === 'compare-disks' ? 'Compare the snapshot with the disks of the running brokers' : 'Compare the snapshot with the disks of the stopped brokers',
    why: 'An older snapshot has older ISRs. They could elect a broker that lacks records, and these records would be lost.',
    effect: 'read',
    aspects: [],
    budget: { expected: seconds(10), deadline: minutes(30) },
    resolve: async (world) => {
      if (snapshot === null) return NONE_NAMED
      const { record } = await recordIn(world, snapshot, from.value().clusterId)
      return compare(world, record, from.value().brokers, `${id === 'compare-disks' ? 'log-ends-before' : 'log-ends'}.tsv`)
    },
    preview: (target) => ({ sentence: words(target), changes: [], commands: [] }),
    expect: (now) => now,
    done: (_, target) => ({ state: 'done', detail: words(target) }),
  })
