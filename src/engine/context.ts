// Holds the state that the engine keeps while one process executes a run (`RunContext`): the journal, and what the run
// has decided, changed and verified so far. Each resume is a new process, which starts from the journalled state in
// `past`. This file also samples the health of the cluster for the report.
//
// The file uses these terms:
// - A task's key is its id, followed by the item if the task is inside a loop: `restart-broker[2]`.
// - A proof is a task that verifies that the recovery has worked.

import { createHash, type Hash } from 'node:crypto'
import { omitUndefined, pick } from '../collections.ts'
import { errorMessage, hasCode } from '../errors.ts'
import type { Message } from '../model/advice.ts'
import type { AccessAndGroups, ClusterContents } from '../model/contents.ts'
import type { Evidence } from '../model/evidence.ts'
import { type Known, known, unknown } from '../model/known.ts'
import { isNodeDown, type TargetIdentity } from '../model/node.ts'
import { isOwnStepKey } from '../model/own-steps.ts'
import { isUnderReplicated, type PartitionTable } from '../model/partitions.ts'
import { type ProbeResults, STANDARD_ASPECTS, type Survey, type SurveyAspect } from '../model/survey.ts'
import type { FollowUp, Opening, TaskFindings } from '../model/verdict.ts'
import type { Clock } from '../ports/clock.ts'
import { DEFAULT_STALL_TIMEOUT_MS } from '../ports/retry.ts'
import type { AcquiredLock, RunFolder } from '../ports/run-store.ts'
import type { ReadWorld, WriteWorld } from '../ports/world.ts'
import { type Instant, type Millis, seconds } from '../units.ts'
import { BUILD_VERSION } from '../version.ts'
import { AcceptedLosses } from './accepted-loss.ts'
import { AnswerLog } from './answer-log.ts'
import { ExitCounter } from './awaited-nodes.ts'
import { listCutOffSets } from './cut-off-sets.ts'
import { type DownNodes, listDownNodes } from './down-nodes.ts'
import type { AskedGate, JournalEntry, RunStarted, TransientEntry } from './events.ts'
import { type IncidentRun, LossLedger, openIncidentLog, toRehearsalIncidentLog } from './incident.ts'
import type { ChangePlan, PlannedChange, RehearsalDeps, RunDeps } from './interaction.ts'
import { type Journal, readJournal } from './journal.ts'
import { encodeJournalValue } from './journal-values.ts'
import { toOutlineField } from './outline.ts'
import { buildPreview } from './preview.ts'
import { redactManifest } from './redact-manifest.ts'
import type { RunState } from './run-state.ts'
import { SharedSurvey } from './shared-survey.ts'
import type { FailedReads } from './task/fields.ts'
import { type ForEachPart, isWriteTask, type RunbookPart, type Task, type TaskPreview, toRpoTargets } from './task.ts'

type ClusterSample = Omit<Extract<JournalEntry, { readonly type: 'cluster.sampled' }>, 'type'>

/**
 * The shortest time between two samples in the journal: one second, or this share of the run so far if that is longer.
 * A run of a whole day then has at most about 450 samples.
 */
const SAMPLE_INTERVAL = { minMs: seconds(1), share: 0.02 } as const

const countUnhealthyPartitions = (partitions: Known<PartitionTable>): Omit<ClusterSample, 'consumerLag'> => {
  // Brokers that have just started, or that hide their topics, answer with an empty table.
  if (!partitions.known || partitions.value.size === 0)
    return { partitions: null, underReplicated: null, leaderless: null }

  let underReplicated = 0
  let leaderless = 0
  for (const row of partitions.value.rows()) {
    if (row.leader < 0) leaderless += 1
    if (isUnderReplicated(row)) underReplicated += 1
  }
  return { partitions: partitions.value.size, underReplicated, leaderless }
}

