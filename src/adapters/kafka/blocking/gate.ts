// The one place that decides whether kdr may send a read that can block a broker's thread (see `requests.ts`).
//
// 1. A read that needs ZooKeeper is held back if kdr sees the quorum lost. A minutely job sends one only if it sees the
//    broker's session there, and sends no routine lookup by time: it would end before it hears a late answer.
// 2. All processes with the same ledger take turns at a broker, so that the first hang costs one thread. Only fetches
//    go side by side.
// 3. The sender of a late read keeps listening (`late-answers.ts`), and `rule.ts` says what its debt holds back.
import { randomUUID } from 'node:crypto'
import { unique } from '../../../collections.ts'
import { KdrError } from '../../../errors.ts'
import type { OwedAnswer } from '../../../model/owed-answers.ts'
import { formatPartition } from '../../../model/partitions.ts'
import { createSerialQueue, raceAbort } from '../../../ports/async.ts'
import type { TopicPartition } from '../../../ports/kafka.ts'
import { hours, type Instant, type Millis, minutes, seconds } from '../../../units.ts'
import { systemClock } from '../../system/clock.ts'
import { isPendingAfter, type LateAnswer } from '../connection/timeouts.ts'
import { DEBUGGING_REPLICA_ID, Fetch, LATEST_TIMESTAMP, ListOffsets, READ_UNCOMMITTED } from '../messages/records.ts'
import {
  type Debt,
  type DebtLedger,
  getDebtAge,
  getThisProcess,
  hasLiveWaiter,
  isDebtOverdue,
  type OverdueDebt,
  openMemoryLedger,
} from './debts.ts'
import { DiskLayouts } from './disk-layouts.ts'
import {
  judgeRestart,
  listMissedIsrs,
  readBrokerSetting,
  readBrokerState,
  viewStall,
  withLeadersIsrs,
} from './evidence.ts'
import { awaitLateAnswer, MIN_ANSWER_WAIT_MS, SLOW_ANSWER_MS } from './late-answers.ts'
import type { AskBroker, BlockingRequest } from './requests.ts'
import {
  applyAnswer,
  type BrokerDebts,
  describeNextTry,
  findNextTry,
  type GateRole,
  hasEvidenceMisled,
  isDebtHeard,
  isOperatorRole,
  listHoldingDebts,
  mayAskAgain,
} from './rule.ts'

/** The ids of the brokers that have a session in ZooKeeper. It is null if kdr cannot tell. */
export type BrokerSessions = readonly number[] | 'quorum-lost' | null

interface GateSettings {
  readonly ledger: DebtLedger
  readonly layouts: DiskLayouts
  readonly role: GateRole
  /** When the command began. It may open several gates, and still asks only once. */
  readonly startedAt: Instant
  /**
   * Asks ZooKeeper, and never rejects. If kdr knows no server, it calls `findConnect` for the broker's own
   * `zookeeper.connect`.
   */
  readonly readSessions: (clusterId: string, findConnect: () => Promise<string | null>) => Promise<BrokerSessions>
  /** After an interrupt, kdr does not wait for a slow broker before it ends. */
  readonly interruption: AbortSignal
}

/** The broker to which a request would go, and the client that would send it. */
export interface GateTarget extends Pick<Debt, 'cluster' | 'endpoint' | 'brokers'> {
  /** The ids of all brokers in the latest Metadata. */
  readonly listed: readonly number[]
  readonly timeout: Millis
  readonly ask: AskBroker
  /** Resolves when the client wants to close. It then waits for all work that it was given in `finishFirst`. */
  readonly closing: Promise<void>
  finishFirst(work: Promise<unknown>): void
}

/** Sends a request. If it stops waiting for the answer, it must leave its connection open, and pass it to `onLate`. */
type SendBlocking<A> = (onLate: (late: LateAnswer) => void) => Promise<A>

/** How long a request waits for a look at ZooKeeper that it can do without. */
const OPTIONAL_LOOK_MS = seconds(1)
/** ZooKeeper still lists a broker for 18 s after it is cut off (zookeeper.session.timeout.ms). */
const SESSION_TIMEOUT_MS = seconds(20)
/** A process that has taken its turn for this long is suspended. */
const MAX_TURN_MS = minutes(5)
/** How long kdr remembers a lapsed debt. The next backup shows before then whether the evidence has misled. */
const LAPSED_DEBT_MS = hours(1)
const EVIDENCE_CACHE_MS = seconds(1)
const LEDGER_POLL_MS: Millis = 20
/** Into how many requests kdr divides a lookup in logs whose directories it does not know. */
const UNPLACED_LOOKUP_PARTS = 16

