// Copies partition folders between stopped brokers. kdr does this when no start order and no election would keep every
// record. The task plans from the current state of the disks, so a resume or a new run copies only what is left.
//
// A failed copy does not end the run. Instead, kdr later refuses to start the broker that lacks the records and names
// the cause, and the operator can force that start.
//
// `disks` has what the run has read of the replicas on the brokers' disks (see replica-disks.ts).
import { compact, compareNames, sumBy, unique } from '../../collections.ts'
import { forEach, type Guard, nothingUnless, perform, type RunbookPart, type Task } from '../../engine/task.ts'
import { errorMessage, KdrError } from '../../errors.ts'
import { findMissedFact, hasQuorum } from '../../judgement/brokers/status.ts'
import { buildRefusal, joinTruncated, joinTruncatedBy, joinTruncatedNames } from '../../judgement/findings.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import { noToolManagesNodeGuard } from '../../judgement/guards/platform.ts'
import { listCoStartedBrokers } from '../../judgement/guards/replicas.ts'
import {
  compareOfflinePartitions,
  type FailedReplicaCopy,
  findCommonEndOffset,
} from '../../judgement/loss/compare-replicas.ts'
import {
  type PlannedReplicaCopy,
  planCopiesBeforeQuorum,
  planCopiesForOrder,
  staysStopped,
} from '../../judgement/plans/replica-copies.ts'
import { findUnreadForComparison } from '../../judgement/unread-facts.ts'
import { kdr } from '../../model/advice.ts'
import { KEPT_FILES_DIR } from '../../model/damaged-files/formats.ts'
import type { ReplicaFolder } from '../../model/disks.ts'
import { explainUnread, hasFacts, type SurveyWith } from '../../model/facts.ts'
import { findBrokerNode, type Survey } from '../../model/survey.ts'
import type { ReplicaCopyRequest } from '../../ports/platform.ts'
import type { ReadWorld, WriteWorld } from '../../ports/world.ts'
import { formatBytes, minutes, plural } from '../../units.ts'
import type { ReplicaDisks } from '../replicas/replica-disks.ts'

/** All folders that go from one broker to another. */
interface CopyRoute extends Readonly<Record<'from' | 'to', { readonly broker: number; readonly member: string }>> {
  readonly folders: readonly ReplicaFolder[]
  /** How many records the target broker lacks. */
  readonly records: number
}

interface CopyTarget {
  readonly routes: readonly CopyRoute[]
}

type CopyPlanner = (world: ReadWorld, now: SurveyWith<'brokers'>) => Promise<readonly PlannedReplicaCopy[]>

/** Describes the source's folder, and the last valid batch of the target's folder that it replaces. */
const toFolder = ({ name, from, to }: PlannedReplicaCopy): ReplicaFolder => ({
  name,
  end: from.end,
  modifiedAt: from.modifiedAt ?? null,
  replaces: to.lastValidBatch ?? null,
})

const groupIntoRoutes = (now: Survey, copies: readonly PlannedReplicaCopy[]): readonly CopyRoute[] => {
  const locate = (broker: number) => ({ broker, member: findBrokerNode(now, broker)?.name ?? '' })
  const sorted = copies.toSorted((a, b) => compareNames(a.name, b.name))
  return [...Map.groupBy(sorted, ({ to }) => to.broker)].flatMap(([target, incoming]) =>
    [...Map.groupBy(incoming, ({ from }) => from.broker)].map(([source, routeCopies]) => ({
      from: locate(source),
      to: locate(target),
      folders: routeCopies.map(toFolder),
      records: sumBy(
        routeCopies,
        ({ from, to, oldRecords = 0 }) => oldRecords + from.end - findCommonEndOffset(from, to),
      ),
    })),
  )
}

const countFolders = (routes: readonly CopyRoute[]): number => sumBy(routes, ({ folders }) => folders.length)