/** Counts the records between the committed offsets and the log end offsets. Returns null unless both were read. */
const sumConsumerLag = (access: Known<AccessAndGroups>, contents: Known<ClusterContents>): number | null => {
  if (!access.known || !access.value.groups.known || !contents.known) return null

  let lag: bigint | null = null
  for (const { offsets } of access.value.groups.value.values()) {
    for (const [{ topic, partition }, { offset }] of offsets) {
      const extent = contents.value.topics.get(topic)?.partitions[partition]
      if (extent === undefined) continue
      if (!extent.known) return null
      lag = (lag ?? 0n) + (extent.value.end > offset ? extent.value.end - offset : 0n)
    }
  }
  return lag === null ? null : Number(lag)
}

/**
 * Tells whether the platform reports every broker as down. Brokers that kdr merely cannot reach do not count. Neither
 * does an empty list of brokers, because the platform may have hidden them.
 */
const isEveryBrokerDown = (members: Survey['members']): boolean => {
  const brokers = members.known ? members.value.filter(({ roles }) => roles.includes('broker')) : []
  return brokers.length > 0 && brokers.every(isNodeDown)
}

export type ClusterSampler = ReturnType<typeof createSampler>

/**
 * Creates a sampler that journals the numbers of under-replicated and leaderless partitions, and the consumer lag,
 * whenever a survey of the run shows that they have changed. It sends no requests of its own. The report draws these
 * numbers over the time of the run.
 */
export const createSampler = (clock: Clock, startedAt: Millis, record: (entry: JournalEntry) => void) => {
  let previous: Pick<Survey, 'partitions' | 'rights' | 'contents' | 'members'> | null = null
  let sample: ClusterSample = { partitions: null, underReplicated: null, leaderless: null, consumerLag: null }
  // This initial value lacks `outage`, so the first survey is always journalled, even if it shows no numbers.
  let recorded = JSON.stringify(sample)
  let nextRecordAt = Number.NEGATIVE_INFINITY
  let hasSeenNodes = false
  let downNodes: DownNodes = {}
  const flush = (): void => {
    const text = JSON.stringify(sample)
    if (text === recorded && downNodes.down === undefined) return
    recorded = text
    try {
      record({ type: 'cluster.sampled', ...sample, ...downNodes })
      downNodes = {}
    } catch {
      // A journal that cannot be written, or a lost lock, ends the run at its next task, which reports it.
    }
  }
  return {
    // In a survey, `rights` has the consumer groups with their offsets, and `members` has the nodes.
    take: ({ partitions, rights, contents, members, brokers, takenAt }: Survey, clusterId = sample.clusterId): void => {
      const isNewId = clusterId !== sample.clusterId
      // If a survey has not read a part again, it reuses the previous survey's object. The count is then unchanged.
      const counted = previous?.partitions === partitions ? sample : countUnhealthyPartitions(partitions)
      const consumerLag =
        previous?.rights === rights && previous.contents === contents
          ? sample.consumerLag
          : sumConsumerLag(rights, contents)

      // If the survey has not read the nodes again, an outage lasts until a broker reports its partitions.
      const hasAnswered = counted !== sample && counted.partitions !== null
      const outage = previous?.members === members ? sample.outage === true && !hasAnswered : isEveryBrokerDown(members)
      sample = { ...counted, consumerLag, outage, ...omitUndefined({ clusterId }) }
      previous = { partitions, rights, contents, members }
      // Only the first sight of the nodes shows the failure. Later, kdr may have stopped a node itself.
      if (!hasSeenNodes) downNodes = listDownNodes({ members, brokers, takenAt })
      hasSeenNodes ||= members.known

      const sampledAt = clock.now()
      if (sampledAt < nextRecordAt && !isNewId) return
      const recordedBefore = recorded
      flush()
      if (recorded !== recordedBefore)
        nextRecordAt = sampledAt + Math.max(SAMPLE_INTERVAL.minMs, (sampledAt - startedAt) * SAMPLE_INTERVAL.share)
    },
    /** Journals the latest numbers if the minimum interval has kept them back. Call it once, at the end of the run. */
    flush,
  }
}

type RunStartDetails = Pick<
  RunStarted,
  | 'run'
  | 'options'
  | 'mode'
  | 'pastRunsSeconds'
  | 'fence'
  | 'planDigest'
  | 'config'
  | 'clusterFlags'
  | 'command'
  | 'ownSteps'
  | 'sharedIn'
  | 'earlierRuns'
>