/** The gate has not sent the request, so the failure says nothing new about the broker. */
export class HeldBackError extends KdrError {
  constructor(message: string) {
    super(message, { code: 'broker-silent' })
  }
}

const describeDebt = ({ endpoint, request, kind }: Debt): string =>
  `${endpoint} has not answered an earlier ${request} yet: ` +
  `check whether ${kind === 'zookeeper' ? 'ZooKeeper is down' : 'one of its disks stalls'}`

const isDebtLate = (debt: Debt): boolean => getDebtAge(debt) >= MIN_ANSWER_WAIT_MS

const isAmong = ({ brokers }: Pick<Debt, 'brokers'>, ids: BrokerSessions): boolean =>
  Array.isArray(ids) && brokers.every((id) => ids.includes(id))

export class RequestGate {
  readonly #settings: GateSettings
  readonly #ledger: DebtLedger
  readonly #queues = new Map<string, ReturnType<typeof createSerialQueue>>()
  readonly #evidence = new Map<string, Promise<unknown>>()
  /** Whether the last look at ZooKeeper has shown nothing. The next request does not wait for another one then. */
  #isZooKeeperUnseen = false

  /** By default, the gate knows only its own debts, and cannot see ZooKeeper. */
  constructor(settings: Partial<GateSettings> = {}) {
    this.#settings = {
      ledger: openMemoryLedger(),
      layouts: new DiskLayouts(),
      role: 'backup',
      startedAt: Date.now(),
      readSessions: async () => null,
      interruption: new AbortController().signal,
      ...settings,
    }
    this.#ledger = this.#settings.ledger
  }

  /** Calls `send` if the request may be sent, and otherwise throws a `HeldBackError`. */
  async send<A>(target: GateTarget, request: BlockingRequest, signal: AbortSignal, send: SendBlocking<A>): Promise<A> {
    if (request.isRoutineLookup && this.#settings.role === 'minutely')
      throw new HeldBackError(`kdr has not sent ${request.name}, because a minutely job looks up no offset by time`)
    const admitAndSend = async (): Promise<A> => {
      await this.#ledger.loaded
      signal.throwIfAborted()
      const sessions =
        request.kind === 'zookeeper' ? await raceAbort(this.#checkSession(target, request), signal) : null
      const review = () => raceAbort(this.#review(target, request.kind, sessions), signal)
      return this.#exchange(target, request, await this.#admit(target, request, signal, review), send)
    }

    if (request.name === Fetch.name) return admitAndSend()
    const key = `${request.kind === 'zookeeper'} ${target.endpoint}`
    const queue = this.#queues.get(key) ?? createSerialQueue()
    this.#queues.set(key, queue)
    return raceAbort(queue(admitAndSend), signal)
  }

  /** Divides the partitions of a read among requests, so that a hang shows the stalled disk and spares the others. */
  divide<Row extends TopicPartition>(target: GateTarget, kind: Debt['kind'], rows: readonly Row[]): readonly Row[][] {
    const layout = this.#settings.layouts.get(target)
    const suspects = new Set(this.#listDebts(target, kind).flatMap(({ marks }) => marks?.suspects ?? []))
    const parts = Map.groupBy(rows, (row, at) => {
      const name = formatPartition(row)
      const unplaced = kind === 'disk' ? Math.floor((at * UNPLACED_LOOKUP_PARTS) / rows.length) : 0
      return `${suspects.has(name)} ${layout.get(name) ?? unplaced}`
    })
    return [...parts.values()]
  }

  /** Renews what kdr knows of the broker's directories, if that is old. `read` also serves as the next try of a debt. */
  async learnLayout(target: GateTarget, read: Parameters<DiskLayouts['renew']>[1]): Promise<void> {
    const { layouts } = this.#settings
    if (layouts.isOld(target) || this.#listOverdue(target, 'disk').open.length > 0) await layouts.renew(target, read)
  }

  /** Lists what the broker owes after all evidence. With `waits`, a slow broker first gets the time to answer. */
  async listOwed(target: GateTarget, waits: boolean, signal: AbortSignal): Promise<readonly OwedAnswer[]> {
    await this.#ledger.loaded
    // With a long timeout, a debt gets its marks only after the time for a slow answer.
    const getWait = (debt: Debt) => SLOW_ANSWER_MS + (isDebtOverdue(debt) ? 0 : 2 * target.timeout)
    const mayBeSlow = (debt: Debt) => isDebtLate(debt) && getDebtAge(debt) < getWait(debt) && hasLiveWaiter(debt)
    while (waits && this.#listDebts(target, 'disk').some(mayBeSlow)) await systemClock.sleep(LEDGER_POLL_MS, signal)

    const review = async (kind: 'zookeeper' | 'disk') => {
      const needsSessions = kind === 'zookeeper' && this.#listOverdue(target, kind).all.length > 0
      const debts = await this.#review(target, kind, needsSessions ? await this.#readSessions(target, true) : null)
      return debts.open
        .filter((debt) => isAmong(target, debt.brokers) && !mayBeSlow(debt))
        .map((debt) => ({
          broker: target.brokers[0] as number,
          needs: kind,
          request: debt.request,
          partitions: debt.marks.suspects,
          sentAt: debt.sentAt,
          isWaiting: isDebtHeard(debt),
          isAtLimit: findNextTry(debts) === null,
          nextTry: describeNextTry(debts, this.#ledger.place),
        }))
    }
    return (await raceAbort(Promise.all([review('zookeeper'), review('disk')]), signal)).flat()
  }

  /** Call it after the clients have closed. */
  async close(): Promise<void> {
    await this.#ledger.flush?.()
  }

  /** Waits for the request's turn, and returns its debt. A fetch takes turns only if it is a try. */
  async #admit(target: GateTarget, request: BlockingRequest, signal: AbortSignal, review: () => Promise<BrokerDebts>) {
    const { role, startedAt } = this.#settings
    const { cluster, endpoint, brokers, timeout } = target
    const { kind, name, subject } = request
    const sender = { isOperators: isOperatorRole(role), waiter: getThisProcess() }
    for (; ; await systemClock.sleep(Math.random() * LEDGER_POLL_MS, signal)) {
      const known = new Set(this.#listOverdue(target, kind).all.map(({ id }) => id))
      const debts = await review()
      const holding = listHoldingDebts(debts, request, role)
      const debt: Debt = {
        id: randomUUID(),
        cluster,
        endpoint,
        brokers,
        kind,
        request: name,
        subject,
        ...sender,
        sentAt: Date.now(),
      }
      const isNew = ({ id }: Debt) => id !== debt.id && !known.has(id)

      let obstacles: readonly Debt[] = holding
      if (holding.length === 0 && name === Fetch.name)
        obstacles = this.#listDebts(target, kind).filter((each) => isNew(each) && isDebtLate(each))
      else if (holding.length === 0 || mayAskAgain(debts, role, startedAt)) {
        // Write first and look afterwards, so that two processes cannot both take the turn.
        this.#ledger.write(debt)
        obstacles = this.#listDebts(target, kind).filter(isNew)
        if (obstacles.length > 0) this.#ledger.remove(debt)
      }
      if (obstacles[0] === undefined) return debt

      // The request waits as long for another one's answer as it would for its own.
      const mayEndSoon = (each: Debt) => each.waiter !== null && getDebtAge(each) < 2 * timeout
      if (obstacles.some(mayEndSoon)) continue
      const nextTry =
        obstacles === holding ? describeNextTry(debts, this.#ledger.place) : 'kdr asks again after the answer'
      throw new HeldBackError(`${describeDebt(obstacles[0])}. ${nextTry}`)
    }
  }

  /** Sends an admitted request, and records what its answer or its silence shows. */
  async #exchange<A>(target: GateTarget, request: BlockingRequest, debt: Debt, send: SendBlocking<A>): Promise<A> {
    /** A late answer also speaks for the debts that were made while it hung. */
    const settle = (sentBefore: Instant) => {
      const debts = this.#listOverdue(target, request.kind)
      for (const earlier of debts.all) {
        const left = earlier.sentAt < sentBefore ? applyAnswer(debts, earlier, request) : earlier
        if (left === null) this.#ledger.remove(earlier)
        else if (left !== earlier) this.#ledger.write(left)
      }
    }

    let isLate = false
    const sending = send((late) => {
      isLate = true
      const listener = { ...this.#settings, ...target, noteEnds: () => this.#review(target, request.kind, null) }
      target.finishFirst(
        awaitLateAnswer(listener, request, debt, late).then((isAnswered) => isAnswered && settle(Date.now())),
      )
    })
    // A fetch may wait for records, which must not delay the end of a command.
    if (request.name !== Fetch.name) target.finishFirst(sending)
    try {
      const answer = await sending
      settle(debt.sentAt)
      return answer
    } finally {
      if (!isLate) this.#ledger.remove(debt)
    }
  }

  /** Lists the debts of the cluster's ZooKeeper, or of the broker's disks. It drops the turns of killed processes. */
  #listDebts({ cluster, endpoint, brokers }: GateTarget, kind: Debt['kind']): readonly Debt[] {
    return this.#ledger.list().filter((debt) => {
      if (debt.cluster !== cluster || (debt.kind === 'zookeeper') !== (kind === 'zookeeper')) return false
      if (!isDebtOverdue(debt) && (!hasLiveWaiter(debt) || getDebtAge(debt) > MAX_TURN_MS)) {
        this.#ledger.remove(debt)
        return false
      }
      return kind === 'zookeeper' || debt.endpoint === endpoint || `${debt.brokers}` === `${brokers}`
    })
  }

  #listOverdue(target: GateTarget, kind: Debt['kind']): BrokerDebts {
    const all = this.#listDebts(target, kind).filter(isDebtOverdue)
    return { all, open: all.filter(({ lapsedAt }) => lapsedAt === undefined) }
  }

  /** Reads the sessions in ZooKeeper, and throws if they forbid the request. */
  async #checkSession(target: GateTarget, { kind, name }: BlockingRequest): Promise<BrokerSessions> {
    const isMinutely = this.#settings.role === 'minutely'
    const hasDebts = this.#listOverdue(target, kind).open.length > 0
    const reading = this.#readSessions(target, hasDebts)
    // Without a debt, a silent ZooKeeper must leave time for the request: it may be silent only for kdr.
    const isOptional = !isMinutely && !hasDebts
    const isSkipped = isOptional && (await isPendingAfter(reading, this.#isZooKeeperUnseen ? 0 : OPTIONAL_LOOK_MS))
    const sessions = isSkipped ? null : await reading
    this.#isZooKeeperUnseen = sessions === null

    if (sessions === 'quorum-lost')
      throw new HeldBackError(
        `kdr has not sent ${name}, because ZooKeeper has lost its quorum; it asks once that is back`,
      )
    if (isMinutely && !isAmong(target, sessions))
      throw new HeldBackError(`kdr has not sent ${name}, because it cannot see that ZooKeeper works`)
    return sessions
  }

  #readSessions(target: GateTarget, hasDebts: boolean): Promise<BrokerSessions> {
    // Only to settle a debt does kdr connect to servers that neither the operator nor the platform has named.
    const findConnect = async () => (hasDebts ? readBrokerSetting(target.ask, target, 'zookeeper.connect') : null)
    return this.#share('sessions', () => this.#settings.readSessions(target.cluster, findConnect))
  }

  /** Ends the debts for which there is evidence, and returns the others. */
  async #review(target: GateTarget, kind: Debt['kind'], sessions: BrokerSessions): Promise<BrokerDebts> {
    const { all, open } = this.#listOverdue(target, kind)
    if (open.length > 0)
      return kind === 'zookeeper' ? this.#reviewZooKeeper(target, sessions) : this.#reviewDisks(target)
    const isForgotten = all.every(({ lapsedAt = 0 }) => Date.now() - lapsedAt > LAPSED_DEBT_MS)
    if (isForgotten) for (const debt of all) this.#ledger.remove(debt)
    return { all, open }
  }

  async #reviewZooKeeper(target: GateTarget, sessions: BrokerSessions): Promise<BrokerDebts> {
    // Another broker, which has dropped out of the cluster.
    const hasLeft = (debt: Debt) => debt.endpoint !== target.endpoint && !isAmong(debt, sessions ?? target.listed)
    const hasEnded = async (debt: OverdueDebt) => {
      if (isAmong(debt, sessions) && getDebtAge(debt) > SESSION_TIMEOUT_MS) return true
      if (hasLeft(debt)) return false
      const state = await this.#share(debt.endpoint, () => readBrokerState(target.ask, debt).catch(() => null))
      return state !== null && state.hash !== debt.marks.metadata['hash']
    }
    for (const debt of this.#listOverdue(target, 'zookeeper').all) if (await hasEnded(debt)) this.#ledger.remove(debt)
    const { all, open } = this.#listOverdue(target, 'zookeeper')
    return { all, open: open.filter((debt) => !hasLeft(debt)) }
  }

  async #reviewDisks(target: GateTarget): Promise<BrokerDebts> {
    const ids = this.#listOverdue(target, 'disk').all.map(({ id }) => id)
    const now = await this.#share(`${ids}`, () => this.#readLogs(target).catch(() => null))
    const debts = this.#listOverdue(target, 'disk')
    const open = debts.all.flatMap((debt) => {
      const stall = viewStall(debt, this.#settings.layouts.get(target), ids.includes(debt.id) ? now : null)
      const restart = now && ids.includes(debt.id) && judgeRestart(debt.marks, now)
      // A log can grow in the page cache while its disk stalls. So growth counts only if no answer can arrive.
      const hasEnded = (stall.hasEnded || restart === 'likely') && !isDebtHeard(debt) && !hasEvidenceMisled(debts, debt)

      if (restart === 'sure') this.#ledger.remove(debt)
      else if (debt.lapsedAt !== undefined) return []
      else if (hasEnded) this.#ledger.write({ ...debt, lapsedAt: Date.now() })
      else {
        // At the limit, a new debt can get the ends only from the earlier ones.
        const earlier = debts.open.map(({ marks }) => marks.ends)
        const ends = Object.assign({}, ...earlier, now?.ends, debt.marks.ends)
        // A broker drops out of an ISR only some time after the hang.
        const outOfSync = unique([
          ...(debt.marks.outOfSync ?? []),
          ...(now ? listMissedIsrs(now, debt.marks.suspects) : []),
        ])
        const hasNewMarks =
          Object.keys(ends).length > Object.keys(debt.marks.ends).length ||
          outOfSync.length > (debt.marks.outOfSync?.length ?? 0)
        if (hasNewMarks) this.#ledger.write({ ...debt, marks: { ...debt.marks, ends, outOfSync } })
        return { ...debt, stall }
      }
      return []
    })
    return { all: this.#listOverdue(target, 'disk').all, open }
  }

  /** Reads the broker's state, and the ends of its logs. That read can block too, so the same rule applies to it. */
  async #readLogs(target: GateTarget) {
    const suspects = unique(this.#listOverdue(target, 'disk').open.flatMap(({ marks }) => marks.suspects))
    const state = await withLeadersIsrs(target.ask, target, await readBrokerState(target.ask, target), suspects)
    const fields = { replica: DEBUGGING_REPLICA_ID, isolation: READ_UNCOMMITTED, timestamp: LATEST_TIMESTAMP }
    const review = async () => this.#listOverdue(target, 'partition')
    const ends: Record<string, string> = {}
    for (const partitions of this.divide(target, 'partition', [...state.hosted.values()])) {
      const request = { kind: 'partition', name: ListOffsets.name, partitions } as const
      if (listHoldingDebts(await review(), request, this.#settings.role).length > 0) continue
      const ask = (onLate: (late: LateAnswer) => void) =>
        target.ask(target.endpoint, ListOffsets, { ...fields, partitions }, onLate)
      const debt = await this.#admit(target, request, this.#settings.interruption, review)
      for (const row of await this.#exchange(target, request, debt, ask))
        if (row.error === 0) ends[formatPartition(row)] = String(row.offset)
    }
    return { ...state, ends }
  }

  /** Lets all requests share one read of evidence, until a moment after it has ended. */
  #share<T>(key: string, read: () => Promise<T>): Promise<T> {
    const shared =
      (this.#evidence.get(key) as Promise<T> | undefined) ??
      read().finally(() => setTimeout(() => this.#evidence.delete(key), EVIDENCE_CACHE_MS).unref())
    this.#evidence.set(key, shared)
    return shared
  }
}
