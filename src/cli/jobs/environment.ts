// Knows the environment variables that kdr and its SDKs read by themselves. A job of cron or systemd and a pod start
// with none of the operator's variables, so kdr must pass each one on, or say that it does not.
import { parseBucketLocation } from '../../config/backup.ts'
import type { ClusterSettings } from '../../config/load.ts'
import type { Invocation } from '../invocation.ts'

type Environment = Invocation['env']

/** These only say where a service is, and so may be printed. */
const AWS_PLACE_VARIABLES = [
  'AWS_REGION',
  'AWS_DEFAULT_REGION',
  'AWS_ENDPOINT_URL',
  'AWS_ENDPOINT_URL_S3',
  'AWS_IGNORE_CONFIGURED_ENDPOINT_URLS',
]
const PLACE_VARIABLES = [...AWS_PLACE_VARIABLES, 'STORAGE_EMULATOR_HOST']

const AWS_SDK_VARIABLES = [
  'AWS_ACCESS_KEY_ID',
  'AWS_SECRET_ACCESS_KEY',
  'AWS_SESSION_TOKEN',
  'AWS_PROFILE',
  ...AWS_PLACE_VARIABLES,
  'AWS_ROLE_ARN',
  'AWS_WEB_IDENTITY_TOKEN_FILE',
  'AWS_CA_BUNDLE',
  'AWS_CONFIG_FILE',
  'AWS_SHARED_CREDENTIALS_FILE',
]
const GOOGLE_VARIABLES = ['GOOGLE_APPLICATION_CREDENTIALS', 'STORAGE_EMULATOR_HOST']
const AZURE_VARIABLE_PATTERN = /^AZURE_(STORAGE|TENANT|CLIENT|FEDERATED|AUTHORITY|TOKEN)_/
/** Matches the proxy variables, which kdr may need to reach a bucket, a token server or an API server. */
const PROXY_VARIABLE_PATTERN = /^(?:https?|no)_proxy$/i
const TRUST_VARIABLES = ['NODE_EXTRA_CA_CERTS', 'SSL_CERT_FILE', 'SSL_CERT_DIR']
const KERBEROS_VARIABLES = ['KRB5_CONFIG', 'KRB5CCNAME', 'KRB5_CLIENT_KTNAME']

/**
 * Lists the variables that the operator has set, and that kdr reads to reach the store and to log in to Kafka.
 * `usesApiServer` adds those that it reads to reach Kubernetes from outside.
 */
export const listSdkVariables = (
  env: Environment,
  { sasl, tls }: Pick<ClusterSettings, 'sasl' | 'tls'>,
  store: string,
  usesApiServer = false,
): readonly string[] => {
  const mechanism: string | undefined = sasl?.mechanism
  const scheme = parseBucketLocation(store)?.scheme
  const usesAws = scheme === 's3' || mechanism === 'aws-msk-iam'
  const usesHttp = usesAws || scheme !== undefined || mechanism === 'oauthbearer' || usesApiServer
  return [
    ...(usesAws ? AWS_SDK_VARIABLES : []),
    ...(scheme === 'gs' ? GOOGLE_VARIABLES : []),
    ...(scheme === 'az' ? Object.keys(env).filter((each) => AZURE_VARIABLE_PATTERN.test(each)) : []),
    ...(usesHttp ? Object.keys(env).filter((each) => PROXY_VARIABLE_PATTERN.test(each)) : []),
    ...(usesHttp || tls !== null ? TRUST_VARIABLES : []),
    ...(mechanism === 'gssapi' ? KERBEROS_VARIABLES : []),
  ].filter((each) => Boolean(env[each]))
}

/** A region, or the address of a server. A login, a path or a query could be a secret. */
const PRINTABLE_PATTERN = /^(?:https?:\/\/)?(?:[\w.-]+|\[[\da-f:]+\])(?::\d+)?\/?$/i
/** In a pod, such an address means the pod itself. */
const LOOPBACK_PATTERN = /^(?:https?:\/\/)?(?:localhost|127(?:\.\d+){3}|\[::1\])(?:[:/]|$)/i

/** How pods get the operator's variables. */
export interface PodEnvironment {
  /** The manifest has these with their values. */
  readonly values: Readonly<Record<string, string>>
  /** The Secret must have these: without one, a pod could send the backups to another server. */
  readonly fromSecret: readonly string[]
  /** Those of the variables above that name the operator's own machine. */
  readonly loopback: readonly string[]
  /** The rest: credentials, proxies, and the names of files on the operator's machine. */
  readonly others: readonly string[]
}

export const planPodEnvironment = (env: Environment, names: readonly string[]): PodEnvironment => {
  const places = names.filter((name) => PLACE_VARIABLES.includes(name))
  const printable = places.filter((name) => PRINTABLE_PATTERN.test(env[name] ?? ''))
  return {
    values: Object.fromEntries(printable.map((name) => [name, env[name] ?? ''])),
    fromSecret: places.filter((name) => !printable.includes(name)),
    loopback: places.filter((name) => LOOPBACK_PATTERN.test(env[name] ?? '')),
    others: names.filter((name) => !places.includes(name)),
  }
}
