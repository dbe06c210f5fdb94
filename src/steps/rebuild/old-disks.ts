// Deals with broker disks that are left after a complete loss. They may be only an old copy, such as a restored
// snapshot. If the backup has all their records and more, kdr moves their data aside and restores the backup. Otherwise
// the cluster must be recovered from these disks.
import { type BackedUpLogs, type NewestBackupFinder, readLogsWithRestores } from '../../backup/choose/newest-logs.ts'
import { loadManifestPair } from '../../backup/read/read-archive.ts'
import { compact, joinTruncated } from '../../collections.ts'
import { act, type Guard, inspect, type Task, type TaskResolution } from '../../engine/task.ts'
import { errorMessage } from '../../errors.ts'
import { buildRefusal, joinTruncatedNames, listNames } from '../../judgement/findings.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import {
  adviseRestoringRest,
  type BackupComparison,
  compareWithBackup,
  describeLackingRecords,
  listLackingRecords,
} from '../../judgement/loss/backup-comparison.ts'
import {
  adviseRecovery,
  classifyCompleteLoss,
  type DeclaredLosses,
  listDataNodes,
} from '../../judgement/loss/complete-loss.ts'
import { describeUnreadReplicas } from '../../judgement/loss/unread-replicas.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import { buildOwnKeptDir } from '../../model/damaged-files/formats.ts'
import { OLD_DISK_PREFIX } from '../../model/disks.ts'
import { explainUnread, hasFacts, listAllPartitions, type SurveyWith } from '../../model/facts.ts'
import { isKnownAs, type Known, known, listKnownValues, unknown, valueOrSafeChoice } from '../../model/known.ts'
import { type ClusterNode, hasUninspectedDisks, type NodeVolume } from '../../model/node.ts'
import { adviseStoppingPods } from '../../model/stop-pods.ts'
import type { Survey } from '../../model/survey.ts'
import { callWithin, mapConcurrently } from '../../ports/async.ts'
import { GRACEFUL_STOP_MS } from '../../ports/platform.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { asProjected, PROJECTED_SOURCE } from '../../survey/projection.ts'
import { hours, minutes, seconds } from '../../units.ts'
import { readNewestBackup } from '../checks/newest-backup.ts'
import type { RecoveryStoreOpener } from '../data-context.ts'
import { listNodesToStop, listNodeVolumes, withVolumesChanged } from '../nodes.ts'
import { buildDiskInspection } from '../replicas/disk-inspection.ts'
import { findTargetExtent } from '../restore/context.ts'

export interface OldDiskInputs {
  readonly declared: DeclaredLosses
  readonly openStore: RecoveryStoreOpener
  /** The name of the backup that the run would restore. */
  readonly backup: string
}

const readBackedUpLogs = async ({ clock }: ReadWorld, { openStore, backup }: OldDiskInputs): Promise<BackedUpLogs> => {
  const { store } = await openStore()
  const signal = clock.deadline(minutes(10))
  return readLogsWithRestores(store, (await loadManifestPair(store, backup, signal)).manifest, signal)
}

const OLD_DISK_LISTING_TIMEOUT_MS = minutes(20)
/** The timeout for the store when kdr only wants to warn. It is short because the cluster is down meanwhile. */
const WARNING_TIMEOUT_MS = seconds(5)
const PARALLEL_OLD_DISK_LISTINGS = 4

const hasData = ({ state }: NodeVolume): boolean => isKnownAs(state, 'intact')
const isBroker = ({ roles }: ClusterNode): boolean => roles.includes('broker')
const listNodesWithData = (now: SurveyWith<'members'>): readonly ClusterNode[] =>
  listDataNodes(now).filter(({ volumes }) => volumes.some(hasData))
const listUnstoppedNodes = (now: SurveyWith<'members'>): readonly string[] =>
  listNodesToStop(now, listNames(listDataNodes(now)))

const listOldDiskClusterIds = (now: SurveyWith<'members'>): readonly string[] =>
  listDataNodes(now)
    .flatMap(({ volumes }) => volumes.filter(hasData))
    .flatMap(({ clusterId }) => compact(listKnownValues([clusterId])))

/** Returns the survey as it would be once the data of every disk is moved aside. */
const projectDataSetAside = (now: SurveyWith<'members'>): Survey =>
  listNodesWithData(now).reduce<Survey>(
    (after, { name }) =>
      withVolumesChanged(after, name, (volume) =>
        hasData(volume) ? { ...volume, state: asProjected('blank') } : volume,
      ),
    now,
  )