/** Builds the first entry of a run's journal. */
export const buildRunStarted = (
  { scenario, actor }: RehearsalDeps<never>,
  target: TargetIdentity,
  { run, options, mode, ...rest }: RunStartDetails,
): RunStarted => ({
  type: 'run.started',
  schema: 'kdr/events/1',
  kdrVersion: BUILD_VERSION,
  run,
  scenario: scenario.id,
  title: scenario.title,
  ...pick(target, ['cluster', 'platform', 'identity']),
  ...omitUndefined({ location: target.location, pairLocations: target.pairLocations }),
  options,
  mode,
  actor,
  rtoTargetSeconds: scenario.objectives.rto / 1000,
  ...toRpoTargets(scenario.objectives),
  ...rest,
  ...toOutlineField(scenario.outline),
})

/** Builds the event that shows the preview of a task that only reads. */
export const buildReadPreview = (
  deps: RehearsalDeps<never>,
  step: Task,
  key: string,
  target: unknown,
  projected: boolean,
  now: Survey | null,
): TransientEntry => ({
  type: 'step.preview',
  step: step.id,
  key,
  preview: buildPreview(deps, step, target, now),
  effect: 'read',
  projected,
  ...(step.isRoutine?.(target) === true && { routine: true }),
})

/** The last survey of a run, and in `finding` the results of its probes, such as the test with real records. */
export interface SurveyMemory {
  finding: ProbeResults
  last: Survey | null
}

/**
 * Creates the read-only world in which tasks find their targets. Each survey that it takes is stored in `memory`, and
 * includes the results of earlier probes. A survey of only some aspects takes the others from the last survey.
 */
export const createReadWorld = (
  deps: RehearsalDeps<never>,
  memory: SurveyMemory,
  ofRun: Pick<ReadWorld, 'saveEvidence' | 'saveFile' | 'hasSettled' | 'listOpened'>,
): ReadWorld => ({
  ...pick(deps.ports, ['clock', 'platform', 'kafka', 'backup', 'coordination', 'registry', 'files']),
  diagnose: deps.diagnose,
  incident: toRehearsalIncidentLog(deps.incident),
  history: deps.history,
  folder: '.',
  rto: deps.scenario.objectives.rto,
  stallTimeout: DEFAULT_STALL_TIMEOUT_MS,
  selection: deps.selection,
  forced: deps.force,
  interruptSignal: deps.interrupt.signal,
  survey: async (aspects?: readonly SurveyAspect[]) => {
    const toRead = aspects ?? [...STANDARD_ASPECTS, ...(deps.scenario.aspects ?? [])]
    const base = aspects === undefined ? null : memory.last
    const { rebuildQuery, topics, amendSurvey } = deps.scenario
    const survey = await deps.observe(
      toRead,
      base,
      deps.interrupt.signal,
      rebuildQuery?.(deps.options),
      topics?.(deps.options),
    )
    memory.last = { ...(amendSurvey?.(survey, deps.options) ?? survey), ...memory.finding }
    return memory.last
  },
  reportProgress: () => {},
  ...ofRun,
})

async function* hashChunks(source: AsyncIterable<Uint8Array>, hash: Hash): AsyncGenerator<Uint8Array> {
  for await (const chunk of source) {
    hash.update(chunk)
    yield chunk
  }
}

/** Restores the length of the lost period from the seconds that an earlier process journalled. */
const restoreLossWindow = (lossSeconds: RunState['lossSeconds']): Known<Millis> | null => {
  if (lossSeconds === undefined) return null
  return lossSeconds === null
    ? unknown('it was not known before the resume', 'journal')
    : known(lossSeconds * 1000, 'journal')
}

/** Lists in order the tasks that are known in advance. Tasks that repeat for each item of a `forEach` are omitted. */
const listFixedTasks = (parts: readonly RunbookPart[]): readonly Task[] =>
  parts.flatMap((part) => {
    if (part.kind === 'step') return [part]
    if (part.kind === 'phase') return listFixedTasks(part.parts)
    return part.kind === 'choose' ? part.branches.flatMap((branch) => listFixedTasks(branch.parts)) : []
  })

