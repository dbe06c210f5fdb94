// What a connection needs: addresses as `host:port`, with an IPv6 host in brackets, and SASL logins for brokers.
// Secrets are in memory only.

export const formatHostPort = (host: string, port: number | string): string =>
  `${host.includes(':') && !host.startsWith('[') ? `[${host}]` : host}:${port}`

/**
 * The address in a URL. URLs normalise hosts (lower case, the shortest IPv6 form), so compare addresses with
 * `isSameAddress`.
 */
export const urlToHostPort = (url: string): string => {
  // URLs do not allow a name that ends in a number, but a container may have one.
  if (!URL.canParse(url)) return url.replace(/^\w+:\/\//, '').toLowerCase()
  const { hostname, port, protocol } = new URL(url)
  const defaultPort = protocol === 'https:' ? 443 : 80
  return `${hostname}:${port === '' ? defaultPort : port}`
}

export const isSameAddress = (one: string, other: string): boolean =>
  one === other || urlToHostPort(`http://${one}`) === urlToHostPort(`http://${other}`)

interface PasswordLogin {
  readonly mechanism: 'plain' | 'scram-sha-256' | 'scram-sha-512'
  readonly username: string
  readonly password: string
}

interface OAuthLogin {
  readonly mechanism: 'oauthbearer'
  /** Reads the token again for each login: a file may get a new one. */
  readonly token?: () => string
  /** The server that gives tokens for a client's id and secret (RFC 6749, client credentials). */
  readonly server?: {
    readonly url: string
    readonly ca: string | null
    readonly clientId: string
    readonly clientSecret: string
    readonly scope: string | null
  }
  /** As in KIP-342; Confluent Cloud wants logicalCluster and identityPoolId. */
  readonly extensions: Readonly<Record<string, string>>
}

/** A role or user of AWS, by the usual credentials of the machine. */
interface AwsIamLogin {
  readonly mechanism: 'aws-msk-iam'
  /** null: that of the brokers' names. */
  readonly region: string | null
  readonly profile: string | null
}

export type KafkaLogin = PasswordLogin | OAuthLogin | AwsIamLogin

export interface BearerToken {
  readonly value: string
  readonly extensions?: Readonly<Record<string, string>>
}

/** `until`: when it has to be renewed. */
export interface ExpiringToken extends BearerToken {
  readonly until: number
}

/** What a connection uses. It fetches the token again for each login. */
export type SaslCredentials =
  | PasswordLogin
  | { readonly mechanism: 'oauthbearer'; readonly token: () => Promise<BearerToken> }
