// Recognises a broker of a ZooKeeper cluster that is about to run with KRaft, as after an upgrade to Kafka 4. A KRaft
// controller on its disk founds an empty quorum with the same cluster id, and the broker then sets every partition aside.
import { isKnownFalse } from '../../model/known.ts'
import type { ClusterNode } from '../../model/node.ts'
import type { Survey } from '../../model/survey.ts'
import { findExitCause } from '../brokers/exit-cause.ts'
import { getKraftView, getZooKeeperView } from '../survey-views.ts'

const getProcessRoles = ({ configured }: ClusterNode): string =>
  configured?.known === true ? (configured.value['process.roles'] ?? '') : ''

/** The platform may still list a node by the roles that it had before its settings were changed. */
const startsAsController = (node: ClusterNode): boolean =>
  node.roles.includes('controller') || getProcessRoles(node).includes('controller')

/** Whether a controller has a metadata log on a disk that was formatted for KRaft, as after a migration. */
const hasKraftMetadata = ({ members }: Survey): boolean =>
  members.known &&
  members.value.some(({ volumes }) => volumes.some(({ metadata, zooKeeperFormat }) => metadata && !zooKeeperFormat))

/** ZooKeeper may have been stopped for the upgrade, and then cannot say whether the cluster was migrated. */
const hasZooKeeperNodes = ({ members }: Survey): boolean =>
  members.known && members.value.some(({ roles }) => roles.includes('zookeeper'))

const isUnmigratedCluster = (now: Survey): boolean => {
  const view = getZooKeeperView(now)
  return view !== null && isKnownFalse(view.migrating)
}

/**
 * Returns a disk that a ZooKeeper broker has written, unless the broker was migrated since. Its metadata log alone does
 * not decide that: a migrated broker can lose it, and a failed start with KRaft settings leaves an empty one.
 */
const findZooKeeperDisk = (now: Survey, { volumes }: ClusterNode) =>
  volumes.find(({ zooKeeperFormat }) => {
    if (zooKeeperFormat === undefined) return false
    return zooKeeperFormat.mayHaveMetadataLog
      ? (isUnmigratedCluster(now) || hasZooKeeperNodes(now)) && !hasKraftMetadata(now)
      : isUnmigratedCluster(now) || !hasKraftMetadata(now)
  })

const KRAFT_WARNING =
  'Do not add KRaft settings or format the disk: a supervisor would then start the node, which drops every partition'

export const adviseEarlierVersion = (node: ClusterNode): string => {
  const settings = startsAsController(node) || getProcessRoles(node) !== '' ? ' and its ZooKeeper settings' : ''
  return `go back to the earlier version of Kafka${settings}, because Kafka 4 cannot use ZooKeeper. ${KRAFT_WARNING}`
}

/** Returns the obstacle if the node's next start would run a KRaft controller on the disk of a ZooKeeper broker. */
export const findKraftObstacle = (now: Survey, node: ClusterNode) => {
  const disk = startsAsController(node) ? findZooKeeperDisk(now, node) : undefined
  if (disk === undefined) return null
  const because = `${node.name} is set up as a KRaft controller, but ${disk.path} belongs to a ZooKeeper cluster`
  return { kind: 'fatal-start-up' as const, because, cure: adviseEarlierVersion(node), by: disk.state.by }
}

export const findAnyKraftObstacle = (now: Survey) =>
  now.members.known ? now.members.value.flatMap((node) => findKraftObstacle(now, node) ?? [])[0] : undefined

/** Kafka 4, and the start scripts of its images, first ask for this setting. */
const PROCESS_ROLES_PATTERN = /process[._]roles/i

/** Whether a broker of a ZooKeeper cluster has asked for KRaft settings, or has got some. This only selects advice. */
export const isKraftOnZooKeeper = (now: Survey, node: ClusterNode): boolean => {
  if (findKraftObstacle(now, node) !== null) return true
  if (!node.roles.includes('broker') || getKraftView(now) !== null) return false
  const hasDisk = findZooKeeperDisk(now, node) !== undefined
  if (getProcessRoles(node) !== '') return hasDisk
  return (hasDisk || getZooKeeperView(now) !== null) && PROCESS_ROLES_PATTERN.test(findExitCause(node) ?? '')
}
