// Creates login tokens for Amazon MSK with IAM. A token is a signed URL, which kdr sends to the brokers and never
// requests itself. The credentials come from AWS's default provider chain, or from a role that is assumed with them.
import { createHash, createHmac } from 'node:crypto'
import type { AgentOptions } from 'node:https'
import { getDefaultRoleAssumer, getDefaultRoleAssumerWithWebIdentity } from '@aws-sdk/client-sts'
import { fromIni } from '@aws-sdk/credential-provider-ini'
import { defaultProvider } from '@aws-sdk/credential-provider-node'
import { SignatureV4 } from '@smithy/signature-v4'
import { compact, omitUndefined } from '../../../collections.ts'
import { errorMessage, KdrError, TransientError } from '../../../errors.ts'
import { type AwsIamLogin, type ExpiringToken, nameLoginSetting } from '../../../model/connection.ts'
import { adviseOnAwsSession, getAwsSecureContext, readAwsSettings } from '../../aws/settings.ts'
import { openProxyAgents } from '../../http/proxy.ts'
import type { SaslEnvironment } from './tokens.ts'

const TOKEN_LIFETIME_SECONDS = 900
const STS_TIMEOUT_MS = 5000

/**
 * The default name of an assumed role's session. It is fixed because it is part of the principal, and MSK refuses a
 * re-authentication under another principal.
 */
const SESSION_NAME = 'kdr'
/** Matches the session names that the SDK makes up from the current time if none is configured. */
const INVENTED_SESSION_NAME_PATTERN = /^aws-sdk-js-(?:session-)?\d+$/

/**
 * Finds the region in a broker's address, such as `b-1.prod.ab12.c2.kafka.eu-central-1.amazonaws.com` or
 * `boot-ab12.c1.kafka-serverless.us-east-1.amazonaws.com`.
 */
const REGION_PATTERN = /\.kafka(?:-serverless)?\.([a-z0-9-]+)\.amazonaws\.com(\.cn)?(?::\d+)?$/

const toBytes = (data: ArrayBuffer | ArrayBufferView): Uint8Array =>
  ArrayBuffer.isView(data) ? new Uint8Array(data.buffer, data.byteOffset, data.byteLength) : new Uint8Array(data)

/** The hash interface that the signer needs. */
class SignerSha256 {
  readonly #hash: { update(data: Uint8Array | string): unknown; digest(): Buffer }
  constructor(secret?: string | ArrayBuffer | ArrayBufferView) {
    this.#hash =
      secret === undefined
        ? createHash('sha256')
        : createHmac('sha256', typeof secret === 'string' ? secret : toBytes(secret))
  }
  update(data: string | Uint8Array): void {
    this.#hash.update(data)
  }
  async digest(): Promise<Uint8Array> {
    return this.#hash.digest()
  }
}

type AwsCredentials = Awaited<ReturnType<ReturnType<typeof defaultProvider>>>

/**
 * Returns whether credentials come from the shared credentials file and have no expiry. They may still be temporary,
 * with another program replacing them in the file.
 */
const mayBeReplaced = (credentials: AwsCredentials): boolean =>
  credentials.expiration === undefined &&
  (credentials as { readonly $source?: Record<string, string> }).$source?.['CREDENTIALS_PROFILE'] !== undefined

/**
 * Wraps a provider so that it reads the shared credentials file again at each call. The SDK would cache credentials
 * without an expiry for ever.
 */
const followSharedFile = (provider: ReturnType<typeof defaultProvider>) => async (): Promise<AwsCredentials> => {
  const cachedCredentials = await provider()
  return mayBeReplaced(cachedCredentials)
    ? provider({ forceRefresh: true }).catch(() => cachedCredentials)
    : cachedCredentials
}

const withFixedSessionName = <Request extends { readonly RoleSessionName: string }>(request: Request): Request => ({
  ...request,
  RoleSessionName: request.RoleSessionName.replace(INVENTED_SESSION_NAME_PATTERN, SESSION_NAME),
})

