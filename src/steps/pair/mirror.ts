// The tasks of a failover or failback that stop, seed and start the mirror.
//
// The clients move from the source cluster to the target cluster. The `incoming` mirror copies in that direction, and
// the `outgoing` mirror copies back. The parameter `which` selects one of the two.
//
// How kdr controls a mirror depends on where it runs:
// - On Kafka Connect, kdr uses the REST API.
// - A dedicated MirrorMaker is stopped like any other service of the platform. kdr also pauses its connectors in its
//   config topic, so that it copies nothing even if a reboot or another MirrorMaker starts it.
// - With a `manual` mirror, kdr asks the operator.
//
// In the code, `now` is a survey of the target cluster, and `getPair(now).source` is that of the source.
// `getPairRecord(now)` is the state of the move, which kdr stores on both clusters.
import { compact } from '../../collections.ts'
import { act, type Guard, perform, type Task, type TaskResolution } from '../../engine/task.ts'
import { hasCode } from '../../errors.ts'
import { mirrorInReachGuard, mirrorStoppedGuard, noLoopGuard, seedsReadGuard } from '../../judgement/guards/pair.ts'
import {
  getMirrorSides,
  getPair,
  getPairRecord,
  isCancelling,
  listMovedTopics,
  listTopicsOf,
  type MirrorSideName,
} from '../../judgement/pair.ts'
import { advise, kdrNext, type Message, spellCommands } from '../../model/advice.ts'
import { shellQuote } from '../../model/escaping.ts'
import { isMirrorOwnTopic, SOURCE_CONNECTOR, toTargetTopic } from '../../model/pair/mirror.ts'
import type { PairRecord } from '../../model/pair/pair.ts'
import { PartitionMap } from '../../model/partitions.ts'
import type { MirrorView, Survey } from '../../model/survey.ts'
import { isToolTopic } from '../../model/tool-topics.ts'
import { createSharedSignal } from '../../ports/async.ts'
import type { MirrorDirection } from '../../ports/pair.ts'
import { retry } from '../../ports/retry.ts'
import type { ConnectorOffset } from '../../ports/services.ts'
import type { WriteWorld } from '../../ports/world.ts'
import {
  COPYING_CONNECTORS,
  findMirrorService,
  nameConfigTopic,
  nameOffsetsTopic,
} from '../../survey/pair/mirror-status.ts'
import { listUndrained, toMirrorLink } from '../../survey/pair/observe-pair.ts'
import { type Millis, minutes, plural, seconds } from '../../units.ts'
import {
  appendByKey,
  getWriter,
  isMoveProjected,
  PAIR_ASPECTS,
  type PairMove,
  projectPair,
  projectRecord,
  resolveOnPair,
  startReadDeadline,
  updatePairRecord,
} from './context.ts'
import { type SeededPartition, watchMirror } from './watch-mirror.ts'
import { liftWriteBlock } from './write-block.ts'

/** The data of a task in this file. Its `resolve` returns it as `{ target: … }`, which is not the target cluster. */
interface MirrorInput {
  /** Where the mirror runs, or null if the operator must control it by hand. */
  readonly place: MirrorView['place']
}

const MIRROR_BUDGET = { expected: seconds(15) } as const
/**
 * How long the mirror gets to shut down in an unplanned failover. The time is short, because it cannot shut down
 * cleanly without its source anyway.
 */
const UNPLANNED_GRACE_MS: Millis = seconds(3)

const nameDirection = ({ source, target }: MirrorDirection): string => `from ${source.cluster} to ${target.cluster}`

/** Returns the cluster on whose platform the mirror runs. */
const findHostCluster = ({ source, target }: MirrorDirection, { cluster }: NonNullable<MirrorInput['place']>) =>
  cluster === target.cluster ? target : source