/**
 * Lists the keys of the changing tasks that a resume must neither check nor repeat. Such a task is called closed. A
 * task declares with its field `closes` that clients may write once it is done, so repeating it could destroy their
 * records.
 *
 * A task that was skipped, declined or left unfinished is never closed. Neither is a task that did not exist in the
 * version of kdr that began the run.
 */
const listClosedTasks = (steps: readonly Task[], past: RunState, keySuffix = ''): readonly string[] => {
  const passed = steps
    .map((step) => ({ ...step, id: `${step.id}${keySuffix}` }))
    .filter(({ id }) => past.passed.has(id))
  const lastClosingAll = passed.findLastIndex(({ closes }) => closes === 'earlier-steps')
  const closed = passed
    .filter(({ closes }, at) => at <= lastClosingAll || closes === 'itself')
    .filter((step) => isWriteTask(step) && step.optional !== true && step.recheckOnResume !== 'even-if-closed')
    .filter(({ id }) => !past.skipped.has(id) && past.steps.get(id)?.status !== 'intent')
  return closed.map(({ id }) => id)
}

/** The mutable state of a run within one process. All parts of the engine share it. */
export class RunContext {
  readonly deps: RunDeps<never>
  readonly journal: Journal
  readonly lock: AcquiredLock
  readonly answers: AnswerLog
  readonly sharedSurvey: SharedSurvey
  readonly past: RunState
  /** The ids of the runbook's tasks in order, without the tasks inside loops and the team's own steps. */
  readonly order: readonly string[]
  /**
   * The id of the task that ends the recovery time: the last task that proves the recovery. A restore also proves
   * its data earlier, before the applications start. If this is null, the first proof ends that time.
   */
  readonly lastProof: string | null
  readonly world: WriteWorld
  readonly surveyMemory: SurveyMemory = { finding: {}, last: null }
  /** The targets of the tasks that have begun but not finished, in this or an earlier process, by task key. */
  readonly open = new Map<string, unknown>()
  /** The keys of the tasks that this process has finished, skipped, or found nothing to do for. */
  readonly passed = new Set<string>()
  /** The keys of the tasks that their loop has moved to a later place. */
  readonly postponed = new Set<string>()
  /** Gets the progress of every attempt at the current task. */
  onTaskProgress: ReadWorld['reportProgress'] = () => {}
  /** The passed tasks that have `failedReads`. Tasks that share their reads have one entry. */
  readonly passedReaders = new Map<FailedReads, { readonly step: Task; readonly key: string }>()
  /**
   * The keys of the changing tasks that a resume neither checks nor repeats, because clients may have written since.
   */
  readonly closed: Set<string>
  /** The topics and groups that a restore has opened to clients, including those from before a resume. */
  readonly opened: Opening[]
  /** The findings of every finished task, by task key. */
  readonly findings: Map<string, TaskFindings>
  /** What the tasks without a target leave to a person, by task key. A resume asks these tasks again. */
  readonly undoneWork = new Map<string, readonly FollowUp[]>()
  /** Why the nodes that this run has started are not back, by the name of the node. */
  readonly failedStarts = new Map<string, string>()
  readonly exits = new ExitCounter()
  /** The values of the decisions so far, by task key. */
  readonly decided = new Map<string, unknown>()
  /** The aspects that tasks have explicitly requested in their surveys while they resolved their targets. */
  readonly askedAspects = new Set<SurveyAspect>()
  /** The branches that this process has taken, by the id of their choice. */
  readonly chosen = new Map<string, string>()
  /**
   * Lists the remaining changes of the run, to be shown with a question. Returns undefined if no such list is needed.
   * runner.ts sets this function.
   */
  planFrom: (current: PlannedChange) => Promise<ChangePlan | undefined> = async () => undefined
  /** Decisions of an earlier process that later tasks read, by task key. */
  readonly restoredDecisions = new Map<string, Task>()
  /** The keys of the journalled decisions that this version of kdr cannot read, and therefore takes again. */
  readonly stale = new Set<string>()
  /**
   * The keys of the decisions that the current task has read, and that were taken only after a change to the cluster.
   * They do not show the state before the run, so a loss cannot be measured against them.
   */
  readonly lateDecisionsRead = new Set<string>()
  /** The reason why the loss of this run can no longer be measured, or null if it can. */
  unprovenReason: string | null = null
  /** The failure of the current task, or null if it has not failed or is being tried again. */
  failure: {
    readonly key: string
    readonly kind: string
    readonly isSecondFailure: boolean
    readonly repair: Message | null
    readonly forceOffer: string | null
  } | null = null
  /** The questions that this process has asked before changes. */
  readonly gates: AskedGate[] = []
  readonly samples: ClusterSampler
  /** Skipped tasks that have not run since, with the reason, by key. */
  readonly skipped: Map<string, string>
  /**
   * The tasks that would undo a temporary change if the run ended now, by their ids. An entry is added when the change
   * is made. It is removed when the run reaches the undoing task in its normal order, or when the operator declines
   * that task.
   */
  readonly undoSteps = new Map<string, Task>()
  /** True if the operator has declined to start a node. An undo must then not run, as it could start that node. */
  hasDeclinedStart = false
  /** Optional tasks that the operator declined. */
  readonly declinedSteps: TaskPreview[] = []
  /** True if the run may have changed the cluster, in this or an earlier process. */
  changed: boolean
  /** Like `changed`, but false while the operator has only accepted a loss. */
  hasChangedCluster: boolean
  /** True if this process has begun a task that writes, even one that writes only to kdr's own objects. */
  hasActed = false
  /** The time of the latest proof of the recovery. */
  recoveredAt: number | null = null
  /** The evidence that the latest proof has examined, or null if it examined nothing. */
  examined: Evidence | null = null
  /**
   * The times at which an earlier process proved the recovery, by task id. A repeated proof keeps that time, so that a
   * run which is resumed a day later does not count as a day late.
   */
  readonly proved: Map<string, Instant>
  /** True once the last proof is done. The recovery time is measured up to that moment. */
  clockStopped: boolean
  /** The state of the watch that follows the last proof, or null until it begins. */
  finalWatch: 'unfinished' | 'passed' | null = null
  /**
   * Continues to measure the recovery time after the proofs were discarded. `watchRto` in runner.ts sets this function.
   */
  startClock: () => void = () => {}
  /** The lost records that this run, and earlier runs for the same failure, have found. */
  readonly losses: LossLedger
  /**
   * The length of the period whose records are lost, from the last task that reported one. It is null if no task has.
   */
  lostWindow: Known<Millis> | null
  readonly acceptedLosses: AcceptedLosses
  /**
   * The follow-up work that the accepted losses cause. It is printed only if the run ends early, because a complete run
   * checks the consumer groups again.
   */
  readonly lossFollowUps: FollowUp[] = []

