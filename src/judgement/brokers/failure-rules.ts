// Defines what a broker failure is, and has the rules that classify one by the broker's disks and by its log.
// classify-failure.ts puts these rules in order.

import { advise, asNext, kdr, type Message, shellLine } from '../../model/advice.ts'
import { adviseByHand, FORMAT_IN_PLACE_ADVICE } from '../../model/damaged-files/table.ts'
import { ENOUGH_FREE_BYTES, lacksIdentity, mayBeUnmounted } from '../../model/disks.ts'
import type { FailureCause, RepairCheck } from '../../model/failure-causes.ts'
import { isKnownAs, type Known, mapKnown, valueForDisplay } from '../../model/known.ts'
import type { ClusterNode, LogSignal, NodeVolume } from '../../model/node.ts'
import type { DiagnosisClue, Survey, SurveyedBroker } from '../../model/survey.ts'
import {
  adviseOnDeletion,
  adviseOnHeldClaims,
  adviseRetain,
  describeVolumeDeletion,
  needsRetain,
} from '../../model/volume-deletion.ts'
import { formatBytes } from '../../units.ts'
import { evidenceFor } from '../findings.ts'
import { findVolumeSetting, mayHaveWrongPath } from '../starts/folder-settings.ts'
import { adviseOnFailedStart } from '../starts/last-change.ts'
import { adviseOnFullDisk, findDiskObstacle, findSubfolderObstacle, SUBFOLDER_ADVICE } from '../starts/obstacles.ts'
import type { StartObstacle } from '../starts/pod-obstacles.ts'
import { findMissingLeader } from '../starts/quorum-address.ts'
import { findLoggedDamage, getZooKeeperView, isMeasured, listVolumeSizes } from '../survey-views.ts'
import { addStartErrors, findFinalCause, findLoggedCause } from './exit-cause.ts'
import { type BrokerStatus, listFailedLogDirs } from './status.ts'

export type BrokerFailureKind =
  | FailureCause['kind']
  | 'exited'
  | 'killed'
  | 'damaged-file'
  | 'log-recovery'
  | 'hung'
  | 'certificate'
  | 'flapping'
  | 'image'
  | 'scheduling'
  | 'missing-object'
  | 'probe'
  | 'scaled-down'
  | 'node'
  | 'network'
  | 'no-identity'
  | 'running-unregistered'
  | 'healthy'
  | 'unknown'

/** The kinds in people's words. JSON has the kinds themselves. */
const FAILURE_LABELS: Readonly<Record<BrokerFailureKind, string>> = {
  'disk-full': 'full disk',
  'fatal-start-up': 'failed start',
  volume: 'volume',
  'blank-disk': 'empty disk',
  'memory-maps': 'too many memory maps',
  'open-files': 'too many open files',
  oom: 'out of memory',
  exited: 'exited',
  killed: 'killed',
  'damaged-file': 'damaged file',
  'log-recovery': 'log recovery',
  hung: 'hung',
  certificate: 'certificate',
  flapping: 'lost sessions',
  image: 'image',
  scheduling: 'not started',
  'scaled-down': 'scaled down',
  node: 'machine',
  network: 'network',
  'missing-object': 'missing object',
  probe: 'liveness probe',
  'no-identity': 'no identity on disk',
  'running-unregistered': 'not serving',
  healthy: 'healthy',
  unknown: 'unknown',
}

/** Words the kind of a failure. Any other name, such as a verdict, stays as it is. */
export const nameFailureKind = (kind: string): string => FAILURE_LABELS[kind as BrokerFailureKind] ?? kind

export interface BrokerFailure {
  readonly kind: BrokerFailureKind
  /**
   * Whether a restart helps. `wait` means that the broker is starting, or must not start yet. With `no`, the field
   * `instead` says what to do.
   */
  readonly restart: 'yes' | 'wait' | 'no'
  readonly because: string
  /** What to do instead of a restart or in addition to it. Null if a restart is enough. */
  readonly instead: Message | null
  /**
   * Set if the broker died of `because` and kdr cannot measure whether that was repaired. kdr then asks the operator
   * before the start.
   */
  readonly confirm?: true
  /** Set if the cause may be gone, so that kdr starts the broker. If it exits again, `instead` is the cure. */
  readonly mayRecur?: true
  readonly evidence: readonly DiagnosisClue[]
}

