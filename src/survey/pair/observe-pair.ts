// Extends the survey for a failover or failback. The survey itself is of the target, the cluster that the clients move
// to. This file adds its field `pair`: a survey of the source cluster, the state of both directions of the mirror, the
// topics that still receive records, and the pair's "record". That record is the state that kdr keeps on both clusters,
// such as which one is active.
//
// The source is the primary in a failover, and the standby in a failback.
import { pick, unique } from '../../collections.ts'
import { isKnownAs, type Known, known, mapKnown, unknown, valueOrSafeChoice } from '../../model/known.ts'
import { toMirrorSettings, toTargetTopic } from '../../model/pair/mirror.ts'
import type { MirrorPolicy, MirrorStatus } from '../../model/pair/pair.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { MirrorView, PairView, Survey, SurveyAspect } from '../../model/survey.ts'
import { createSharedSignal } from '../../ports/async.ts'
import type { Clock } from '../../ports/clock.ts'
import { getMirrorDirection, type MirrorDirection, type PairPorts, type PairSide } from '../../ports/pair.ts'
import { type Millis, minutes, seconds } from '../../units.ts'
import { findUndrained } from '../mirror/compare.ts'
import { readMirroredHeartbeat, readStoredSettings } from '../mirror/mirror-topics.ts'
import { readTransactionalTopics } from '../mirror/pair-state.ts'
import { listTopicPartitions, type MirrorLink } from '../mirror/records.ts'
import type { SurveyTaker } from '../observe.ts'
import { type RequestScope, readKnown, unknownNotAsked } from '../requests.ts'
import { readMirrorStatus } from './mirror-status.ts'
import { pickNewestRecord, readPairRecord } from './record.ts'

/** A topic that has not grown for so long is quiet. */
const QUIET_TOPIC_MS: Millis = seconds(3)
/** A planned move begins only when the mirror is closer than this: producers wait while it copies the rest. */
const MAX_MIRROR_LAG_MS: Millis = seconds(30)
/** An empty answer that took longer than `after` is reused for the time `askAgain`. */
const SILENCE = { after: seconds(2), askAgain: seconds(30) } as const

/**
 * Returns a wrapper for a read that caches its answer for a while, if that was both slow and empty. Otherwise every
 * survey would wait for the timeouts of a lost cluster again.
 */
const createSilenceCache = <T>(clock: Clock, isEmpty: (answer: T) => boolean) => {
  let cached: { readonly answer: T; readonly at: Millis } | null = null
  return async (read: () => Promise<T>): Promise<T> => {
    const began = clock.monotonic()
    if (cached !== null && began - cached.at < SILENCE.askAgain) return cached.answer
    const answer = await read()
    const ended = clock.monotonic()
    cached = isEmpty(answer) && ended - began >= SILENCE.after ? { answer, at: ended } : null
    return answer
  }
}

/**
 * Returns a function that takes each survey, and gives the topics whose end offsets have changed lately. A topic that
 * it sees for the first time counts as growing.
 */
const createGrowthWatch = (clock: Clock) => {
  const lastChanges = new Map<string, { readonly ends: string; readonly since: Millis }>()
  return ({ contents }: Survey, began: Millis): ReadonlySet<string> => {
    const growing = new Set<string>()
    for (const [name, { partitions }] of contents.known ? contents.value.topics : []) {
      const ends = partitions.map((extent) => valueOrSafeChoice(extent, null)?.end).join()
      if (lastChanges.get(name)?.ends !== ends) lastChanges.set(name, { ends, since: clock.monotonic() })
      if (began - (lastChanges.get(name)?.since ?? began) < QUIET_TOPIC_MS) growing.add(name)
    }
    return growing
  }
}

/** Whether the platform shows that no broker runs, and that it starts none by itself. */
export const areBrokersHeldDown = ({ members }: Survey): boolean => {
  if (!members.known) return false
  const brokers = members.value.filter(({ roles }) => roles.includes('broker'))
  return (
    brokers.length > 0 &&
    brokers.every(({ state, restartPolicy }) => isKnownAs(state, 'stopped') && restartPolicy !== 'always')
  )
}

