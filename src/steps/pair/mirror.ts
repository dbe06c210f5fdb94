// The steps that stop, "seed" and start one direction of the mirror. To seed the mirror is to set the offsets from
// which it copies.
//
// On Kafka Connect, kdr uses the REST API. A dedicated MirrorMaker is stopped like any other service of the platform,
// and kdr also pauses its connectors in its config topic. It then copies nothing even if a reboot, a second instance,
// or the MirrorMaker of the other direction starts it.
//
// This file uses these terms:
// - A "move" is a failover or a failback. It takes the clients from the "source" cluster to the "target". The source is
//   the primary in a failover, and the standby in a failback.
// - The `incoming` mirror (MirrorMaker 2) copies from the source to the target. The `outgoing` mirror copies back.
//   `which` selects one of them. A mirror's `direction` has its own `source` and `target`: the clusters that it reads
//   and writes.
// - `now` is a survey (one reading of the state) of the target, and `getPair(now).source` is that of the source. The
//   `target` that a step's `resolve` returns is not a cluster, but the input or the result of that step.
// - The pair's "record" is the state of the two clusters, which kdr stores in a topic on both.
// - The record's "cut" has, for each partition, the `end` offset on the active cluster and the last `copied` offset on
//   the other one, from the moment when the last move had stopped the mirror.
// - The record's `stranded` describes the primary's partitions as they came back after an unplanned failover. Their
//   `lacksFrom` is the standby's offset from which the primary has lost records.
// - The "write block" keeps applications from writing to a cluster. Messages call it the fence.
import { compact } from '../../collections.ts'
import { act, type Guard, perform, type Step, type StepResolution } from '../../engine/step.ts'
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
import { valueOr } from '../../model/known.ts'
import { isMirrorOwnTopic, SOURCE_CONNECTOR, toTargetTopic } from '../../model/pair/mirror.ts'
import type { PairRecord } from '../../model/pair/pair.ts'
import { PartitionMap } from '../../model/partitions.ts'
import type { MirrorView, Survey } from '../../model/survey.ts'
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

interface MirrorTarget {
  /** Where the mirror runs, or null if the operator must control it by hand. */
  readonly place: MirrorView['place']
}

const MIRROR_BUDGET = { expected: seconds(15), deadline: minutes(5) } as const
/**
 * How long the mirror gets to shut down in an unplanned failover. The time is short, because it cannot shut down
 * cleanly without its source anyway.
 */
const UNPLANNED_GRACE_MS: Millis = seconds(3)

const nameDirection = ({ source, target }: MirrorDirection): string => `from ${source.cluster} to ${target.cluster}`

/** Returns the cluster on whose platform the mirror runs. */
const findPlaceSide = ({ source, target }: MirrorDirection, { cluster }: NonNullable<MirrorTarget['place']>) =>
  cluster === target.cluster ? target : source

const listMirrorCommands = (direction: MirrorDirection, { place }: MirrorTarget, verb: 'stop' | 'resume') => {
  const { control } = direction
  if (place === null || control.kind !== 'connect') return []
  const toUrl = (name: string) => `${place.address}/connectors/${encodeURIComponent(name)}/${verb}`
  return control.connectors.map((name) => `curl -X PUT ${shellQuote(toUrl(name))}`)
}

/**
 * Returns a step's answer if kdr cannot find the mirror. If kdr has seen the mirror before, it may only be busy, and
 * the answer is `unknown`. Otherwise the configuration is probably wrong.
 */
const explainUnseenMirror = ({ settings }: PairMove, { detail, wasSeen }: MirrorView): StepResolution<never> =>
  wasSeen ? { unknown: detail } : { blocked: detail, hint: `check pairs.${settings.name}.mirror` }

/** Retries a request to Connect. A worker is silent while it stops a connector, and refuses while it rebalances. */
const retryOnConnect = ({ clock }: WriteWorld, request: () => Promise<void>, signal: AbortSignal): Promise<void> =>
  retry(clock, request, {
    when: (error) => hasCode(error, 'connect-silent', 'connect-refused'),
    every: seconds(2),
    timeout: minutes(2),
    signal,
  })

/**
 * Pauses or starts the connectors of a dedicated MirrorMaker, by writing that state to its config topic. Does nothing
 * if there is no topic with the usual name.
 */
