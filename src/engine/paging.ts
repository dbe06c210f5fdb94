// Calls people while a run goes on: when time runs out, when a question waits, when the outcome is unknown. No step waits for a call.
// Each call opens an alert of its own, because a pager wakes no one for an alert that is already acknowledged. Only a verified recovery
// resolves the alerts.
import { type Alert, alertKey, type Level, type Page } from '../model/escalation.ts'
import type { Notifier } from '../ports/notifier.ts'
import { formatDuration, formatInstant, type Millis, plural, seconds } from '../units.ts'
import type { Context } from './context.ts'
import { Deliveries } from './delivery.ts'
import type { JournalEntry, RunEvent } from './events.ts'

/** The last messages of a run have this long, once its result is on disk. */
const CLOSE_TIMEOUT: Millis = seconds(15)
/** After this time the operator learns why kdr has not ended yet. */
const CLOSE_NOTICE: Millis = seconds(2)

export interface Paging {
  /** Gives messages that are under way a moment, then ends them. */
  close(): Promise<void>
}

const NONE: Paging = { close: async () => {} }

type Message = Pick<Page, 'cause' | 'text'> & Partial<Pick<Page, 'percent' | 'outcome'>>

/** One channel of one level, by their places in the notifier's lists. */
interface Recipient {
  readonly level: number
  readonly channel: number
  readonly role: string
  readonly by: string
}

class Pager implements Paging {
  readonly #context: Context
  readonly #notifier: Notifier
  readonly #deliveries: Deliveries
  /** The alerts of this run, also those of earlier processes. */
  readonly #alerts: Alert[]
  /** Messages under way, with the key of the alert that each one opens. */
  readonly #pending = new Map<Promise<void>, Recipient & { readonly alert: string | null }>()
  #waiting: AbortController | null = null

  constructor(context: Context, notifier: Notifier) {
    this.#context = context
    this.#notifier = notifier
    this.#deliveries = new Deliveries(context.deps.ports.clock)
    this.#alerts = [...context.past.alerts]
  }

  hear(event: RunEvent): void {
    if (event.type === 'rto.used') {
      const { percent, rtoTargetSeconds } = event
      const time = formatDuration(rtoTargetSeconds * 1000)
      const text = percent < 100 ? `has used ${percent} % of its ${time}` : `has missed its time target of ${time} and goes on`
      this.#trigger(({ at }) => at === percent, { cause: 'time', text: this.#sentence(text), percent })
    } else if (event.type === 'gate.asked') this.#wait(`waits for an answer: ${event.gate.text[0] ?? event.key}`)
    else if (event.type === 'step.failed' && this.#context.deps.desk.by === 'operator') this.#wait(`waits for a decision: ${event.why}`)
    else if (event.type === 'gate.answered' || event.type === 'failure.answered') this.#answered()
    else if (event.type === 'run.finished') this.#ended(event)
  }

  async close(): Promise<void> {
    this.#answered()
    if (this.#pending.size === 0) return
    const { ports, interrupt } = this.#context.deps
    // The Ctrl-C that stopped the run must not also stop the message about it.
    this.#deliveries.endWithin(CLOSE_TIMEOUT, interrupt.signal.aborted ? undefined : interrupt.signal)
    const done = new AbortController()
    ports.clock.sleep(CLOSE_NOTICE, done.signal).then(
      () => this.#note(`the run has ended; kdr waits up to ${formatDuration(CLOSE_TIMEOUT)} to deliver ${plural(this.#pending.size, 'message')}`),
      () => {},
    )
    await Promise.allSettled(this.#pending.keys())
    done.abort()
    this.#deliveries.stop()
  }

  #sentence(rest: string): string {
    return `${this.#context.deps.scenario.title} on ${this.#context.cluster} ${rest}`
  }

  #ended({ outcome, why }: Extract<RunEvent, { readonly type: 'run.finished' }>): void {
    this.#answered()
    if (outcome === 'recovered') {
      this.#resolve({ cause: 'over', text: this.#sentence(`has ended: ${why}`), outcome })
      return
    }
    if (outcome === 'unknown') this.#trigger(this.#isReached(), { cause: 'unknown', text: this.#sentence(`has an unknown outcome: ${why}`), outcome })
    else
      this.#trigger((level) => this.#alertsOf(level).length > 0, {
        cause: 'unresolved',
        text: this.#sentence(`has ended without a verified recovery (${outcome}): ${why}`),
        outcome,
      })
    if (this.#alerts.length > 0 && this.#context.deps.mode !== 'drill')
      this.#note(`the incident stays open: the outcome is ${outcome}, and only a verified recovery of this run resolves its alerts`)
  }

