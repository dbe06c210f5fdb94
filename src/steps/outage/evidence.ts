// Tasks that run before kdr changes anything in a broker recovery. They save evidence in the run's folder, classify the
// broker's failure, and take a snapshot of an outage. The evidence is the state of the cluster, and the logs of the
// node's current and previous process. A restart overwrites those logs, and the postmortem needs them.

import { compact, isPlainObject, pick } from '../../collections.ts'
import { type Decision, decide, type InspectSpec, inspect, type Task } from '../../engine/task.ts'
import { errorMessage } from '../../errors.ts'
import { classifyFailure } from '../../judgement/brokers/classify-failure.ts'
import { adviseFormatInPlace, nameFailureKind } from '../../judgement/brokers/failure-rules.ts'
import { adviseLateRollback, describeFailingStarts, findBadRollout } from '../../judgement/brokers/rollouts.ts'
import { findConnectionFailure, findMissedFact, isHungWhileRegistered } from '../../judgement/brokers/status.ts'
import { listLimitsToRaise } from '../../judgement/starts/cures.ts'
import { listBrokersOnNodes } from '../../judgement/survey-views.ts'
import { advise, joinAdvice, type Message, spellCommands, uniqueMessages } from '../../model/advice.ts'
import { explainUnread, hasFacts, type SurveyWith } from '../../model/facts.ts'
import { isKnownFalse, isUnknownBecause, mapKnown, valueForDisplay, valueOrSafeChoice } from '../../model/known.ts'
import { adviseToolPause, type ManagingTool } from '../../model/node.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { LogEndOffsets, Survey } from '../../model/survey.ts'
import { mapConcurrently, raceAbort } from '../../ports/async.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { plural, seconds } from '../../units.ts'
import type { BrokerOutage } from './dead-brokers.ts'
import type { FailedBrokerInputs } from './failed-broker.ts'
import { surveyAfterSilence } from './relapse.ts'

export interface SavedEvidence {
  readonly files: readonly string[]
  /** The logs that were not saved, each with the reason. */
  readonly missing: readonly string[]
  /** The entries of `missing` that kdr could not read. The others are empty logs. */
  readonly unreadable: readonly string[]
  /** What keeps the failure from happening again. After the restart, no log shows it any more. */
  readonly limitsToRaise: readonly string[]
}

const EVIDENCE_LOG_LINES = 5000
/** The most partitions that the saved survey lists one by one. Its counts cover all partitions. */
const MAX_SAVED_ROWS = 2000

interface EvidenceTaskSpec extends Pick<InspectSpec<SavedEvidence>, 'id' | 'why' | 'budget'> {
  readonly sentence: string
  readonly listNodes: () => readonly string[]
  /** Saves the evidence. By default, that is the survey and the logs of the listed nodes. */
  readonly save?: (world: ReadWorld) => Promise<SavedEvidence>
  /** The first word of the task's summary. */
  readonly verb?: 'saved' | 'kept'
}

/**
 * Builds a task that saves evidence. The journal keeps its result, so a resume does not overwrite the first evidence.
 */
export const buildEvidenceTask = ({
  sentence,
  listNodes,
  save,
  verb = 'saved',
  ...spec
}: EvidenceTaskSpec): Decision<SavedEvidence> =>
  decide<SavedEvidence>({
    ...spec,
    title: 'Capture evidence',
    resolve: async (world) => ({ target: await (save?.(world) ?? saveNodeEvidence(world, listNodes())) }),
    preview: (_, commands) => ({ sentence, commands: listNodes().map((node) => commands.logs(node)) }),
    migrate: (journalled) => ({ limitsToRaise: [], ...journalled }),
    followUps: ({ limitsToRaise }) => limitsToRaise.map((text) => ({ text, command: null })),
    isRoutine: ({ unreadable }) => unreadable.length === 0,
    summary: ({ files, missing }) =>
      `${verb} ${files.join(', ')}${missing.length > 0 ? `; not available: ${missing.join(', ')}` : ''}`,
  })

/** Builds the task that saves the cluster's state and the logs of the failed broker. */
export const captureBrokerEvidence = ({ from: failedBroker }: FailedBrokerInputs): Decision<SavedEvidence> =>
  buildEvidenceTask({
    id: 'capture-evidence',
    why: 'A restart overwrites the logs that explain the failure. kdr saves them, and the state of the cluster.',
    budget: { expected: seconds(5) },
    sentence: 'save logs and metadata in the folder of the run',
    listNodes: () => [failedBroker.value().member],
    verb: 'kept',
  })

/**
 * A replacer for `JSON.stringify`. Some fields of nodes and their owners were renamed in the code; this writes them
 * under their old names, so that the format of the evidence files stays the same.
 */
const toStoredValue = (_: string, value: unknown): unknown => {
  if (typeof value === 'bigint') return `${value}`
  if (!isPlainObject(value) || !('restartPolicy' in value || 'reconciles' in value)) return value
  const { machine: node, restartPolicy: revives, reconciles: minds, ...rest } = value
  return { node, revives, minds, ...rest }
}

