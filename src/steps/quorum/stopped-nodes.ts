// Checks the disks of stopped ZooKeeper servers and KRaft controllers on Kubernetes, which kdr cannot see while no pod
// mounts them. Such a disk may be empty, or lack the cluster's metadata after an interrupted rebuild of the quorum. So
// before any node starts, kdr mounts the volume claims, and confirms or corrects its first classification of the
// failure (see failed-quorum.ts).
//
// A "copy" is one node's metadata log. The case `kraft` of a failure means that a majority still has that log, and
// `kraft-lost` that the quorum must be rebuilt.
import { compact, pick } from '../../collections.ts'
import { type Decision, decide, type Task, type TaskResolution } from '../../engine/task.ts'
import { listNames } from '../../judgement/findings.ts'
import { isController, isInstalledCopy, listBrokerFolders } from '../../judgement/quorum/metadata-copies.ts'
import { describeUnwitnessedWrites } from '../../judgement/quorum/rebuild-plan.ts'
import { lacksMachine, QUORUM_CASES } from '../../judgement/quorum/status.ts'
import { adviseDoctor } from '../../model/advice.ts'
import { explainUnread, hasFacts, type SurveyWith } from '../../model/facts.ts'
import type { MetadataLogCopy } from '../../model/formats/metadata-log.ts'
import { type Known, mapKnown } from '../../model/known.ts'
import { type ClusterNode, hasUninspectedDisks } from '../../model/node.ts'
import type { Survey } from '../../model/survey.ts'
import { isProjected } from '../../survey/projection.ts'
import { minutes, seconds } from '../../units.ts'
import { isAutoRestarting } from '../nodes.ts'
import { buildDiskInspection } from '../replicas/disk-inspection.ts'
import {
  checkControllerLogs,
  type FailedQuorum,
  resolveFailedQuorum,
  upgradeJournalledQuorum,
} from './failed-quorum.ts'
import { listKraftNodes, needsMount, readControllerCopies } from './metadata-copies.ts'

type MountedCopies = Map<string, Known<MetadataLogCopy>>

const isKraftQuorumLost = (quorum: FailedQuorum): boolean => quorum.case === 'kraft' || quorum.case === 'kraft-lost'

/** Whether ZooKeeper has lost its quorum, and the repair depends on disks that kdr has not read. */
const hasUnreadServers = (quorum: FailedQuorum): boolean =>
  quorum.kind === 'zookeeper' &&
  quorum.case !== QUORUM_CASES.nodeDown &&
  quorum.broken.some(({ disk }) => disk === 'unknown')

/** Returns the stopped controllers to mount. Stopped brokers are added if no other disk shows the cluster's topics. */
const listKraftNodesToMount = (now: SurveyWith<'members'>): readonly ClusterNode[] => {
  const stopped = listKraftNodes(now).filter((node) => needsMount(node) && !isAutoRestarting(node))
  const controllers = stopped.filter(isController)
  return controllers.length > 0 && listBrokerFolders(now).length === 0 ? stopped : controllers
}

/** Returns the stopped servers to mount. A volume on a dead Kubernetes node would only make kdr wait. */
const listServersToMount = (now: SurveyWith<'members'>, { broken }: FailedQuorum): readonly ClusterNode[] =>
  now.members.value
    .filter(({ name }) => listNames(broken).includes(name))
    .filter((node) => hasUninspectedDisks(node) && !isAutoRestarting(node) && !lacksMachine(node))

const inspectStoppedNodes = (firstCheck: Decision<FailedQuorum>, mounted: MountedCopies): Task =>
  buildDiskInspection({
    id: 'look-at-quorum-claims',
    title: 'Look at the volume claims of the quorum that no pod uses',
    why: 'Only its disk shows whether a stopped node has the metadata of this cluster.',
    applies: () => isKraftQuorumLost(firstCheck.value()) || hasUnreadServers(firstCheck.value()),
    select: (now) =>
      firstCheck.value().kind === 'kraft' ? listKraftNodesToMount(now) : listServersToMount(now, firstCheck.value()),
    metadataLog: {
      isNeeded: isController,
      onRead: (name, copy) =>
        mounted.set(
          name,
          mapKnown(copy, (whole) => ({ ...whole, content: null })),
        ),
    },
  })

interface ConfirmedQuorum {
  readonly quorum: FailedQuorum
  /** Why more records may be lost than the disks show, or null if there is no such reason. */
  readonly doubt: string | null
}