/** Creates the provider of AWS credentials. All tokens use the same provider, so that they name the same principal. */
const createCredentialsProvider = async (
  { profile, role }: AwsIamLogin,
  region: string,
  env: SaslEnvironment['env'],
): Promise<() => Promise<AwsCredentials>> => {
  const stsRegion = role?.stsRegion ?? region
  const httpsAgent: AgentOptions = { secureContext: getAwsSecureContext(await readAwsSettings(profile)) }
  const requestHandler = {
    connectionTimeout: STS_TIMEOUT_MS,
    socketTimeout: STS_TIMEOUT_MS,
    httpsAgent,
    ...openProxyAgents(env, httpsAgent),
  }
  const sts = omitUndefined({ region: stsRegion, useFipsEndpoint: role?.fips, requestHandler })
  const assumeRole = getDefaultRoleAssumer(sts)
  const assumeWithWebIdentity = getDefaultRoleAssumerWithWebIdentity(sts)
  const options: NonNullable<Parameters<typeof defaultProvider>[0]> = {
    ignoreCache: true,
    clientConfig: { requestHandler },
    roleAssumer: (source, request) => assumeRole(source, withFixedSessionName(request)),
    roleAssumerWithWebIdentity: (request) => assumeWithWebIdentity(withFixedSessionName(request)),
  }

  const getMachineCredentials = followSharedFile(
    defaultProvider(profile === null || role?.unlessProfile === true ? options : { ...options, profile }),
  )
  if (role === undefined) return getMachineCredentials

  const request = { RoleArn: role.arn, RoleSessionName: role.sessionName ?? SESSION_NAME, ExternalId: role.externalId }
  const getRoleCredentials = async () =>
    getDefaultRoleAssumer(sts)(role.keys ?? (await getMachineCredentials()), request)

  // With `unlessProfile`, the profile comes first, and the role is only its fallback.
  if (profile === null || role.unlessProfile !== true) return getRoleCredentials
  const getProfileCredentials = fromIni({ ...options, profile })
  // Fall back to the role only if the profile does not exist, which the SDK marks with `tryNextLink`.
  return () =>
    getProfileCredentials().catch((error: { tryNextLink?: boolean }) =>
      error.tryNextLink ? getRoleCredentials() : Promise.reject(error),
    )
}

/**
 * Returns a function that signs a new token. Throws `no-token` if the region is unknown; the function throws it if AWS
 * gives no credentials.
 */
export const createMskTokenSigner = (
  login: AwsIamLogin,
  { endpoints, env, onSecrets }: SaslEnvironment,
): (() => Promise<ExpiringToken>) => {
  const [, endpointRegion, china = ''] =
    endpoints.map((endpoint) => REGION_PATTERN.exec(endpoint)).find((match) => match !== null) ?? []
  const region =
    login.region ?? endpointRegion ?? env['AWS_REGION'] ?? env['AWS_DEFAULT_REGION'] ?? login.role?.stsRegion
  if (region === undefined)
    throw new KdrError('kdr does not know the AWS region of the brokers', {
      code: 'no-token',
      exit: 'usage',
      hint: login.spelling === undefined ? 'Set kafka.sasl.region, or AWS_REGION.' : 'Set AWS_REGION.',
    })

  let provider: ReturnType<typeof createCredentialsProvider> | undefined
  const provide = async () => {
    provider ??= createCredentialsProvider(login, region, env)
    return (await provider)()
  }
  const hostname = `kafka.${region}.amazonaws.com${china}`
  const request = {
    method: 'GET',
    protocol: 'https:',
    hostname,
    path: '/',
    headers: { host: hostname },
    query: { Action: 'kafka-cluster:Connect' },
  }

  let hasWorked = false
  const toNoTokenError = async (cause: unknown): Promise<KdrError> => {
    const renewal =
      (cause as Error).name === 'CredentialsProviderError'
        ? adviseOnAwsSession(await readAwsSettings(login.profile))
        : null
    const settings = nameLoginSetting('awsRole', login.spelling)
    const options = {
      code: 'no-token' as const,
      hint: renewal ?? `Check ${settings}. aws sts get-caller-identity has to work.`,
      cause,
    }
    const message = `AWS gave no credentials: ${errorMessage(cause)}`
    const { name, $fault } = cause as { readonly name?: string; readonly $fault?: string }
    const isRefusal = $fault === 'client' && name?.startsWith('Throttling') !== true
    // A retry may help only if AWS has given credentials before, and does not refuse them now.
    return hasWorked && !isRefusal ? new TransientError(message, options) : new KdrError(message, options)
  }

  return async () => {
    const credentials = await provide().catch(async (cause: unknown) => Promise.reject(await toNoTokenError(cause)))
    hasWorked = true
    onSecrets(compact([credentials.secretAccessKey, credentials.sessionToken]))

    // The token must not outlast its credentials, because the signature becomes invalid with them.
    const credentialSeconds = ((credentials.expiration?.getTime() ?? Number.POSITIVE_INFINITY) - Date.now()) / 1000
    const expiresIn = Math.max(1, Math.floor(Math.min(TOKEN_LIFETIME_SECONDS, credentialSeconds)))
    const signer = new SignatureV4({
      service: 'kafka-cluster',
      region,
      credentials,
      sha256: SignerSha256,
      applyChecksum: false,
    })
    // The signature has its time in whole seconds.
    const signingDate = new Date(Math.floor(Date.now() / 1000) * 1000)
    const { query = {} } = await signer.presign(request, { expiresIn, signingDate })
    const queryPairs = Object.entries(query).map(
      ([key, value]) => `${encodeURIComponent(key)}=${encodeURIComponent(String(value))}`,
    )
    const url = `https://${hostname}/?${[...queryPairs, 'User-Agent=kdr'].join('&')}`

    const isOutdated = async (): Promise<boolean> => {
      const latest = await provide().catch(() => credentials)
      return latest.secretAccessKey !== credentials.secretAccessKey || latest.sessionToken !== credentials.sessionToken
    }
    return {
      value: Buffer.from(url).toString('base64url'),
      expiresAt: signingDate.getTime() + expiresIn * 1000,
      ...(mayBeReplaced(credentials) && { isOutdated }),
    }
  }
}
