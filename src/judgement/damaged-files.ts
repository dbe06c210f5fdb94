// Finds damaged files on a node, and decides whether kdr may move them aside. Both follow the table `FILE_DAMAGES`, in
// which each kind of damage has a condition, such as "another broker has the partition in sync". `lastCopyGuard` checks
// these conditions, so that kdr never moves the last copy of anything.
import { compact, unique } from '../collections.ts'
import type { Guard, GuardRefusal } from '../engine/task.ts'
import { joinAdvice, type Message, uniqueMessages } from '../model/advice.ts'
import {
  buildOwnKeptDir,
  classifyFolderName,
  KEPT_FILES_DIR,
  type LogDirEntries,
  type LogDirFiles,
} from '../model/damaged-files/formats.ts'
import {
  adviseByHand,
  FILE_DAMAGES,
  type FileDamage,
  listFileDamages,
  type MoveCondition,
} from '../model/damaged-files/table.ts'
import { lacksIdentity, METADATA_LOG_DIR, OLD_DISK_PREFIX } from '../model/disks.ts'
import { explainUnread, hasFacts, listNodesWithRole } from '../model/facts.ts'
import { isKnownAs, listKnownValues, valueOrSafeChoice } from '../model/known.ts'
import { type ClusterNode, findCommonSetting, type LogSignal } from '../model/node.ts'
import {
  countConfiguredVoters,
  countMajority,
  isVoterActive,
  MAX_VOTER_SILENCE_MS,
  type QuorumVoter,
} from '../model/quorum.ts'
import { findNodeByName, type Survey } from '../model/survey.ts'
import { isLocalPlatform } from './brokers/failure-rules.ts'
import { buildRefusal, buildUnknownRefusal, joinTruncatedBy } from './findings.ts'
import { defineGuard } from './guards/define.ts'
import { hasQuorumGuard } from './guards/start-stop.ts'
import { buildRunningIsrLookup } from './loss/compare-replicas.ts'
import { isTopicTiered } from './loss/tiering.ts'
import { usesKraft } from './quorum/identity.ts'
import { getKraftView, hasDied, listBrokersOnNodes, listDamageLines } from './survey-views.ts'

/** One damaged file or folder on the disks of a node. It is stored in the journal of a run. */
export interface DamageFinding {
  /** The id of the damage in `FILE_DAMAGES`. */
  readonly damage: string
  readonly dir: string
  /** The name of the damaged file or folder. */
  readonly damaged: string
  /** The files and folders that have to be moved out of the log directory `dir`. */
  readonly names: readonly string[]
  readonly partition: string | null
  /** Whether kdr has seen the damage in the files themselves, and not only in the node's log. */
  readonly confirmed: boolean
  /** The node died with the log line that is typical of this damage. */
  readonly fatal: boolean
}

/**
 * Lists the directories that have data but no meta.properties. This covers only brokers on kdr's own machine, where a
 * path identifies one directory. In a container, the image formats such a directory and keeps its data. On another
 * host, a person has to format it.
 */
const listUnformattedDirs = (survey: Survey): readonly string[] =>
  (isLocalPlatform({ survey }) && hasFacts(survey, 'members') ? listNodesWithRole(survey, 'broker') : [])
    .flatMap(({ volumes }) => volumes)
    .flatMap(({ path, state }) => (lacksIdentity(state) ? path : []))

/**
 * Finds the damages in the files of a node's log directories, with the help of its log. `trimmed` names the partitions
 * whose leader has old records that the node lacks.
 */
