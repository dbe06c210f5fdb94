// Builds the list of things that the operator must do for the clients of a rebuilt cluster: what to stop or empty
// before the restored topics are opened to clients, and what to restart or check afterwards. A run shows the list
// before it loads the records, and updates it for its final summary.

import type { BackupMetadata } from '../../backup/format/manifest.ts'
import { listGroupsWithOffsets } from '../../backup/format/manifest.ts'
import { getBackupSchemasTopic } from '../../backup/read/saved-schemas.ts'
import { listStatefulGroups } from '../../backup/restore/find-applications.ts'
import { compact, unique } from '../../collections.ts'
import { inspect, type Task } from '../../engine/task.ts'
import { isGroupRunning } from '../../model/contents.ts'
import { nameCommand } from '../../model/kdr-command.ts'
import { isKnownTrue } from '../../model/known.ts'
import { type FollowUp, formatFollowUp } from '../../model/verdict.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { formatDuration, formatUtcTime, minutes, parseInstant, plural, seconds } from '../../units.ts'
import { hasConsumers } from './consumer-groups.ts'
import { readChosenMetadata, surveyAccess } from './context.ts'
import type { FenceTimes } from './fence.ts'
import type { LiveClients } from './order.ts'
import type { ProgressTracker } from './stages.ts'

/** The period in which the brokers answered clients with authorization errors. Times are in RFC 3339. */
interface RefusalPeriod extends FenceTimes {
  /** The end of the period, or null if the brokers still refuse clients. */
  readonly until: string | null
}

interface ClientFacts {
  /** Whether the list is shown before the records are loaded. */
  readonly isBeforeLoad: boolean
  /**
   * The offsets topics of the Kafka Connect workers that kdr cannot stop. `mustStopConnect` is true until the operator
   * has confirmed that those workers are stopped.
   */
  readonly outsideConnect: readonly string[]
  readonly mustStopConnect: boolean
  /** The groups of Kafka Streams applications that keep local state. */
  readonly statefulGroups: readonly string[]
  /** The topics that no fence protects. */
  readonly unfenced: readonly string[]
  readonly schemasTopic: string
  /**
   * The topics and groups whose clients have met the restore: a client has used them before they were restored, or the
   * fence has refused it.
   */
  readonly met: { readonly topics: readonly string[]; readonly groups: readonly string[] }
  /** When clients were refused, or null if the cluster has no authorizer. */
  readonly refusal: RefusalPeriod | null
  /** The groups that had members at the time of the backup, and have none now. */
  readonly idleGroups: readonly string[]
}

const formatUtcPeriod = (from: string, until: string | null): string =>
  until === null
    ? `since ${formatUtcTime(from)}`
    : `from ${formatUtcTime(from)} to ${formatUtcTime(until)} (${formatDuration(Math.max(0, parseInstant(until) - parseInstant(from)))})`

/**
 * Says when and why the new cluster refused clients. If allow.everyone.if.no.acl.found is set, the sentence begins with
 * "If", because the brokers do not reveal its value.
 */
const describeClientRefusal = ({ startedAt, fencedAt, mayAllowEveryone, until }: RefusalPeriod): string => {
  const sinceStart = formatUtcPeriod(startedAt, until)
  if (!mayAllowEveryone) {
    const cause =
      fencedAt === null ? 'until its ACLs were back' : 'first for lack of ACLs, then by the DENY ACLs of the restore'
    return `The new cluster refused clients ${sinceStart}, ${cause}`
  }
  const unlessAllowed = 'If allow.everyone.if.no.acl.found is false, the new cluster refused'
  return fencedAt === null
    ? `${unlessAllowed} clients ${sinceStart}, until its ACLs were back`
    : `The DENY ACLs of the restore refused clients ${formatUtcPeriod(fencedAt, until)}. ${unlessAllowed} them since ${formatUtcTime(startedAt)}`
}

const adviseOnDroppedRecords = (refusal: RefusalPeriod): FollowUp => ({
  kind: 'check-dropped-records',
  when: 'after-opening',
  text:
    `check your producers for dropped records. ${describeClientRefusal(refusal)}. ` +
    'Some producers drop a record that is refused, and kdr cannot count these records',
  command: null,
  // If the brokers may have allowed everyone, a refusal is certain only from the time of the fence.
  period: { from: (refusal.mayAllowEveryone && refusal.fencedAt) || refusal.startedAt, until: refusal.until },
})

const listNeedsBeforeOpening = (facts: ClientFacts): readonly FollowUp[] =>
  compact<Omit<FollowUp, 'command'>>([
    facts.mustStopConnect && {
      kind: 'stop-connect',
      text:
        'stop the Kafka Connect workers that run outside the platform. ' +
        'A worker that outlived the loss would make its sources skip the lost records',
      topics: facts.outsideConnect,
    },
    facts.isBeforeLoad &&
      facts.unfenced.length > 0 && {
        kind: 'stop-clients',
        text: compact([
          'stop the clients that run outside the platform, until their topics open. kdr cannot keep them out',
          // A run shows this advice before it has saved the registry's memory.
          facts.unfenced.includes(facts.schemasTopic) &&
            `Before you stop a Schema Registry, run ${nameCommand('schemas export')}`,
        ]).join('. '),
        topics: facts.unfenced,
      },
    facts.statefulGroups.length > 0 && {
      kind: 'empty-streams-state',
      text:
        'empty the state directory (state.dir) of every Kafka Streams instance before it starts again. ' +
        'Local state that is newer than the backup counts records twice',
      groups: facts.statefulGroups,
    },
  ]).map((need) => ({ ...need, when: 'before-opening', command: null }))

