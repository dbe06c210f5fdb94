// Pages people during a run: when the time target runs out, when a question stays unanswered, and when the outcome is
// unknown. Messages are sent in the background, so no task waits for them. Each message opens an alert of its own,
// because a pager wakes no one for an alert that is already acknowledged. A run resolves its own alerts after a
// verified recovery. Only the run that ends an incident resolves those of the earlier runs.
import { compact } from '../collections.ts'
import { errorMessage, TransientError } from '../errors.ts'
import { type EscalationLevel, formatAlertKey, type OpenedAlert, type PageMessage } from '../model/escalation.ts'
import { nameOutcome } from '../model/verdict.ts'
import type { Clock } from '../ports/clock.ts'
import type { Notifier } from '../ports/services.ts'
import { formatDuration, formatInstant, type Millis, minutes, plural, seconds } from '../units.ts'
import type { RunContext } from './context.ts'
import type { RunEvent } from './events.ts'
import type { IncidentRun } from './incident.ts'
import { listOpenedAlerts } from './run-state.ts'

const PAGING_ATTEMPT_TIMEOUT_MS: Millis = seconds(10)
/** The pause doubles after each attempt. */
const BACKOFF_MS = { first: seconds(1), longest: seconds(30) } as const
/**
 * How long kdr retries one message. Without this limit, a service that accepts messages but always answers too late
 * would get the same message for hours.
 */
const PAGING_RETRY_TIMEOUT_MS: Millis = minutes(15)

/**
 * Sends messages with retries, until `endWithin` sets a deadline for all of them. PagerDuty, Opsgenie and Slack all ask
 * for a retry after 429, 5xx and network errors.
 */