export interface FailureFacts {
  readonly survey: Survey
  readonly broker: SurveyedBroker
  readonly node: ClusterNode
  readonly status: BrokerStatus
  readonly running: boolean
  /** The signals since the broker's last completed start. */
  readonly signals: Known<readonly LogSignal[]>
  /** Whether the log shows that the broker has finished a start. */
  readonly everStarted: boolean
}

/** Returns the failure that this rule recognises, or null to leave the broker to the next rule. */
export type FailureRule = (facts: FailureFacts) => BrokerFailure | null

/** Builds a failure. `by` names the source of the evidence, such as the broker's log or the platform. */
export const buildFailure = (
  kind: BrokerFailureKind,
  restart: BrokerFailure['restart'],
  because: string,
  instead: Message | null,
  by: string,
): BrokerFailure => ({ kind, restart, because, instead, evidence: [evidenceFor(kind, because, by)] })

/** Returns what a person must change if the broker may not start or has failed to, or null if kdr knows nothing. */
export const getCure = ({ restart, confirm, mayRecur, instead }: BrokerFailure): Message | null =>
  restart === 'no' || confirm || mayRecur ? instead : null

export const toObstacleFailure = (obstacle: StartObstacle | null): BrokerFailure | null =>
  obstacle && buildFailure(obstacle.kind, 'no', obstacle.because, obstacle.cure, obstacle.by)

// The next rules judge a broker's disks by their current state, whatever its log says: full, lost, not mounted, or new
// and empty.

/** Reports a disk that is full or mounted read-only. The sizes that a broker has reported count only while it runs. */
export const classifyByDiskSpace = ({
  node,
  broker,
  running,
}: Pick<FailureFacts, 'node' | 'broker' | 'running'>): BrokerFailure | null =>
  toObstacleFailure(findDiskObstacle(node, running ? broker : undefined))

const REBIND_ADVICE =
  'the data still exists: give the volume back to its volume claim (clear claimRef, ' +
  'set volumeName) before the broker starts on a new one'

const isPossiblyUnmounted = ({ state }: NodeVolume): boolean => mayBeUnmounted(state)
const isVolumeGone = ({ state }: NodeVolume): boolean => isKnownAs(state, 'gone')

const describeUnmountedDiskRepair = ({ id }: ClusterNode, { anonymousMount, state }: NodeVolume): Message => {
  // If the data was in an anonymous Docker volume, "mount a new disk" is useless advice: kdr would refuse a new
  // anonymous volume too.
  const repair =
    anonymousMount && !state.known && state.hint
      ? advise`${asNext(state.hint)}. If no volume has its data and every partition has a leader, start its container by hand`
      : 'mount or attach its disk, then run this again. ' +
        'If the disk is lost for good, mount or format a new one first (kafka-storage format --ignore-formatted)'
  return advise`${asNext(repair)}, or give the broker up: ${kdr('recover', 'multi-broker', '--gone', id.known ? id.value : 'ID')}`
}

const askForPath = (node: ClusterNode, volume: NodeVolume): string => {
  const setting = mayHaveWrongPath(volume) ? findVolumeSetting(node, volume) : undefined
  return setting === undefined ? '' : `first check the path in ${setting.key}. If it is right, `
}

