// Reads a Kafka login from Kubernetes Secrets, and builds the printed commands that pass such a login to a Kafka tool.
// kdr gets each Secret by its name, and never lists Secrets.
import { compact, unique } from '../../../collections.ts'
import { usageError } from '../../../errors.ts'
import { kdr, type Message } from '../../../model/advice.ts'
import { shellQuote } from '../../../model/escaping.ts'
import type { DeclaredListener } from '../../../ports/platform.ts'
import type { KubeClient } from '../client.ts'
import { nullIfNotFound } from '../objects.ts'
import { getResource } from '../resources.ts'

export type SecretData = Readonly<Record<string, string>>

/** Returns a Secret's decoded values by key, or null if it does not exist. Throws the errors of `KubeClient.call`. */
export const readSecretData = async (
  client: KubeClient,
  name: string,
  signal: AbortSignal,
): Promise<SecretData | null> => {
  const secret = await nullIfNotFound(getResource(client, 'secrets', name, signal))
  const decode = ([key, value]: [string, string]) => [key, Buffer.from(value, 'base64').toString()]
  return secret && Object.fromEntries(Object.entries(secret.data ?? {}).map(decode))
}

/** Advises how to name a user. With a single candidate, the advice is the whole command. */
const adviseUser = (names: readonly string[]): Message =>
  names.length === 1
    ? kdr('diagnose', '--kafka-user', names.join())
    : `add --kafka-user NAME, or set kafka.user; ${formatUsers(names)}`

/**
 * Builds the error for a listener (`subject`) that needs a login although no user is configured. kdr never reads a
 * user's password without being asked to, even if there is only one user.
 */
export const noKafkaUserError = (subject: string, candidates: readonly string[], otherwise: Message) =>
  usageError(
    `${subject} needs a login, and no user is named`,
    candidates.length === 0 ? otherwise : adviseUser(candidates),
    'no-kafka-user',
  )

const MAX_LISTED_USERS = 20

export const formatUsers = (names: readonly string[]): string => {
  const more = names.length > MAX_LISTED_USERS ? ` and ${names.length - MAX_LISTED_USERS} more` : ''
  return `the users: ${names.slice(0, MAX_LISTED_USERS).join(', ') || 'none'}${more}`
}

interface SecretKey {
  readonly secret: string
  readonly key: string
}

/** Where a Kafka tool finds what it needs for a listener. No field holds a secret. */
export interface ToolLogin {
  readonly tls: boolean
  readonly ca?: SecretKey | undefined
  readonly certificate?: { readonly chain: SecretKey; readonly key: SecretKey }
  readonly sasl?: {
    readonly mechanism: NonNullable<DeclaredListener['sasl']>['mechanism']
    readonly username: string
    readonly password: SecretKey
    /** If the Secret's value is a list of passwords, the position of this user's password in it. */
    readonly index?: number | undefined
  }
}

/** A line of a client.properties: a format for Go's printf, followed by its values. */
type PropertyLine = readonly [format: string, ...values: (SecretKey | string)[]]

const listSaslLines = ({ mechanism, username, password }: NonNullable<ToolLogin['sasl']>): readonly PropertyLine[] => {
  const module = mechanism === 'plain' ? 'plain.PlainLoginModule' : 'scram.ScramLoginModule'
  // The line has no `password=` and no `sasl.jaas.config=`, because kdr's output would hide what follows as a secret.
  const jaas = `sasl.jaas.config org.apache.kafka.common.security.${module} required username=%q %s=%q;`
  return [[`sasl.mechanism=${mechanism.toUpperCase()}`], [jaas, username, 'password', password]]
}

/**
 * Returns the lines of the client.properties. `%q` puts a PEM text on one line, with escapes that a properties file
 * accepts. Kafka ignores the quotes around it.
 */
const listPropertyLines = ({ tls, ca, certificate, sasl }: ToolLogin): readonly PropertyLine[] => [
  ...compact<PropertyLine>([
    [`security.protocol=${sasl === undefined ? '' : 'SASL_'}${tls ? 'SSL' : 'PLAINTEXT'}`],
    ca && ['ssl.truststore.type=PEM\nssl.truststore.certificates=%q', ca],
    certificate && ['ssl.keystore.type=PEM\nssl.keystore.certificate.chain=%q', certificate.chain],
    certificate && ['ssl.keystore.key=%q', certificate.key],
  ]),
  ...(sasl === undefined ? [] : listSaslLines(sasl)),
]

/**
 * Builds the command that prints a client.properties and an empty line. kubectl fills in the secrets with a Go
 * template, so they pass through no argument and no file.
 */
export const buildPrintLoginCommand = (login: ToolLogin, kubectl: (command: string) => string): string => {
  const lines = listPropertyLines(login)
  const format = `${lines.map(([text]) => text).join('\n')}\n\n`
  const values = lines.flatMap(([, ...lineValues]) => lineValues)
  const secretNames = unique(values.flatMap((value) => (typeof value === 'string' ? [] : value.secret)))
  if (secretNames.length === 0) return `printf ${shellQuote(format.replaceAll('\n', '\\n'))}`

  const toArgument = (value: SecretKey | string): string => {
    if (typeof value === 'string') return JSON.stringify(value)
    // For several names, kubectl returns a list of Secrets instead of a single one.
    const data = secretNames.length === 1 ? '.data' : `.items ${secretNames.indexOf(value.secret)} "data"`
    return `(index ${data} ${JSON.stringify(value.key)}|base64decode)`
  }

  const template = `{{printf ${[format, ...values].map(toArgument).join(' ')}}}`
  const print = kubectl(`get secret ${secretNames.map(shellQuote).join(' ')} -o go-template=${shellQuote(template)}`)
  const index = login.sasl?.index
  // If the Secret has a list of passwords, sed keeps only the one at `index`: "a,b,c" becomes "b" for index 1.
  return index === undefined ? print : `${print} | sed -E 's/"([^,;"]*[,;]){${index}}([^,;"]*)[^"]*";$/"\\2";/'`
}

/**
 * Builds the script that runs a tool in a pod, with the client.properties from its standard input. Some tools take only
 * a regular file, and some images have no mktemp. With `hasInput`, what follows the empty line is left for the tool.
 */
export const buildLoginScript = (tool: string, option: string, hasInput: boolean): string => {
  const copy = hasInput ? 'while read -r l && [ -n "$l" ]; do printf "%s\\n" "$l"; done' : 'cat'
  return `umask 77; f=\${TMPDIR:-/tmp}/kdr-$$; trap "rm \\"\\$f\\"" EXIT; ${copy} >"$f"; ${tool} ${option} "$f" "$@"`
}
