// The one place that decides whether kdr may send a request that can block a broker's thread (see `requests.ts`).
//
// 1. A request that needs ZooKeeper is held back if kdr sees the quorum lost.
// 2. A minutely job sends such a request only if it sees the broker's session there, and sends no routine lookup
//    by time. In a pod, it cannot remember a debt until its next run.
// 3. Any other request is a debt of the broker until it is answered (see `debts.ts`). Its sender keeps listening after
//    the timeout. While it does, kdr sends no other request of that kind, except one more fetch.
// 4. A sender may end before a slow broker answers. So the next process asks once more, and waits longer before it
//    ends. With two blocked threads, kdr stops asking.
// 5. Only evidence settles a debt: the answer, the broker's session in ZooKeeper, or what `evidence.ts` reads.
//
// The debts of the kind `zookeeper` count for the whole cluster, and the others for one broker. Beside a stalled
// disk, kdr goes on fetching from the logs that grow.
import { randomUUID } from 'node:crypto'
import { hasCode, KdrError } from '../../../errors.ts'
import { formatPartition } from '../../../model/partitions.ts'
import { createSerialQueue, raceAbort } from '../../../ports/async.ts'
import { type Millis, minutes, seconds } from '../../../units.ts'
import { systemClock } from '../../system/clock.ts'
import { isPendingAfter, type LateAnswer } from '../connection/timeouts.ts'
import { type Debt, type DebtLedger, getDebtAge, getThisProcess, hasLiveWaiter, openMemoryLedger } from './debts.ts'
import {
  hasMetadataChanged,
  hasStallEnded,
  needsOnlySoundLogs,
  readBrokerSetting,
  readBrokerState,
} from './evidence.ts'
import { awaitLateAnswer } from './late-answers.ts'
import { type AskBroker, type BlockingRequest, listRepeatedFetches } from './requests.ts'

/** The ids of the brokers that have a session in ZooKeeper. It is null if kdr cannot tell. */
export type BrokerSessions = readonly number[] | 'quorum-lost' | null

interface GateSettings {
  readonly ledger: DebtLedger
  readonly isMinutelyJob?: boolean
  /**
   * Asks ZooKeeper, and never rejects. If kdr knows no server, it calls `findConnect` for the broker's own
   * `zookeeper.connect`.
   */
  readonly readSessions?: (clusterId: string, findConnect: () => Promise<string | null>) => Promise<BrokerSessions>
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

/** The most debts of each kind. An overdue lookup blocks a second thread, with which kdr finds the stalled log. */
const MAX_DEBTS = { zookeeper: 2, lookup: 1, fetch: 2, 'log-dirs': 2 } as const
/** A broker closes a connection on which it has not answered for this long (connections.max.idle.ms). */
const IDLE_CONNECTION_MS = minutes(10)
/** How long a request waits for a look at ZooKeeper that it can do without. */
const OPTIONAL_LOOK_MS = seconds(1)
/** ZooKeeper still lists a broker for 18 s after it is cut off (zookeeper.session.timeout.ms). */
const SESSION_TIMEOUT_MS = seconds(20)
const LATE_LOOKUP_MS = seconds(1)
const EVIDENCE_CACHE_MS = seconds(1)
const LEDGER_POLL_MS: Millis = 20

const heldBackError = ({ name }: BlockingRequest, reason: string) =>
  new KdrError(`kdr has not sent ${name}, because ${reason}`, { code: 'broker-silent' })

const owedAnswerError = ({ endpoint, request, kind }: Debt) =>
  new KdrError(
    `${endpoint} has not answered an earlier ${request} yet: ` +
      `check whether ${kind === 'zookeeper' ? 'ZooKeeper is down' : 'one of its disks stalls'}`,
    { code: 'broker-silent' },
  )

const isDebtOverdue = ({ marks }: Debt): boolean => marks !== undefined

const isDiskRead = ({ kind }: Debt): boolean => kind === 'fetch' || kind === 'log-dirs'

const isAmong = ({ brokers }: Pick<Debt, 'brokers'>, ids: BrokerSessions): boolean =>
  Array.isArray(ids) && brokers.every((id) => ids.includes(id))

/** Whether a process still listens for an answer that is overdue, or that this process expects from the same broker. */
const isAwaited = (debt: Debt, endpoint: string): boolean =>
  (isDebtOverdue(debt) || (debt.waiter?.pid === process.pid && debt.endpoint === endpoint)) && hasLiveWaiter(debt)

/** Whether another request should wait for the answer. It waits as long for it as it would for its own. */
const mayBeAnsweredSoon = (debt: Debt, { timeout }: GateTarget): boolean =>
  debt.waiter !== null && getDebtAge(debt) < 2 * timeout

export class RequestGate {
  readonly #settings: GateSettings
  readonly #ledger: DebtLedger
  readonly #queues = new Map<string, ReturnType<typeof createSerialQueue>>()
  /** When a request of each queue last failed for lack of an answer. */
  readonly #silences = new Map<string, { readonly at: Millis; readonly error: unknown }>()
  readonly #evidence = new Map<string, Promise<unknown>>()
  /** Whether the last look at ZooKeeper has shown nothing. The next request does not wait for another one then. */
  #isZooKeeperUnseen = false

