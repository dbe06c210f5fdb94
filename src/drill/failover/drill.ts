// Runs a failover drill on a disposable pair:
//
// 1. Create topics, make a backup, and start producers and two consumer groups on the primary. The live group keeps up,
//    and the idle group reads only now and then.
// 2. Kill the primary under load. A planned drill breaks nothing.
// 3. Fail over, and move the clients to the standby.
// 4. Let the old primary return, and count its stranded records: those that never reached the standby.
// 5. Fail back, unless the mirror renames topics, which rules out a failback.
// 6. Read both clusters, and compare them with the ledger, which lists every record that the producers have sent.
import { createBookmarkSaver } from '../../backup/protect/bookmarks.ts'
import { pick } from '../../collections.ts'
import type { EventSink } from '../../engine/events.ts'
import type { RunResult } from '../../engine/interaction.ts'
import { KdrError } from '../../errors.ts'
import { advise, kdr, kdrNext } from '../../model/advice.ts'
import { listKnownValues } from '../../model/known.ts'
import type { PairRunKind } from '../../model/pair/pair.ts'
import { createSharedSignal, suppressUnhandledRejection } from '../../ports/async.ts'
import type { DrillClients } from '../../ports/drill-clients.ts'
import type { FaultInjector, PairDrillFault } from '../../ports/faults.ts'
import { getMirrorDirection, type PairPorts, type PairSide } from '../../ports/pair.ts'
import { poll, retry } from '../../ports/retry.ts'
import type { PairSideWriter } from '../../ports/world.ts'
import { readMirrorLink } from '../../survey/mirror/pair-state.ts'
import { describeMirrorLogs } from '../../survey/mirror/records.ts'
import { formatDuration, formatInstant, type Millis, minutes, seconds } from '../../units.ts'
import { createPhaseTimer } from '../drill.ts'
import { readTopicRecords } from '../ledger.ts'
import type { DrillReport } from '../report.ts'
import { findMissingLedgerRecords, type MoveClaims, type PairDrillScore, scorePairDrill } from './score.ts'
import { PairWorkload, type WorkloadCluster } from './workload.ts'

export interface PairDrillRequest {
  readonly ports: PairPorts
  /** The clients that can change each cluster, by its MirrorMaker alias. */
  readonly write: Readonly<Record<string, PairSideWriter>>
  readonly faults: FaultInjector
  /**
   * What to break, or null for a planned switchover. If it is the mirror, the primary is killed some seconds later too.
   */
  readonly fault: PairDrillFault | null
  readonly openClients: (side: PairSide) => DrillClients
  /** Makes the backup from which a failover takes ACLs, quotas and settings. */
  readonly backUp: () => Promise<unknown>
  /**
   * Runs a failover or failback as the command does. `claims` is what that run reports about groups and stranded
   * records.
   */
  readonly move: (
    kind: PairRunKind,
    events: EventSink,
    faultAt?: string,
  ) => Promise<{
    readonly result: Pick<RunResult, 'run' | 'outcome' | 'rtoSeconds' | 'why'>
    readonly claims: MoveClaims | null
  }>
  readonly onPhase: (line: string) => void
  readonly signal: AbortSignal
}

export interface PairDrillResult extends PairDrillScore, Pick<DrillReport, 'broken' | 'phases'> {
  /** The rate of acknowledged records before the fault. */
  readonly recordsPerSecond: number
  /** From the start of the failover until the live group has read a record that was written on the standby. */
  readonly clientsSeconds: number | null
  readonly runs: readonly (Pick<RunResult, 'run' | 'outcome' | 'rtoSeconds'> & { readonly scenario: PairRunKind })[]
}

/** How long the producers write before the fault. The idle group reads a part of these records. */
const FAILOVER_WARM_UP_MS: Millis = seconds(8)
/** The time from the fault of the mirror to the death of the primary. */
const MIRROR_OUTAGE_MS: Millis = seconds(6)
/** The logs count as quiet once they have not grown for this long. It is longer than the mirror's sync interval. */
const QUIET_LOGS_MS: Millis = seconds(6)
const WAIT_TIMEOUT_MS: Millis = minutes(2)