/**
 * Compares the logs on the brokers' disks with the backup. The result's `lacking` has the records that only the backup
 * has, and `unsaved` has the topics with records that only the disks have.
 */
const compareDisks = async (
  { platform, clock }: ReadWorld,
  now: SurveyWith<'members'>,
  backup: BackedUpLogs,
): Promise<Known<BackupComparison>> => {
  const foreignClusterId = listOldDiskClusterIds(now).find((id) => id !== backup.clusterId)
  if (foreignClusterId !== undefined)
    return unknown(`they are of cluster ${foreignClusterId}, and the backup is not`, 'disks')
  try {
    const replicas = await mapConcurrently(
      listNodesWithData(now).filter(isBroker),
      PARALLEL_OLD_DISK_LISTINGS,
      ({ name }) => callWithin(clock, OLD_DISK_LISTING_TIMEOUT_MS, (signal) => platform.replicas(name, signal)),
    )
    const unread = describeUnreadReplicas(replicas.flat())
    if (unread !== null) return unknown(`kdr cannot read ${unread}`, 'disks')
    return known(compareWithBackup(backup, replicas.flat()), 'disks')
  } catch (error) {
    return unknown(errorMessage(error), 'disks')
  }
}

/** Whether one of the node's volumes is mounted inside another. */
const hasNestedVolumes = ({ volumes }: ClusterNode): boolean =>
  volumes.some((outer) => volumes.some(({ path }) => path.startsWith(`${outer.path}/`)))

/** Returns what the operator must do about old disks before a restore, or null if kdr can set their data aside. */
const findManualWork = ({ platform }: ReadWorld, now: SurveyWith<'members'>, backup: string): Message | null => {
  const nodes = listDataNodes(now)
  if (platform.rebuild === null || nodes.some((node) => node.operator !== undefined || hasNestedVolumes(node)))
    return advise`kdr cannot build a new cluster on these disks. Stop the clients, start the cluster if it is down, back up
        the records that you want to keep, then replace its topics: ${kdr('backup', 'restore', backup, 'all', '--existing', 'recreate')}`
  const running = listUnstoppedNodes(now)
  if (running.length === 0) return null
  const what = joinTruncated(running)
  const stop = nodes.some(({ restartPolicy }) => restartPolicy === 'always')
    ? adviseStoppingPods(what, now.target, nodes)
    : `stop ${what} (${running.map((name) => platform.commands.stop(name, GRACEFUL_STOP_MS)).join('; ')})`
  return advise`${stop}, then run ${kdr('recover', 'complete-loss')}`
}

/**
 * Checks whether the remaining disks are only an old copy of what the backup has. If so, the result's `target` is a
 * sentence that says why kdr may move their data aside. Otherwise it returns `refusal`, or a more specific one. A dry
 * run cannot mount volume claims, so it assumes that they are old; the real run compares them.
 */
export const resolveOldDisks = async (
  world: ReadWorld,
  now: Survey,
  inputs: OldDiskInputs,
  refusal: { readonly blocked: Message; readonly hint?: Message },
): Promise<TaskResolution<string>> => {
  if (!hasFacts(now, 'members')) return refusal
  const brokers = listNodesWithData(now).filter(isBroker)
  const isStopped = listUnstoppedNodes(now).length === 0

  // kdr may call the disks old only if it sees all the data that is left. For a stopped cluster, that holds if the
  // cluster would count as lost without these disks. For a running one, every broker must have a disk with data.
  const seesAllData = isStopped
    ? classifyCompleteLoss(projectDataSetAside(now), inputs.declared, world.platform.rebuild !== null).state === 'lost'
    : listDataNodes(now)
        .filter(isBroker)
        .every((node) => brokers.includes(node))
  if (brokers.length === 0 || !seesAllData) return refusal

  const backup = await readBackedUpLogs(world, inputs)
  if (isStopped && brokers.some(({ volumes }) => volumes.some(({ state }) => state.by === PROJECTED_SOURCE)))
    return { target: `the disks may be older than ${backup.name}` }

  const compared = await compareDisks(world, now, backup)
  if (!compared.known)
    return {
      ...refusal,
      blocked: advise`${refusal.blocked}; kdr could not compare the disks with ${backup.name}: ${compared.why}`,
    }

  const [lacking, { unsaved }] = [listLackingRecords(compared.value), compared.value]
  if (lacking.length === 0) return refusal
  const lack = describeLackingRecords(backup.name, lacking)
  if (unsaved.length > 0) {
    const blocked = `not everything is lost: only the disks have some records of ${joinTruncated(unsaved)}. But ${lack}`
    const restoreAdvice = adviseRestoringRest(backup.name, lacking)
    return isStopped
      ? { blocked: advise`${blocked}. Recover from the disks first; then, ${restoreAdvice}`, hint: adviseRecovery(now) }
      : { blocked, hint: restoreAdvice }
  }

  const because = `${lack}, and have no other records`
  const hint = findManualWork(world, now, backup.name)
  return hint === null ? { target: because } : { blocked: because, hint }
}