/** Reports a disk that would be missing at the next start, or that the platform is about to delete. */
export const classifyByVolume: FailureRule = ({ survey: { volumeDeletion: deletion }, node }) => {
  if (deletion?.namespace != null)
    return buildFailure('volume', 'no', describeVolumeDeletion(deletion), adviseOnDeletion(deletion), node.state.by)

  const terminating = node.volumes.find(({ backing }) => backing?.phase === 'Terminating')?.backing
  if (terminating !== undefined && terminating !== null && node.restartPolicy === 'always') {
    const because = `volume claim ${terminating.claim} is being deleted, so the next pod of the broker gets an empty volume`
    const instead = terminating.reclaim === 'Retain' ? adviseOnHeldClaims(deletion?.stop) : adviseRetain()
    return buildFailure('volume', 'no', because, instead, node.state.by)
  }

  const released = node.volumes.find((volume) => isVolumeGone(volume) && volume.backing?.phase === 'Released')
  if (released?.backing != null) {
    const { claim, volume, reclaim } = released.backing
    return buildFailure(
      'volume',
      'no',
      `volume claim ${claim} was deleted, but its volume ${volume} still exists`,
      reclaim === 'Delete' && needsRetain(deletion) ? adviseRetain() : REBIND_ADVICE,
      released.state.by,
    )
  }

  const unmounted = node.volumes.find(isPossiblyUnmounted)
  if (unmounted === undefined || unmounted.state.known) return null
  return buildFailure(
    'volume',
    'no',
    unmounted.state.why,
    advise`${askForPath(node, unmounted)}${asNext(describeUnmountedDiskRepair(node, unmounted))}`,
    unmounted.state.by,
  )
}

/**
 * Advises formatting a directory that has data but no meta.properties. `getPlatformCommand` returns the platform's own
 * command for that, if it has one.
 */
export const adviseFormatInPlace = (
  { clusterId }: Survey,
  getPlatformCommand?: (clusterId: string) => string | null,
): Message => {
  const id = valueForDisplay(clusterId, 'CLUSTER_ID')
  const command = getPlatformCommand?.(id) ?? `kafka-storage format -t ${id} -c PROPERTIES_FILE`
  return advise`${FORMAT_IN_PLACE_ADVICE}: ${shellLine(`${command} --ignore-formatted`)}`
}

const MOVE_ALL_NOTE = 'kdr offers to move its files aside, if other brokers have all its replicas in sync'

/**
 * Reports a directory that has data but no meta.properties. With KRaft, Kafka does not start on such a directory. But
 * most container images format it before the start. So outside kdr's own machine, this counts as the failure only if
 * the broker has logged that the directory is not formatted.
 */
export const classifyByMissingIdentity: FailureRule = (facts) => {
  if (facts.running) return null
  const tooDeep = toObstacleFailure(findSubfolderObstacle(facts.node))
  const { path, state, partitionFolders } = facts.node.volumes.find((volume) => lacksIdentity(volume.state)) ?? {}
  if (tooDeep !== null || state === undefined || state.known || getZooKeeperView(facts.survey) !== null) return tooDeep

  const because = `${path} is not formatted: ${state.why}`
  if (isLocalPlatform(facts)) return buildFailure('no-identity', 'yes', because, MOVE_ALL_NOTE, state.by)
  if (findLogSignal(facts, 'not-formatted') === undefined) return null
  // On other platforms, kdr does not look into subfolders.
  const doubt = partitionFolders === undefined ? `. If the broker's data is in a subfolder, ${SUBFOLDER_ADVICE}` : ''
  return buildFailure('no-identity', 'no', `${because}${doubt}`, adviseFormatInPlace(facts.survey), state.by)
}

/** Reports voters that lack the leader of the quorum. The broker cannot register, whatever else has happened to it. */
export const classifyByVoters: FailureRule = ({ survey, broker, node, running }) => {
  const mayBeRegistered = running && !isKnownAs(broker.registered, false)
  const missing = mayBeRegistered ? null : findMissingLeader(survey, node)
  return missing?.isProven ? buildFailure('fatal-start-up', 'no', missing.because, missing.cure, missing.by) : null
}

const RECOPY_NOTE = 'the broker copies its replicas again from their leaders'

/**
 * Reports a disk that is proven empty. A separate safety check (`noEmptyDiskLeaderGuard`) decides whether the broker
 * may start on it.
 */