const toJsonText = (evidence: unknown): string => `${JSON.stringify(evidence, toStoredValue, 1)}\n`

/** Saves the survey, and the current and previous log of each of these nodes. */
export const saveNodeEvidence = async (world: ReadWorld, nodes: readonly string[]): Promise<SavedEvidence> => {
  const files: string[] = []
  const missing: string[] = []
  const unreadable: string[] = []
  const requests = nodes.flatMap((member) =>
    [false, true].map((previous) => ({ member, previous, tail: EVIDENCE_LOG_LINES })),
  )
  for (const { name, lines, why } of await readNodeLogs(world, requests)) {
    if (why === null && lines.length > 0) {
      files.push(world.saveEvidence(name, `${lines.join('\n')}\n`))
      continue
    }
    const entry = `${name} (${why ?? 'empty'})`
    missing.push(entry)
    if (why !== null) unreadable.push(entry)
  }

  const now = await world.survey()
  files.push(world.saveEvidence('survey.json', toJsonText(spellCommands(toJsonSurvey(now), world.selection))))
  return { files, missing, unreadable, limitsToRaise: listLimitsToRaise(now, listBrokersOnNodes(now, nodes)) }
}

interface NodeLogRequest {
  readonly member: string
  readonly previous: boolean
  readonly tail: number
}

/** Reads the logs within one common time limit, because a dead disk or machine may never answer. */
const readNodeLogs = ({ clock, platform }: ReadWorld, requests: readonly NodeLogRequest[]) => {
  const timeout = clock.deadline(seconds(30))
  return mapConcurrently(requests, 16, async ({ member, ...options }) => {
    const name = `${member}${options.previous ? '.previous' : ''}.log`
    try {
      return { name, lines: await raceAbort(platform.logs(member, options, timeout), timeout), why: null }
    } catch (error) {
      return { name, lines: [], why: errorMessage(error) }
    }
  })
}

/** Converts a survey for JSON, with counts and a limited list of rows in place of the partition table. */
const toJsonSurvey = (survey: Survey): unknown => {
  const { partitions, ...rest } = survey
  if (!partitions.known) return { ...rest, partitions }
  const rows = Array.from(partitions.value.rows())
  const outOfSync = rows.filter(({ leader, isr, replicas }) => leader < 0 || isr.length < replicas.length)
  const kept = (outOfSync.length > 0 ? outOfSync : rows).slice(0, MAX_SAVED_ROWS)
  const listed = kept.map((row) => ({ name: formatPartition(row), ...row }))

  return {
    ...rest,
    partitions: {
      by: partitions.by,
      topics: partitions.value.topics.length,
      count: rows.length,
      notInSync: outOfSync.length,
      rows: listed,
    },
  }
}

/** Builds the task that stops the run if a restart cannot help or would do harm, and says what to do instead. */
export const classifyBrokerFailure = ({ from: failedBroker, mayStopSilent = false }: FailedBrokerInputs): Task =>
  inspect<{ readonly kind: string; readonly because: Message }>({
    id: 'classify-failure',
    title: 'Classify the failure',
    brief: ({ kind, because }) => (kind === 'killed' ? because : advise`${nameFailureKind(kind)}: ${because}`),
    why: 'A restart does not repair a full disk, a wrong identity or a lost machine. It makes log recovery longer.',
    aspects: ['signals'],
    budget: { expected: seconds(3) },
    resolve: async (world) => {
      const { broker, member } = failedBroker.value()
      const now = await surveyAfterSilence(world, broker)
      if (isUnknownBecause(now.members, 'timeout')) return explainUnread(now, 'members')
      // `restart` says whether a restart helps, and `instead` is the advice on what else to do.
      const { kind, restart, because, instead } = classifyFailure(now, broker, { mayStopSilent })
      if (kind === 'no-identity' && restart === 'no')
        return { blocked: because, hint: adviseFormatInPlace(now, (id) => world.platform.commands.format(member, id)) }
      if (restart === 'no')
        return { blocked: `${nameFailureKind(kind)}: ${because}`, ...(instead === null ? {} : { hint: instead }) }
      // A restart will bring the broker back. If there is advice on how to prevent the failure, show it too.
      return { target: { kind, because: instead === null ? because : advise`${because}; ${instead}` } }
    },
    preview: ({ kind }, commands) => ({
      sentence: `the failure looks like: ${nameFailureKind(kind)}`,
      commands: [commands.logs(failedBroker.value().member)],
    }),
    summary: ({ kind, because }) => advise`${nameFailureKind(kind)}: ${because}`,
  })

// In an outage of several brokers, kdr also takes a snapshot: leaders, last known ISRs, log end offsets, disks, and the
// tools that manage the nodes. Losses are measured against this snapshot.

export interface OutageSnapshot {
  readonly files: readonly string[]
  /** Log end offsets by partition name, only for partitions that answered. */
  readonly ends: Readonly<Record<string, LogEndOffsets>>
  /** Warnings for the operator, before anything is scaled or started. */
  readonly warnings: readonly Message[]
  readonly limitsToRaise: readonly string[]
}

const SNAPSHOT_LOG_LINES = 2000

