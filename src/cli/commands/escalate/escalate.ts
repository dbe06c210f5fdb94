// kdr escalate: a person calls people. It works without a cluster, because that may be what is wrong. Each call is journalled before it leaves.
import { Deliveries } from '../../../engine/delivery.ts'
import { Journal } from '../../../engine/journal.ts'
import { EXIT_CODES, type Exit, usage } from '../../../errors.ts'
import { alertKey, type Page } from '../../../model/escalation.ts'
import { claim, examined } from '../../../model/evidence.ts'
import type { Notifier } from '../../../ports/notifier.ts'
import { ESCALATE } from '../../../report/result.ts'
import { formatInstant, plural, seconds } from '../../../units.ts'
import { type Invocation, optionFlag, optionText } from '../../invocation.ts'
import { type Style, styleFor, wrap } from '../../output/text.ts'
import { type Keeping, openKeeping } from '../../wiring/open-world.ts'
import { notifierOf } from './contacts.ts'

/** For all attempts of a message. The operator waits, and can use the telephone instead. */
const DELIVERY_TIMEOUT = seconds(30)
/** A pager notifies no one of an alert that is resolved at once, and Opsgenie cannot close an alert before it has processed it. */
const TEST_ALERT_LIFETIME = seconds(5)

interface Call {
  readonly level: number
  readonly channel: number
  readonly role: string
  readonly by: string
}

/** Throws `usage` for a role that is not in the configuration, or one without a channel. */
const callsFor = ({ levels }: Notifier, role: string | undefined): readonly Call[] => {
  const callable = levels.filter(({ channels }) => channels.length > 0)
  const [first] = callable
  if (first === undefined)
    throw usage('kdr cannot call anybody: no level has notify', 'add notify: [{ slack: { env: SLACK_URL } }] to a level; kdr contacts shows addresses')
  const wanted = role === undefined ? [first] : role === 'all' ? callable : levels.filter((level) => level.role.toLowerCase() === role.toLowerCase())
  if (wanted.length === 0) throw usage(`there is no role ${role}`, `roles: ${levels.map((level) => level.role).join(', ')}`)
  if (wanted.every(({ channels }) => channels.length === 0)) throw usage(`${role} has no notify in the configuration`, 'kdr contacts shows their addresses')
  return wanted.flatMap((level) => level.channels.map((by, channel) => ({ level: levels.indexOf(level), channel, role: level.role, by })))
}

const beginJournal = (invocation: Invocation, { store, clock, actor }: Keeping, id: string, { cluster, cause }: Page): Journal => {
  const journal = new Journal(store.create(id), { clock, redact: invocation.terminal.redact, events: () => {}, check: () => {} })
  const none = { options: null, rtoTargetSeconds: 0, rpoTargetRecords: 0, pastRunsSeconds: [], fence: 0, planDigest: '' }
  const title = cause === 'test' ? 'Test the calls to people' : 'Call people'
  const about = { scenario: ESCALATE, title, cluster, platform: 'store', identity: cluster } as const
  journal.record({ type: 'run.started', schema: 'kdr/events/1', run: id, ...about, mode: 'interactive', actor, ...none })
  return journal
}

interface Sender {
  readonly invocation: Invocation
  readonly clock: Keeping['clock']
  readonly notifier: Notifier
  readonly journal: Journal
}

/** null: the service has accepted the message; otherwise why it was not delivered. */
const send = async ({ invocation, clock, notifier, journal }: Sender, call: Call, page: Page, interrupt?: AbortSignal): Promise<string | null> => {
  const { terminal } = invocation
  const { role, by } = call
  const { cause, alert, resolves, text } = page
  const about = { role, by, cause, ...(alert === null ? { resolves } : { alert }) }
  journal.record({ type: 'page.begun', ...about, text })
  const deliveries = new Deliveries(clock)
  deliveries.endWithin(DELIVERY_TIMEOUT, interrupt)
  const why = await deliveries.deliver(
    (signal) => notifier.send(call.level, call.channel, page, signal),
    (error) => terminal.err(...wrap(`${role}, ${by}: kdr tries again: ${error}`, terminal.columns, '', '  ')),
  )
  deliveries.stop()
  journal.record({ type: 'page.ended', ...about, delivered: why === null, why })
  return why
}

interface Result extends Pick<Call, 'role' | 'by'> {
  readonly alert: string
  readonly delivered: boolean
  /** Whether the alert of a test was resolved again; null: there was none to resolve. */
  readonly resolved: boolean | null
  readonly why: string | null
}

