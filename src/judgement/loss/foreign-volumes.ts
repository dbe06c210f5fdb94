// Compares the kept volumes that kdr has bound with the cluster id that is expected of them, and says how to go on after a
// mismatch. Volumes that agree with each other prove nothing: all may be left from an earlier installation.
import { compact, joinTruncated, unique } from '../../collections.ts'
import { advise, formatKdrCommand, joinAdvice, kdrWithout, type Message } from '../../model/advice.ts'
import type { SurveyWith } from '../../model/facts.ts'
import { isKnownAs, valueOrSafeChoice } from '../../model/known.ts'
import type { ClusterNode } from '../../model/node.ts'
import type { StoredClusterId, VolumeRelease } from '../../model/rebuild.ts'
import { formatUtcTime, type Instant } from '../../units.ts'
import { listDataNodes } from './complete-loss.ts'

interface ForeignVolume {
  readonly volume: string
  readonly id: string
  readonly createdAt: Instant | null
}

export interface VolumeMismatch {
  readonly expected: string
  /** Null if the operator has named the expected id. */
  readonly stored: StoredClusterId | null
  readonly volumes: readonly ForeignVolume[]
  /** Whether another volume has, or may have, the data of the expected cluster. */
  readonly mayHaveOwnDisk: boolean
  readonly release: VolumeRelease
}

/** Whether kdr has bound a kept volume for this broker or controller. A disk of ZooKeeper shows no cluster id. */
export const hasReboundKafkaVolume = ({ roles, volumes }: ClusterNode): boolean =>
  !roles.includes('zookeeper') && volumes.some(({ backing }) => backing?.rebound !== undefined)

/** Whether only the store can tell the cluster's id. While a server runs, the guard CLUSTER asks that server. */
export const needsStoredClusterId = (now: SurveyWith<'members'>): boolean =>
  listDataNodes(now).some(hasReboundKafkaVolume) && !listDataNodes(now).some(({ state }) => isKnownAs(state, 'running'))

/** Lists the volumes that have a claim. `id` is null if a disk has none, or was not read. */
const listClaimedDisks = (now: SurveyWith<'members'>) =>
  listDataNodes(now).flatMap(({ roles, volumes }) =>
    volumes.flatMap(({ backing, state, clusterId }) => {
      if (backing?.phase !== 'Bound' || backing.volume === null) return []
      const { claim, volume, rebound } = backing
      const [id, isKafka] = [valueOrSafeChoice(clusterId, null), !roles.includes('zookeeper')]
      return [{ claim, volume, rebound, id, mayHaveRecords: isKafka && (!state.known || state.value === 'intact') }]
    }),
  )

/** Returns null if no volume that kdr has bound is of another cluster than the `expected` one. */
export const findVolumeMismatch = (
  now: SurveyWith<'members'>,
  expected: string,
  stored: StoredClusterId | null,
): VolumeMismatch | null => {
  const disks = listClaimedDisks(now)
  const rebound = disks.filter((each) => each.rebound !== undefined)
  // A claim that was never deleted is the cluster's, as after a power cut, even if the store has not seen its id yet.
  const ownIds = [expected, ...disks.flatMap((each) => (each.rebound === undefined ? (each.id ?? []) : []))]
  const foreign = rebound.filter(({ id }) => id !== null && !ownIds.includes(id))
  if (foreign.length === 0) return null

  const rivals = foreign.flatMap((each) => each.rebound?.rivals ?? [])
  const mayHaveOwnDisk = rivals.length > 0 || disks.some((each) => each.mayHaveRecords && !foreign.includes(each))
  // Beside a claim that has stayed, a recovery would not bind the volume of a voter again. So the right ones stay bound.
  const removed = mayHaveOwnDisk && rebound.length < disks.length ? foreign : rebound
  return {
    expected,
    stored,
    volumes: foreign.map(({ volume, id, rebound }) => ({
      volume,
      id: id ?? '',
      createdAt: rebound?.createdAt ?? null,
    })),
    mayHaveOwnDisk,
    release: {
      bindings: removed.map(({ volume, claim }) => ({ volume, claim })),
      foreign: (mayHaveOwnDisk ? foreign : rebound).map(({ volume }) => volume),
      rivals,
    },
  }
}

/** Groups the volumes by their cluster id, the cluster with the newest volume first. */
const groupById = ({ volumes }: VolumeMismatch) => [
  ...Map.groupBy(
    volumes.toSorted((a, b) => (b.createdAt ?? 0) - (a.createdAt ?? 0)),
    ({ id }) => id,
  ),
]

/** Names both cluster ids, each with its date. */
export const describeVolumeMismatch = (mismatch: VolumeMismatch): string => {
  const { expected, stored } = mismatch
  const found = groupById(mismatch).map(([id, volumes]) => {
    const createdAt = volumes[0]?.createdAt ?? null
    const date = createdAt === null ? '' : ` (created ${formatUtcTime(createdAt)})`
    const names = joinTruncated(volumes.map(({ volume }) => volume))
    return `${volumes.length === 1 ? `volume ${names}${date} is` : `volumes ${names}${date} are`} of cluster ${id}`
  })
  const source = stored === null ? '--cluster-id names' : `${stored.source} (${formatUtcTime(stored.at)}) is of`
  return `${found.join('; ')}, but ${source} cluster ${expected}`
}

const formatRecover = (gone: readonly string[], ...words: readonly string[]): Message =>
  formatKdrCommand(['recover', ...words, ...(gone.length > 0 ? ['--gone', unique(gone).join()] : [])])

/** Advises how to go on once the claims are removed. `unused` are all volumes of the cluster that have no claim. */
export const adviseOnVolumeMismatch = (mismatch: VolumeMismatch, unused: readonly string[]): Message => {
  const { expected, stored, volumes, mayHaveOwnDisk, release } = mismatch
  if (mayHaveOwnDisk) {
    const named = stored === null ? ['--cluster-id', expected] : []
    // The operator may have given up the right volume in favour of a foreign one.
    const command = kdrWithout(release.rivals, 'recover', ...named, '--gone', release.foreign.join())
    return advise`to go on with the other volumes: ${command}`
  }

  const [id = ''] = groupById(mismatch)[0] ?? []
  const ofOthers = volumes.flatMap((each) => (each.id === id ? [] : each.volume))
  const backup = stored === null ? 'latest' : stored.backup
  const restore = ['complete-loss', ...(backup === null || backup === 'latest' ? [] : ['--backup', backup])]
  return joinAdvice(
    compact([
      backup === null
        ? `the store has no backup of cluster ${expected}`
        : advise`to rebuild from the backup, and leave these volumes as they are:
            ${formatRecover([...release.foreign, ...unused], ...restore)}`,
      advise`To start cluster ${id} on these disks instead, after which kdr reports the records of ${expected} as
        missing: ${formatRecover(ofOthers, '--cluster-id', id)}`,
    ]),
    '. ',
  )
}