const listMirrorCommands = (direction: MirrorDirection, { place }: MirrorInput, verb: 'stop' | 'resume') => {
  const { control } = direction
  if (place === null || control.kind !== 'connect') return []
  const toUrl = (name: string) => `${place.address}/connectors/${encodeURIComponent(name)}/${verb}`
  return control.connectors.map((name) => `curl -X PUT ${shellQuote(toUrl(name))}`)
}

/**
 * Returns what a task answers if kdr cannot find the mirror. If kdr has seen the mirror before, it may only be busy,
 * and the answer is `unknown`. Otherwise the configuration is probably wrong, and the task refuses.
 */
const explainUnseenMirror = ({ settings }: PairMove, { detail, wasSeen }: MirrorView): TaskResolution<never> =>
  wasSeen ? { unknown: detail } : { blocked: detail, hint: `check pairs.${settings.name}.mirror` }

/**
 * Retries a request to Kafka Connect. A worker does not answer while it stops a connector, and refuses requests while
 * it rebalances.
 */
const retryOnConnect = ({ clock }: WriteWorld, request: () => Promise<void>, signal: AbortSignal): Promise<void> =>
  retry(clock, request, {
    when: (error) => hasCode(error, 'connect-silent', 'connect-refused'),
    every: seconds(2),
    timeout: minutes(2),
    signal,
  })

/**
 * Pauses or starts the connectors of a dedicated MirrorMaker, by writing that state to its config topic. The topic is
 * on the cluster that this mirror writes to. Does nothing if there is no topic with the usual name.
 */
const storeConnectorState = async (
  world: WriteWorld,
  direction: MirrorDirection,
  state: 'PAUSED' | 'STARTED',
  signal: AbortSignal,
) => {
  const topic = nameConfigTopic(direction)
  if ((await direction.target.ports.backup.topics([topic], signal)).topics.length === 0) return
  const value = Buffer.from(JSON.stringify({ state, 'state.v2': state }))
  const records = COPYING_CONNECTORS.map((name) => ({ key: Buffer.from(`target-state-${name}`), value }))
  await appendByKey(world, direction.target, topic, records, signal)
}

/** Starts or stops the mirror: its connectors on Kafka Connect, or else its stored state and its processes. */
const setMirrorRunning = async (
  world: WriteWorld,
  direction: MirrorDirection,
  { place }: MirrorInput,
  { run, grace }: { readonly run: boolean; readonly grace?: Millis | undefined },
  signal: AbortSignal,
): Promise<void> => {
  const { control } = direction
  if (control.kind === 'connect') {
    if (place === null) return
    const { connectors } = getWriter(world, findHostCluster(direction, place))
    for (const name of control.connectors)
      await retryOnConnect(world, () => connectors[run ? 'resume' : 'stop'](place.address, name, signal), signal)
    return
  }

  await storeConnectorState(world, direction, run ? 'STARTED' : 'PAUSED', signal)
  if (control.kind === 'manual' || place === null) return
  const service = await findMirrorService(direction, control.name, { signal, timeout: seconds(30) })
  // A text instead of a service says why kdr has not found it.
  if (typeof service === 'string') throw new Error(`kdr cannot find ${control.name}: ${service}`)

  const { platform } = getWriter(world, service.side)
  // On Docker and Kubernetes, the mirror is an application, which kdr stops with `hold` and starts with `release`.
  const { application } = service
  if (application !== null && !run && application.replicas > 0) await platform.builder?.hold(application, signal, grace)
  if (application !== null && run)
    await platform.builder?.release(application, Math.max(1, application.savedReplicas ?? application.replicas), signal)

  // On plain hosts, it is one or more services. A service without a `uid` has no process.
  for (const { name, uid } of service.nodes) {
    // The task's `done` waits for a service whose host does not answer.
    if (!uid.known) continue
    const node = { name, uid: uid.value }
    if (run && node.uid === null) await platform.start(node, signal)
    if (!run && node.uid !== null)
      await platform.stop(node, { grace: grace ?? seconds(30), skipMinGrace: true }, signal)
  }
}