/** A test leaves no alert open, also after Ctrl-C. */
const callOne = async (sender: Sender, call: Call, page: Page, alert: string): Promise<Result> => {
  const { signal } = sender.invocation.interruption
  const why = await send(sender, call, { ...page, alert }, signal)
  const result = { role: call.role, by: call.by, alert, delivered: why === null, resolved: null, why }
  if (why !== null || page.cause !== 'test' || !sender.notifier.keepsAlerts(call.level, call.channel)) return result
  await sender.clock.sleep(TEST_ALERT_LIFETIME, signal).catch(() => {})
  const unresolved = await send(sender, call, { ...page, text: 'The test is over', alert: null, resolves: [alert] })
  return { ...result, resolved: unresolved === null, why: unresolved }
}

/** Writes the end of the run. */
const finish = (journal: Journal, id: string, results: readonly Result[]): Exit => {
  const delivered = results.filter((result) => result.delivered).length
  const open = results.filter(({ resolved }) => resolved === false).length
  const accepted = results.every(({ why }) => why === null) ? examined(delivered, 'message') : null
  const exit = accepted === null ? 'failed' : 'ok'
  const why = `${delivered} of ${plural(results.length, 'message')} delivered${open === 0 ? '' : `; ${plural(open, 'test alert')} not resolved`}`
  const outcome = accepted === null ? 'failed' : claim('delivered', accepted)
  const figures = { rtoSeconds: null, rpoRecords: null }
  journal.record({ type: 'run.finished', run: id, outcome, examined: accepted, exitCode: EXIT_CODES[exit].code, ...figures, why, hint: null })
  journal.close()
  return exit
}

const resultWords = ({ alert, delivered, resolved, why }: Result, style: Style): string => {
  if (!delivered) return style.red(`NOT delivered: ${why}`)
  if (resolved === false) return style.red(`delivered, but its alert ${alert} is NOT resolved: ${why}`)
  return style.green(resolved === true ? 'delivered, and its alert is resolved' : 'delivered')
}

const pageOf = (invocation: Invocation, { actor, clock }: Keeping, cluster: string, alert: string): Page => {
  const isTest = optionFlag(invocation, 'test')
  return {
    schema: 'kdr/page/1',
    cause: isTest ? 'test' : 'asked',
    text: invocation.args[0]?.trim() || (isTest ? `kdr can reach you about ${cluster}` : `${actor.user} asks for help with ${cluster}`),
    cluster,
    run: null,
    title: null,
    percent: null,
    outcome: null,
    alert,
    resolves: [],
    by: `${actor.user}@${actor.host}`,
    at: formatInstant(clock.now()),
  }
}

/** A level without a channel must not look as if it had been called. */
const tellUncalled = ({ terminal }: Invocation, { levels }: Notifier): void => {
  for (const { role } of levels.filter(({ channels }) => channels.length === 0))
    terminal.err(...wrap(`${role}: not called, the configuration has no notify for this role`, terminal.columns, '', '  '))
}

export const run = async (invocation: Invocation): Promise<Exit> => {
  const { terminal } = invocation
  const { cluster, notifier } = await notifierOf(invocation)
  const wanted = optionText(invocation, 'role')
  const calls = callsFor(notifier, wanted)
  const keeping = await openKeeping(invocation.env)
  const { clock } = keeping
  const id = `${formatInstant(clock.now()).slice(0, 19).replaceAll(/[-:]/g, '').replace('T', '-')}-${ESCALATE}-${clock.randomHex(3)}`
  const levels = [...new Set(calls.map(({ level }) => level))]
  const page = pageOf(invocation, keeping, cluster ?? 'Kafka', alertKey(id, 1))
  const style = await styleFor(terminal)
  const show = ({ role, by }: Pick<Call, 'role' | 'by'>, words: string) => terminal.out(...wrap(`${role}, ${by}: ${words}`, terminal.columns, '', '  '))
  if (wanted === 'all') tellUncalled(invocation, notifier)
  if (optionFlag(invocation, 'dryRun')) {
    const unsent = { alert: null, delivered: null, resolved: null, why: null }
    if (terminal.format === 'json')
      terminal.json({ schema: 'kdr/escalation/1', run: null, page, calls: calls.map(({ role, by }) => ({ role, by, ...unsent })) })
    else for (const call of calls) show(call, `would get "${page.text}"`)
    return 'ok'
  }
  const journal = beginJournal(invocation, keeping, id, page)
  const sender = { invocation, clock, notifier, journal }
  const results = await Promise.all(calls.map((call) => callOne(sender, call, page, alertKey(id, levels.indexOf(call.level) + 1))))
  const exit = finish(journal, id, results)
  if (terminal.format === 'json') terminal.json({ schema: 'kdr/escalation/1', run: id, page, calls: results })
  else for (const result of results) show(result, resultWords(result, style))
  if (results.some(({ delivered }) => !delivered)) terminal.err('kdr contacts shows their addresses and numbers.')
  else if (page.cause === 'test') terminal.err('The services accepted the test. Ask the people whether it reached them.')
  return exit
}
