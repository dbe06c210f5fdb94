// Takes back the temporary settings of an abandoned run. Unclean election stays off, as it does after a finished run,
// and a suspended retention stays, because Kafka would delete restored records.
import { findRaisedBackoff } from '../../engine/left-changes/check.ts'
import { act, doneWith, perform, type Task } from '../../engine/task.ts'
import { isBrokerUp } from '../../judgement/brokers/status.ts'
import { joinTruncatedBy, joinTruncatedNames } from '../../judgement/findings.ts'
import { hasQuorumGuard } from '../../judgement/guards/start-stop.ts'
import { listAnsweringUrls } from '../../judgement/schema-registry.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import { formatAlterConfigCommand } from '../../model/kafka-tools.ts'
import { CLEANER_BACKOFF, listLeftItems } from '../../model/left-changes.ts'
import { formatPartition } from '../../model/partitions.ts'
import { GLOBAL_SUBJECT, type SettingsBySubject } from '../../model/schema-registry.ts'
import type { Survey } from '../../model/survey.ts'
import { projectReplicaOrders } from '../../survey/projection.ts'
import { seconds } from '../../units.ts'
import { noReassignmentGuard } from '../partitions/reassign.ts'
import { assignReplicas, type ReplicaAssignment } from '../partitions/repair-replicas.ts'
import { removeReplicationThrottle } from '../partitions/throttle.ts'
import { buildLeaveImportTask } from '../registry/import.ts'
import { formatReassignCommand } from '../tool-commands.ts'
import { type Obstacle, type UndoContext, undoIfSafe } from './undo.ts'

const removeThrottles = (context: UndoContext): readonly Task[] => {
  const throttled = listLeftItems(context.changes, 'throttles')
  const findObstacle = (now: Survey): Obstacle => {
    if (!hasFacts(now, 'reassigning')) return explainUnread(now, 'reassigning')
    const moving = now.reassigning.value.filter(({ topic }) => throttled.some(({ name }) => name === topic))
    return moving.length === 0
      ? null
      : { blocked: `replicas of ${joinTruncatedBy(moving, formatPartition)} still move` }
  }
  const step = removeReplicationThrottle({ valueOrNull: () => ({ moves: [], throttled }) })
  return undoIfSafe(context, { kind: 'throttles', action: 'remove the throttle', findObstacle }, step)
}

const restoreReplicas = ({ changes }: UndoContext): Task =>
  act<{ readonly orders: readonly ReplicaAssignment[] }>({
    id: 'abandon-restore-replicas',
    title: 'Give the partitions their replicas back',
    why: 'The run has reordered them for an election, or has removed one to fetch it again.',
    effect: 'change',
    brief: true,
    aspects: ['partitions'],
    budget: { expected: seconds(3) },
    guards: [hasQuorumGuard(), noReassignmentGuard(({ orders }) => orders.map(formatPartition))],
    resolve: async (world) => {
      const now = await world.survey()
      if (!hasFacts(now, 'partitions')) return explainUnread(now, 'partitions')
      const orders = listLeftItems(changes, 'changed-replicas').flatMap(({ topic, partition, temporary, replicas }) => {
        const isUnchanged = now.partitions.value.find({ topic, partition })?.replicas.join() === temporary.join()
        return isUnchanged && replicas?.every((id) => temporary.includes(id) || isBrokerUp(now, id))
          ? [{ topic, partition, replicas }]
          : []
      })
      return orders.length > 0 ? { target: { orders } } : { blocked: 'their brokers are down, or not in the journal' }
    },
    preview: ({ orders }, commands) => ({
      sentence: `assign ${joinTruncatedBy(orders, (each) => `${formatPartition(each)} to [${each.replicas}]`, 3)} again`,
      outcome: 'the leaders stay, and a replica that was removed is copied again',
      commands: [formatReassignCommand(commands, orders)],
    }),
    act: (world, { orders }, signal) => assignReplicas(world, orders, signal),
    expect: (now, { orders }) => projectReplicaOrders(now, orders),
    done: doneWith(['partitions'], ({ partitions }, { orders }) => {
      const left = orders.filter((each) => partitions.value.find(each)?.replicas.join() !== each.replicas.join())
      return left.length === 0
        ? { state: 'done', detail: `the replicas of ${joinTruncatedBy(orders, formatPartition)} are assigned again` }
        : { state: 'not-started', detail: `${joinTruncatedBy(left, formatPartition)} is not reassigned yet` }
    }),
  })

/** `value` is null for the default. */
type BrokerBackoff = { readonly name: string; readonly value: string | null }

const restoreCleanerBackoff = ({ changes }: UndoContext): Task => {
  const { key, defaultValue } = CLEANER_BACKOFF
  return perform<{ readonly brokers: readonly BrokerBackoff[] }, void>({
    id: 'abandon-restore-backoff',
    title: `Set ${key} back`,
    why: 'The run has raised it by 1 ms to restart the log cleaner.',
    effect: 'change',
    brief: true,
    budget: { expected: seconds(3) },
    guards: [hasQuorumGuard()],
    resolve: async (world) => {
      const now = await world.survey()
      const brokers = listLeftItems(changes, 'cleaner-backoff').flatMap(({ name }) => {
        const raised = findRaisedBackoff(now, name)
        if (!raised.known || raised.value === null) return []
        const before = String(raised.value - 1)
        return [{ name, value: before === defaultValue ? null : before }]
      })
      return brokers.length > 0 ? { target: { brokers } } : { unknown: `kdr no longer sees the raised ${key}` }
    },
    preview: ({ brokers }, commands) => ({
      sentence: `lower ${key} by 1 ms on broker ${joinTruncatedNames(brokers)}`,
      commands: brokers.map(({ name, value }) =>
        formatAlterConfigCommand(commands, { type: 'broker', name }, { [key]: value }),
      ),
    }),
    act: async (world, { brokers }, signal) => {
      for (const { name, value } of brokers)
        await world.change.kafka.alterConfigs({ type: 'broker', name }, { [key]: value }, signal)
    },
    summary: (_, { brokers }) => `${key} is as before on broker ${joinTruncatedNames(brokers)}`,
  })
}

const leaveAbandonedImportMode = ({ run, changes }: UndoContext): Task =>
  buildLeaveImportTask(async (world) => {
    const ofImport = run.lines.filter((line) => 'step' in line && line.step === 'import-schemas')
    if (!ofImport.some(({ type }) => type === 'step.acted' || type === 'step.settled'))
      return { blocked: 'the import is unfinished, so new schemas could get the ids of lost ones' }
    const [url] = listAnsweringUrls(await world.survey())
    if (url === undefined) return { unknown: 'no instance of the registry answers' }
    const imported = ofImport.findLast((line) => line.type === 'step.intent')?.target as { modes?: SettingsBySubject }
    const mode = imported.modes?.[GLOBAL_SUBJECT] ?? listLeftItems(changes, 'import-mode')[0]?.mode ?? 'READWRITE'
    return { target: { url, mode } }
  })

export const undoSettings = (context: UndoContext): readonly Task[] => [
  ...removeThrottles(context),
  ...undoIfSafe(context, { kind: 'changed-replicas', action: 'assign the replicas again' }, restoreReplicas(context)),
  ...undoIfSafe(
    context,
    { kind: 'cleaner-backoff', action: `set ${CLEANER_BACKOFF.key} back` },
    restoreCleanerBackoff(context),
  ),
  ...undoIfSafe(context, { kind: 'import-mode', action: 'leave mode IMPORT' }, leaveAbandonedImportMode(context)),
]