/** Returns the survey with this change to one mirror. A dry run continues from such a prediction. */
const projectMirror = (now: Survey, which: MirrorSideName, change: Partial<MirrorView>): Survey =>
  projectPair(now, { [which]: { ...getPair(now)[which], ...change } })

interface StopMirrorSpec {
  readonly id: string
  readonly which: MirrorSideName
  readonly why: string
  /**
   * Set if an earlier task has already stopped the mirror. If the operator controls the mirror by hand and kdr cannot
   * see it, kdr then does not ask for a second confirmation.
   */
  readonly isRecheck?: true
  /** Returns why the mirror may keep running, or null if it must stop. */
  readonly findReasonToRun?: (now: Survey) => Message | null
}

/** Builds a task that stops one direction of the mirror, or has the operator confirm that it is stopped. */
export const stopMirror = (move: PairMove, { id, which, why, isRecheck, findReasonToRun }: StopMirrorSpec): Task => {
  const direction = move[which]
  return act<MirrorInput>({
    id,
    title: `Stop the mirror ${nameDirection(direction)}`,
    brief: true,
    why,
    effect: 'stop',
    recheckOnResume: true,
    aspects: PAIR_ASPECTS,
    guards: [mirrorInReachGuard(which)],
    budget: MIRROR_BUDGET,
    resolve: resolveOnPair<MirrorInput>((now) => {
      const { state, place, detail, isPaused, control } = getPair(now)[which]
      const reason = findReasonToRun?.(now) ?? null
      if (reason !== null) return { nothing: reason }
      // kdr cannot see a manual mirror. If the operator has already confirmed its stop, believe that, unless the
      // mirror's config topic says that it is not paused.
      const isStopConfirmed = isRecheck && state === 'unknown' && control === 'manual' && isPaused !== false
      return state === 'stopped' || isStopConfirmed ? { nothing: `it is stopped: ${detail}` } : { target: { place } }
    }),
    preview: (input) => ({
      sentence:
        input.place === null
          ? `confirm that you have stopped the mirror ${nameDirection(direction)}, and that it stays stopped`
          : `stop the mirror ${nameDirection(direction)} (${input.place.address})`,
      changes: compact([
        direction.control.kind !== 'connect' &&
          `kdr pauses its connectors in ${nameConfigTopic(direction)}: only kdr starts them again`,
        input.place === null && 'kdr then measures that no record arrives',
      ]),
      commands: listMirrorCommands(direction, input, 'stop'),
    }),
    act: (world, input, signal) => {
      const grace = move.kind === 'failover' ? UNPLANNED_GRACE_MS : undefined
      return setMirrorRunning(world, direction, input, { run: false, grace }, signal)
    },
    expect: (now) => projectMirror(now, which, { state: 'stopped', isPaused: true }),
    done: (now, { place }) => {
      const { state, detail, isPaused } = getPair(now)[which]
      // If kdr cannot see whether the mirror runs, it goes by the pause in the config topic. A mirror that kdr controls
      // must have that pause. For a manual mirror, the operator's word is enough, unless the topic contradicts it.
      const isConfirmed = state === 'unknown' && (place === null ? isPaused !== false : isPaused === true)
      if (state === 'stopped' || isConfirmed || findReasonToRun?.(now)) return { state: 'done', detail }
      return { state: 'not-started', detail }
    },
  })
}

// The functions below compute and write the seeds. A seed is the last offset of a partition that the mirror need not
// copy. Without seeds, a reversed mirror would copy every record back to where it came from.

/**
 * Returns each partition with the first offset that the mirror must copy.
 *
 * That is usually the offset at which the active cluster's log ended when the clients moved there (`cut`), because the
 * older records came from the other cluster. If the primary has lost some of those, it is the earlier offset
 * `lacksFrom`. If the copy is empty, it is 0.
 */