export const findDamagedFiles = (
  now: Survey,
  dirs: readonly LogDirFiles[],
  signals: readonly LogSignal[],
  trimmed: readonly string[] = [],
): readonly DamageFinding[] => {
  const died = hasDied(signals)
  const isTiered = (topic: string) => isTopicTiered(now, topic)
  const unformatted = listUnformattedDirs(now)
  const findings = listFileDamages(usesKraft(now)).flatMap(({ id, signature, find }) => {
    const lines = listDamageLines(signals).filter((line) => signature?.test(line))
    return dirs.flatMap((dir) =>
      (find?.({ dir, dirs, lines, died, isTiered, trimmed, isUnformatted: unformatted.includes(dir.path) }) ?? []).map(
        ({ damaged, names, partition = null, unconfirmed }): DamageFinding => ({
          damage: id,
          dir: dir.path,
          damaged,
          names,
          partition,
          confirmed: unconfirmed !== true,
          fatal: signature === null || (died && lines.length > 0),
        }),
      ),
    )
  })
  // Several kinds of damage may match one file. Only the last match is kept.
  return [...new Map(findings.map((finding) => [`${finding.dir}/${finding.damaged}`, finding])).values()]
}

const getDamage = ({ damage }: DamageFinding): FileDamage => {
  const row = FILE_DAMAGES.find(({ id }) => id === damage)
  if (row === undefined) throw new TypeError(`there is no file damage ${damage}`)
  return row
}

export const movesWholeDir = (finding: DamageFinding): boolean => getDamage(finding).condition === 'all-replicas'

/**
 * Lists what to move out of each log directory, without the files inside a folder that moves as a whole. With
 * `ownFolders`, each log directory gets a destination folder of its own instead of `KEPT_FILES_DIR`.
 */
export const listEntriesToMove = (findings: readonly DamageFinding[], ownFolders = false): readonly LogDirEntries[] =>
  Array.from(
    Map.groupBy(findings, ({ dir }) => dir),
    ([dir, inDir]): LogDirEntries => {
      if (inDir.some(movesWholeDir))
        return { dir, names: ['.kafka_cleanshutdown'], keptIn: buildOwnKeptDir(dir, OLD_DISK_PREFIX), everything: true }

      const allNames = new Set(inDir.flatMap(({ names }) => names))
      const names = [...allNames].filter(
        (name) => !name.includes('/') || !allNames.has(name.slice(0, name.indexOf('/'))),
      )
      // A broker that lacks a replica must not count as shut down cleanly: Kafka could elect it (KIP-966).
      const losesReplica = inDir.some((finding) => getDamage(finding).condition === 'other-replica')

      // Move the cleaner's checkpoint too. Otherwise Kafka would believe that the newly fetched replica is already
      // compacted up to the old offset, and deleted keys could reappear.
      const outdated = losesReplica ? ['.kafka_cleanshutdown', 'cleaner-offset-checkpoint'] : []
      return {
        dir,
        names: unique([...outdated, ...names]),
        keptIn: ownFolders ? buildOwnKeptDir(dir) : KEPT_FILES_DIR,
      }
    },
  )

/** Returns one line for each kind of damage. `describeSuffix` gives the text that follows the names of its files. */
export const describeDamagedFiles = (
  findings: readonly DamageFinding[],
  describeSuffix: (damage: FileDamage) => string = () => '',
): readonly string[] =>
  Array.from(Map.groupBy(findings, getDamage), ([damage, ofDamage]) => {
    const files = joinTruncatedBy(ofDamage, ({ damaged }) => damaged, 3)
    return `${damage.cause}${damage.cause.startsWith(files) ? '' : ` (${files})`}${describeSuffix(damage)}`
  })

const MANUAL_MOVES: Readonly<Record<MoveCondition, string>> = {
  never: 'read its log',
  'all-replicas': 'if other brokers have all its partitions in sync, move all files out of the log directory',
  always: 'move that file or folder out of the log directory',
  'other-replica':
    'if another broker has the partition in sync, move its folder and cleaner-offset-checkpoint out of the log directory',
  'no-election': `if the other controllers have a quorum, move ${METADATA_LOG_DIR} out of its directory`,
  quorum: `if the other controllers have a quorum, move ${METADATA_LOG_DIR} out of its directory`,
}

/** Describes the repair by hand, for disks that kdr cannot reach. */
export const describeManualRepair = ({ condition, byHand }: FileDamage): Message =>
  (condition === 'never' || condition === 'always' ? adviseByHand({ byHand }) : undefined) ?? MANUAL_MOVES[condition]

