// Sends pages, which are kdr's alerts to the people on call. They go through the configured channels: chats, paging
// services, a webhook, email or a command.
import { compact } from '../../collections.ts'
import { errorCode, errorMessage, hasCode, KdrError, TransientError } from '../../errors.ts'
import { kdr, spellCommands } from '../../model/advice.ts'
import type { EscalationLevel, PageMessage } from '../../model/escalation.ts'
import type { CommandSelection } from '../../model/kdr-command.ts'
import { toAnswerExcerpt } from '../../model/secret-forms.ts'
import type { Notifier } from '../../ports/services.ts'
import { type Millis, seconds } from '../../units.ts'
import { postViaProxy } from '../http/proxy.ts'
import { type ProgramEnv, runProgram } from '../system/programs.ts'

/** The HTTP request that delivers a page to one service. */
interface PageRequest {
  readonly url: string
  readonly headers?: Readonly<Record<string, string>>
  readonly json: unknown
}

const SUBJECT_BY_CAUSE: Readonly<Record<PageMessage['cause'], string>> = {
  time: 'Kafka recovery',
  waiting: 'Kafka recovery waits',
  unknown: 'Kafka recovery: unknown outcome',
  over: 'Kafka recovery has ended',
  unresolved: 'Kafka recovery is NOT verified',
  asked: 'Kafka incident',
  test: 'TEST, nothing is wrong',
}

const formatSubject = ({ cause, cluster }: PageMessage): string => `${SUBJECT_BY_CAUSE[cause]}: ${cluster}`

/** A page together with the command that shows its run. `showRun` is null if the page is not about a run. */
type PageWithCommand = PageMessage & { readonly showRun: string | null }

const formatBody = (page: PageWithCommand): string =>
  compact([
    page.cause === 'test' ? `TEST: ${page.text}` : page.text,
    page.run !== null && `Run ${page.run}, started by ${page.by}. Its timeline: ${page.showRun}`,
    page.run === null && `Sent by ${page.by}.`,
  ]).join('\n')

/** Returns a page's severity. `percent` is how much of the recovery's time target is used: 50, 80 or 100. */
const getSeverity = ({ cause, percent, outcome }: PageMessage): 'info' | 'warning' | 'error' | 'critical' => {
  if (cause === 'test') return 'info'
  if (cause === 'unknown' || cause === 'asked' || percent === 100 || outcome === 'failed') return 'critical'
  return percent === 80 || cause === 'waiting' || cause === 'unresolved' ? 'error' : 'warning'
}

/**
 * Returns the id of the alert that a page opens (`alert`) or closes (`resolves`). A message to a paging service does
 * exactly one of these.
 */
const getAlertKey = ({ alert, resolves }: PageMessage): string => {
  const [key, ...more] = alert === null ? resolves : [alert]
  if (key === undefined || more.length > 0) throw new RangeError('a message to a pager is about exactly one alert')
  return key
}

/** Slack reads &, < and > as markup. */
const escapeSlack = (text: string): string =>
  text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;')

const buildSlackRequest = (url: string, page: PageWithCommand): PageRequest => ({
  url,
  json: { text: escapeSlack(`*${formatSubject(page)}*\n${formatBody(page)}`) },
})

/** Teams refuses a message of more than 28 KB. */
const MAX_TEAMS_CHARS = 4000

/**
 * Builds an Adaptive Card for the webhook of a Teams workflow. The text goes into TextRuns, because Teams would read a
 * TextBlock as Markdown.
 */
const buildTeamsRequest = (url: string, page: PageWithCommand): PageRequest => {
  const toBlock = (text: string, style: object = {}) => ({
    type: 'RichTextBlock',
    inlines: [{ type: 'TextRun', text, ...style }],
  })
  const subject = formatSubject(page)
  const lines = formatBody({ ...page, text: page.text.slice(0, MAX_TEAMS_CHARS) }).split(/\n+/)
  const content = {
    type: 'AdaptiveCard',
    version: '1.2',
    body: [toBlock(subject, { weight: 'Bolder' }), ...lines.slice(0, 50).map((line) => toBlock(line))],
  }
  const attachments = [{ contentType: 'application/vnd.microsoft.card.adaptive', contentUrl: null, content }]
  return { url, json: { type: 'message', summary: subject, attachments } }
}