const listFirstOffsets = (now: Survey, which: MirrorSideName, { cut, stranded }: PairRecord) => {
  const pair = getPair(now)
  const { origin, destination } = getMirrorSides(now, which)
  const cutEnds = new PartitionMap(cut.map((row) => [row, row.end]))
  const firstLostOffsets = new PartitionMap(
    (which === 'incoming' ? (stranded?.partitions ?? []) : []).map((row) => [row, row.lacksFrom]),
  )

  // Also include the topics that the mirror is not meant to copy. A dedicated MirrorMaker first starts with the
  // configuration that it has stored earlier, which may include them.
  return [...listTopicsOf(origin)].flatMap(([topic, { partitions }]) =>
    (topic.startsWith('__') || isToolTopic(topic) || isMirrorOwnTopic(topic, [pair.from.alias, pair.to.alias])
      ? []
      : partitions
    ).map((_, partition) => {
      const at = { topic, partition }
      const copy = listTopicsOf(destination).get(topic)?.partitions[partition]
      // If the copy's offsets are unknown, as when it has no leader, do not treat it as empty.
      const isEmpty = copy === undefined || (copy.known && copy.value.end === 0n)
      return { ...at, first: isEmpty ? 0n : (firstLostOffsets.get(at) ?? cutEnds.get(at) ?? 0n) }
    }),
  )
}

/** Returns the seeds in the form of Connect's offsets. A null offset makes the mirror copy from the start. */
const listSeeds = (now: Survey, which: MirrorSideName, record: PairRecord): readonly ConnectorOffset[] =>
  listFirstOffsets(now, which, record).map(({ topic, partition, first }) => ({
    // MirrorMaker finds the key only with its fields in this order.
    partition: { cluster: getPair(now)[which].route.source, partition, topic },
    offset: first === 0n ? null : { offset: Number(first - 1n) },
  }))

interface SeedInput extends MirrorInput {
  /**
   * Where to write the seeds: the name of the source connector on Kafka Connect, or the offsets topic of a dedicated
   * MirrorMaker. It is null if the operator must set them by hand.
   */
  readonly into: string | null
  /** The file with the seeds, if the operator must set them. */
  readonly file: string | null
}

const writeSeeds = async (
  world: WriteWorld,
  direction: MirrorDirection,
  { place, into }: SeedInput,
  seeds: readonly ConnectorOffset[],
  signal: AbortSignal,
): Promise<void> => {
  if (into === null || seeds.length === 0) return
  if (direction.control.kind === 'connect' && place !== null) {
    const { connectors } = getWriter(world, findHostCluster(direction, place))
    // Stop the connector first: one that is only paused accepts no offsets.
    await retryOnConnect(world, () => connectors.stop(place.address, into, signal), signal)
    return retryOnConnect(world, () => connectors.setOffsets(place.address, into, seeds, signal), signal)
  }

  const records = seeds.map(({ partition, offset }) => ({
    key: Buffer.from(JSON.stringify([SOURCE_CONNECTOR, partition])),
    value: offset && Buffer.from(JSON.stringify(offset)),
  }))
  return appendByKey(world, direction.target, into, records, signal)
}

interface SeedMirrorSpec {
  readonly id: string
  readonly which: MirrorSideName
  readonly guards?: readonly Guard<unknown>[]
  /** Returns further fields to write to the pair's record together with the seeds. */
  readonly getFindings?: () => Partial<PairRecord>
}

/** Explains why this run starts no mirror from the target back to the source, or returns null if it starts one. */
export const explainNoOutgoingMirror = ({ kind, settings }: PairMove, now: Survey): Message | null => {
  const { policy, unplanned, seeded } = getPairRecord(now)
  if (kind === 'failback') return null
  // After an unplanned failover, the primary may have records that the standby never got. A failback must save them
  // before a mirror writes there.
  if (kind === 'failover' || (unplanned && !seeded)) return advise`${kdrNext('failback', settings.name)} starts it`
  // Under the identity policy, a copy has the same name as its original.
  if (policy !== 'identity') return 'kdr reverses a mirror only under the identity policy'
  if (settings.reverse === null && settings.forward.kind === 'manual')
    return advise`${kdrNext('failback', settings.name)} seeds it, and asks you to start it`
  return settings.reverse === null ? `pairs.${settings.name}.mirror names no reverse mirror` : null
}