const listNeedsAfterOpening = ({
  outsideConnect,
  met: affected,
  refusal,
  idleGroups,
}: ClientFacts): readonly FollowUp[] =>
  compact<Omit<FollowUp, 'command'>>([
    {
      kind: 'restart-clients',
      text: compact([
        'restart every client that has run since before the loss. They keep old producer ids, positions and epochs',
        refusal !== null &&
          'Also restart every client that was refused: an authorization error is final for many of them',
      ]).join('. '),
      ...affected,
    },
    outsideConnect.length > 0 && {
      kind: 'start-connect',
      text:
        'start the Kafka Connect workers once their offsets topic is open. ' +
        'Their sources continue from the positions in the backup, and send again what they still have',
      topics: outsideConnect,
    },
    idleGroups.length > 0 && {
      kind: 'start-consumers',
      text: 'start the consumers of the groups that had members at the backup, and in which kdr sees none now',
      groups: idleGroups,
    },
  ]).map((need) => ({ ...need, when: 'after-opening', command: null }))

/** Returns everything that the clients need, in the order in which the operator should do it. */
const listClientNeeds = (facts: ClientFacts): readonly FollowUp[] => [
  ...listNeedsBeforeOpening(facts),
  ...listNeedsAfterOpening(facts),
  ...(facts.refusal === null || facts.isBeforeLoad ? [] : [adviseOnDroppedRecords(facts.refusal)]),
]

/** Returns the groups that had members at the time of the backup, and have none now. */
const listIdleGroups = async (metadata: BackupMetadata, world: ReadWorld): Promise<readonly string[]> => {
  const activeAtBackup = listGroupsWithOffsets(metadata).filter(isGroupRunning)
  if (activeAtBackup.length === 0) return []
  const now = await surveyAccess(world, 'groups')
  return activeAtBackup.flatMap(({ group }) => (isKnownTrue(hasConsumers(now, group)) ? [] : [group]))
}

/** The points of a run at which it shows the list. Each list replaces the earlier one in the final summary. */
const MOMENTS = {
  'before-load': { id: 'list-client-needs', title: 'List what the clients need' },
  'after-load': { id: 'list-surviving-clients', title: 'List the clients that need a restart' },
  'at-end': { id: 'list-idle-groups', title: 'List the groups that have no members yet' },
} as const

/** Builds the task that shows the list of client needs at the given moment of the run. */
export const showClientNeeds = (
  moment: keyof typeof MOMENTS,
  progress: ProgressTracker,
  { fence }: LiveClients,
): Task => {
  const isBeforeLoad = moment === 'before-load'
  const readFacts = async (world: ReadWorld): Promise<ClientFacts> => {
    const metadata = await readChosenMetadata(progress.result, world)
    const { fenced, groups, connect, decidedAt } = progress.order.value()

    // Three kinds of topics are not ready:
    // - `planned` topics are not loaded yet.
    // - `unrestored` topics were written to by a client before their records were restored.
    // - `unconfirmed` topics wait until the operator confirms that the Connect workers are stopped.
    const { unrestored, unconfirmed, planned } = progress.next(world)
    const times = fence.readTimes()

    // Without a fence, clients were refused only until the ACLs were restored. That is just before the run decided the
    // order of the topics (`decidedAt`). With a fence, they were refused until the last topic was opened.
    const lastOpening =
      planned.length + unrestored.size + unconfirmed.length === 0 ? world.listOpened().at(-1) : undefined
    const until = (times?.fencedAt === null ? decidedAt : lastOpening?.at) ?? null
    const fencedTopics = new Set(fenced)

    // A resumed run lists the needs again, and some topics may be open by then.
    const openTopics = new Set(world.listOpened().flatMap(({ topics }) => topics))
    return {
      isBeforeLoad,
      outsideConnect: connect.outside,
      mustStopConnect: unconfirmed.length > 0,
      statefulGroups: listStatefulGroups(metadata),
      unfenced: planned.filter((topic) => !fencedTopics.has(topic) && !openTopics.has(topic)),
      schemasTopic: getBackupSchemasTopic(metadata),
      met: {
        topics: unique([...progress.listWritten(), ...(isBeforeLoad ? [] : fenced)]),
        groups: (fenced.length > 0 && !isBeforeLoad ? groups : progress.listEarlyGroups()).map(({ group }) => group),
      },
      refusal: times && { ...times, until },
      idleGroups: moment === 'at-end' ? await listIdleGroups(metadata, world) : [],
    }
  }
  return inspect<readonly FollowUp[]>({
    ...MOMENTS[moment],
    why: 'Clients keep positions, producer ids and state of the old cluster. The new cluster has those of the backup.',
    budget: { expected: seconds(1), deadline: minutes(10) },
    resolve: async (world) => ({ target: listClientNeeds(await readFacts(world)) }),
    // Show the list before the load only if some topics open early. Otherwise the final summary is soon enough.
    isRoutine: () => !isBeforeLoad || progress.order.value().first.length === 0,
    followUps: (needs) => needs,
    preview: (needs) => ({
      sentence: `${plural(needs.length, 'thing')} to do`,
      changes: needs.map((need) => formatFollowUp(need)),
    }),
    summary: (needs) => `${plural(needs.length, 'thing')} to do`,
  })
}
