// What each service wants to be told. A message to a pager opens one alert, or resolves one.
import type { Page } from '../../model/escalation.ts'

export interface Message {
  readonly url: string
  readonly headers: Readonly<Record<string, string>>
  readonly json: unknown
}

const HEADS: Readonly<Record<Page['cause'], string>> = {
  time: 'Kafka recovery',
  waiting: 'Kafka recovery waits',
  unknown: 'Kafka recovery: unknown outcome',
  over: 'Kafka recovery has ended',
  unresolved: 'Kafka recovery is NOT verified',
  asked: 'Kafka incident',
  test: 'TEST, nothing is wrong',
}

export const subjectOf = ({ cause, cluster }: Page): string => `${HEADS[cause]}: ${cluster}`

export const textOf = (page: Page): string =>
  [
    page.cause === 'test' ? `TEST: ${page.text}` : page.text,
    ...(page.run === null ? [] : [`Run ${page.run}, started by ${page.by}. Its timeline: kdr runs show ${page.run}`]),
    ...(page.run === null ? [`Sent by ${page.by}.`] : []),
  ].join('\n')

const severityOf = ({ cause, percent, outcome }: Page): 'info' | 'warning' | 'error' | 'critical' => {
  if (cause === 'test') return 'info'
  if (cause === 'unknown' || cause === 'asked' || percent === 100 || outcome === 'failed') return 'critical'
  return percent === 80 || cause === 'waiting' || cause === 'unresolved' ? 'error' : 'warning'
}

const keyOf = ({ alert, resolves }: Page): string => {
  const [key, ...more] = alert === null ? resolves : [alert]
  if (key === undefined || more.length > 0) throw new RangeError('a message to a pager is about exactly one alert')
  return key
}

/** Slack reads &, < and > as markup. */
const slackText = (text: string): string => text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;')

export const forSlack = (url: string, page: Page): Message => ({ url, headers: {}, json: { text: slackText(`*${subjectOf(page)}*\n${textOf(page)}`) } })

/** Events API v2. */
export const forPagerDuty = (url: string, key: string, page: Page): Message => {
  const event = { routing_key: key, dedup_key: keyOf(page) }
  const payload = { summary: page.text.slice(0, 1024), source: page.cluster, severity: severityOf(page), timestamp: page.at, custom_details: page }
  return {
    url: `${url}/v2/enqueue`,
    headers: {},
    json: page.alert === null ? { ...event, event_action: 'resolve' } : { ...event, event_action: 'trigger', client: 'kdr', payload },
  }
}

const PRIORITIES = { info: 'P5', warning: 'P3', error: 'P2', critical: 'P1' } as const

export const forOpsgenie = (url: string, key: string, page: Page): Message => {
  const alias = keyOf(page)
  const headers = { authorization: `GenieKey ${key}` }
  if (page.alert === null)
    return { url: `${url}/v2/alerts/${encodeURIComponent(alias)}/close?identifierType=alias`, headers, json: { source: 'kdr', note: page.text } }
  const json = { message: subjectOf(page).slice(0, 130), alias, description: textOf(page), priority: PRIORITIES[severityOf(page)], source: 'kdr' }
  return { url: `${url}/v2/alerts`, headers, json }
}

export const forWebhook = (url: string, page: Page): Message => ({ url, headers: {}, json: page })