  /** The journal has the role without secrets. */
  #alertsOf({ role }: Level): readonly Alert[] {
    return this.#alerts.filter((alert) => alert.role === role || alert.role === this.#context.deps.redact(role))
  }

  /** The levels that know of the incident already; otherwise the first one that kdr can call. */
  #isReached(): (level: Level) => boolean {
    const callable = this.#notifier.levels.filter(({ channels }) => channels.length > 0)
    const called = callable.filter((level) => this.#alertsOf(level).length > 0)
    const reached = called.length > 0 ? called : callable.slice(0, 1)
    return (level) => reached.includes(level)
  }

  #wait(text: string): void {
    this.#answered()
    const waiting = new AbortController()
    this.#waiting = waiting
    const { patience } = this.#notifier
    this.#context.deps.ports.clock.sleep(patience, waiting.signal).then(
      () => this.#trigger(this.#isReached(), { cause: 'waiting', text: this.#sentence(`${text} (for ${formatDuration(patience)})`) }),
      () => {},
    )
  }

  #answered(): void {
    this.#waiting?.abort()
    this.#waiting = null
  }

  #recipientsOf(level: Level): readonly Recipient[] {
    return level.channels.map((by, channel) => ({ level: this.#notifier.levels.indexOf(level), channel, role: level.role, by }))
  }

  #trigger(isWanted: (level: Level) => boolean, message: Message): void {
    for (const level of this.#notifier.levels.filter(isWanted)) {
      if (level.channels.length === 0) continue
      const key = alertKey(this.#context.past.run, this.#alerts.length + 1)
      this.#alerts.push({ key, role: level.role })
      const page = this.#page(message, key, [])
      for (const to of this.#recipientsOf(level)) this.#begin(to, page, () => this.#deliver(to, page))
    }
  }

  #resolve(message: Message): void {
    const left = new Set(this.#alerts)
    for (const level of this.#notifier.levels) {
      const alerts = this.#alertsOf(level)
      if (alerts.length === 0 || level.channels.length === 0) continue
      for (const alert of alerts) left.delete(alert)
      const keys = alerts.map(({ key }) => key)
      const page = this.#page(message, null, keys)
      for (const to of this.#recipientsOf(level)) this.#begin(to, page, () => this.#deliverResolve(to, page))
    }
    for (const { key, role } of left) this.#note(`the alert ${key} stays open: the configuration no longer says how to call ${role}`)
  }

  /** A pager takes one request for each alert. Each one waits for its trigger, which would otherwise open the alert again. */
  async #deliverResolve(to: Recipient, page: Page): Promise<string | null> {
    const earlier = [...this.#pending].filter(([, { level, channel }]) => level === to.level && channel === to.channel)
    const batches = this.#notifier.keepsAlerts(to.level, to.channel) ? page.resolves.map((key) => [key]) : [page.resolves]
    const errors = await Promise.all(
      batches.map(async (resolves) => {
        await Promise.allSettled(earlier.flatMap(([sending, { alert }]) => (alert !== null && resolves.includes(alert) ? [sending] : [])))
        return this.#deliver(to, { ...page, resolves })
      }),
    )
    return errors.find((error) => error !== null) ?? null
  }

  #deliver({ level, channel, role, by }: Recipient, page: Page): Promise<string | null> {
    return this.#deliveries.deliver(
      (signal) => this.#notifier.send(level, channel, page, signal),
      (error) => this.#note(`a message to ${role}, ${by} is not delivered yet, and kdr tries again: ${error}`),
    )
  }

  #page({ cause, text, percent = null, outcome = null }: Message, alert: string | null, resolves: readonly string[]): Page {
    const { deps, past, cluster } = this.#context
    const origin = { by: `${deps.actor.user}@${deps.actor.host}`, at: formatInstant(deps.ports.clock.now()) }
    return { schema: 'kdr/page/1', cause, text, cluster, run: past.run, title: deps.scenario.title, percent, outcome, alert, resolves, ...origin }
  }

  /** Journals the message, then sends it in the background. */
  #begin(to: Recipient, { cause, text, alert, resolves }: Page, send: () => Promise<string | null>): void {
    const { role, by } = to
    if (this.#context.deps.mode === 'drill') {
      this.#note(`not sent in a drill: to ${role}, ${by}: ${text}`)
      return
    }
    const about = { role, by, cause, ...(alert === null ? { resolves } : { alert }) }
    if (!this.#record({ type: 'page.begun', ...about, text })) return
    const sending = send().then((why) => {
      this.#pending.delete(sending)
      this.#record({ type: 'page.ended', ...about, delivered: why === null, why })
    })
    this.#pending.set(sending, { ...to, alert })
  }

  #note(text: string): void {
    this.#record({ type: 'note', text })
  }

  /** A journal that cannot be written ends the run at its next step, which reports it. Without an entry, kdr calls nobody. */
  #record(entry: JournalEntry): boolean {
    try {
      this.#context.journal.record(entry)
      return true
    } catch {
      return false
    }
  }
}

export const watchPages = (context: Context): Paging => {
  const { notifier } = context.deps
  if (notifier === undefined || notifier === null || notifier.levels.length === 0) return NONE
  const pager = new Pager(context, notifier)
  context.journal.listen((event) => pager.hear(event))
  return pager
}