export const classifyByEmptyDisk: FailureRule = (facts) => {
  const empty = facts.node.volumes.find((volume) => isVolumeGone(volume) || isKnownAs(volume.state, 'blank'))
  if (empty === undefined) return null
  const { backing, name, path, state } = empty
  const diskState = isVolumeGone(empty) ? 'gone' : 'blank'
  const because =
    backing !== null && diskState === 'gone'
      ? `volume claim ${backing.claim} was deleted: the broker starts on a new, empty volume`
      : `volume ${name} (${path}) is ${diskState}: the broker starts without its data`
  const generatedId = findGeneratedBrokerId(facts)
  if (generatedId !== null && facts.node.volumes.every(({ state: each }) => each.known && each.value !== 'intact')) {
    const instead = advise`set broker.id=${generatedId} and broker.id.generation.enable=false in its properties, then run this again;
        or give the broker up: ${kdr('recover', 'multi-broker', '--gone', generatedId)}`
    return buildFailure(
      'blank-disk',
      'no',
      `${because}, and without its generated id ${generatedId}, which is only on that disk`,
      instead,
      state.by,
    )
  }
  return buildFailure('blank-disk', 'yes', because, `${askForPath(facts.node, empty)}${RECOPY_NOTE}`, state.by)
}

/** The default of reserved.broker.max.id. With ZooKeeper, generated ids are above it (broker.id.generation.enable). */
const RESERVED_BROKER_MAX_ID = 1000

/** Returns the broker's id if Kafka has generated it, so that it is only on the disk. Otherwise returns null. */
const findGeneratedBrokerId = (facts: FailureFacts): number | null => {
  const { broker, node, survey } = facts
  const { configured } = node
  // A missing broker.id setting proves a generated id only on kdr's own machine. On other platforms, a start script may
  // compute the id.
  const isGenerated = broker.id > RESERVED_BROKER_MAX_ID || (isLocalPlatform(facts) && !node.id.known)
  if (getZooKeeperView(survey) === null || !isGenerated || configured?.known !== true) return null
  return /^\d+$/.test(configured.value['broker.id'] ?? configured.value['node.id'] ?? '') ? null : broker.id
}

/**
 * Reports a disk problem of a broker that still serves. Returns null if there is none, so that a restart is safe for
 * its disks.
 */
export const classifyServingBroker = (facts: FailureFacts): BrokerFailure | null => {
  const { survey, broker, node } = facts
  const failed = listFailedLogDirs(survey, broker.id)
  const fullDir = failed.find((dir) => dir.full)
  if (fullDir !== undefined) {
    const because = `the broker serves without its log directory ${fullDir.path}, whose disk is full`
    return buildFailure('disk-full', 'no', because, `${adviseOnFullDisk(node)}, then run this again`, broker.logDirs.by)
  }

  const unrepairedDir = failed.find(({ repaired }) => !repaired)
  if (unrepairedDir !== undefined) {
    const because =
      `the broker serves without its log directory ${unrepairedDir.path} (${unrepairedDir.error}), ` +
      'and a restart cannot bring that back yet'
    return buildFailure(
      'volume',
      'no',
      because,
      `repair, replace or mount the disk of ${unrepairedDir.path}, then run this again`,
      broker.logDirs.by,
    )
  }

  const diskSpaceFailure = classifyByDiskSpace(facts)
  if (diskSpaceFailure !== null)
    return { ...diskSpaceFailure, because: `the broker serves but could not start again: ${diskSpaceFailure.because}` }

  const [repairedDir] = failed
  if (repairedDir !== undefined) {
    const because =
      `the broker serves without its log directory ${repairedDir.path} (${repairedDir.error}). ` +
      'The directory is back, but the broker needs a restart to use it (KIP-112)'
    return buildFailure('volume', 'yes', because, null, broker.logDirs.by)
  }

  const missingVolume = node.volumes.find((volume) => isPossiblyUnmounted(volume) || isVolumeGone(volume))
  if (missingVolume === undefined) return null
  const why = missingVolume.state.known
    ? `${missingVolume.path} is ${missingVolume.state.value}`
    : missingVolume.state.why

  return buildFailure(
    'volume',
    'no',
    `the broker serves but could not start again: ${why}`,
    'bring its disk back before the broker stops',
    missingVolume.state.by,
  )
}