/** Refuses the copy unless both the source and the target broker are sure to stay stopped. */
const brokersStoppedGuard: Guard<CopyTarget> = defineGuard({
  name: 'RUNNING',
  needs: ['members'],
  check: (now, { routes }) => {
    const started = routes.flatMap(({ from, to }) => [from, to]).filter(({ broker }) => !staysStopped(now, broker))
    const names = unique(started.map(({ member }) => member))
    const because = `${joinTruncated(names)} may run, and kdr copies no file that Kafka may use`
    return names.length === 0 ? null : buildRefusal('RUNNING', because, names, kdr('diagnose'))
  },
})

/** Refuses the copy if another tool manages the node of a target broker. */
const targetsUnmanagedGuard: Guard<CopyTarget> = defineGuard({
  name: 'OWNER',
  needs: [],
  check: (now, { routes }) => routes.map(({ to }) => noToolManagesNodeGuard().check(now, to)),
})

/** Copies the folders, records the failures in `disks`, and returns a sentence about the result. */
const copyFolders = async (world: WriteWorld, disks: ReplicaDisks, { routes }: CopyTarget, signal: AbortSignal) => {
  const total = countFolders(routes)
  const replaced: string[] = []
  const failures: FailedReplicaCopy[] = []
  for (const [index, { from, to, folders }] of routes.entries()) {
    const onProgress: ReplicaCopyRequest['onProgress'] = ({ folders: done, bytesLeft }) =>
      world.reportProgress({
        detail: `copying from broker ${from.broker} to broker ${to.broker}: ${formatBytes(bytesLeft)} left`,
        measure: { done: countFolders(routes.slice(0, index)) + done, total, unit: 'folders' },
        activity: `${index} ${bytesLeft}`,
      })

    // The copy changes the target's disk, so kdr must read that disk again afterwards.
    disks.expire([to.broker])
    const request = { from: { name: from.member, uid: null }, to: { name: to.member, uid: null }, folders, onProgress }
    const result = await world.change.platform.copyReplicas(request, signal).catch((error: unknown) => {
      if (signal.aborted || !(error instanceof KdrError)) throw error
      return { kept: [], failures: folders.map(({ name }) => ({ name, why: errorMessage(error), diverged: false })) }
    })
    replaced.push(...result.kept.map((path) => `${path} on ${to.member}`))
    failures.push(...result.failures.map((failure) => ({ ...failure, from: from.broker, to: to.broker })))
  }

  disks.recordCopyFailures(failures)
  const causes = [...Map.groupBy(failures, ({ why }) => why)]
  return compact([
    failures.length < total &&
      `copied ${plural(total - failures.length, 'folder')}; the replaced ones are in ${joinTruncated(replaced, 3)}`,
    failures.length > 0 &&
      `NOT COPIED: ${joinTruncatedBy(causes, ([why, failed]) => `${joinTruncatedNames(failed)} (${why})`, 3)}`,
  ]).join('; ')
}

const describeRoute = ({ from, to, folders, records }: CopyRoute): string =>
  `from broker ${from.broker} to broker ${to.broker}, which lacks ${plural(records, 'record')}: ${joinTruncatedNames(folders)}`

/**
 * Builds one of the two copy tasks. With `required`, the task runs if at least one planned copy is needed to keep
 * acknowledged records. Without it, the task is optional, and runs only if no planned copy is needed for that.
 */