/** Builds a task that writes the seeds for a stopped mirror, or has the operator confirm that they are set. */
export const seedMirror = (
  move: PairMove,
  { id, which, guards = [], getFindings = () => ({}) }: SeedMirrorSpec,
): Task => {
  const direction = move[which]
  const getSeeds = (now: Survey) => listSeeds(now, which, { ...getPairRecord(now), ...getFindings() })
  return act<SeedInput>({
    id,
    title: `Tell the mirror ${nameDirection(direction)} where to begin`,
    why: 'Without these offsets it would copy every record back to the cluster that it came from.',
    effect: 'change',
    aspects: PAIR_ASPECTS,
    guards: [mirrorStoppedGuard(which), seedsReadGuard(which), ...guards],
    guardTimeout: minutes(1),
    budget: MIRROR_BUDGET,
    resolve: resolveOnPair<SeedInput>((now, world) => {
      const pair = getPair(now)
      const reason = which === 'outgoing' ? explainNoOutgoingMirror(move, now) : null
      if (reason !== null || getPairRecord(now).seeded) return { nothing: reason ?? 'it is seeded' }
      if (!pair.source.contents.known) return { unknown: `${pair.from.cluster}: ${pair.source.contents.why}` }

      const { place, control, settings } = pair[which]
      if (control !== 'manual' && place === null) return explainUnseenMirror(move, getPair(now)[which])

      // A dedicated mirror that has never run has no settings that name its offsets topic. If the mirror from the
      // primary to the standby uses MirrorMaker's default name for that topic, assume that this one does too.
      const [forwardMirror, standby] = move.kind === 'failback' ? [move.outgoing, pair.source] : [move.incoming, now]
      const defaultTopic = listTopicsOf(standby).has(nameOffsetsTopic(forwardMirror))
        ? nameOffsetsTopic(direction)
        : null
      const offsetsTopic = settings === null ? defaultTopic : (settings.dedicated?.offsetsTopic ?? null)
      const into = control === 'connect' ? (settings?.connectors[0] ?? null) : offsetsTopic
      if (control === 'connect' && into === null)
        return { blocked: `no MirrorSourceConnector copies ${nameDirection(direction)}`, hint: 'check its aliases' }

      const file =
        into === null ? world.saveEvidence(`${id}.json`, () => JSON.stringify({ offsets: getSeeds(now) })) : null
      return { target: { place, into, file } }
    }),
    preview: ({ into, file }) => ({
      sentence:
        into === null
          ? `confirm that you have given the stopped mirror the offsets in ${file} of this run`
          : `write the offsets of the cut to ${into}`,
      changes: into === null ? ['on Connect, the file is the body of PATCH /connectors/NAME/offsets'] : [],
    }),
    act: async (world, input, signal) => {
      const now = await world.survey(PAIR_ASPECTS)
      if (!now.contents.known || !getPair(now).source.contents.known) throw new Error('a cluster does not answer')
      await writeSeeds(world, direction, input, getSeeds(now), signal)
      await updatePairRecord(world, move, () => ({ ...getFindings(), seeded: true }), signal)
    },
    expect: (now) => projectRecord(now, { ...getFindings(), seeded: true }),
    done: (now) =>
      getPair(now).record.known && getPairRecord(now).seeded
        ? { state: 'done', detail: `the cut has ${plural(getPairRecord(now).cut.length, 'partition')}` }
        : { state: 'not-started', detail: 'the mirror is not seeded' },
  })
}