const reclassifyEnsemble = (now: Survey, before: FailedQuorum): TaskResolution<ConfirmedQuorum> => {
  // A dry run has mounted no disk, so it knows no more than before.
  const after = isProjected(now) ? null : resolveFailedQuorum(now, false)
  if (after !== null && 'unknown' in after) return after
  const isStillLost = after !== null && 'target' in after && after.target.case !== QUORUM_CASES.nodeDown
  if (!isStillLost) return { target: { quorum: before, doubt: null } }

  // Disks that were empty at first can only have been filled from the survivor, whose data may have been old.
  const isRefilled = before.case === QUORUM_CASES.majorityEmpty && after.target.case === QUORUM_CASES.majorityHasData
  const quorum = isRefilled ? before : { ...before, ...pick(after.target, ['case', 'because', 'broken']) }
  return { target: { quorum, doubt: null } }
}

/** Builds the task that classifies the failure again, with all that kdr has read from the volume claims. */
const confirmCase = (firstCheck: Decision<FailedQuorum>, mounted: MountedCopies): Decision<ConfirmedQuorum> =>
  decide<ConfirmedQuorum>({
    id: 'confirm-quorum-case',
    title: 'Decide from these disks how the quorum comes back',
    why: 'A node without the metadata of this cluster must not start first.',
    budget: { expected: seconds(2), deadline: minutes(11) },
    resolve: async (world) => {
      const before = firstCheck.value()
      if (hasUnreadServers(before)) return reclassifyEnsemble(await world.survey(), before)
      if (!isKraftQuorumLost(before)) return { nothing: 'the first check has decided it' }
      const now = await world.survey()
      if (!hasFacts(now, 'members')) return explainUnread(now, 'members')

      // If a majority of combined nodes have lost their disks while no other broker ran, nothing shows their last
      // writes.
      const doubt = describeUnwitnessedWrites(listKraftNodes(now))
      // A dry run has mounted nothing. But its predicted disks decide the order around a controller without a disk.
      const hasNews = mounted.size > 0 || (isProjected(now) && before.broken.some(({ disk }) => disk === 'blank'))
      if (!hasNews || before.case === 'kraft-lost') return { target: { quorum: before, doubt } }

      const onClaims = listKraftNodes(now).flatMap((node) => {
        const copy = mounted.get(node.name)
        return copy?.known === true ? [{ node, copy: copy.value }] : []
      })
      const running = (await readControllerCopies(world, now)).filter(({ node }) => !needsMount(node))
      const copies = [...onClaims.filter(({ node }) => needsMount(node)), ...running]

      const [unread] = compact([...mounted].map(([name, copy]) => !copy.known && `${name}: ${copy.why}`))
      // An "installed" copy is one that an earlier rebuild has written, and that its node has not run with yet.
      if (unread !== undefined && copies.some(({ copy }) => isInstalledCopy(copy)))
        return {
          blocked: `a rebuild of the quorum was interrupted, and kdr cannot read the disk of ${unread}`,
          hint: adviseDoctor(),
        }

      const reclassified = resolveFailedQuorum(now, false)
      const quorum = 'target' in reclassified && isKraftQuorumLost(reclassified.target) ? reclassified.target : before
      const checked = checkControllerLogs(now, quorum, copies)
      return 'target' in checked ? { target: { quorum: checked.target, doubt } } : checked
    },
    migrate: ({ quorum, ...journalled }) => ({
      ...journalled,
      quorum: upgradeJournalledQuorum({ ...(quorum as object) }),
    }),
    summary: ({ quorum }) => quorum.because,
    isRoutine: ({ quorum }) => quorum.because === firstCheck.valueOrNull()?.because,
  })

/**
 * Returns the tasks that confirm the classification (`parts`), and the classification for later tasks to read
 * (`quorum`). Until the tasks have run, `quorum` has the value of `firstCheck`.
 */
export const confirmFailedQuorum = (firstCheck: Decision<FailedQuorum>) => {
  const mounted: MountedCopies = new Map()
  const confirmed = confirmCase(firstCheck, mounted)
  const quorum: Decision<FailedQuorum> = {
    step: firstCheck.step,
    value: () => confirmed.valueOrNull()?.quorum ?? firstCheck.value(),
    valueOrNull: () => confirmed.valueOrNull()?.quorum ?? firstCheck.valueOrNull(),
  }

  return {
    quorum,
    parts: [inspectStoppedNodes(firstCheck, mounted), confirmed.step],
    doubt: () => confirmed.valueOrNull()?.doubt ?? null,
  }
}