export const toMirrorLink = ({ source, target }: MirrorDirection, { route, settings }: MirrorView): MirrorLink => ({
  source: source.ports,
  target: target.ports,
  route,
  settings,
  clock: target.ports.clock,
})

/** Returns the view of a mirror about which kdr could read nothing. */
const toUnseenMirror = (
  { source, target, control }: MirrorDirection,
  policy: MirrorPolicy,
  why: string,
): MirrorView => ({
  control: control.kind,
  state: 'unknown',
  detail: why,
  place: null,
  route: { source: source.alias, target: target.alias, policy, separator: '.' },
  settings: null,
  isWorkerOnTarget: null,
  heartbeat: unknown(why, 'mirror'),
})

/**
 * Combines the settings that Kafka Connect reports for a mirror with those that are stored in its config topic.
 * `asksSource` says whether to look for that topic on the mirror's source too.
 */
const readMirrorView = async (
  direction: MirrorDirection,
  { connectors, ...status }: MirrorStatus,
  policy: MirrorPolicy | null,
  asksSource: boolean,
  signal: AbortSignal,
): Promise<MirrorView> => {
  const { source, target, control } = direction
  const reported = toMirrorSettings(connectors, source.alias, target.alias)
  const names = { source: source.alias, target: target.alias, separator: reported?.separator }
  const sides = { source: asksSource && control.kind !== 'service' ? source.ports : null, target: target.ports }
  const stored = await readStoredSettings(sides, { ...names, policy: policy ?? reported?.policy }, signal)

  // Connect's status lacks the configurations of the tasks. So take what follows from them from the stored settings,
  // if these describe the same connectors.
  const hasSameConnectors = stored.settings?.connectors.toSorted().join() === reported?.connectors.toSorted().join()
  const { assigned = null, isOld = null } = (hasSameConnectors && stored.settings) || {}
  const settings = reported?.enabled ? { ...reported, assigned, isOld, dedicated: null } : stored.settings
  const heartbeat = await readMirroredHeartbeat(target.ports, stored.route, signal)
  return { ...status, ...stored, control: control.kind, settings, heartbeat }
}

/** Lists the topics whose newest record on the target is much older than that on the source, or cannot be compared. */
const listLaggingTopics = async (link: MirrorLink, topics: readonly string[], signal: AbortSignal) => {
  const partitions = listTopicPartitions((await link.source.backup.topics(topics, signal)).topics)
  const copies = partitions.map((at) => ({ ...at, topic: toTargetTopic(link.route, at.topic) }))
  const [sourceTimes, targetTimes] = await Promise.all([
    link.source.kafka.offsets({ kind: 'latest-time' }, partitions, signal),
    link.target.kafka.offsets({ kind: 'latest-time' }, copies, signal),
  ])

  // Brokers before Kafka 3.0 do not report that time, so the move then begins without this check.
  return unique(
    sourceTimes
      .filter(({ timestamp = 0 }, at) => timestamp - (targetTimes[at]?.timestamp ?? 0) > MAX_MIRROR_LAG_MS)
      .map(({ topic }) => topic),
  )
}

/** Lists the partitions of these topics whose last record is not on the target, each with the reason. */
export const listUndrained = async (
  link: MirrorLink,
  { record, from, settings }: Pick<PairView, 'record' | 'from' | 'settings'>,
  topics: readonly string[],
  signal: AbortSignal,
) => {
  if (topics.length === 0) return []

  // Leave out the stranded records, unless the failback has replayed them. The mirror never copies them.
  const pairRecord = valueOrSafeChoice(record, null)
  const stranded = from.alias === settings.primary.alias ? pairRecord?.stranded : null
  const replayed = new Set(pairRecord?.replay.map(formatPartition))

  // This concerns only partitions that the mirror had copied from before the failover, as the record's `cut` shows. The
  // mirror copies any other partition from its start.
  const copiedBeforeFailover = new Set(pairRecord?.cut.filter(({ copied }) => copied !== null).map(formatPartition))
  const leftOut = (stranded?.partitions ?? [])
    .filter(
      (row) => row.count > 0 && copiedBeforeFailover.has(formatPartition(row)) && !replayed.has(formatPartition(row)),
    )
    .map((row) => ({ ...row, offset: row.end }))
  const ignoreReplayed = link.settings?.dropsReplayed ?? true
  const behind = await findUndrained(link, { topics, ignoreReplayed, leftOut }, signal)
  return behind.map((at) => `${formatPartition(at)}: ${at.why}`)
}