/**
 * Like `resolveOldDisks`, but for a cluster that is running. It first compares the brokers' log end offsets with the
 * backup, and reads the disks only if records are missing.
 */
export const resolveServingCluster: typeof resolveOldDisks = async (world, now, inputs, refusal) => {
  const backup = await readBackedUpLogs(world, inputs)
  if (!hasFacts(now, 'clusterId', 'partitions') || now.clusterId.value !== backup.clusterId) return refusal
  const logs = listAllPartitions(now).map(({ topic, partition }) => ({
    topic,
    partition,
    topicId: now.partitions.value.topic(topic)?.id ?? null,
    end: Number(findTargetExtent(now, { target: topic, partition })?.end ?? 0n),
  }))
  // A cluster that serves restored topics gets the plain refusal: it may be from an older backup than this one.
  const lacking = listLackingRecords(compareWithBackup({ ...backup, restored: [] }, logs))
  const hint = kdr('diagnose')
  if (lacking.length === 0) return { blocked: advise`${refusal.blocked}, and is not older than ${backup.name}`, hint }

  // If the cluster has none of the missing topics at all, it came back empty, and its disks are not an old copy.
  return lacking.every(({ isAbsent }) => isAbsent) ? refusal : resolveOldDisks(world, now, inputs, { ...refusal, hint })
}

/**
 * Returns a task that warns, before a whole cluster starts, if its disks are older than the newest backup. The task
 * does not refuse, because after a power cut the disks may lack just their last records. The list is empty if `find` is
 * undefined, as without a backup store.
 */
export const warnOfOldDisks = (find: NewestBackupFinder | undefined): readonly Task[] =>
  find === undefined ? [] : [compareBeforeStart(find)]

const compareBeforeStart = (find: NewestBackupFinder): Task =>
  inspect<{ readonly warning: Message }>({
    id: 'compare-with-backup',
    title: 'Compare the disks with the newest backup',
    why: 'Kafka starts on an old copy of its disks without an error, and gives the offsets of lost records to new ones.',
    budget: { expected: seconds(5), deadline: hours(1) },
    resolve: async (world) => {
      const now = await world.survey(['members'])
      if (!hasFacts(now, 'members')) return explainUnread(now, 'members')
      const [clusterId] = listOldDiskClusterIds(now)
      const seesAllDisks = listDataNodes(now).every(({ volumes }) => volumes.every(({ state }) => state.known))
      const leaveToVerification = { nothing: 'the verification compares them' }
      if (clusterId === undefined || !seesAllDisks || listUnstoppedNodes(now).length > 0) return leaveToVerification

      const backup = valueOrSafeChoice(await readNewestBackup(world, find, clusterId, WARNING_TIMEOUT_MS), null)
      const compared = backup && valueOrSafeChoice(await compareDisks(world, now, backup), null)
      if (backup === null || compared === null) return leaveToVerification

      const lacking = listLackingRecords(compared)
      if (lacking.length === 0) return { nothing: `the disks are not older than ${backup.name}` }
      const offer =
        compared.unsaved.length > 0 ? '' : advise`. To restore it instead: ${kdr('recover', 'complete-loss')}`
      return { target: { warning: advise`OLD DISKS: ${describeLackingRecords(backup.name, lacking)}${offer}` } }
    },
    summary: ({ warning }) => warning,
  })