// The rest of this file checks the conditions under which a damaged file may be moved.

/** Why a condition does not hold. `lacksData` means that this may change within seconds. */
interface MoveObstacle {
  readonly because: string
  readonly lacksData: boolean
}

const refuse = (because: string): MoveObstacle => ({ because, lacksData: false })
const refuseForNow = (because: string): MoveObstacle => ({ because, lacksData: true })

/** Checks that there is a quorum with the cluster's metadata. Otherwise this node may have the last copy of it. */
const findQuorumObstacle = (now: Survey): MoveObstacle | null => {
  const [refusal] = hasQuorumGuard().check(now, undefined)
  return refusal === undefined ? null : { because: refusal.because, lacksData: refusal.lacksData === true }
}

/** Checks that a majority of the voters, without this node, has every record that the node may have acknowledged. */
const checkOtherVoters = (now: Survey, { name, id, roles }: ClusterNode): MoveObstacle | null => {
  const obstacle = findQuorumObstacle(now)
  const view = getKraftView(now)
  if (obstacle !== null || !roles.includes('controller')) return obstacle
  if (view?.voters.known !== true) return refuseForNow('the voters could not be read')

  if (!hasFacts(now, 'members')) return refuseForNow(explainUnread(now, 'members').unknown)

  const voters = view.voters.value
  // A node that exits before it logs its id has no known id. Treat every voter whose id belongs to no other node as if
  // it were this node.
  const otherIds = listKnownValues(listNodesWithRole(now, 'controller').map((each) => each.id))
  const ownVoters = voters.filter((voter) => (id.known ? voter.id === id.value : !otherIds.includes(voter.id)))

  const hasWholeLog = (voter: QuorumVoter): boolean =>
    isKnownAs(view.leaderId, voter.id) ||
    (isVoterActive(view, voter) === true &&
      ownVoters.every(({ logEndOffset }) => voter.logEndOffset >= logEndOffset) &&
      (voter.lastCaughtUpAgo ?? Number.POSITIVE_INFINITY) <= MAX_VOTER_SILENCE_MS)

  const wholeLogCount = voters.filter((voter) => !ownVoters.includes(voter) && hasWholeLog(voter)).length
  return wholeLogCount >= countMajority(voters.length)
    ? null
    : refuseForNow(`without ${name}, only ${wholeLogCount} of ${voters.length} voters are seen to have the whole log`)
}

const isOnlyVoter = (now: Survey): boolean => {
  if (!hasFacts(now, 'members')) return false
  const { members } = now
  const servers = valueOrSafeChoice(
    findCommonSetting(members, 'controller', 'controller.quorum.bootstrap.servers', ''),
    '',
  )
  const voters = countConfiguredVoters(members, 'kraft') ?? servers.split(',').filter(Boolean).length
  return voters === 1 && listNodesWithRole(now, 'controller').length === 1
}

/**
 * Returns a check that another running broker has a partition of this node in sync, and that this node has left its
 * ISR.
 */
const createReplicaCheck = (now: Survey, { name, id }: ClusterNode): ((partition: string) => MoveObstacle | null) => {
  const obstacle = findQuorumObstacle(now)
  if (obstacle !== null) return () => obstacle
  const { partitions } = now
  if (!partitions.known) return () => refuseForNow(`the partitions could not be read: ${partitions.why}`)

  // A pod that exits before it logs its id has no known id. Then use the broker that kdr has matched to the pod by
  // other evidence.
  const broker = id.known ? id.value : listBrokersOnNodes(now, [name])[0]
  if (broker === undefined) return () => refuseForNow(`kdr cannot see which broker runs in ${name}`)

  const listInSync = buildRunningIsrLookup(now, [broker])
  return (folder) => {
    const [, topic = '', index] = /^(.+)-(\d+)/.exec(folder) ?? []
    const row = partitions.value.find({ topic, partition: Number(index) })
    if (row === undefined) return refuse('kdr sees no such partition in the cluster')
    if (listInSync(row).length === 0) return refuse('no other broker that runs has the partition in sync')
    return row.isr.includes(broker) ? refuseForNow(`broker ${broker} is still in the ISR`) : null
  }
}