export interface PairObserverInput {
  readonly ports: PairPorts
  /** The alias of the source. */
  readonly from: string
  readonly isPlanned: boolean
  readonly observeSource: SurveyTaker
  readonly observeTarget: SurveyTaker
  /** The applications that the configuration names for the source. */
  readonly applications: readonly string[]
  /** The topics of the source that the move is about. */
  readonly listTopics: (now: Survey) => readonly string[]
  readonly timeout: Millis
}

/** Returns a function that surveys the source, without waiting again and again for a cluster that is lost. */
const createSourceReader = (
  { observeSource, applications, timeout, isPlanned }: PairObserverInput,
  { ports }: PairSide,
) => {
  const { clock, backup } = ports
  const readNodes = createSilenceCache<Survey>(clock, ({ members }) => !members.known && !isPlanned)
  const readKafka = createSilenceCache<Survey>(clock, ({ contents }) => !contents.known && !isPlanned)
  const aspects: readonly SurveyAspect[] = applications.length === 0 ? ['members'] : ['members', 'applications']

  return async (signal: AbortSignal): Promise<Survey> => {
    const platform = await readNodes(() => observeSource(aspects, null, signal, { applications, deployment: [] }))
    const unknownAsStopped = unknown<never>('its brokers are stopped', 'platform')
    if (areBrokersHeldDown(platform)) return { ...platform, contents: unknownAsStopped, rights: unknownAsStopped }

    const kafka = await readKafka(async () => {
      const [survey, listing] = await Promise.all([
        observeSource(['contents', 'rights'], platform, signal),
        readKnown({ clock, surveySignal: signal }, timeout, 'Metadata', (each) => backup.topics([], each)),
      ])
      const id = valueOrSafeChoice(listing, null)?.clusterId ?? null
      return id === null ? survey : { ...survey, clusterId: known(id, 'Metadata') }
    })
    return { ...kafka, members: platform.members, applications: platform.applications }
  }
}

/** Returns a function that reads the state and the settings of one direction of the mirror. */
const createMirrorReader = (direction: MirrorDirection, timeout: Millis) => {
  let wasSeen = false
  const { clock } = direction.target.ports
  const readStatus = createSilenceCache<MirrorStatus>(clock, ({ state }) => state === 'unknown' && !wasSeen)

  return async (
    scope: RequestScope,
    policy: MirrorPolicy | null,
    doesTargetAnswer: boolean,
    asksSource: boolean,
  ): Promise<Known<MirrorView>> => {
    if (!doesTargetAnswer) return unknown(`${direction.target.cluster} does not answer`, 'Metadata')
    const status = await readStatus(() => readMirrorStatus(direction, scope.surveySignal, timeout))
    wasSeen ||= status.place !== null
    const view = await readKnown(scope, timeout, 'mirror', (signal) =>
      readMirrorView(direction, status, policy, asksSource, signal),
    )
    return mapKnown(view, (read) => ({ ...read, wasSeen }))
  }
}

/**
 * Returns a function that takes surveys of a pair. If the caller asks for the part `pair`, it reads both clusters and
 * the mirror again. Otherwise it copies that part from the previous survey.
 */