/** Builds the task that mounts the volume claims of stopped nodes read-only, so that kdr can see what is on them. */
export const inspectLeftClaims = (): Task =>
  buildDiskInspection({
    id: 'look-at-left-claims',
    title: 'Look at the volume claims that are left',
    why: 'They may have every record, or be older than the backup. kdr mounts each one read-only.',
    select: (now) =>
      listUnstoppedNodes(now).length > 0
        ? []
        : listDataNodes(now).filter((node) => hasUninspectedDisks(node) && !node.operator),
  })

interface SetAsideTarget {
  readonly nodes: readonly { readonly name: string; readonly paths: readonly string[] }[]
}

/** Refuses to move data aside while any node of the cluster may be running. */
const allStoppedGuard: Guard<SetAsideTarget> = defineGuard({
  name: 'OLD-DATA',
  needs: ['members'],
  check: (now, { nodes }) => {
    const running = listNodesToStop(now, [...new Set(listNames([...nodes, ...listDataNodes(now)]))])
    return running.length === 0
      ? null
      : buildRefusal('OLD-DATA', 'a node may run, and take new records', running, kdr('recover', 'complete-loss'))
  },
})

const resolveSetAside = async (world: ReadWorld, inputs: OldDiskInputs): Promise<TaskResolution<SetAsideTarget>> => {
  const now = await world.survey()
  if (!hasFacts(now, 'members')) return explainUnread(now, 'members')
  const { state, because, instead: hint } = classifyCompleteLoss(now, inputs.declared)
  // `hint` advises what to do in place of a rebuild. It is null if no old data is left.
  if (hint === null) return { nothing: because }
  if (state === 'unseen') return { unknown: because, hint }

  const found = await resolveOldDisks(world, now, inputs, { blocked: because, hint })
  if (!('target' in found)) return found
  // Move the brokers' data last. If kdr is killed halfway, it needs the brokers' disks to prove again that the data is
  // old.
  const nodes = listNodesWithData(now).toSorted((a, b) => Number(isBroker(a)) - Number(isBroker(b)))

  return {
    target: {
      nodes: nodes.map(({ name, volumes }) => ({ name, paths: volumes.filter(hasData).map(({ path }) => path) })),
    },
  }
}

/**
 * Builds the task that moves the old data aside. It runs only if `areOld` says that the run found the disks outdated.
 */
export const setOldDisksAside = (inputs: OldDiskInputs, areOld: () => boolean): Task =>
  act<SetAsideTarget>({
    id: 'set-old-disks-aside',
    title: 'Set the data of the old disks aside',
    why: 'The backup has all their records, and more. The new cluster needs empty data directories.',
    effect: 'change',
    aspects: ['members'],
    guards: [allStoppedGuard],
    budget: { expected: seconds(20), deadline: hours(1), settleTimeout: minutes(2) },
    resolve: async (world) =>
      areOld() && !world.hasSettled('apply-deployment')
        ? resolveSetAside(world, inputs)
        : { nothing: 'no disk has old data' },
    preview: ({ nodes }) => ({
      sentence: `set the old data of ${joinTruncatedNames(nodes)} aside`,
      changes: [
        ...nodes.flatMap(({ name, paths }) =>
          paths.map((path) => `${name}: it moves to ${path}/${buildOwnKeptDir(path, OLD_DISK_PREFIX)}`),
        ),
        'nothing is deleted: Kafka ignores these folders, and they take space until you delete them',
      ],
    }),
    act: async (world, { nodes }, signal) => {
      for (const { name, paths } of nodes) {
        const entries = paths.map((dir) => ({
          dir,
          names: [],
          keptIn: buildOwnKeptDir(dir, OLD_DISK_PREFIX),
          everything: true as const,
        }))
        await world.change.platform.moveAside({ name, uid: null }, entries, signal)
      }
    },
    expect: (now) => (hasFacts(now, 'members') ? projectDataSetAside(now) : now),
    done: (now, { nodes }) => {
      if (!now.members.known) return { state: 'unknown', detail: `the nodes could not be read: ${now.members.why}` }
      const left = nodes.filter(({ name, paths }) =>
        listNodeVolumes(now, name).some(({ path, state }) => paths.includes(path) && !isKnownAs(state, 'blank')),
      )
      return left.length === 0
        ? { state: 'done', detail: `the old data is in ${OLD_DISK_PREFIX}* of each data directory` }
        : { state: 'not-started', detail: `the data directories of ${joinTruncatedNames(left)} are not empty yet` }
    },
  })