const collectLogEnds = ({ logs }: Survey): OutageSnapshot['ends'] =>
  Object.fromEntries(
    // A partition without a recorded end has no upper limit for its loss.
    [...valueOrSafeChoice(logs, [])].filter(
      ([, { highWatermark, local }]) => highWatermark !== null || local.length > 0,
    ),
  )

const describeNodeOwner = (tool: ManagingTool): string =>
  `${tool.name} manages these nodes${tool.pause === null ? '' : `; to ${adviseToolPause(tool)}`}`

/** Returns warnings about the settings and tools that would delete data or undo the recovery. */
const listRecoveryWarnings = (now: SurveyWith<'members'>): readonly Message[] => {
  const warnings = now.members.value.flatMap(({ workload, owner, operator }) =>
    compact([
      workload.known &&
        workload.value?.deletesClaims.whenScaled === true &&
        `${workload.value.kind} ${workload.value.name} deletes volume claims when it is scaled down: ` +
          'set persistentVolumeClaimRetentionPolicy.whenScaled to Retain',
      operator === undefined && owner.known && owner.value !== null && describeNodeOwner(owner.value),
    ]),
  )
  const rollback = findBadRollout(now)?.instead ?? adviseLateRollback(now)
  return uniqueMessages(compact([...describeFailingStarts(now), rollback, ...warnings]))
}

const serializeSnapshot = (now: Survey, ends: OutageSnapshot['ends'], selection: ReadWorld['selection']): string => {
  const rows = Array.from(valueForDisplay(now.partitions, null)?.rows() ?? [], (row) => ({
    name: formatPartition(row),
    ...row,
  }))
  const { members, brokers, coordination } = spellCommands(pick(now, ['members', 'brokers', 'coordination']), selection)
  const reassigning = mapKnown(now.reassigning, (all) => all.map(formatPartition))
  return toJsonText({
    takenAt: now.takenAt,
    partitionsBy: now.partitions.by,
    ...(!now.partitions.known && { partitionsUnread: now.partitions.why }),
    partitions: rows,
    ends,
    members,
    brokers,
    coordination,
    reassigning,
  })
}

/**
 * Whether a broker stays registered without answering, as one without file descriptors does. The read of the log end
 * offsets then times out until the run has restarted that broker.
 */
const hasSilentBroker = (now: Survey): boolean =>
  hasFacts(now, 'brokers') &&
  now.brokers.value.some(
    ({ id, registered }) =>
      isHungWhileRegistered(now, id) || (!isKnownFalse(registered) && findConnectionFailure(now, id) !== null),
  )

const captureSnapshot = async (
  world: ReadWorld,
  now: SurveyWith<'members'>,
  outage: BrokerOutage,
): Promise<OutageSnapshot> => {
  const ends = collectLogEnds(now)
  const files = [world.saveEvidence('snapshot.json', serializeSnapshot(now, ends, world.selection))]
  const requests = outage.dead.map(({ member }) => ({ member, previous: false, tail: SNAPSHOT_LOG_LINES }))
  for (const { name, lines, why } of await readNodeLogs(world, requests)) {
    if (why !== null) files.push(`${name} (not available: ${why})`)
    else if (lines.length > 0) files.push(world.saveEvidence(name, `${lines.join('\n')}\n`))
  }
  const dead = outage.dead.map(({ broker }) => broker)
  return { files, ends, warnings: listRecoveryWarnings(now), limitsToRaise: listLimitsToRaise(now, dead) }
}

/** Builds the task that saves the snapshot of an outage, and warns of settings that endanger the recovery. */
export const takeOutageSnapshot = (outage: Decision<BrokerOutage>): Decision<OutageSnapshot> =>
  decide<OutageSnapshot>({
    id: 'take-snapshot',
    title: 'Record current leaders, ISRs, log end offsets and disks',
    why: 'kdr measures losses against this record. A start overwrites logs, and an election overwrites ISRs.',
    budget: { expected: seconds(10) },
    resolve: async (world) => {
      const now = await world.survey(['members', 'brokers', 'coordination', 'partitions', 'logs'])
      if (!hasFacts(now, 'members')) return explainUnread(now, 'members')
      const missed = findMissedFact(now, 'partitions') ?? (hasSilentBroker(now) ? null : findMissedFact(now, 'logs'))
      return missed ?? { target: await captureSnapshot(world, now, outage.value()) }
    },
    preview: (_, commands) => ({
      sentence: 'save the state of the cluster in the folder of the run',
      commands: [commands.kafka('kafka-topics', ['--describe']), commands.kafka('kafka-get-offsets', ['--time', '-1'])],
    }),
    migrate: (journalled) => ({ limitsToRaise: [], ...journalled }),
    followUps: ({ limitsToRaise }) => limitsToRaise.map((text) => ({ text, command: null })),
    isRoutine: ({ warnings }) => warnings.length === 0,
    summary: ({ files, ends, warnings }) =>
      joinAdvice(
        [`saved ${files.join(', ')}; log end offsets of ${plural(Object.keys(ends).length, 'partition')}`, ...warnings],
        '; ',
      ),
  })
