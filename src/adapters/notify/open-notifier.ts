// Calls people by the channels of the configuration.
import { KdrError, TransientError, wordsOf } from '../../errors.ts'
import type { Level, Page } from '../../model/escalation.ts'
import type { Notifier } from '../../ports/notifier.ts'
import type { Millis } from '../../units.ts'
import { post } from '../http/send.ts'
import { runCommand, sendMail } from './programs.ts'
import { forOpsgenie, forPagerDuty, forSlack, forWebhook, type Message } from './services.ts'

/** Secrets are functions: each is read when its message leaves, so that a missing one never stops a recovery. */
export type Channel =
  | { readonly kind: 'slack' | 'webhook'; readonly url: () => string }
  | { readonly kind: 'pagerduty' | 'opsgenie'; readonly url: string; readonly key: () => string }
  | { readonly kind: 'email'; readonly to: readonly string[] }
  | { readonly kind: 'command'; readonly command: readonly string[] }

export interface Ladder {
  readonly patience: Millis
  readonly levels: readonly (Omit<Level, 'channels'> & { readonly channels: readonly Channel[] })[]
}

const NAMES = { slack: 'Slack', webhook: 'webhook', pagerduty: 'PagerDuty', opsgenie: 'Opsgenie' } as const

const nameOf = (channel: Channel): string => {
  if (channel.kind === 'email') return `email to ${channel.to.join(', ')}`
  return channel.kind === 'command' ? `command ${channel.command[0] ?? ''}` : NAMES[channel.kind]
}

type Service = Exclude<Channel, { readonly kind: 'email' | 'command' }>
type Env = Readonly<Record<string, string | undefined>>

const messageOf = (channel: Service, page: Page): Message => {
  if ('key' in channel) return (channel.kind === 'pagerduty' ? forPagerDuty : forOpsgenie)(channel.url, channel.key(), page)
  return (channel.kind === 'slack' ? forSlack : forWebhook)(channel.url(), page)
}

const WEB_PAGE = /^\s*<(?:!doctype html|html)/i

const postTo = async (channel: Service, page: Page, env: Env, signal: AbortSignal): Promise<void> => {
  const code = 'page-failed'
  const { url, json, headers } = messageOf(channel, page)
  const sent = { url, headers: { 'content-type': 'application/json', ...headers }, body: JSON.stringify(json) }
  const answer = await post(sent, { env, signal, code }).catch((cause: unknown) => {
    // A timeout is a network error. That of a program is not: the program may have sent the message.
    throw signal.aborted ? new TransientError(wordsOf(cause), { code, cause }) : cause
  })
  // The login page of a proxy and a wrong address also answer 200.
  if (channel.kind !== 'webhook' && WEB_PAGE.test(answer))
    throw new KdrError(`${new URL(url).host} answered with a web page, which ${NAMES[channel.kind]} does not do`, { code })
}

export const openNotifier = ({ patience, levels }: Ladder, env: Env): Notifier => {
  const channelAt = (level: number, place: number): Channel => {
    const channel = levels[level]?.channels[place]
    if (channel === undefined) throw new RangeError(`level ${level} has no channel ${place}`)
    return channel
  }
  return {
    patience,
    levels: levels.map((level) => ({ ...level, channels: level.channels.map(nameOf) })),
    keepsAlerts: (level, place) => 'key' in channelAt(level, place),
    send: async (level, place, page, signal) => {
      const channel = channelAt(level, place)
      if (channel.kind === 'email') await sendMail(channel.to, page, signal)
      else if (channel.kind === 'command') await runCommand(channel.command, page, signal)
      else await postTo(channel, page, env, signal)
    },
  }
}