/** Whether the mirror runs or, if kdr cannot see it, whether its stored state lets it run. */
const isStarted = ({ state, isPaused }: MirrorView): boolean =>
  state === 'running' || (state === 'unknown' && isPaused === false)

/**
 * Whether this is the outgoing mirror, and the move is not finished. If that mirror already runs, an interrupted run
 * has started it, and kdr has yet to check what it copies.
 */
const isOutgoingOfOpenMove = (now: Survey, which: MirrorSideName): boolean =>
  which === 'outgoing' && getPairRecord(now).movingTo === getPair(now).to.alias

/**
 * Returns the partitions to watch when the mirror starts. `base` is the offset at which the copy ended before the
 * start.
 *
 * If an interrupted run has already started the mirror (`isAlreadyStarted`), the copies may have grown since. `base`
 * then comes from the offsets that kdr has stored on the clusters.
 */
const listWatchedMirrorPartitions = (move: PairMove, now: Survey, which: MirrorSideName, isAlreadyStarted: boolean) => {
  const { mirror, destination } = getMirrorSides(now, which)
  const record = getPairRecord(now)
  const primaryPartitions = which === 'incoming' && move.kind === 'failback' ? (record.stranded?.partitions ?? []) : []
  // After a planned move, each log of the idle cluster ended right after its last copied offset. After an unplanned
  // failover, the failback has found where the primary's logs end.
  const recordedEnds = new PartitionMap([
    ...(record.unplanned ? [] : record.cut).map((row) => [row, (row.copied ?? -1n) + 1n] as const),
    ...primaryPartitions.map((row) => [row, row.end] as const),
  ])

  return listFirstOffsets(now, which, record).flatMap((row): SeededPartition[] => {
    const copyTopic = toTargetTopic(mirror.route, row.topic)
    const copy = listTopicsOf(destination).get(copyTopic)?.partitions[row.partition]
    // Leave out the schemas topic, because a Schema Registry writes to it whenever it starts.
    if (copy?.known === false || row.topic === move.target.schemasTopic) return []
    const currentEnd = copy?.value.end ?? 0n
    const recordedEnd = copyTopic === row.topic ? recordedEnds.get(row) : undefined
    // A copy that was empty when the mirror was seeded gets the whole partition, from offset 0.
    return [
      {
        ...row,
        first: recordedEnd === 0n ? 0n : row.first,
        base: isAlreadyStarted ? recordedEnd || currentEnd : currentEnd,
      },
    ]
  })
}

/**
 * Starts the mirror and watches it, and returns whether it has copied anything. If it copies too much or stalls, this
 * stops it again and throws.
 */
const startAndWatch = async (
  world: WriteWorld,
  move: PairMove,
  which: MirrorSideName,
  input: MirrorInput,
  signal: AbortSignal,
) => {
  // kdr may have blocked writes to this cluster by setting max.message.bytes to 0. That would also reject the mirror's
  // writes.
  if (move.settings.writeBlock.kind === 'size')
    await liftWriteBlock(world, move, which === 'incoming' ? 'target' : 'source', signal)

  const atStart = await world.survey(PAIR_ASPECTS)
  if (!atStart.contents.known || !getPair(atStart).source.contents.known) throw new Error('a cluster does not answer')

  const mirror = getPair(atStart)[which]
  const rows = listWatchedMirrorPartitions(
    move,
    atStart,
    which,
    isStarted(mirror) && isOutgoingOfOpenMove(atStart, which),
  )
  if (mirror.state !== 'running') await setMirrorRunning(world, move[which], input, { run: true }, signal)
  const outcome = await watchMirror(
    world,
    move,
    which,
    { start: atStart, rows },
    createSharedSignal(signal, world.interruptSignal),
  )
  if ('hasCopied' in outcome) return outcome.hasCopied

  await setMirrorRunning(world, move[which], input, { run: false }, signal)
  throw new Error(
    `${spellCommands(outcome.problem, world.selection)}. ${input.place === null ? 'STOP THE MIRROR NOW' : 'kdr has stopped the mirror'}`,
  )
}

