// kdr escalate: calls the on-call people now, through the channels in the configuration, such as Slack or PagerDuty.
// The code calls such a message a page. The command works without a cluster, because the cluster may be what is broken.
// Each message is recorded in a journal before it is sent.
import { RetryingPageSender } from '../../engine/paging.ts'
import { type ExitName, usageError } from '../../errors.ts'
import { advise, kdr, kdrNext } from '../../model/advice.ts'
import { formatAlertKey, type PageMessage } from '../../model/escalation.ts'
import { claimGoodNews, toEvidence } from '../../model/evidence.ts'
import type { LocalState } from '../../operations/world.ts'
import type { Notifier } from '../../ports/services.ts'
import { ESCALATE_RUNBOOK_ID } from '../../report/journal-summary.ts'
import { formatInstant, plural, seconds } from '../../units.ts'
import { defineCommand, type Invocation, type InvocationOf } from '../invocation.ts'
import { loadTextStyle, printWrapped, type TextStyle } from '../output/text.ts'
import { type CommandJournal, createCommandRunId, openCommandJournal } from '../run/command-journal.ts'
import { openLocalState } from '../wiring/world.ts'
import { requireNotifier } from './contacts.ts'

export const spec = defineCommand({
  flags: {
    '--role <role>': 'call this role; all calls every role',
    '--test': 'send a message that is marked as a test',
    '--dry-run': 'show what would be sent, and to whom',
  },
  examples: [
    'kdr escalate --test',
    "kdr escalate 'Two brokers are down, I need a second pair of eyes'",
    "kdr escalate --role 'Platform engineer' 'Please join'",
  ],
})

/** The time for all attempts to send one message. It is short, because the operator waits and can telephone instead. */
const DELIVERY_TIMEOUT_MS = seconds(30)
/**
 * How long the alert of a test stays open. A pager notifies no one of an alert that is resolved at once, and Opsgenie
 * cannot close an alert before it has processed it.
 */
const TEST_ALERT_LIFETIME_MS = seconds(5)

/** One message to send. `level` and `channel` are indexes into the configuration, and `by` names the channel. */
interface EscalationCall {
  readonly level: number
  readonly channel: number
  readonly role: string
  readonly by: string
}

/**
 * Lists one call for each channel of the role, by default of the first role that has one. Throws `usageError` for a
 * role that is not in the configuration or has no channel.
 */
const listCalls = ({ levels }: Notifier, role: string | undefined): readonly EscalationCall[] => {
  const callable = levels.filter(({ channels }) => channels.length > 0)
  const [first] = callable
  if (first === undefined)
    throw usageError(
      'kdr cannot call anybody: no level has notify',
      advise`add notify: [{ slack: { env: SLACK_URL } }] to a level; ${kdr('contacts')} shows addresses`,
    )

  const selectLevels = () => {
    if (role === undefined) return [first]
    if (role === 'all') return callable
    return levels.filter((level) => level.role.toLowerCase() === role.toLowerCase())
  }

  const selected = selectLevels()
  if (selected.length === 0)
    throw usageError(`there is no role ${role}`, `roles: ${levels.map((level) => level.role).join(', ')}`)
  if (selected.every(({ channels }) => channels.length === 0))
    throw usageError(`${role} has no notify in the configuration`, advise`${kdrNext('contacts')} shows their addresses`)

  return selected.flatMap((level) =>
    level.channels.map((by, channel) => ({ level: levels.indexOf(level), channel, role: level.role, by })),
  )
}

interface EscalationSender {
  readonly invocation: Invocation
  readonly clock: LocalState['clock']
  readonly notifier: Notifier
  readonly journal: CommandJournal
}

/** Sends one message. Returns null if the service has accepted it, and otherwise why it was not delivered. */
const sendPage = async (
  sender: EscalationSender,
  call: EscalationCall,
  page: PageMessage,
  interrupt?: AbortSignal,
): Promise<string | null> => {
  const { invocation, clock, notifier, journal } = sender
  const { role, by } = call
  const { cause, alert, resolves, text } = page
  const about = { role, by, cause, ...(alert === null ? { resolves } : { alert }) }
  journal.record({ type: 'page.begun', ...about, text })

  const deliveries = new RetryingPageSender(clock)
  deliveries.endWithin(DELIVERY_TIMEOUT_MS, interrupt)
  const why = await deliveries.deliver(
    (signal) => notifier.send(call.level, call.channel, page, signal),
    (error) => printWrapped(invocation.terminal, `${role}, ${by}: kdr tries again: ${error}`),
  )
  deliveries.stop()
  journal.record({ type: 'page.ended', ...about, delivered: why === null, why })
  return why
}

interface EscalationCallResult extends Pick<EscalationCall, 'role' | 'by'> {
  readonly alert: string
  readonly delivered: boolean
  /** Whether kdr has resolved the alert of a test again, or null if there was no such alert. */
  readonly resolved: boolean | null
  readonly why: string | null
}

