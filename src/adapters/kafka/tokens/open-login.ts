// Turns the configured login into one for connections: OAuth tokens and those of AWS are fetched, kept while they are good, and renewed.
import type { BearerToken, FetchedToken, Login, Sasl } from '../../../model/login.ts'
import { fromServer } from './from-server.ts'

interface Surroundings {
  readonly env: Readonly<Record<string, string | undefined>>
  /** `host:port` of brokers. */
  readonly endpoints: readonly string[]
  /** Receives every token before kdr prints anything. */
  readonly learn: (secrets: readonly string[]) => void
}

/** All connections share one token, and one request for it. */
const kept = (fetch: () => Promise<FetchedToken>, learn: Surroundings['learn']): (() => Promise<BearerToken>) => {
  let current: Promise<FetchedToken> | null = null
  let until = 0
  return async () => {
    if (current === null || Date.now() >= until) {
      until = Number.POSITIVE_INFINITY
      current = fetch().then(
        (token) => {
          until = token.until
          learn([token.value])
          return token
        },
        (thrown: unknown) => {
          current = null
          throw thrown
        },
      )
    }
    const { value, extensions } = await current
    return extensions === undefined ? { value } : { value, extensions }
  }
}

export const openLogin = (login: Login | null, { env, endpoints, learn }: Surroundings): Sasl | null => {
  if (login === null) return null
  if (login.mechanism === 'aws-msk-iam')
    return { mechanism: 'oauthbearer', token: kept(async () => (await import('./msk.ts')).forMsk(login, endpoints), learn) }
  if (login.mechanism !== 'oauthbearer') return login
  const { token, server, extensions } = login
  if (server !== undefined) return { mechanism: 'oauthbearer', token: kept(() => fromServer(server, extensions, env), learn) }
  return { mechanism: 'oauthbearer', token: async () => ({ value: token?.() ?? '', extensions }) }
}