const storeTargetState = async (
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
  { place }: MirrorTarget,
  { run, grace }: { readonly run: boolean; readonly grace?: Millis | undefined },
  signal: AbortSignal,
): Promise<void> => {
  const { control } = direction
  if (control.kind === 'connect') {
    if (place === null) return
    const { connectors } = getWriter(world, findPlaceSide(direction, place))
    for (const name of control.connectors)
      await retryOnConnect(world, () => connectors[run ? 'resume' : 'stop'](place.address, name, signal), signal)
    return
  }

  await storeTargetState(world, direction, run ? 'STARTED' : 'PAUSED', signal)
  if (control.kind === 'manual' || place === null) return
  const found = await findMirrorService(direction, control.name, { signal, timeout: seconds(30) })
  if (typeof found === 'string') throw new Error(`kdr cannot find ${control.name}: ${found}`)

  const { platform } = getWriter(world, found.side)
  // On Docker and Kubernetes, the mirror is an application, which kdr stops with `hold` and starts with `release`.
  const { application } = found
  if (application !== null && !run && application.replicas > 0) await platform.builder?.hold(application, signal, grace)
  if (application !== null && run)
    await platform.builder?.release(application, Math.max(1, application.savedReplicas ?? application.replicas), signal)

  // On plain hosts, it is one or more services. A service without a `uid` has no process.
  for (const { name, uid } of found.nodes) {
    const node = { name, uid: valueOr(uid, null) }
    if (run && node.uid === null) await platform.start(node, signal)
    if (!run && node.uid !== null)
      await platform.stop(node, { grace: grace ?? seconds(30), skipMinGrace: true }, signal)
  }
}

const projectMirror = (now: Survey, which: MirrorSideName, change: Partial<MirrorView>): Survey =>
  projectPair(now, { [which]: { ...getPair(now)[which], ...change } })

interface StopMirrorSpec {
  readonly id: string
  readonly which: MirrorSideName
  readonly why: string
  /**
   * Set if an earlier step has already stopped the mirror. If the operator controls the mirror by hand and kdr cannot
   * see it, kdr then does not ask for a second confirmation.
   */
  readonly isRecheck?: true
  /** Returns why the mirror may keep running, or null if it must stop. */
  readonly findReasonToRun?: (now: Survey) => Message | null
}

/** Builds a step that stops one direction of the mirror, or has the operator confirm that it is stopped. */
export const stopMirror = (move: PairMove, { id, which, why, isRecheck, findReasonToRun }: StopMirrorSpec): Step => {
  const direction = move[which]
  return act<MirrorTarget>({
    id,
    title: `Stop the mirror ${nameDirection(direction)}`,
    brief: true,
    why,
    effect: 'stop',
    recheckOnResume: true,
    aspects: PAIR_ASPECTS,
    guards: [mirrorInReachGuard(which)],
    budget: MIRROR_BUDGET,
    resolve: resolveOnPair<MirrorTarget>((now) => {
      const { state, place, detail, isPaused, control } = getPair(now)[which]
      const reason = findReasonToRun?.(now) ?? null
      if (reason !== null) return { nothing: reason }
      const isTrusted = isRecheck && state === 'unknown' && control === 'manual' && isPaused !== false
      return state === 'stopped' || isTrusted ? { nothing: `it is stopped: ${detail}` } : { target: { place } }
    }),
    preview: (target) => ({
      sentence:
        target.place === null
          ? `confirm that you have stopped the mirror ${nameDirection(direction)}, and that it stays stopped`
          : `stop the mirror ${nameDirection(direction)} (${target.place.address})`,
      changes: compact([
        direction.control.kind !== 'connect' &&
          `kdr pauses its connectors in ${nameConfigTopic(direction)}: only kdr starts them again`,
        target.place === null && 'kdr then measures that no record arrives',
      ]),
      commands: listMirrorCommands(direction, target, 'stop'),
    }),
    act: (world, target, signal) => {
      const grace = move.kind === 'failover' ? UNPLANNED_GRACE_MS : undefined
      return setMirrorRunning(world, direction, target, { run: false, grace }, signal)
    },
    expect: (now) => projectMirror(now, which, { state: 'stopped', isPaused: true }),
    done: (now, { place }) => {
      const { state, detail, isPaused } = getPair(now)[which]
      // kdr cannot see this mirror run. A stored pause then counts as stopped, and so does the operator's confirmation,
      // unless the stored state contradicts it.
      const isConfirmed = state === 'unknown' && (place === null ? isPaused !== false : isPaused === true)
      if (state === 'stopped' || isConfirmed || findReasonToRun?.(now)) return { state: 'done', detail }
      return { state: 'not-started', detail }
    },
  })
}

// The functions below compute and write the seeds. A seed is the last offset of a partition that the mirror need not
// copy. Without seeds, a reversed mirror would copy every record back to where it came from.