/** Builds a task that starts one direction of the mirror, and checks that it copies only the new records. */
export const startMirror = (move: PairMove, id: string, which: MirrorSideName): Task => {
  const direction = move[which]
  return perform<MirrorInput, boolean>({
    id,
    title: `Start the mirror ${nameDirection(direction)}`,
    why: `${direction.target.cluster} needs every record that ${direction.source.cluster} takes.`,
    effect: 'change',
    // Check again at a resume: a later task stops this mirror, and there may be more records to copy.
    ...(which === 'incoming' && { recheckOnResume: true }),
    aspects: PAIR_ASPECTS,
    guards: [noLoopGuard(which)],
    budget: { ...MIRROR_BUDGET, deadline: minutes(10) },
    resolve: resolveOnPair<MirrorInput>(async (now, world) => {
      const mirror = getPair(now)[which]
      const { state, place, detail, isPaused, control } = mirror
      const reasonNotToStart = which === 'outgoing' ? explainNoOutgoingMirror(move, now) : null
      const runs = which === 'outgoing' ? isStarted(mirror) : state === 'running'
      if (reasonNotToStart !== null || (runs && !isOutgoingOfOpenMove(now, which)))
        return { nothing: reasonNotToStart ?? detail }

      // A run that cancels an unfinished move does not wait for a source that is down. The clients must get their old
      // cluster back even without a mirror.
      if (isCancelling(now) && !getPair(now).source.contents.known)
        return { nothing: detail, warning: { toDo: 'start the mirror once its cluster answers' } }
      // In a planned failover, assume that an incoming mirror which kdr cannot see runs as usual, unless it is paused.
      if (state === 'unknown' && move.kind === 'failover-planned' && which === 'incoming' && isPaused !== true)
        return { nothing: detail }
      if (control !== 'manual' && place === null) return explainUnseenMirror(move, getPair(now)[which])

      // If writes to the source are already blocked, this run is a resume. The mirror may have copied everything before
      // kdr stopped it, and then need not start again.
      if (which === 'incoming' && !isMoveProjected(now) && getPairRecord(now).isSourceClosed) {
        const uncopied = await listUndrained(
          toMirrorLink(direction, mirror),
          getPair(now),
          listMovedTopics(now),
          startReadDeadline(world),
        )
        if (uncopied.length === 0) return { nothing: 'it has copied every record' }
      }
      return { target: { place } }
    }),
    preview: (input) => ({
      sentence:
        input.place === null
          ? `confirm that you have started the mirror ${nameDirection(direction)}`
          : `start the mirror ${nameDirection(direction)} (${input.place.address})`,
      changes: compact([
        move.settings.writeBlock.kind === 'size' &&
          `${direction.target.cluster} is no longer fenced: the mirror must write`,
        'kdr stops the mirror if it copies too much or nothing; if kdr itself is stopped, the mirror runs on',
      ]),
      commands: listMirrorCommands(direction, input, 'resume'),
    }),
    act: (world, input, signal) => startAndWatch(world, move, which, input, signal),
    expect: (now) => {
      const { control, settings } = getPair(now)[which]
      // A dedicated mirror overwrites its stored configuration when it starts, so its settings cannot be predicted.
      const change = { state: 'running', isPaused: false, settings: control === 'connect' ? settings : null } as const
      return projectRecord(projectMirror(now, which, change), {})
    },
    summary: (hasCopied) => (hasCopied ? 'it copies the new records, and no others' : 'it has had nothing to copy yet'),
    coverage: (hasCopied) => ({
      extent: hasCopied ? 'all' : 'nothing',
      what: `that the mirror ${nameDirection(direction)} copies new records`,
    }),
  })
}
