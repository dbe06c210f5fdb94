// Sends one request to a service on the internet, through the proxy of the environment if there is one.
import { type IncomingHttpHeaders, request as plain } from 'node:http'
import { type RequestOptions, request as secure } from 'node:https'
import { KdrError, TransientError, wordsOf } from '../../errors.ts'
import type { Millis } from '../../units.ts'
import { proxyFor } from './proxy.ts'

interface Sent {
  readonly url: string
  readonly headers: Readonly<Record<string, string>>
  readonly body: string
  /** PEM; null: the system's authorities. */
  readonly ca?: string | null
}

interface Way {
  readonly env: Readonly<Record<string, string | undefined>>
  readonly signal: AbortSignal
  /** The code of errors. */
  readonly code: string
}

/** No such service answers with more. */
const MOST = 1 << 20

const agentFor = async (url: URL, env: Way['env'], own: RequestOptions): Promise<RequestOptions> => {
  const proxy = proxyFor(url.href, env)
  if (proxy === null) return own
  const { HttpProxyAgent, HttpsProxyAgent } = await import('hpagent')
  return { ...own, agent: url.protocol === 'https:' ? new HttpsProxyAgent({ proxy }) : new HttpProxyAgent({ proxy }) }
}

const isTransient = (status: number): boolean => status === 408 || status === 429 || status >= 500

/** `Retry-After` is a number of seconds or a date (RFC 9110, 10.2.3). A date counts from the server's own clock, if it sends that. */
const retryAfterOf = ({ 'retry-after': value = '', date = '' }: IncomingHttpHeaders): Millis | null => {
  const length = /^\d+(\.\d+)?$/.test(value) ? Number(value) * 1000 : Date.parse(value) - (Date.parse(date) || Date.now())
  return length > 0 ? length : null
}

/**
 * The text of an answer with 2xx. Throws a `TransientError` for 408, 429, 5xx and network errors. Errors name only the host: the rest of such a URL is
 * often a secret.
 */
export const post = async ({ url: at, headers, body, ca = null }: Sent, { env, signal, code }: Way): Promise<string> => {
  const url = new URL(at)
  const failed = (why: string, cause: unknown): KdrError => new TransientError(`${url.host} ${why}`, { code, cause })
  const options: RequestOptions = {
    method: 'POST',
    headers: { ...headers, 'content-length': Buffer.byteLength(body) },
    signal,
    ...(await agentFor(url, env, ca === null ? {} : { ca })),
  }
  return new Promise<string>((resolve, reject) => {
    const question = (url.protocol === 'https:' ? secure : plain)(url, options, (response) => {
      const { statusCode = 0 } = response
      let said = ''
      response.setEncoding('utf8')
      response.on('error', (cause) => reject(failed(`cut its answer short: ${wordsOf(cause)}`, cause)))
      response.on('data', (text: string) => {
        said += text
        if (said.length > MOST) question.destroy(new Error('its answer is endless'))
      })
      response.on('end', () => {
        if (statusCode >= 200 && statusCode < 300) return resolve(said)
        const message = `${url.host} answered ${statusCode}${said.trim() === '' ? '' : `: ${said.trim().slice(0, 300)}`}`
        reject(isTransient(statusCode) ? new TransientError(message, { code, retryAfter: retryAfterOf(response.headers) }) : new KdrError(message, { code }))
      })
    })
    question.on('error', (cause) => reject(signal.aborted ? signal.reason : failed(`cannot be reached: ${wordsOf(cause)}`, cause)))
    question.end(body)
  })
}
