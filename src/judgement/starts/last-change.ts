// Advises undoing the last change after a failed start. The node has worked before that change, whereas an edit that
// follows the error message leads to a state that no one has tried.
import { compact, joinTruncated } from '../../collections.ts'
import { DISK_ADVICE, EXPIRED_CERTIFICATE_PATTERN, type FailureCause } from '../../model/failure-causes.ts'
import { isKnownAs, valueForDisplay } from '../../model/known.ts'
import type { ClusterNode } from '../../model/node.ts'
import type { Survey } from '../../model/survey.ts'
import { findExitCause } from '../brokers/exit-cause.ts'
import { getZooKeeperView } from '../survey-views.ts'
import { adviseEarlierVersion, isKraftOnZooKeeper } from './zookeeper-disk.ts'

/** A failed TLS handshake alone does not count, because a certificate may have expired. */
const REFUSED_LOGIN_PATTERN =
  /authentication failed|Sasl\w*Exception|SASL mechanism|AuthFailed|NoAuth|AUTHORIZATION_FAILED|AuthorizationException|valid certification path/i

export const isRefusedLogin = (error = ''): boolean => REFUSED_LOGIN_PATTERN.test(error)

/** Kafka reports its own expired certificate as a bad setting, although nothing has changed. */
export const isExpiredCertificate = (error = ''): boolean => EXPIRED_CERTIFICATE_PATTERN.test(error)

export const UNDO_LOGIN_ADVICE = 'undo the last change of passwords or security settings'

/** The highest level of metadata.version that each release of Kafka supports (MetadataVersion). */
// biome-ignore format: a table
const NEWEST_METADATA_LEVELS = [
  ['3.3', 7], ['3.4', 8], ['3.5', 11], ['3.6', 14], ['3.7', 19], ['3.8', 20], ['3.9', 21],
  ['4.0', 25], ['4.1', 27], ['4.2', 29], ['4.3', 30], ['4.4', 33],
] as const

/** Says how far the node's Kafka may be rolled back. Returns null for a node that runs no Kafka. */
export const describeDowngradeLimit = (now: Survey, { roles }: ClusterNode): string | null => {
  if (!roles.includes('broker') && !roles.includes('controller')) return null
  if (getZooKeeperView(now) !== null) return "use no Kafka older than the cluster's inter.broker.protocol.version"
  const level = now.metadataVersion
  if (level === undefined) return 'the finalized metadata.version is unknown: use no older Kafka if it was raised'
  const release = NEWEST_METADATA_LEVELS.find(([, newest]) => level <= newest)?.[0]
  return release === undefined
    ? `use no Kafka that lacks level ${level} of metadata.version, which is finalized`
    : `the finalized metadata.version allows no Kafka older than ${release}`
}

/** Lists in what the platform shows the node to differ from the nodes that still run. */
export const listVisibleChanges = (now: Survey, { name, roles, image, rollout }: ClusterNode): readonly string[] => {
  const peers = valueForDisplay(now.members, []).filter(
    (each) => each.name !== name && each.roles.join() === roles.join() && isKnownAs(each.state, 'running'),
  )
  const other = peers.find((each) => each.image !== undefined && each.image !== image)
  const variables = rollout?.changedVariables ?? []
  return compact([
    image !== undefined && other !== undefined && `it has the image ${image}, and ${other.name} has ${other.image}`,
    variables.length > 0 && `the rollout has changed ${joinTruncated(variables)}`,
  ])
}

export const addNotes = (advice: string, notes: readonly (string | null)[]): string =>
  compact(notes).length === 0 ? advice : `${advice} (${compact(notes).join('; ')})`

const FILE_EXCEPTION_PATTERN = /\bnio\.file\.\w+Exception|\b(?:IO|FileNotFound|KafkaStorage)Exception\b/
/** Java names no file if a write to an open file fails, or the creation of an empty one. */
const DEVICE_ERROR_PATTERN = /IOException: (?:Read-only file system|Input\/output error|Stale file handle)/

/** Whether an error comes from an exception of the node's own disks. A missing keystore, for example, does not. */
const isDiskError = ({ volumes }: ClusterNode, error = ''): boolean =>
  DEVICE_ERROR_PATTERN.test(error) ||
  (FILE_EXCEPTION_PATTERN.test(error) && volumes.some(({ path }) => error.includes(`${path}/`)))

/** Returns the advice for a node of any role whose start has failed. `cause` is omitted if kdr does not know it. */
export const adviseOnFailedStart = (now: Survey, node: ClusterNode, cause?: FailureCause): string => {
  const changes = listVisibleChanges(now, node)
  if (isKraftOnZooKeeper(now, node)) return addNotes(adviseEarlierVersion(node), changes)
  if (cause !== undefined && !cause.mayComeFromChange) return cause.advice
  if (cause?.signal === 'downgrade') return addNotes(cause.advice, changes)

  const error = findExitCause(node)
  if (isExpiredCertificate(error)) return 'renew the certificate that has expired'
  if (cause === undefined && isDiskError(node, error)) return DISK_ADVICE
  const undo = isRefusedLogin(error)
    ? addNotes(UNDO_LOGIN_ADVICE, changes)
    : addNotes('undo the last change of its settings or version', [...changes, describeDowngradeLimit(now, node)])
  return `${undo}. If there was none, ${cause?.advice ?? 'repair the cause of that error'}`
}
