// Checks the disks of stopped KRaft controllers on Kubernetes, which kdr cannot see while no pod mounts them. Such a
// disk may lack the cluster's metadata, for example after an interrupted rebuild of the quorum. So before any
// controller starts, kdr mounts the volume claims, and confirms or corrects its first classification of the failure
// (see failed-quorum.ts).
//
// A survey (`now`) is one reading of the cluster's state. A "copy" is one node's metadata log. The case `kraft` of a
// failure means that a majority still has that log, and `kraft-lost` that the quorum must be rebuilt.
import { compact } from '../../collections.ts'
import { type Decision, decide, perform, type Step } from '../../engine/step.ts'
import { joinTruncated, listNames } from '../../judgement/findings.ts'
import { isController, isInstalledCopy, listBrokerFolders } from '../../judgement/quorum/metadata-copies.ts'
import { describeUnwitnessedWrites } from '../../judgement/quorum/rebuild-plan.ts'
import { adviseDoctor } from '../../model/advice.ts'
import type { MetadataLogCopy } from '../../model/formats/metadata-log.ts'
import { type Known, mapKnown } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import { projectDisksInspected } from '../../survey/projection.ts'
import { minutes, seconds } from '../../units.ts'
import { previewInspection } from '../brokers/inspect-disks.ts'
import { isAutoRestarting } from '../nodes.ts'
import { checkControllerLogs, type FailedQuorum, resolveFailedQuorum } from './failed-quorum.ts'
import { listKraftNodes, mountClaims, needsMount, readControllerCopies } from './metadata-copies.ts'

type MountedCopies = Map<string, Known<MetadataLogCopy>>

const isKraftQuorumLost = (quorum: FailedQuorum): boolean => quorum.case === 'kraft' || quorum.case === 'kraft-lost'

/** Returns the stopped controllers to mount. Stopped brokers are added if no other disk shows the cluster's topics. */
const listNodesToMount = (now: Survey): readonly string[] => {
  const stopped = listKraftNodes(now).filter((node) => needsMount(node) && !isAutoRestarting(node))
  const controllers = stopped.filter(isController)
  return listNames(controllers.length > 0 && listBrokerFolders(now).length === 0 ? stopped : controllers)
}

const mountStoppedControllers = (firstCheck: Decision<FailedQuorum>, mounted: MountedCopies): Step =>
  perform<{ readonly members: readonly string[] }, void>({
    id: 'look-at-quorum-claims',
    title: 'Look at the volume claims of the quorum that no pod uses',
    why: 'Only its log shows whether a stopped controller knows this cluster.',
    effect: 'probe',
    aspects: ['members', 'brokers', 'coordination'],
    budget: { expected: seconds(15), deadline: minutes(30) },
    guards: [],
    resolve: async (world) => {
      const members = isKraftQuorumLost(firstCheck.value()) ? listNodesToMount(await world.survey()) : []
      return members.length === 0 ? { nothing: 'kdr needs no pod of its own' } : { target: { members } }
    },
    preview: previewInspection,
    act: async (world, { members }, signal) => {
      await mountClaims(world, members, signal, isController, (name, copy) =>
        mounted.set(
          name,
          mapKnown(copy, (whole) => ({ ...whole, content: null })),
        ),
      )
    },
    expect: (now, { members }) => projectDisksInspected(now, members),
    summary: (_, { members }) => `kdr has looked at the disks of ${joinTruncated(members)}`,
  })

interface ConfirmedQuorum {
  readonly quorum: FailedQuorum
  /** Why more records may be lost than the disks show, or null if there is no such reason. */
  readonly doubt: string | null
}

/** Builds the step that classifies the failure again, with the logs that kdr has read from the volume claims. */
const confirmCase = (firstCheck: Decision<FailedQuorum>, mounted: MountedCopies): Decision<ConfirmedQuorum> =>
  decide<ConfirmedQuorum>({
    id: 'confirm-quorum-case',
    title: 'Decide from these disks how the quorum comes back',
    why: 'A controller with the log of an empty quorum must not start.',
    budget: { expected: seconds(2), deadline: minutes(11) },
    resolve: async (world) => {
      const before = firstCheck.value()
      if (!isKraftQuorumLost(before)) return { nothing: 'the first check has decided it' }
      const now = await world.survey()
      if (!now.members.known) return { unknown: `the platform could not be read: ${now.members.why}` }

      // If a majority of combined nodes have lost their disks while no other broker ran, nothing shows their last
      // writes.
      const doubt = describeUnwitnessedWrites(listKraftNodes(now))
      if (mounted.size === 0 || before.case === 'kraft-lost') return { target: { quorum: before, doubt } }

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
      return { target: { quorum: checkControllerLogs(now, quorum, copies), doubt } }
    },
    summary: ({ quorum }) => quorum.because,
  })

/**
 * Returns the steps that confirm the classification (`parts`), and the classification for later steps to read
 * (`quorum`). Until the steps have run, `quorum` has the value of `firstCheck`.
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
    parts: [mountStoppedControllers(firstCheck, mounted), confirmed.step],
    doubt: () => confirmed.valueOrNull()?.doubt ?? null,
  }
}