const copyReplicas = (disks: ReplicaDisks, plan: CopyPlanner, required: boolean): Task =>
  perform<CopyTarget>({
    id: required ? 'copy-replicas' : 'copy-longer-replicas',
    title: required
      ? 'Copy the longest replicas to the brokers that will lead'
      : 'Copy the replicas whose last records may have been acknowledged',
    why: 'In any start order, a broker would lead without records of another disk. The other replicas then delete them.',
    effect: 'change',
    ...(!required && { optional: true }),
    recheckOnResume: true,
    aspects: ['members'],
    budget: { expected: minutes(1), deadline: minutes(20) },
    guards: [targetsUnmanagedGuard, brokersStoppedGuard],
    resolve: async (world) => {
      const now = await world.survey()
      if (!hasFacts(now, 'members', 'brokers')) return explainUnread(now, 'members', 'brokers')
      const missed = findMissedFact(now, 'partitions')
      if (missed !== null && hasQuorum(now)) return missed
      const copies = await plan(world, now)
      return copies.length > 0 && copies.some(({ isRequired }) => isRequired) === required
        ? { target: { routes: groupIntoRoutes(now, copies) } }
        : nothingUnless(findUnreadForComparison(now, disks.facts()), 'no partition needs this copy now')
    },
    preview: ({ routes }) => ({
      sentence: `copy ${plural(countFolders(routes), 'partition folder')} between stopped brokers`,
      changes: [
        ...routes.map(describeRoute),
        `nothing is deleted: the replaced folders stay in ${KEPT_FILES_DIR} of the log directory, which Kafka ignores`,
      ],
    }),
    act: (world, target, signal) => copyFolders(world, disks, target, signal),
    expect: (now, { routes }) => {
      const copies = routes.map(({ from, to, folders }) => ({
        from: from.broker,
        to: to.broker,
        folders: folders.map(({ name }) => name),
      }))
      return { ...now, projectedCopies: [...(now.projectedCopies ?? []), ...copies] }
    },
    warning: (_, { routes }) =>
      routes.some(({ folders }) => folders.some(({ name }) => disks.listUncopied().includes(name))) && 'followed-up',
    summary: (result) => result,
  })

/** Returns the required and the optional copy task, and a second attempt from other disks if a copy has failed. */
const buildCopyTasks = (disks: ReplicaDisks, plan: CopyPlanner): readonly RunbookPart[] => {
  const listSteps = () => [true, false].map((required) => copyReplicas(disks, plan, required))
  const again = forEach({
    id: 'copy-again',
    title: 'if a copy has failed: take the next best source',
    isRare: true,
    sample: listSteps,
    items: () =>
      disks.listUncopied().length > 0 ? [{ key: 'again', title: 'other sources', parts: listSteps() }] : [],
  })
  return [...listSteps(), again]
}

/**
 * Returns the copy tasks that run before `broker` starts. If that broker needs a copy, the tasks also make the copies
 * for the brokers in `later`, which start after it.
 */
export const copyBeforeBrokerStart = (
  disks: ReplicaDisks,
  broker: number,
  later: readonly number[],
): readonly RunbookPart[] =>
  buildCopyTasks(disks, async (world, now) => {
    if (!now.partitions.known) return []
    // A StatefulSet may start other brokers together with this one.
    const starting = listCoStartedBrokers(now, broker)
    await disks.refresh(world, now, starting)
    const copies = planCopiesForOrder(now, compareOfflinePartitions(now, disks.facts(), []), [broker, ...later])
    return copies.some(({ to }) => starting.includes(to.broker)) ? copies : []
  })

/**
 * Returns the copy tasks for brokers that are also controllers. They must start before there is a quorum, and so before
 * kdr can read the ISRs.
 */
export const copyBeforeQuorumStart = (disks: ReplicaDisks, applies: () => boolean): RunbookPart => {
  const parts = buildCopyTasks(disks, async (world, now) => {
    if (now.partitions.known) return []
    await disks.refresh(world, now, [])
    // The "late" nodes are those that lack records, and so should start last.
    return planCopiesBeforeQuorum(now, compareOfflinePartitions(now, disks.facts(), []), disks.lateNodes())
  })
  return forEach({
    id: 'uneven-replicas',
    title: 'if a broker that starts with the quorum lacks records: copy them to its disk',
    isRare: true,
    sample: () => parts,
    // The disks are "uneven" if some replica lacks records that another disk has.
    items: () => (applies() && disks.isUneven() ? [{ key: 'replicas', title: 'the replicas', parts }] : []),
  })
}