/** Builds the request that triggers or resolves an alert in PagerDuty's Events API v2. */
const buildPagerDutyRequest = (url: string, key: string, page: PageWithCommand): PageRequest => {
  const { showRun: _, ...details } = page
  const event = { routing_key: key, dedup_key: getAlertKey(page) }
  const payload = {
    summary: page.text.slice(0, 1024),
    source: page.cluster,
    severity: getSeverity(page),
    timestamp: page.at,
    custom_details: details,
  }
  const json =
    page.alert === null
      ? { ...event, event_action: 'resolve' }
      : { ...event, event_action: 'trigger', client: 'kdr', payload }
  return { url: `${url}/v2/enqueue`, json }
}

const OPSGENIE_PRIORITIES = { info: 'P5', warning: 'P3', error: 'P2', critical: 'P1' } as const

/**
 * Builds the request that opens or closes an alert in Opsgenie, or in Jira Service Management, which has the same API.
 */
const buildOpsgenieRequest = (url: string, key: string, page: PageWithCommand): PageRequest => {
  const alias = getAlertKey(page)
  const headers = { authorization: `GenieKey ${key}` }
  if (page.alert === null)
    return {
      url: `${url}/v2/alerts/${encodeURIComponent(alias)}/close?identifierType=alias`,
      headers,
      json: { source: 'kdr', note: page.text },
    }
  const priority = OPSGENIE_PRIORITIES[getSeverity(page)]
  const json = {
    message: formatSubject(page).slice(0, 130),
    alias,
    description: formatBody(page).slice(0, 15_000),
    priority,
    source: 'kdr',
  }
  return { url: `${url}/v2/alerts`, headers, json }
}

// Channels that are programs of this machine: sendmail, or the operator's own command, which reads the page as JSON.

/** The folders that are added to PATH, because a service's PATH often lacks the folder of sendmail. */
const SENDMAIL_FOLDERS = ['/usr/sbin', '/usr/lib']

/** The exit code with which a program asks for a retry (sysexits.h). */
const EX_TEMPFAIL = 75

const pipeToProgram = async (
  [file = '', ...args]: readonly string[],
  input: string,
  signal: AbortSignal,
): Promise<void> => {
  const env = { ...process.env, PATH: [process.env['PATH'], ...SENDMAIL_FOLDERS].filter(Boolean).join(':') }
  const { code, error, stderr } = await runProgram(file, args, { input, env, signal, forceKillAfter: seconds(1) })
  if (code === 0 && !signal.aborted) return
  signal.throwIfAborted()
  const output = stderr.trim() === '' ? '' : `: ${toAnswerExcerpt(stderr)}`
  const why = hasCode(error, 'ENOENT')
    ? 'there is no such program'
    : `it ended with ${code ?? errorCode(error)}${output}`
  throw new (code === EX_TEMPFAIL ? TransientError : KdrError)(`${file}: ${why}`, { code: 'page-failed' })
}

/**
 * Encodes a text as the value of a mail header. Line breaks become spaces, and a text with non-ASCII characters is
 * encoded by RFC 2047.
 */
const encodeMailHeader = (text: string): string => {
  const line = text.replaceAll(/[\r\n\t]+/g, ' ')
  if (/^[ -~]*$/.test(line)) return line
  // An encoded word may have at most 75 characters, and 12 characters of UTF-8 always fit into one.
  const words = line.match(/.{1,12}/gu) ?? []
  return words.map((word) => `=?UTF-8?B?${Buffer.from(word).toString('base64')}?=`).join('\r\n ')
}

const sendMail = (to: readonly string[], page: PageMessage, body: string, signal: AbortSignal): Promise<void> => {
  const text = Buffer.from(`${body}\n`).toString('base64').replaceAll(/.{76}/g, '$&\r\n')
  const lines = [
    `To: ${to.join(', ')}`,
    `Subject: ${encodeMailHeader(formatSubject(page))}`,
    'Auto-Submitted: auto-generated',
    'MIME-Version: 1.0',
    'Content-Type: text/plain; charset=utf-8',
    'Content-Transfer-Encoding: base64',
    '',
    text,
  ]
  return pipeToProgram(['sendmail', '-i', '--', ...to], `${lines.join('\r\n')}\r\n`, signal)
}