  constructor(
    deps: RunDeps<never>,
    folder: RunFolder,
    journal: Journal,
    lock: AcquiredLock,
    past: RunState,
    parts: readonly RunbookPart[],
    earlier: readonly IncidentRun[] = [],
  ) {
    this.deps = { ...deps, history: { runs: deps.incidentSources?.runs ?? deps.store, own: folder.id } }
    this.journal = journal
    this.lock = lock
    this.answers = new AnswerLog(deps.ports.clock)
    this.sharedSurvey = new SharedSurvey(deps.ports.clock)
    this.past = past

    const steps = listFixedTasks(parts)
    this.order = steps.map(({ id }) => id)
    this.lastProof = steps.findLast(({ proves }) => proves === 'recovery')?.id ?? null
    this.closed = new Set(listClosedTasks(steps, past))
    this.opened = [...past.opened]
    this.findings = new Map(past.findings)
    this.changed = past.changed
    this.hasChangedCluster = past.hasChangedCluster
    this.proved = new Map(past.proved)
    this.clockStopped = this.lastProof !== null && this.proved.has(this.lastProof)
    this.skipped = new Map([...past.skipped].filter(([key]) => !isOwnStepKey(key)))
    this.acceptedLosses = new AcceptedLosses(past.lossAccepted)

    const thisRun = { run: past.run, lines: readJournal(folder).lines }
    this.losses = new LossLedger([...earlier, thisRun], thisRun.run)
    this.lostWindow = restoreLossWindow(past.lossSeconds)
    for (const [key, step] of past.steps) if (step.status === 'intent') this.open.set(key, step.target)

    const recordEvidence = (file: string, sha256: string): string => {
      this.journal.record({ type: 'evidence.kept', file, sha256 })
      return file
    }
    const saveEvidence: ReadWorld['saveEvidence'] = (name, content, kind) => {
      const isLog = /\.(log|txt)$/.test(name)
      const text = typeof content === 'string' ? content : content()
      const clean = kind === 'manifest' ? redactManifest(text, deps.redact) : deps.redact(text, { isLog })
      try {
        return recordEvidence(folder.evidence(name, clean), createHash('sha256').update(clean).digest('hex'))
      } catch (error) {
        // Evidence explains what happened. The recovery can continue without it, but a resume may need a manifest.
        if (kind === 'manifest' || !hasCode(error, 'no-room')) throw error
        journal.note(`${name} could not be saved: ${errorMessage(error)}`)
        return `${name} (no room for it)`
      }
    }
    const saveFile = async (name: string, source: AsyncIterable<Uint8Array>): Promise<string> => {
      const hash = createHash('sha256')
      const file = await folder.keep(name, hashChunks(source, hash))
      return recordEvidence(file, hash.digest('hex'))
    }

    this.samples = createSampler(deps.ports.clock, past.startedAt, (entry) => journal.record(entry))
    const readOnlyWorld = createReadWorld(this.deps, this.surveyMemory, {
      saveEvidence,
      saveFile,
      listOpened: () => this.opened,
      hasSettled: (key) => this.findings.has(key),
    })
    this.world = {
      ...readOnlyWorld,
      folder: folder.path,
      isUnderWay: (key) => this.open.has(key),
      findRunToResume: () => (this.changed ? folder.id : null),
      listCutOffSets: () => listCutOffSets(thisRun.lines),
      incident: openIncidentLog(journal, this.losses, thisRun, earlier, () => readJournal(folder).lines),
      survey: async (aspects) => {
        const now = await readOnlyWorld.survey(aspects)
        this.samples.take(now, this.#findLastingClusterId(now))
        this.sharedSurvey.note(now, aspects)
        this.answers.noteSurvey(now)
        return now
      },
      run: folder.id,
      ...this.answers.watch(pick(deps.ports, ['platform', 'kafka', 'backup', 'coordination', 'registry']), 'read'),
      stallTimeout: deps.stallTimeout ?? DEFAULT_STALL_TIMEOUT_MS,
      change: deps.write,
      schemaIdStores: deps.schemaIdStores,
      journalSchemaIds: ({ highestId, contexts }) =>
        journal.record({ type: 'schema-ids.reserved', highestId, contexts }),
      journalConfirmedChange: (task, target) =>
        journal.record({ type: 'change.confirmed', task, target: encodeJournalValue(target, deps.selection) }),
    }
  }

  /** Returns the cluster id of the survey, unless it is unknown or the run may still replace it. */
  #findLastingClusterId({ clusterId }: Survey): string | undefined {
    const { replacesClusterIdUntil: step } = this.deps.scenario
    const isLasting = step === undefined || this.passed.has(step)
    return isLasting && clusterId.known ? clusterId.value : undefined
  }

  /**
   * Discards the proofs of an earlier process, so the recovery time runs on. Called when a task fails or must change
   * the cluster before kdr could repeat those proofs.
   */
  invalidateProofs(): void {
    if (this.proved.size === 0) return
    this.proved.clear()
    this.clockStopped = false
    this.startClock()
  }

  /** At a resume, adds the closed tasks inside each item of a loop to `closed`. Returns the items unchanged. */
  closeStepsOfItems(items: ReturnType<ForEachPart['items']>, keySuffix: string): ReturnType<ForEachPart['items']> {
    for (const { key, parts } of this.past.isResumed ? items : [])
      for (const closed of listClosedTasks(listFixedTasks(parts), this.past, `${keySuffix}[${key}]`))
        this.closed.add(closed)
    return items
  }

  get cluster(): string {
    return this.past.cluster
  }
}