/** Sends the message of one call. The alert of a test is then resolved again, even after Ctrl-C. */
const placeCall = async (
  sender: EscalationSender,
  call: EscalationCall,
  page: PageMessage,
  alert: string,
): Promise<EscalationCallResult> => {
  const { signal } = sender.invocation.interruption
  const why = await sendPage(sender, call, { ...page, alert }, signal)
  const result = { role: call.role, by: call.by, alert, delivered: why === null, resolved: null, why }
  if (why !== null || page.cause !== 'test' || !sender.notifier.keepsAlerts(call.level, call.channel)) return result

  await sender.clock.sleep(TEST_ALERT_LIFETIME_MS, signal).catch(() => {})
  const resolveFailure = await sendPage(sender, call, {
    ...page,
    text: 'The test is over',
    alert: null,
    resolves: [alert],
  })
  return { ...result, resolved: resolveFailure === null, why: resolveFailure }
}

const describeDeliveries = (delivered: number, total: number, openAlerts: number): string => {
  const unresolved = openAlerts === 0 ? '' : `; ${plural(openAlerts, 'test alert')} not resolved`
  return `${delivered} of ${plural(total, 'message')} delivered${unresolved}`
}

/** Ends the journal and returns the exit, which is `ok` only if every call has succeeded. */
const finishEscalation = (journal: CommandJournal, results: readonly EscalationCallResult[]): ExitName => {
  const delivered = results.filter((result) => result.delivered).length
  const openAlerts = results.filter(({ resolved }) => resolved === false).length
  const evidence = results.every(({ why }) => why === null) ? toEvidence(delivered, 'message') : null
  const exit = evidence === null ? 'failed' : 'ok'
  const why = describeDeliveries(delivered, results.length, openAlerts)
  const outcome = evidence === null ? 'failed' : claimGoodNews('delivered', evidence)
  journal.finish({ outcome, examined: evidence }, exit, why)
  return exit
}

const formatCallResult = ({ alert, delivered, resolved, why }: EscalationCallResult, style: TextStyle): string => {
  if (!delivered) return style.red(`NOT delivered: ${why}`)
  if (resolved === false) return style.red(`delivered, but its alert ${alert} is NOT resolved: ${why}`)
  return style.green(resolved === true ? 'delivered, and its alert is resolved' : 'delivered')
}

const buildPage = (
  invocation: InvocationOf<typeof spec>,
  { actor, clock }: LocalState,
  cluster: string,
  alert: string,
): PageMessage => {
  const isTest = invocation.options.test
  return {
    schema: 'kdr/page/1',
    cause: isTest ? 'test' : 'asked',
    text:
      invocation.args[0]?.trim() ||
      (isTest ? `kdr can reach you about ${cluster}` : `${actor.user} asks for help with ${cluster}`),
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

export const run = async (invocation: InvocationOf<typeof spec>): Promise<ExitName> => {
  const { terminal, options } = invocation
  const { cluster, notifier } = await requireNotifier(invocation)
  const calls = listCalls(notifier, options.role)
  const localState = await openLocalState(invocation.env)
  const { clock, actor } = localState
  const id = createCommandRunId(clock, ESCALATE_RUNBOOK_ID)
  // Each level gets an alert of its own, which all of its channels share.
  const levels = [...new Set(calls.map(({ level }) => level))]
  const page = buildPage(invocation, localState, cluster ?? 'Kafka', formatAlertKey(id, 1))

  const style = await loadTextStyle(terminal)
  const show = ({ role, by }: Pick<EscalationCall, 'role' | 'by'>, text: string) =>
    printWrapped(terminal, `${role}, ${by}: ${text}`, 'out')
  // With `--role all`, name the roles that have no channel, so that the operator does not think that they were called.
  for (const { role, channels } of options.role === 'all' ? notifier.levels : [])
    if (channels.length === 0)
      printWrapped(terminal, `${role}: not called, the configuration has no notify for this role`)

  if (options.dryRun) {
    const unsent = { alert: null, delivered: null, resolved: null, why: null }
    if (terminal.format === 'json')
      terminal.json({
        schema: 'kdr/escalation/1',
        run: null,
        page,
        calls: calls.map(({ role, by }) => ({ role, by, ...unsent })),
      })
    else for (const call of calls) show(call, `would get "${page.text}"`)
    return 'ok'
  }

  const title = options.test ? 'Test the calls to people' : 'Call people'
  const start = {
    run: id,
    scenario: ESCALATE_RUNBOOK_ID,
    title,
    cluster: page.cluster,
    mode: 'interactive',
    actor,
    options: null,
  } as const

  const journal = openCommandJournal(localState, terminal, () => {}, start)
  const sender = { invocation, clock, notifier, journal }
  const results = await Promise.all(
    calls.map((call) => placeCall(sender, call, page, formatAlertKey(id, levels.indexOf(call.level) + 1))),
  )
  const exit = finishEscalation(journal, results)
  if (terminal.format === 'json') terminal.json({ schema: 'kdr/escalation/1', run: id, page, calls: results })
  else for (const result of results) show(result, formatCallResult(result, style))
  if (results.some(({ delivered }) => !delivered))
    terminal.err(advise`${kdrNext('contacts')} shows their addresses and numbers.`)
  else if (page.cause === 'test')
    terminal.err('The services accepted the test. Ask the people whether it reached them.')
  return exit
}