interface DrillSide extends WorkloadCluster {
  readonly side: PairSide
}

class PairDrill {
  readonly #request: PairDrillRequest
  readonly #load: PairWorkload
  /** The primary. `#b` is the standby. */
  readonly #a: DrillSide
  readonly #b: DrillSide
  readonly #timer: ReturnType<typeof createPhaseTimer>
  readonly #bookmarks = new AbortController()
  readonly #findings: string[] = []
  readonly #claims: MoveClaims[] = []
  readonly #runs: PairDrillResult['runs'][number][] = []
  /** When the drill killed the primary. */
  #faultAt: string | undefined
  #active: DrillSide

  constructor(request: PairDrillRequest) {
    const { primary, standby, settings } = request.ports
    const open = (side: PairSide, prefix = '') => ({
      side,
      alias: side.alias,
      prefix,
      clients: request.openClients(side),
    })
    this.#request = request
    this.#load = new PairWorkload(primary.ports.clock)
    this.#a = open(primary)
    this.#b = open(standby, settings.policy === 'default' ? `${primary.alias}.` : '')
    this.#active = this.#a
    this.#timer = createPhaseTimer(primary.ports.clock, request.onPhase)
  }

  #sleep(length: Millis): Promise<void> {
    return this.#a.side.ports.clock.sleep(length, this.#request.signal)
  }

  /** Waits for the condition. Returns false if it does not come true in time. */
  #waitFor(condition: () => boolean | Promise<boolean>, every: Millis = 200): Promise<boolean> {
    const { signal } = this.#request
    return poll(this.#a.side.ports.clock, condition, { until: Boolean, every, timeout: WAIT_TIMEOUT_MS, signal })
  }

  /** Lists the drill's topics that this cluster has. */
  async #listTopics(cluster: DrillSide) {
    const names = this.#load.topics.flatMap((topic) => this.#load.listTopicNames(cluster, topic))
    const [{ clock, backup }, { signal }] = [cluster.side.ports, this.#request]
    // A broker may close an idle connection just as a request arrives.
    const { topics } = await retry(clock, () => backup.topics(names, signal), {
      every: seconds(1),
      attempts: 5,
      signal,
    })
    return topics.toSorted((one, other) => names.indexOf(one.name) - names.indexOf(other.name))
  }

  /** Reads the drill's topics on this cluster, and returns the ledger ids of their records. */
  async #readLogs(cluster: DrillSide): Promise<readonly number[]> {
    const { ports, cluster: name } = cluster.side
    const ids: number[] = []
    for (const topic of await this.#listTopics(cluster)) {
      const until = ports.clock.deadline(WAIT_TIMEOUT_MS, this.#request.signal)
      const add = ({ value }: { readonly value: Buffer | null }) => ids.push(Number(String(value)))
      const unread = await readTopicRecords(ports, topic.name, topic.partitions.length, add, until)
      for (const [partition, why] of Object.entries(unread))
        this.#findings.push(`the drill could not read all of ${partition} on ${name}: ${why}`)
    }
    return ids
  }

  /** Creates the drill's topics on the primary. Throws `not-healthy` (exit 5) if the mirror does not copy them. */
  async #createTopics(): Promise<void> {
    const { write, signal } = this.#request
    const [a, b, { topics }] = [this.#a, this.#b, this.#load]
    const replicationFactor = Math.min(3, (await a.side.ports.backup.topics([], signal)).brokers.length)
    const created = topics.map((topic) => ({ ...pick(topic, ['name', 'partitions', 'configs']), replicationFactor }))
    const [refused] = (await write[a.alias]?.restore.createTopics(created, signal)) ?? []
    const isMirrored = async () => (await this.#listTopics(b)).length === topics.length
    if (refused === undefined && (await this.#waitFor(isMirrored, 500))) return
    const why = refused?.join(': ') ?? `its mirror has not created the drill's topics on ${b.side.cluster}`
    throw new KdrError(`the pair is not healthy, so the drill does not break it: ${why}`, {
      code: 'not-healthy',
      exit: 'refused',
      hint: advise`${kdrNext('diagnose')} says how to repair it; for a lab: ${kdr('lab', 'down', '--name', 'NAME')}, then start the drill again`,
    })
  }

  /** Starts saving bookmarks in the background, as `kdr protect` does. Resolves once they have been saved twice. */
  async #saveBookmarks(): Promise<void> {
    const { ports, write } = this.#request
    const signal = createSharedSignal(this.#request.signal, this.#bookmarks.signal)
    const link = await readMirrorLink(ports.settings, getMirrorDirection(ports, this.#a.alias), signal)
    const save = createBookmarkSaver(link, write[this.#b.alias] as PairSideWriter, ports.settings.bookmarks.keep)
    let rounds = 0
    // A round that fails is ignored and not counted: `String` only swallows its error.
    const saveRound = () => save(signal).then(() => (rounds += 1), String)
    const { every } = ports.settings.bookmarks
    void suppressUnhandledRejection(poll(link.clock, saveRound, { until: () => false, every, signal }))
    if (!(await this.#waitFor(() => rounds >= 2))) this.#findings.push('kdr has saved no bookmarks')
  }

  async #advanceIdleGroup(cluster: DrillSide, id: number): Promise<void> {
    if (!(await this.#load.advanceIdleGroup(cluster, id, this.#request.signal)))
      this.#findings.push(`the idle group could not read on ${cluster.side.cluster}`)
  }

  /**
   * Checks that every producer can write. A producer that is always refused loses no acknowledged record, so the ledger
   * would not show it.
   */
  async #checkProducers(cluster: DrillSide): Promise<void> {
    const listUnwritten = () => this.#load.listUnwrittenTopics(cluster)
    if (!(await this.#waitFor(() => listUnwritten().length === 0)))
      this.#findings.push(`no producer could write to ${listUnwritten().join(', ')} on ${cluster.side.cluster}`)
  }

  /**
   * Checks that the applications cannot write to this cluster, because the failover has blocked their writes.
   */
  async #checkWriteBlock(cluster: DrillSide): Promise<void> {
    const why = await this.#load.testWriteBlock(cluster)
    if (why !== null) this.#findings.push(`${cluster.side.cluster} is not fenced for the applications: ${why}`)
  }

  /**
   * Runs a failover or failback, and moves the clients with it. Returns whether it has recovered and redirected them.
   * `onClientsWork` is called once the live group has read a record that was written after the redirection.
   */
  async #move(kind: PairRunKind, to: DrillSide, onClientsWork = () => {}): Promise<boolean> {
    const { live, ledger } = this.#load
    const waits: Promise<unknown>[] = []
    const awaitClients = async () => {
      const first = ledger.length
      const isNew = (id: number) => id >= first && ledger[id]?.state === 'acknowledged'
      if (await this.#waitFor(() => live.read.slice(-1000).some(isNew))) return onClientsWork()
      this.#findings.push(`the clients do not work on ${to.side.cluster} after the ${kind}`)
    }

    const events: EventSink = (event) => {
      // Ignore further events once the clients have moved, because a resumed run reports its steps again.
      if (this.#active === to) return
      const step = event.type === 'step.started' ? event.step : null
      if (step === 'wait-for-consumers') void this.#load.stopReading()
      // At this point of a failback the clients are still on the standby, so the primary must refuse their writes.
      if (step === 'fence-source' && kind === 'failback' && waits.length === 0) waits.push(this.#checkWriteBlock(to))
      if (event.type !== 'phase.started' || event.phase !== 'redirect') return
      this.#active = to
      this.#load.moveTo(to)
      waits.push(suppressUnhandledRejection(awaitClients()))
    }

    const { result, claims } = await this.#timer.timed(kind, () =>
      this.#request.move(kind, events, kind === 'failover' ? this.#faultAt : undefined),
    )
    this.#request.signal.throwIfAborted()
    await Promise.all(waits)
    this.#runs.push({ scenario: kind, ...pick(result, ['run', 'outcome', 'rtoSeconds']) })
    if (claims !== null) this.#claims.push(claims)
    if (result.outcome !== 'recovered')
      this.#findings.push(`the outcome of the ${kind} is ${result.outcome}: ${result.why}`)
    else if (this.#active !== to) this.#findings.push(`the ${kind} has not redirected the clients`)
    return result.outcome === 'recovered' && this.#active === to
  }

  /**
   * Stops the transactional producer, and waits until its last transaction has its markers. Kafka 4.3 drops a marker
   * for a partition without a leader (KAFKA-20734). So a transaction that is unfinished at the kill could hang for ever
   * after the restart, and the drill would fail by chance.
   */
  async #finishTransactions(): Promise<void> {
    await this.#load.stopWriting('transactional')
    const rows = this.#load.topics
      .filter(({ kind }) => kind === 'transactional')
      .flatMap(({ name: topic, partitions }) =>
        Array.from({ length: partitions }, (_, partition) => ({ topic, partition })),
      )
    const isStable = async () =>
      [...(await describeMirrorLogs(this.#a.side.ports, rows, this.#request.signal)).values()].every(
        (log) => log.known && log.value.end >= log.value.highWatermark,
      )
    if (!(await this.#waitFor(isStable, 20))) this.#findings.push('a transaction of the drill has not ended')
  }

  /** Injects the fault, and kills the primary. Returns the descriptions of what it has broken. */
  async #breakPair(fault: PairDrillFault): Promise<readonly string[]> {
    const { faults, signal } = this.#request
    const mirrorFaults = fault === 'kill-primary' ? [] : await faults.inject(fault, {}, signal)
    if (fault !== 'kill-primary') await this.#sleep(MIRROR_OUTAGE_MS)
    await this.#finishTransactions()
    this.#faultAt = formatInstant(this.#a.side.ports.clock.now())
    const brokers = await faults.inject('kill-primary', {}, signal)
    // Restore the network link, so that the mirror finds the primary dead instead of hanging.
    if (fault === 'freeze-link') await faults.inject('thaw-link', {}, signal)
    return [...mirrorFaults, ...brokers]
  }

  /**
   * Restarts the old primary, checks that no old records are still mirrored, and returns the number of stranded ones.
   */
  async #letPrimaryReturn(): Promise<number> {
    const { faults, signal } = this.#request
    const { ledger } = this.#load
    const readOld = async () => (await this.#readLogs(this.#b)).filter((id) => ledger[id]?.cluster === this.#a.alias)
    const before = await readOld()
    await faults.inject('return-primary', {}, signal)
    await this.#sleep(QUIET_LOGS_MS)
    const known = new Set(before)
    const late = (await readOld()).filter((id) => !known.has(id)).length
    if (late > 0) this.#findings.push(`${late} old records reached the standby after the primary had returned`)
    // In a compacted topic, count each key once, because compaction may drop all its values but the last.
    const missing = findMissingLedgerRecords(ledger, await this.#readLogs(this.#b))
    const stranded = missing.filter(({ cluster }) => cluster === this.#a.alias)
    return new Set(stranded.map(({ id, compactedKey }) => compactedKey ?? id)).size
  }

  /**
   * Stops the producers, and reads both clusters once the mirror and both groups have nothing more to read. `isBack`
   * says whether a failback has returned the clients to the primary.
   */
  async #readResults(isBack: boolean) {
    const [load, active, other] = [this.#load, this.#active, this.#active === this.#a ? this.#b : this.#a]
    await load.stopWriting()
    const idle = load.startGroup(active, load.idle)

    const readEnds = async (cluster: DrillSide) => {
      const rows = (await this.#listTopics(cluster)).flatMap(({ name: topic, partitions }) =>
        partitions.map(({ partition }) => ({ topic, partition })),
      )
      const ends = await cluster.side.ports.kafka.offsets({ kind: 'high-watermark' }, rows, this.#request.signal)
      return ends.map(({ offset }) => offset)
    }

    const readProgress = async () => {
      const ends = [...(await readEnds(active)), ...(await readEnds(other))]
      return ends.every(({ known }) => known) ? listKnownValues(ends).join() : null
    }
    const isQuiet = async () => {
      const before = await readProgress()
      await this.#sleep(QUIET_LOGS_MS)
      return before !== null && before === (await readProgress())
    }

    try {
      await this.#sleep(seconds(1))
      if (!(await this.#waitFor(isQuiet, 0)))
        this.#findings.push(`the logs still grow ${formatDuration(WAIT_TIMEOUT_MS)} after the last write`)
      const logs = { active: await this.#readLogs(active), other: await this.#readLogs(other) }
      // A reader is complete if it lacks no more records than the active cluster does.
      const isComplete = (ids: readonly number[]) =>
        findMissingLedgerRecords(load.ledger, ids).length <= findMissingLedgerRecords(load.ledger, logs.active).length
      // On a busy machine, a mirror or a group may pause for longer than the quiet time.
      const hasCaughtUp = async () => {
        if (isBack && !isComplete(logs.other)) logs.other = await this.#readLogs(other)
        return [load.live.read, load.idle.read, ...(isBack ? [logs.other] : [])].every(isComplete)
      }
      if (this.#findings.length === 0) await this.#waitFor(hasCaughtUp, seconds(3))
      return logs
    } finally {
      await Promise.all([idle.stop(), load.stopReading()])
    }
  }

  async run(): Promise<PairDrillResult> {
    const { fault, ports, backUp } = this.#request
    const [load, a, b, { timed, phases }] = [this.#load, this.#a, this.#b, this.#timer]
    const { clock } = a.side.ports
    await timed('create topics and back up', () => this.#createTopics().then(backUp))

    const began = clock.monotonic()
    load.moveTo(a)
    const warmUpRecords = await timed('write, read and save bookmarks', async () => {
      await this.#sleep(FAILOVER_WARM_UP_MS)
      const { length } = load.ledger
      // The idle group reads 40 % of the warm-up's records now, and up to 70 % after the failover. So it is in the
      // middle of the logs at each move.
      await this.#advanceIdleGroup(a, 0.4 * length)
      await this.#checkProducers(a)
      await this.#saveBookmarks()
      // Wait a random time, so that the primary can die at any moment between two bookmarks.
      await this.#sleep((Number.parseInt(clock.randomHex(1), 16) / 256) * ports.settings.bookmarks.every)
      return length
    })

    const acknowledged = load.ledger.filter(({ state }) => state === 'acknowledged').length
    const recordsPerSecond = Math.round((1000 * acknowledged) / (clock.monotonic() - began))
    const broken = fault === null ? [] : await timed(`break it: ${fault}`, () => this.#breakPair(fault))
    this.#bookmarks.abort()

    const failoverBegan = clock.monotonic()
    let clientsSeconds: number | null = null
    const hasMoved = await this.#move(fault === null ? 'failover-planned' : 'failover', b, () => {
      clientsSeconds = (clock.monotonic() - failoverBegan) / 1000
    })
    if (hasMoved && fault === null) await this.#checkWriteBlock(a)

    const [stranded] = await Promise.all([
      fault === null ? 0 : timed('let the old primary return', () => this.#letPrimaryReturn()),
      hasMoved && this.#advanceIdleGroup(b, 0.7 * warmUpRecords),
      hasMoved && this.#checkProducers(b),
    ])

    const isBack = hasMoved && ports.settings.policy !== 'default' && (await this.#move('failback', a))
    if (isBack) await this.#checkWriteBlock(b)
    const logs = await timed('read the ledger back', () => this.#readResults(isBack))
    const facts = {
      ledger: load.ledger,
      logs,
      isBack,
      isPlanned: fault === null,
      stranded,
      groups: [load.live, load.idle],
    }

    const score = scorePairDrill({ ...facts, claims: this.#claims, findings: this.#findings })
    return { ...score, broken, recordsPerSecond, clientsSeconds, runs: this.#runs, phases }
  }

  close(): void {
    this.#bookmarks.abort()
    void this.#load.stopWriting()
    void this.#load.stopReading()
    for (const { clients } of [this.#a, this.#b]) clients.close()
  }
}

/** Runs the drill and returns its result. Throws `not-healthy` (exit 5) if the mirror does not work at first. */
export const runPairDrill = (request: PairDrillRequest): Promise<PairDrillResult> => {
  const drill = new PairDrill(request)
  return drill.run().finally(() => drill.close())
}