// The last rules compare the cause in a dead broker's log with the current state. An old log line does not count once
// its cause is repaired. If kdr cannot measure that, it asks the operator before the start.

/** Whether a logged cause has been repaired. `repaired` is null if kdr cannot measure it. */
interface RepairStatus {
  readonly repaired: boolean | null
  readonly detail?: string
}

const REPAIR_UNKNOWN: RepairStatus = { repaired: null }

/** A signal is evidence for a cause. Its absence proves nothing unless `facts.signals` is known. */
export const findLogSignal = ({ signals }: FailureFacts, kind: LogSignal['kind']): LogSignal | undefined =>
  signals.known ? signals.value.findLast((signal) => signal.kind === kind) : undefined
export const getLogSource = (facts: FailureFacts): string => (facts.node.signals.known ? facts.node.signals.by : 'log')

/**
 * Whether the broker runs on kdr's own machine. kdr then sees what the broker sees, and a start formats empty disks.
 */
export const isLocalPlatform = ({ survey }: Pick<FailureFacts, 'survey'>): boolean =>
  ['process', 'simulated'].includes(survey.target.platform)

const MIN_FREE_SHARE = 0.05

/**
 * Checks that the disks have space again. If the log line is about a quota or about a file elsewhere, the result is
 * unknown, because their free space shows neither.
 */
const checkFreeSpace = ({ node }: FailureFacts, line: string): RepairStatus => {
  const sizes = listVolumeSizes(node).filter(isMeasured)
  const [fullest] = [...sizes].sort((a, b) => a.usable - b.usable)
  if (fullest === undefined || sizes.length < node.volumes.length) return REPAIR_UNKNOWN
  const text = `${fullest.path} has ${formatBytes(fullest.usable)} free now`
  const enough = sizes.every(({ usable, total }) => usable >= ENOUGH_FREE_BYTES || usable >= total * MIN_FREE_SHARE)
  const isElsewhere = / \/\w/.test(line) && !node.volumes.some(({ path }) => line.includes(path))
  return { repaired: enough && !isElsewhere && !/quota/i.test(line) ? true : null, detail: text }
}

/** Checks that the cluster id on every directory is that of this cluster. */
const checkClusterId = ({ node, survey }: FailureFacts): RepairStatus => {
  const ids = node.volumes.map(({ clusterId }) => clusterId)
  const foreignId = ids.find(
    (id) => id.known && id.value !== null && survey.clusterId.known && id.value !== survey.clusterId.value,
  )
  if (foreignId?.known) {
    const volume = node.volumes.find(({ clusterId }) => clusterId === foreignId)
    const setting = volume && findVolumeSetting(node, volume)
    const disk = setting === undefined ? 'the disk of the broker' : `${setting.path} in ${setting.key}`
    return { repaired: false, detail: `${disk} belongs to cluster ${foreignId.value}` }
  }
  if (ids.length === 0 || ids.some((id) => !id.known) || !survey.clusterId.known) return REPAIR_UNKNOWN
  return { repaired: true, detail: 'the disk of the broker belongs to this cluster now' }
}