/**
 * Returns each partition with the first offset that the mirror must copy. That is the cut, or an earlier offset if the
 * primary has lost records, or 0 if the copy is empty.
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
    (topic.startsWith('__') || isMirrorOwnTopic(topic, [pair.from.alias, pair.to.alias]) ? [] : partitions).map(
      (_, partition) => {
        const at = { topic, partition }
        const copy = listTopicsOf(destination).get(topic)?.partitions[partition]
        // If the copy's offsets are unknown, as when it has no leader, do not treat it as empty.
        const isEmpty = copy === undefined || (copy.known && copy.value.end === 0n)
        return { ...at, first: isEmpty ? 0n : (firstLostOffsets.get(at) ?? cutEnds.get(at) ?? 0n) }
      },
    ),
  )
}

/** Returns the seeds in the form of Connect's offsets. A null offset makes the mirror copy from the start. */
const listSeeds = (now: Survey, which: MirrorSideName, record: PairRecord): readonly ConnectorOffset[] =>
  listFirstOffsets(now, which, record).map(({ topic, partition, first }) => ({
    // MirrorMaker finds the key only with its fields in this order.
    partition: { cluster: getPair(now)[which].route.source, partition, topic },
    offset: first === 0n ? null : { offset: Number(first - 1n) },
  }))