export const createPairObserver = (input: PairObserverInput): SurveyTaker => {
  const { ports, isPlanned, timeout } = input
  const direction = getMirrorDirection(ports, input.from)
  const { source: from, target: to } = direction
  const { clock } = to.ports
  const readSource = createSourceReader(input, from)
  const readIncoming = createMirrorReader(direction, timeout)
  const oppositeDirection = getMirrorDirection(ports, to.alias)
  const readOutgoing = createMirrorReader(oppositeDirection, timeout)
  const [fromNames, toNames] = [pick(from, ['alias', 'cluster']), pick(to, ['alias', 'cluster'])]
  const fixedFields = { settings: ports.settings, from: fromNames, to: toNames, isPlanned }
  const [watchSource, watchTarget] = [createGrowthWatch(clock), createGrowthWatch(clock)]
  let isTargetRecordTrusted = to !== ports.primary

  return async (aspects, base, signal, ...rest) => {
    if (!aspects.includes('pair')) {
      const now = await input.observeTarget(aspects, base, signal, ...rest)
      return base?.pair === undefined ? now : { ...now, pair: base.pair }
    }

    const scope = { clock, surveySignal: signal }
    const began = clock.monotonic()
    const [target, source] = await Promise.all([
      input.observeTarget(aspects, base, signal, ...rest),
      readSource(signal),
    ])
    const growing = { source: watchSource(source, began), target: watchTarget(target, began) }
    const readRecord = (side: typeof to, other: typeof to, { contents }: Survey) =>
      contents.known ? readKnown(scope, timeout, side.cluster, (each) => readPairRecord(side, other, each)) : contents

    // In an unplanned failover, only the target's record is read. The source is lost or about to be, and every change
    // of the record was also written to the target.
    const [targetRecord, sourceRecord] = await Promise.all([
      readRecord(to, from, target),
      isPlanned ? readRecord(from, to, source) : null,
    ])
    const newest = pickNewestRecord([
      valueOrSafeChoice(targetRecord, null),
      sourceRecord && valueOrSafeChoice(sourceRecord, null),
    ])
    const policy = ports.settings.policy ?? newest?.policy ?? null
    const [incomingView, outgoingView] = await Promise.all([
      readIncoming(scope, policy, target.contents.known, isPlanned && source.contents.known),
      readOutgoing(scope, policy, isPlanned && source.contents.known, target.contents.known),
    ])
    const incoming = incomingView.known
      ? incomingView.value
      : toUnseenMirror(direction, policy ?? 'identity', incomingView.why)
    const outgoing = outgoingView.known
      ? outgoingView.value
      : toUnseenMirror(oppositeDirection, incoming.route.policy, outgoingView.why)

    // The primary's record may be outdated, if the primary was down during a failover. So while the standby's record
    // cannot be read, the primary's is trusted only if it has shown a move in progress.
    isTargetRecordTrusted ||= valueOrSafeChoice(targetRecord, null)?.movingTo != null
    const unreadStandbyRecord = sourceRecord?.known === false && !isTargetRecordTrusted ? sourceRecord : null

    // If the mirror could not be read, the record is marked unknown too. That stops every step, which is needed because
    // without the mirror's naming policy kdr cannot tell which topics to move.
    const record: PairView['record'] = targetRecord.known
      ? (unreadStandbyRecord ?? mapKnown(incomingView, () => newest))
      : targetRecord
    const view = { ...fixedFields, endedAt: clock.monotonic(), source, record, incoming, outgoing, growing }

    // The last two fields are expensive to read, so they stay unknown unless this move or this survey needs them.
    const baseView: PairView = { ...view, behind: unknownNotAsked('mirror'), transactional: unknownNotAsked('mirror') }
    const now = { ...target, pair: baseView }
    if (ports.settings.writeBlock.kind === 'size' && source.contents.known) {
      const read = (each: AbortSignal) => readTransactionalTopics(from.ports, input.listTopics(now), each)
      now.pair = { ...baseView, transactional: await readKnown(scope, timeout, 'DescribeProducers', read) }
    }

    const readBehind = async (limit: AbortSignal) => {
      const each = createSharedSignal(limit)
      const [link, topics] = [toMirrorLink(direction, incoming), input.listTopics(now)]
      return listUndrained(
        link,
        view,
        aspects.includes('drained') ? topics : await listLaggingTopics(link, topics, each),
        each,
      )
    }

    if (!aspects.includes('lag') && !aspects.includes('drained')) return now
    const behind: Known<readonly string[]> = await readKnown(scope, timeout + minutes(2), 'Fetch', readBehind)
    return { ...target, pair: { ...now.pair, behind } }
  }
}