/** Matches the id that the disk had at the failed start. */
const STORED_CLUSTER_ID_PATTERN = /(?:stored clusterId Some\(|but read )([\w-]+)/

/** A disk of this cluster proves no repair if it was right all along, and the broker had reached another quorum. */
const checkClusterIdRepair = (facts: FailureFacts, line: string): RepairStatus => {
  const status = checkClusterId(facts)
  const storedId = STORED_CLUSTER_ID_PATTERN.exec(line)?.[1]
  const wasDiskForeign = storedId !== undefined && !isKnownAs(facts.survey.clusterId, storedId)
  return status.repaired === true && !wasDiskForeign ? REPAIR_UNKNOWN : status
}

const checkFormatted = (facts: FailureFacts): RepairStatus => {
  const unformatted = facts.node.volumes.find(({ clusterId }) => clusterId.known && clusterId.value === null)
  if (unformatted === undefined) return checkClusterId(facts)
  return isLocalPlatform(facts)
    ? { repaired: true, detail: 'the start formats empty disks' }
    : { repaired: false, detail: `${unformatted.path} is not formatted` }
}

const checkBrokerId = ({ node, broker }: FailureFacts): RepairStatus => {
  const configuredId =
    node.configured === undefined
      ? undefined
      : mapKnown(node.configured, (settings) => settings['node.id'] ?? settings['broker.id'])
  if (configuredId?.known !== true || configuredId.value === undefined || !/^\d+$/.test(configuredId.value))
    return REPAIR_UNKNOWN
  if (!node.id.known) return REPAIR_UNKNOWN
  if (Number(configuredId.value) === node.id.value && node.id.value === broker.id)
    return { repaired: true, detail: `the disk is that of broker ${broker.id} now` }
  return {
    repaired: false,
    detail: `the node is configured as broker ${configuredId.value}, but its disk is that of broker ${node.id.value}`,
  }
}

const REPAIR_CHECKS: Readonly<Record<RepairCheck, (facts: FailureFacts, line: string) => RepairStatus>> = {
  'free-space': checkFreeSpace,
  'cluster-id': checkClusterIdRepair,
  'broker-id': checkBrokerId,
  formatted: checkFormatted,
}

type RepairableCause = Pick<FailureCause, 'check' | 'endsWithProcess'> & {
  readonly kind: BrokerFailureKind
  readonly advice: Message
}

/** Builds the failure for a logged cause. If kdr cannot measure the repair, it sets `confirm` to ask the operator. */
export const classifyCause = (
  facts: FailureFacts,
  { kind, advice: instead, check, endsWithProcess }: RepairableCause,
  causeLine: string,
): BrokerFailure => {
  const line = addStartErrors(facts.node, causeLine)
  if (endsWithProcess) return buildFailure(kind, 'yes', line, instead, getLogSource(facts))
  const { repaired, detail: text } = check === undefined ? REPAIR_UNKNOWN : REPAIR_CHECKS[check](facts, causeLine)
  if (repaired === true) return buildFailure(kind, 'yes', line, text ?? null, getLogSource(facts))
  if (repaired === false)
    return buildFailure(
      kind,
      'no',
      text === undefined ? line : `${line} (${text})`,
      advise`${asNext(instead)}, then run this again`,
      getLogSource(facts),
    )
  // Leave out the measured detail, such as the free space. It changes all the time, and an operator's approval is only
  // valid for the exact text that was shown.
  return { ...buildFailure(kind, 'yes', line, instead, getLogSource(facts)), confirm: true }
}

/** Reports a damaged file that the broker has logged. */
const classifyByDamagedFile = (facts: FailureFacts, signals: readonly LogSignal[]): BrokerFailure | null => {
  const logged = findLoggedDamage(facts.survey, signals)
  if (logged === null) return null
  const { cause, unmeasured } = logged.damage
  return unmeasured === true
    ? classifyCause(facts, { kind: 'damaged-file', advice: adviseByHand(logged.damage) ?? cause }, logged.line)
    : buildFailure('damaged-file', 'yes', `${cause}: ${logged.line}`, null, getLogSource(facts))
}

/** Reports the cause in the broker's log. A lack of memory is left to a later rule, since an empty disk matters more. */
export const classifyByLog: FailureRule = (facts) => {
  if (!facts.signals.known) return null
  const logged = findLoggedCause(facts.signals.value) ?? findFinalCause(facts.node)
  // A full disk damages files again, and a file that cannot be mapped only looks damaged.
  const explainsDamage = logged?.cause.kind === 'disk-full' || logged?.cause.kind === 'memory-maps'
  const damaged = explainsDamage ? null : classifyByDamagedFile(facts, facts.signals.value)
  if (damaged !== null || logged === undefined || logged.cause.kind === 'oom') return damaged
  const advice = adviseOnFailedStart(facts.survey, facts.node, logged.cause)
  return classifyCause(facts, { ...logged.cause, advice }, logged.line)
}