/** Returns an obstacle of one of these partitions, preferring one that will not go away by itself. */
const findReplicaObstacle = (
  partitions: readonly string[],
  check: (partition: string) => MoveObstacle | null,
): MoveObstacle | null => {
  const obstacles = partitions.flatMap((name) => {
    const obstacle = check(name)
    return obstacle === null ? [] : { ...obstacle, because: `${obstacle.because} (${name})` }
  })
  return obstacles.find(({ lacksData }) => !lacksData) ?? obstacles[0] ?? null
}

/** A damaged file that must stay where it is for now, with the reason. */
interface UnmovableFinding extends MoveObstacle {
  readonly finding: DamageFinding
}

/** Lists the findings whose files must not be moved now, each with the reason. */
export const listUnmovableFindings = (
  now: Survey,
  node: ClusterNode,
  findings: readonly DamageFinding[],
): readonly UnmovableFinding[] => {
  const [checkReplica, voterObstacle] = [createReplicaCheck(now, node), checkOtherVoters(now, node)]
  const checks: Readonly<Record<MoveCondition, (finding: DamageFinding) => MoveObstacle | null>> = {
    always: () => null,
    never: () => refuse('Kafka cannot get it back'),
    quorum: () => voterObstacle,
    'all-replicas': ({ names }) => voterObstacle ?? findReplicaObstacle(names, checkReplica),
    'other-replica': ({ partition }) =>
      partition === null || classifyFolderName(partition) === 'inactive' ? null : checkReplica(partition),
    // The only voter of a cluster has no other copy of its metadata log. So its file may be moved only after a start
    // has really failed on it (`fatal`): Kafka itself cuts off a log that ends before its snapshot.
    'no-election': ({ fatal }) =>
      !node.roles.includes('controller') || (fatal && isOnlyVoter(now)) ? null : voterObstacle,
  }

  return findings.flatMap((finding) => {
    const obstacle = checks[getDamage(finding).condition](finding)
    return obstacle === null ? [] : [{ ...obstacle, finding }]
  })
}

/** Builds the refusal for these findings. It names the files, and what a person can do. */
export const refuseUnmovableFindings = (member: string, blocked: readonly UnmovableFinding[]): GuardRefusal => {
  const reasons = Array.from(Map.groupBy(blocked, ({ because }) => because)).flatMap(([because, withReason]) =>
    describeDamagedFiles(
      withReason.map(({ finding }) => finding),
      () => `, and ${because}`,
    ),
  )

  return buildRefusal(
    'LAST-COPY',
    `${member} may have the last copy: ${reasons.join('; ')}`,
    unique(blocked.map(({ finding }) => finding.partition ?? member)),
    joinAdvice(uniqueMessages(compact(blocked.map(({ finding }) => adviseByHand(getDamage(finding))))), '; ') ||
      undefined,
    { lacksData: blocked.every(({ lacksData }) => lacksData) },
  )
}

export interface DamagedFilesTarget {
  readonly member: string
  readonly findings: readonly DamageFinding[]
}

/**
 * Returns the safety check that refuses to move files, unless Kafka can rebuild them or fetch them from a node that has
 * them now. The operator cannot overrule it with `--force`.
 */
export const lastCopyGuard = <T extends DamagedFilesTarget>(): Guard<T> =>
  defineGuard({
    name: 'LAST-COPY',
    needs: ['members'],
    check: (now, { member, findings }) => {
      const node = findNodeByName(now, member)
      if (node === undefined) return buildUnknownRefusal('LAST-COPY', `${member} could not be read`, [member])
      const blocked = listUnmovableFindings(now, node, findings)
      return blocked.length === 0 ? null : refuseUnmovableFindings(member, blocked)
    },
  })