  constructor(settings: GateSettings = { ledger: openMemoryLedger(), interruption: new AbortController().signal }) {
    this.#settings = settings
    this.#ledger = settings.ledger
  }

  /**
   * Calls `send` if the request may be sent, and otherwise throws `broker-silent`. If `send` stops waiting for the
   * answer, it must leave its connection open, and pass it to `onLate`.
   */
  async send<A>(
    target: GateTarget,
    request: BlockingRequest,
    signal: AbortSignal,
    send: (onLate: (late: LateAnswer) => void) => Promise<A>,
  ): Promise<A> {
    if (request.isRoutineLookup && this.#settings.isMinutelyJob)
      throw heldBackError(request, 'a job that runs every minute looks up no offset by time')
    const [key, deadline] = [`${request.kind} ${target.endpoint}`, performance.now() + target.timeout]

    const admitAndSend = async (): Promise<A> => {
      const silence = this.#silences.get(key)
      // The request has used up its time behind one that the broker has not answered.
      if (silence !== undefined && performance.now() > deadline && silence.at > deadline - target.timeout)
        throw silence.error
      const { debt, earlier } = await this.#admit(target, request, signal)
      const settle = () => {
        for (const each of earlier) this.#settle(each, request)
      }

      let isLate = false
      const sending = send((late) => {
        isLate = true
        const lastTry = earlier.length + 1 >= MAX_DEBTS[request.kind] ? this.#settings.interruption : null
        const listening = awaitLateAnswer({ ...target, ledger: this.#ledger, lastTry }, request, debt, late)
        target.finishFirst(listening.then((isAnswered) => isAnswered && settle()))
      })
      // A fetch may wait for records, which must not delay the end of a command.
      if (request.kind !== 'fetch') target.finishFirst(sending)
      try {
        const answer = await sending
        settle()
        return answer
      } catch (error) {
        if (hasCode(error, 'broker-silent')) this.#silences.set(key, { at: performance.now(), error })
        throw error
      } finally {
        if (!isLate) this.#ledger.remove(debt)
      }
    }

    if (request.kind === 'fetch') return admitAndSend()
    const queue = this.#queues.get(key) ?? createSerialQueue()
    this.#queues.set(key, queue)
    return raceAbort(queue(admitAndSend), signal)
  }

  /** Removes a debt if its request was repeated and answered. A fetch from several logs may be repeated log by log. */
  #settle({ id }: Debt, answered: BlockingRequest): void {
    const debt = this.#ledger.list().find((each) => each.id === id)
    if (debt?.marks === undefined) return
    const repeated = debt.kind === 'fetch' ? listRepeatedFetches(debt.subject, answered.subject) : []
    const suspects = debt.marks.suspects.filter((name) => !repeated.includes(name))
    if (debt.subject === answered.subject || (repeated.length > 0 && suspects.length === 0)) this.#ledger.remove(debt)
    else if (repeated.length > 0) this.#ledger.write({ ...debt, marks: { ...debt.marks, suspects } })
  }

  /** Waits until the request may be sent, and records its debt. `earlier` has the overdue debts that it may settle. */
  async #admit(target: GateTarget, request: BlockingRequest, signal: AbortSignal) {
    signal.throwIfAborted()
    const sessions = request.kind === 'zookeeper' ? await raceAbort(this.#checkSession(target, request), signal) : null
    if (request.kind === 'fetch') await this.#checkStalledLogs(target, request, signal)
    const maxDebts = MAX_DEBTS[request.kind]
    for (;;) {
      const seen = this.#listDebts(target, request)
      const debts = await raceAbort(this.#keepOpenDebts(target, request, seen, sessions), signal)
      const earlier = debts.filter(isDebtOverdue)
      const { cluster, endpoint, brokers } = target
      const debt: Debt = {
        id: randomUUID(),
        cluster,
        endpoint,
        brokers,
        kind: request.kind,
        request: request.name,
        subject: request.subject,
        sentAt: Date.now(),
        waiter: getThisProcess(),
      }
      // A backup needs many fetches at once, so they count only after one has been late.
      if (request.kind === 'fetch' && debts.length === 0) return { debt, earlier }

      if (debts.length < maxDebts && (request.kind === 'fetch' || !debts.some((each) => isAwaited(each, endpoint)))) {
        // Write first and count afterwards, so that two processes cannot both take the last place.
        this.#ledger.write(debt)
        const added = this.#listDebts(target, request).filter(({ id }) => !seen.some((each) => each.id === id))
        if (debts.length + added.length <= maxDebts) return { debt, earlier }
        this.#ledger.remove(debt)
      } else if (!debts.some((each) => mayBeAnsweredSoon(each, target))) throw owedAnswerError(debts[0] as Debt)
      await systemClock.sleep(Math.random() * LEDGER_POLL_MS, signal)
    }
  }

  /** Throws for a fetch from a log that a lookup has found stalled. It waits while a late lookup searches for that log. */
  async #checkStalledLogs(target: GateTarget, { partitions = [] }: BlockingRequest, signal: AbortSignal) {
    const lookup = { kind: 'lookup', name: '' } as const
    const listLookups = () => this.#listDebts(target, lookup).filter(({ kind }) => kind === 'lookup')
    const isSearching = (debt: Debt) => !isDebtOverdue(debt) && getDebtAge(debt) > LATE_LOOKUP_MS && hasLiveWaiter(debt)
    while (listLookups().some(isSearching)) await systemClock.sleep(LEDGER_POLL_MS, signal)
    const names = partitions.map(formatPartition)
    const stalled = listLookups().filter(({ marks }) => marks?.suspects.some((name) => names.includes(name)))
    const [debt] = await raceAbort(this.#keepOpenDebts(target, lookup, stalled, null), signal)
    if (debt !== undefined) throw owedAnswerError(debt)
  }

  #listDebts({ cluster, endpoint }: GateTarget, { kind }: BlockingRequest): readonly Debt[] {
    const all = this.#ledger
      .list()
      .filter((debt) => debt.cluster === cluster && (kind === 'zookeeper' || debt.endpoint === endpoint))
    // kdr can best do without lookups, so they also yield to other requests that wait for a disk. One such debt
    // without a listener may be left from a slow answer.
    const others = kind === 'lookup' ? all.filter((debt) => isDiskRead(debt) && isDebtOverdue(debt)) : []
    return [...all.filter((debt) => debt.kind === kind), ...(others.length > 1 ? others : others.filter(hasLiveWaiter))]
  }

  /** Reads the sessions in ZooKeeper, and throws if they forbid the request. */
  async #checkSession(target: GateTarget, request: BlockingRequest): Promise<BrokerSessions> {
    const { isMinutelyJob = false } = this.#settings
    const hasDebts = this.#listDebts(target, request).some(isDebtOverdue)
    const reading = this.#share('sessions', () => this.#readSessions(target, hasDebts))
    // Without a debt, a silent ZooKeeper must leave time for the request: it may be silent only for kdr.
    const isOptional = !isMinutelyJob && !hasDebts
    const isSkipped = isOptional && (await isPendingAfter(reading, this.#isZooKeeperUnseen ? 0 : OPTIONAL_LOOK_MS))
    const sessions = isSkipped ? null : await reading
    this.#isZooKeeperUnseen = sessions === null

    if (sessions === 'quorum-lost') throw heldBackError(request, 'ZooKeeper has lost its quorum')
    if (isMinutelyJob && !isAmong(target, sessions)) throw heldBackError(request, 'it cannot see that ZooKeeper works')
    return sessions
  }

  async #readSessions(target: GateTarget, hasDebts: boolean): Promise<BrokerSessions> {
    // Only to settle a debt does kdr connect to servers that neither the operator nor the platform has named.
    const findConnect = async () => (hasDebts ? readBrokerSetting(target.ask, target, 'zookeeper.connect') : null)
    return (await this.#settings.readSessions?.(target.cluster, findConnect)) ?? null
  }

  /** Removes the debts that evidence settles, and returns those of the others that count against the request. */
  async #keepOpenDebts(target: GateTarget, request: BlockingRequest, debts: readonly Debt[], sessions: BrokerSessions) {
    const judge = async (debt: Debt): Promise<'settled' | 'unrelated' | 'open'> => {
      // The sender was killed before its request was overdue.
      if (debt.marks === undefined) return hasLiveWaiter(debt) ? 'open' : 'settled'
      if (isAmong(debt, sessions) && getDebtAge(debt) > SESSION_TIMEOUT_MS) return 'settled'
      // Another broker, which has dropped out of the cluster.
      if (debt.endpoint !== target.endpoint && !isAmong(debt, sessions ?? target.listed)) return 'unrelated'

      const state = await this.#share(debt.id, () => readBrokerState(target.ask, debt).catch(() => null))
      if (state === null) return 'open'
      if (hasMetadataChanged(debt.marks, state)) return 'settled'
      // A log can grow in the page cache while its disk stalls. So growth counts only if no answer can arrive.
      const mayBeAnswered = hasLiveWaiter(debt) && getDebtAge(debt) < IDLE_CONNECTION_MS
      if (!mayBeAnswered && hasStallEnded(debt.kind, debt.marks, state)) return 'settled'
      // For the same reason, kdr stops trusting growth once it has cost another thread.
      const trustsGrowth = request.kind === 'fetch' && debts.filter(isDebtOverdue).length <= MAX_DEBTS.fetch
      return trustsGrowth && needsOnlySoundLogs(request, debt.marks, state) ? 'unrelated' : 'open'
    }
    const verdicts = await Promise.all(debts.map(judge))
    for (const debt of debts.filter((_, at) => verdicts[at] === 'settled')) this.#ledger.remove(debt)
    return debts.filter((_, at) => verdicts[at] === 'open')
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