export class RetryingPageSender {
  readonly #clock: Clock
  /** Ends the long pauses once there is a deadline. */
  readonly #ending = new AbortController()
  readonly #stop = new AbortController()
  #deadline: Millis = Number.POSITIVE_INFINITY

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /**
   * Sends one message, with retries. Returns null once the service has accepted it, and otherwise the reason why it was
   * not delivered. `onRetry` gets the first error that kdr retries.
   */
  async deliver(
    send: (signal: AbortSignal) => Promise<void>,
    onRetry: (error: string) => void,
  ): Promise<string | null> {
    const clock = this.#clock
    const giveUpAt = clock.monotonic() + PAGING_RETRY_TIMEOUT_MS
    let backoff = BACKOFF_MS.first
    for (let attempts = 1; ; attempts += 1) {
      const error = await this.#attempt(send)
      if (error === null) return null
      const why = `${error.message}${attempts === 1 ? '' : ` (${attempts} attempts)`}`
      if (!(error instanceof TransientError) || this.#stop.signal.aborted) return why
      const retryAfter = error.retryAfter ?? 0
      if (clock.monotonic() + Math.max(backoff, retryAfter) >= Math.min(giveUpAt, this.#deadline)) return why
      if (attempts === 1) onRetry(error.message)
      backoff = await this.#pause(backoff, retryAfter)
      if (this.#stop.signal.aborted) return why
    }
  }

  /**
   * Sets a deadline, `limit` from now, for all messages. `interrupt` ends them earlier. Call `stop` once they are done.
   */
  endWithin(limit: Millis, interrupt?: AbortSignal): void {
    this.#deadline = this.#clock.monotonic() + limit
    const stop = () => this.stop()
    this.#clock
      .sleep(limit, interrupt === undefined ? this.#stop.signal : AbortSignal.any([interrupt, this.#stop.signal]))
      .then(stop, stop)
    this.#ending.abort()
  }

  stop(): void {
    this.#ending.abort()
    this.#stop.abort()
  }

  async #attempt(send: (signal: AbortSignal) => Promise<void>): Promise<Error | null> {
    const stop = this.#stop.signal
    if (stop.aborted) return new Error('kdr has ended before it could send the message')
    const signal = this.#clock.deadline(PAGING_ATTEMPT_TIMEOUT_MS, stop)
    try {
      await send(signal)
      return null
    } catch (error) {
      if (stop.aborted) return new Error('kdr has ended before an answer came')
      if (!signal.aborted) return error instanceof TransientError ? error : new Error(errorMessage(error))
      const timeoutText = `no answer within ${formatDuration(PAGING_ATTEMPT_TIMEOUT_MS)}`
      return error instanceof TransientError
        ? new TransientError(timeoutText, { code: error.code })
        : new Error(timeoutText)
    }
  }

  /**
   * Waits before the next attempt, and returns the length of the next pause. If `endWithin` sets a deadline meanwhile,
   * kdr's own pause ends and the backoff starts over. The pause that the service asked for is always kept.
   */
  async #pause(backoff: Millis, retryAfter: Millis): Promise<Millis> {
    const clock = this.#clock
    const hadDeadline = this.#ending.signal.aborted
    const ignoreAbort = () => {}
    if (retryAfter > 0) await clock.sleep(retryAfter, this.#stop.signal).catch(ignoreAbort)
    if (backoff > retryAfter)
      await clock.sleep(backoff - retryAfter, (hadDeadline ? this.#stop : this.#ending).signal).catch(ignoreAbort)
    return hadDeadline === this.#ending.signal.aborted ? Math.min(backoff * 2, BACKOFF_MS.longest) : BACKOFF_MS.first
  }
}

/** How long kdr waits for its last messages to be delivered, after the result of the run is on disk. */
const LAST_DELIVERY_TIMEOUT_MS: Millis = seconds(15)
/** After this time the operator learns why kdr has not ended yet. */
const CLOSE_NOTICE_MS: Millis = seconds(2)

type PageDraft = Pick<PageMessage, 'cause' | 'text'> & Partial<Pick<PageMessage, 'percent' | 'outcome'>>

/**
 * One channel, such as PagerDuty, of one level of the escalation. `level` and `channel` index the notifier's lists, and
 * `role` and `by` are their names.
 */
interface PageRecipient {
  readonly level: number
  readonly channel: number
  readonly role: string
  readonly by: string
}

/** Listens to the events of a run, and opens and resolves its alerts. */
class RunPager {
  readonly #context: RunContext
  readonly #notifier: Notifier
  readonly #sender: RetryingPageSender
  /** The alerts of this run, also those of earlier processes. */
  readonly #alerts: OpenedAlert[]
  /** The alerts of the incident's earlier runs, also resolved ones, because their levels still await its end. */
  readonly #earlierAlerts: readonly OpenedAlert[]
  /** Messages under way, with the key of the alert that each one opens. */
  readonly #pending = new Map<Promise<void>, PageRecipient & { readonly alert: string | null }>()
  #answerTimer: AbortController | null = null

  constructor(context: RunContext, notifier: Notifier, earlier: readonly IncidentRun[]) {
    this.#context = context
    this.#notifier = notifier
    this.#sender = new RetryingPageSender(context.deps.ports.clock)
    this.#alerts = [...context.past.alerts]
    this.#earlierAlerts = earlier.flatMap(({ run, lines }) => listOpenedAlerts(lines, run))
  }

  onEvent(event: RunEvent): void {
    // Each escalation level names the percentage of the time target (`at`) at which it is paged.
    if (event.type === 'rto.used') {
      const { percent, elapsedSeconds, rtoTargetSeconds } = event
      const time = formatDuration(rtoTargetSeconds * 1000)
      const text =
        elapsedSeconds < rtoTargetSeconds
          ? `has used ${percent} % of its ${time}`
          : `has missed its time target of ${time} and continues`
      this.#trigger(({ at }) => at === percent, { cause: 'time', text: this.#sentence(text), percent })
    } else if (event.type === 'gate.asked')
      this.#startAnswerTimer(`waits for an answer: ${event.gate.text[0] ?? event.key}`)
    else if (event.type === 'step.failed' && this.#context.deps.failureHandler.by === 'operator')
      this.#startAnswerTimer(`waits for a decision: ${event.why}`)
    else if (event.type === 'gate.answered' || event.type === 'failure.answered') this.#stopAnswerTimer()
    else if (event.type === 'run.finished') this.#onRunFinished(event)
  }

  /** Gives messages that are under way a moment, then ends them. */
  async close(): Promise<void> {
    this.#stopAnswerTimer()
    if (this.#pending.size === 0) return
    const { interrupt } = this.#context.deps
    // The Ctrl-C that stopped the run must not also stop the message about it.
    this.#sender.endWithin(LAST_DELIVERY_TIMEOUT_MS, interrupt.signal.aborted ? undefined : interrupt.signal)
    const notice = this.#schedule(CLOSE_NOTICE_MS, () => {
      const messages = plural(this.#pending.size, 'message')
      this.#note(
        `the run has ended; kdr waits up to ${formatDuration(LAST_DELIVERY_TIMEOUT_MS)} to deliver ${messages}`,
      )
    })
    await Promise.allSettled(this.#pending.keys())
    notice.abort()
    this.#sender.stop()
  }

  /** Runs `action` after a delay. Aborting the returned controller cancels it. */
  #schedule(delay: Millis, action: () => void): AbortController {
    const timer = new AbortController()
    this.#context.deps.ports.clock.sleep(delay, timer.signal).then(action, () => {})
    return timer
  }

  #sentence(rest: string): string {
    return `${this.#context.deps.scenario.title} on ${this.#context.cluster} ${rest}`
  }

  /**
   * Resolves the alerts after a verified recovery, and at the end of the incident. An unknown outcome always pages
   * someone, and any other outcome goes only to the levels that already have an alert of this run.
   */
  #onRunFinished(end: Extract<RunEvent, { readonly type: 'run.finished' }>): void {
    const [outcome, why, incident] = [nameOutcome(end), end.why, end.verdict.incident]
    this.#stopAnswerTimer()
    // Without earlier runs, `over` only means that this run has begun no incident.
    const endsIncident = incident?.over === true && incident.earlierRuns.length > 0
    const isResolved = outcome === 'recovered' || (endsIncident && outcome !== 'unknown')
    const alerts = [...(endsIncident ? this.#earlierAlerts : []), ...(isResolved ? this.#alerts : [])]
    const remarks = compact([
      endsIncident && 'The incident is over',
      incident?.over === false && 'The incident is not over: the cluster needs another run',
    ])
    this.#resolve(alerts, {
      cause: 'over',
      text: this.#sentence([`has ended: ${why}`, ...remarks].join('. ')),
      outcome,
    })
    if (isResolved) return

    if (outcome === 'unknown')
      this.#trigger(this.#selectReachedLevels(), {
        cause: 'unknown',
        text: this.#sentence(`has an unknown outcome: ${why}`),
        outcome,
      })
    else {
      const text = this.#sentence(`has ended without a verified recovery (${outcome}): ${why}`)
      this.#trigger((level) => this.#alertsOf(level).length > 0, { cause: 'unresolved', text, outcome })
    }
    if (!endsIncident && this.#alerts.length > 0 && this.#context.deps.mode !== 'drill')
      this.#note(
        `the incident stays open: the outcome is ${outcome}, and only a verified recovery of this run` +
          `${incident?.over === false ? ', or the run that ends the incident,' : ''} resolves its alerts`,
      )
  }

  /** Lists the alerts of one escalation level. An alert from the journal may have its role in redacted form. */
  #alertsOf({ role }: EscalationLevel, alerts: readonly OpenedAlert[] = this.#alerts): readonly OpenedAlert[] {
    return alerts.filter((alert) => alert.role === role || alert.role === this.#context.deps.redact(role))
  }

  /** Selects the levels that already know of the incident, or otherwise the first one that kdr can call. */
  #selectReachedLevels(): (level: EscalationLevel) => boolean {
    const callable = this.#notifier.levels.filter(({ channels }) => channels.length > 0)
    const called = callable.filter((level) => this.#alertsOf(level).length > 0)
    const reached = called.length > 0 ? called : callable.slice(0, 1)
    return (level) => reached.includes(level)
  }

  /** Pages people if the operator does not answer in time. */
  #startAnswerTimer(text: string): void {
    this.#stopAnswerTimer()
    const { answerTimeout } = this.#notifier
    const message = {
      cause: 'waiting',
      text: this.#sentence(`${text} (for ${formatDuration(answerTimeout)})`),
    } as const
    this.#answerTimer = this.#schedule(answerTimeout, () => this.#trigger(this.#selectReachedLevels(), message))
  }

  #stopAnswerTimer(): void {
    this.#answerTimer?.abort()
    this.#answerTimer = null
  }