interface SeedTarget extends MirrorTarget {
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
  { place, into }: SeedTarget,
  seeds: readonly ConnectorOffset[],
  signal: AbortSignal,
): Promise<void> => {
  if (into === null || seeds.length === 0) return
  if (direction.control.kind === 'connect' && place !== null) {
    const { connectors } = getWriter(world, findPlaceSide(direction, place))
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

/** Explains why this run starts no mirror from the new active side, or returns null if it starts one. */
export const explainNoOutgoingMirror = ({ kind, settings }: PairMove, now: Survey): Message | null => {
  const { policy, unplanned, seeded } = getPairRecord(now)
  if (kind === 'failback') return null
  // After an unplanned failover, the primary's stranded records must be saved before a mirror writes there.
  if (kind === 'failover' || (unplanned && !seeded)) return advise`${kdrNext('failback', settings.name)} starts it`
  if (policy !== 'identity') return 'kdr reverses a mirror only under the identity policy'
  if (settings.reverse === null && settings.forward.kind === 'manual')
    return advise`${kdrNext('failback', settings.name)} seeds it, and asks you to start it`
  return settings.reverse === null ? `pairs.${settings.name}.mirror names no reverse mirror` : null
}

/** Builds a step that writes the seeds for a stopped mirror, or has the operator confirm that they are set. */
export const seedMirror = (
  move: PairMove,
  { id, which, guards = [], getFindings = () => ({}) }: SeedMirrorSpec,
): Step => {
  const direction = move[which]
  const getSeeds = (now: Survey) => listSeeds(now, which, { ...getPairRecord(now), ...getFindings() })
  return act<SeedTarget>({
    id,
    title: `Tell the mirror ${nameDirection(direction)} where to begin`,
    why: 'Without these offsets it would copy every record back to the cluster that it came from.',
    effect: 'change',
    aspects: PAIR_ASPECTS,
    guards: [mirrorStoppedGuard(which), seedsReadGuard(which), ...guards],
    guardTimeout: minutes(1),
    budget: MIRROR_BUDGET,
    resolve: resolveOnPair<SeedTarget>((now, world) => {
      const pair = getPair(now)
      const reason = which === 'outgoing' ? explainNoOutgoingMirror(move, now) : null
      if (reason !== null || getPairRecord(now).seeded) return { nothing: reason ?? 'it is seeded' }
      if (!pair.source.contents.known) return { unknown: `${pair.from.cluster}: ${pair.source.contents.why}` }

      const { place, control, settings } = pair[which]
      if (control !== 'manual' && place === null) return explainUnseenMirror(move, getPair(now)[which])

      // If this dedicated mirror has never run, assume that its offsets topic has MirrorMaker's default name, provided
      // that the forward mirror (from the primary to the standby) uses the default name too.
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
    act: async (world, target, signal) => {
      const now = await world.survey(PAIR_ASPECTS)
      if (!now.contents.known || !getPair(now).source.contents.known) throw new Error('a cluster does not answer')
      await writeSeeds(world, direction, target, getSeeds(now), signal)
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

/** Whether this is the outgoing mirror of a move that is not finished. kdr must watch it even if it already runs. */
const isJustSeeded = (now: Survey, which: MirrorSideName): boolean =>
  which === 'outgoing' && getPairRecord(now).movingTo === getPair(now).to.alias

/**
 * Returns the partitions to watch when the mirror starts, each with the offset at which its copy ended before (`base`).
 * `isAlreadyStarted` means that a killed run has started the mirror. The copies may have grown since, so their earlier
 * ends are taken from the pair's record.
 */
const listWatchedPartitions = (move: PairMove, now: Survey, which: MirrorSideName, isAlreadyStarted: boolean) => {
  const { mirror, destination } = getMirrorSides(now, which)
  const record = getPairRecord(now)
  const primaryPartitions = which === 'incoming' && move.kind === 'failback' ? (record.stranded?.partitions ?? []) : []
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
  target: MirrorTarget,
  signal: AbortSignal,
) => {
  // A size limit of 0 would also reject the mirror's writes.
  if (move.settings.writeBlock.kind === 'size')
    await liftWriteBlock(world, move, which === 'incoming' ? 'target' : 'source', signal)
  const start = await world.survey(PAIR_ASPECTS)
  if (!start.contents.known || !getPair(start).source.contents.known) throw new Error('a cluster does not answer')

  const mirror = getPair(start)[which]
  const rows = listWatchedPartitions(move, start, which, isStarted(mirror) && isJustSeeded(start, which))
  if (mirror.state !== 'running') await setMirrorRunning(world, move[which], target, { run: true }, signal)
  const outcome = await watchMirror(
    world,
    move,
    which,
    { start, rows },
    createSharedSignal(signal, world.interruptSignal),
  )
  if ('hasCopied' in outcome) return outcome.hasCopied

  await setMirrorRunning(world, move[which], target, { run: false }, signal)
  throw new Error(
    `${spellCommands(outcome.problem, world.selection)}. ${target.place === null ? 'STOP THE MIRROR NOW' : 'kdr has stopped the mirror'}`,
  )
}

/** Builds a step that starts one direction of the mirror, and checks that it copies only the new records. */
export const startMirror = (move: PairMove, id: string, which: MirrorSideName): Step => {
  const direction = move[which]
  return perform<MirrorTarget, boolean>({
    id,
    title: `Start the mirror ${nameDirection(direction)}`,
    why: `${direction.target.cluster} needs every record that ${direction.source.cluster} takes.`,
    effect: 'change',
    // Check again at a resume: a later step stops this mirror, and there may be more records to copy.
    ...(which === 'incoming' && { recheckOnResume: true }),
    aspects: PAIR_ASPECTS,
    guards: [noLoopGuard(which)],
    budget: { ...MIRROR_BUDGET, deadline: minutes(10) },
    resolve: resolveOnPair<MirrorTarget>(async (now, world) => {
      const mirror = getPair(now)[which]
      const { state, place, detail, isPaused, control } = mirror
      const reasonNotToStart = which === 'outgoing' ? explainNoOutgoingMirror(move, now) : null
      const runs = which === 'outgoing' ? isStarted(mirror) : state === 'running'
      if (reasonNotToStart !== null || (runs && !isJustSeeded(now, which)))
        return { nothing: reasonNotToStart ?? detail }
      // If the run cancels a move, do not wait for the other cluster: the clients must get their own cluster back
      // anyway.
      if (isCancelling(now) && !getPair(now).source.contents.known) return { nothing: detail }
      // In a planned failover, assume that an incoming mirror which kdr cannot see runs as usual, unless it is paused.
      if (state === 'unknown' && move.kind === 'failover-planned' && which === 'incoming' && isPaused !== true)
        return { nothing: detail }
      if (control !== 'manual' && place === null) return explainUnseenMirror(move, getPair(now)[which])

      // A resumed run may already have let the mirror copy everything, and stopped it.
      if (which === 'incoming' && !isMoveProjected(now) && getPairRecord(now).isSourceClosed) {
        const behind = await listUndrained(
          toMirrorLink(direction, mirror),
          getPair(now),
          listMovedTopics(now),
          startReadDeadline(world),
        )
        if (behind.length === 0) return { nothing: 'it has copied every record' }
      }
      return { target: { place } }
    }),
    preview: (target) => ({
      sentence:
        target.place === null
          ? `confirm that you have started the mirror ${nameDirection(direction)}`
          : `start the mirror ${nameDirection(direction)} (${target.place.address})`,
      changes: compact([
        move.settings.writeBlock.kind === 'size' &&
          `${direction.target.cluster} is no longer fenced: the mirror must write`,
        'kdr stops the mirror if it copies too much or nothing; if kdr itself is stopped, the mirror runs on',
      ]),
      commands: listMirrorCommands(direction, target, 'resume'),
    }),
    act: (world, target, signal) => startAndWatch(world, move, which, target, signal),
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