/**
 * One configured channel. Its secrets are functions that are called only when a message is sent, so that a missing
 * secret never stops a recovery.
 */
export type NotifierChannel =
  | { readonly kind: 'slack' | 'teams' | 'webhook'; readonly url: () => string }
  | { readonly kind: 'pagerduty' | 'opsgenie' | 'jira'; readonly url: string; readonly key: () => string }
  | { readonly kind: 'email'; readonly to: readonly string[] }
  | { readonly kind: 'command'; readonly command: readonly string[] }

interface NotifierSettings {
  /** How long a question to the operator may go unanswered before kdr sends a page. */
  readonly patience: Millis
  readonly levels: readonly (Omit<EscalationLevel, 'channels'> & { readonly channels: readonly NotifierChannel[] })[]
}

const CHANNEL_NAMES = {
  slack: 'Slack',
  teams: 'Microsoft Teams',
  webhook: 'webhook',
  pagerduty: 'PagerDuty',
  opsgenie: 'Opsgenie',
  jira: 'Jira Service Management',
} as const

const describeChannel = (channel: NotifierChannel): string => {
  if (channel.kind === 'email') return `email to ${channel.to.join(', ')}`
  return channel.kind === 'command' ? `command ${channel.command[0] ?? ''}` : CHANNEL_NAMES[channel.kind]
}

type HttpChannel = Exclude<NotifierChannel, { readonly kind: 'email' | 'command' }>

const buildRequest = (channel: HttpChannel, page: PageWithCommand): PageRequest => {
  // Only the paging services have a key.
  if ('key' in channel)
    return (channel.kind === 'pagerduty' ? buildPagerDutyRequest : buildOpsgenieRequest)(
      channel.url,
      channel.key(),
      page,
    )
  if (channel.kind === 'teams') return buildTeamsRequest(channel.url(), page)
  return channel.kind === 'slack' ? buildSlackRequest(channel.url(), page) : { url: channel.url(), json: page }
}

const HTML_PATTERN = /^\s*<(?:!doctype html|html)/i

const postToChannel = async (
  channel: HttpChannel,
  { url, json, headers }: PageRequest,
  env: ProgramEnv,
  signal: AbortSignal,
): Promise<void> => {
  const code = 'page-failed'
  const request = { url, headers: { 'content-type': 'application/json', ...headers }, body: JSON.stringify(json) }
  const response = await postViaProxy(request, { env, signal, code }).catch((cause: unknown) => {
    // An HTTP timeout is a network error, so the page is retried. A program that times out is not retried, because it
    // may have sent the message.
    throw signal.aborted ? new TransientError(errorMessage(cause), { code, cause }) : cause
  })
  // Status 200 is not enough: a proxy's login page or a wrong address also returns it, but with HTML.
  if (channel.kind !== 'webhook' && HTML_PATTERN.test(response))
    throw new KdrError(
      `${new URL(url).host} answered with a web page, which ${CHANNEL_NAMES[channel.kind]} does not do`,
      { code },
    )
}

/** Returns the notifier for the configured escalation levels, each of which has a list of channels. */
export const openChannelNotifier = (
  { patience: answerTimeout, levels }: NotifierSettings,
  env: ProgramEnv,
  selection?: CommandSelection,
): Notifier => {
  const getChannel = (level: number, index: number): NotifierChannel => {
    const channel = levels[level]?.channels[index]
    if (channel === undefined) throw new RangeError(`level ${level} has no channel ${index}`)
    return channel
  }
  return {
    answerTimeout,
    levels: levels.map((level) => ({ ...level, channels: level.channels.map(describeChannel) })),
    keepsAlerts: (level, index) => 'key' in getChannel(level, index),
    send: async (level, index, page, signal) => {
      const channel = getChannel(level, index)
      const showRun = page.run === null ? null : spellCommands(kdr('runs', 'show', page.run), selection)
      if (channel.kind === 'email') await sendMail(channel.to, page, formatBody({ ...page, showRun }), signal)
      else if (channel.kind === 'command') await pipeToProgram(channel.command, `${JSON.stringify(page)}\n`, signal)
      else await postToChannel(channel, buildRequest(channel, { ...page, showRun }), env, signal)
    },
  }
}