  #recipientsOf(level: EscalationLevel): readonly PageRecipient[] {
    return level.channels.map((by, channel) => ({
      level: this.#notifier.levels.indexOf(level),
      channel,
      role: level.role,
      by,
    }))
  }

  /** Opens a new alert for each selected escalation level, and sends it on every channel of that level. */
  #trigger(shouldCall: (level: EscalationLevel) => boolean, message: PageDraft): void {
    for (const level of this.#notifier.levels.filter(shouldCall)) {
      if (level.channels.length === 0) continue
      const key = formatAlertKey(this.#context.past.run, this.#alerts.length + 1)
      this.#alerts.push({ key, role: level.role })
      const page = this.#buildPage(message, key, [])
      for (const to of this.#recipientsOf(level)) this.#send(to, page, () => this.#deliver(to, page))
    }
  }

  /** Resolves these alerts, and notes those whose level can no longer be called. */
  #resolve(all: readonly OpenedAlert[], message: PageDraft): void {
    const unresolved = new Set(all)
    for (const level of this.#notifier.levels) {
      const alerts = this.#alertsOf(level, all)
      if (alerts.length === 0 || level.channels.length === 0) continue
      for (const alert of alerts) unresolved.delete(alert)
      const keys = alerts.map(({ key }) => key)
      const page = this.#buildPage(message, null, keys)
      for (const to of this.#recipientsOf(level)) this.#send(to, page, () => this.#deliverResolve(to, page))
    }
    for (const { key, role } of unresolved)
      this.#note(`the alert ${key} stays open: the configuration no longer says how to call ${role}`)
  }

  /**
   * Resolves alerts on one channel. A pager service takes one request for each alert. Each request waits until the
   * message that opens the alert has been sent, because that would otherwise open the alert again.
   */
  async #deliverResolve(to: PageRecipient, page: PageMessage): Promise<string | null> {
    const earlier = [...this.#pending].filter(([, { level, channel }]) => level === to.level && channel === to.channel)
    const batches = this.#notifier.keepsAlerts(to.level, to.channel)
      ? page.resolves.map((key) => [key])
      : [page.resolves]
    const errors = await Promise.all(
      batches.map(async (resolves) => {
        await Promise.allSettled(
          earlier.flatMap(([sending, { alert }]) => (alert !== null && resolves.includes(alert) ? [sending] : [])),
        )
        return this.#deliver(to, { ...page, resolves })
      }),
    )
    return errors.find((error) => error !== null) ?? null
  }

  #deliver({ level, channel, role, by }: PageRecipient, page: PageMessage): Promise<string | null> {
    return this.#sender.deliver(
      (signal) => this.#notifier.send(level, channel, page, signal),
      (error) => this.#note(`a message to ${role}, ${by} is not delivered yet, and kdr tries again: ${error}`),
    )
  }

  #buildPage(
    { cause, text, percent = null, outcome = null }: PageDraft,
    alert: string | null,
    resolves: readonly string[],
  ): PageMessage {
    const { deps, past, cluster } = this.#context
    const origin = { by: `${deps.actor.user}@${deps.actor.host}`, at: formatInstant(deps.ports.clock.now()) }
    return {
      schema: 'kdr/page/1',
      cause,
      text,
      cluster,
      run: past.run,
      title: deps.scenario.title,
      percent,
      outcome,
      alert,
      resolves,
      ...origin,
    }
  }

  /** Journals the message, then sends it in the background. */
  #send(to: PageRecipient, { cause, text, alert, resolves }: PageMessage, send: () => Promise<string | null>): void {
    const { role, by } = to
    if (this.#context.deps.mode === 'drill') {
      this.#note(`not sent in a drill: to ${role}, ${by}: ${text}`)
      return
    }
    const about = { role, by, cause, ...(alert === null ? { resolves } : { alert }) }
    // kdr sends a message only if the journal has recorded it.
    if (!this.#context.journal.tryRecord({ type: 'page.begun', ...about, text })) return
    const sending = send().then((why) => {
      this.#pending.delete(sending)
      this.#context.journal.tryRecord({ type: 'page.ended', ...about, delivered: why === null, why })
    })
    this.#pending.set(sending, { ...to, alert })
  }

  #note(text: string): void {
    this.#context.journal.tryRecord({ type: 'note', text })
  }
}

/** Starts paging for a run. Returns null if no escalation is configured. */
export const startPaging = (context: RunContext, earlier: readonly IncidentRun[] = []): RunPager | null => {
  const { notifier = null } = context.deps
  if (notifier === null || notifier.levels.length === 0) return null
  const pager = new RunPager(context, notifier, earlier)
  context.journal.listen((event) => pager.onEvent(event))
  return pager
}
