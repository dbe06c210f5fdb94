// Reads the settings of the AWS CLI that the AWS SDK ignores or does not reveal, and advises on a failed AWS login.
import { readFileSync } from 'node:fs'
import { homedir } from 'node:os'
import type { SecureContext } from 'node:tls'
import { parseKnownFiles } from '@smithy/core/config'
import { errorMessage, usageError } from '../../errors.ts'
import { shellQuote } from '../../model/escaping.ts'
import { getSecureContext, listSystemAuthorities } from '../system/tls.ts'

type Profiles = Awaited<ReturnType<typeof parseKnownFiles>>

export interface AwsSettings {
  readonly profile: string
  readonly profiles: Profiles
  readonly region: string | undefined
  readonly s3Endpoint: string | undefined
  /** Undefined unless the profile has chosen an `addressing_style`. */
  readonly pathStyle: boolean | undefined
  readonly caBundle: string | undefined
}

const PATH_STYLES: Readonly<Record<string, boolean>> = { path: true, virtual: false }

/** Reads the environment, and then the profile. An empty variable counts as not set. */
export const readAwsSettings = async (named: string | null = null): Promise<AwsSettings> => {
  const { env } = process
  const profiles = await parseKnownFiles({ ignoreCache: true })
  const profile = named || env['AWS_PROFILE'] || 'default'
  const keys = profiles[profile] ?? {}
  const ignoresEndpoints = env['AWS_IGNORE_CONFIGURED_ENDPOINT_URLS'] || keys['ignore_configured_endpoint_urls']
  const endpoint =
    env['AWS_ENDPOINT_URL_S3'] ||
    env['AWS_ENDPOINT_URL'] ||
    profiles[`services.${keys['services']}`]?.['s3.endpoint_url'] ||
    keys['endpoint_url']
  return {
    profile,
    profiles,
    region: env['AWS_REGION'] || env['AWS_DEFAULT_REGION'] || keys['region'],
    s3Endpoint: ignoresEndpoints === 'true' ? undefined : endpoint,
    pathStyle: PATH_STYLES[keys['s3.addressing_style'] ?? ''],
    caBundle: env['AWS_CA_BUNDLE'] || keys['ca_bundle'],
  }
}

/** Trusts the CA bundle and the system's authorities. Throws `bad-reference` if the bundle cannot be read. */
export const getAwsSecureContext = ({ caBundle }: AwsSettings): SecureContext => {
  if (caBundle === undefined) return getSecureContext({})
  try {
    const bundle = readFileSync(caBundle.replace(/^~(?=\/)/, homedir()), 'utf8')
    if (!bundle.includes('-----BEGIN ')) throw new Error('it is not in the PEM format')
    return getSecureContext({ ca: [bundle, ...listSystemAuthorities()].join('\n') })
  } catch (error) {
    const hint = 'correct AWS_CA_BUNDLE, or ca_bundle of the AWS profile'
    throw usageError(`cannot read the CA bundle ${caBundle}: ${errorMessage(error)}`, hint, 'bad-reference')
  }
}

/** Finds the profile that has one of these keys, following `source_profile`. */
const findProfileWith = ({ profile, profiles }: AwsSettings, ...keys: readonly string[]): string | undefined => {
  const chain = new Set([profile])
  for (const name of chain) chain.add(profiles[name]?.['source_profile'] ?? name)
  return [...chain].find((name) => keys.some((key) => profiles[name]?.[key] !== undefined))
}

/** Says how to renew a login with MFA or SSO. Returns null if the credentials come from elsewhere. */
export const adviseOnAwsSession = (settings: AwsSettings): string | null => {
  const { AWS_PROFILE, AWS_ACCESS_KEY_ID } = process.env
  if (AWS_ACCESS_KEY_ID && !AWS_PROFILE && settings.profile === 'default') return null
  if (findProfileWith(settings, 'mfa_serial') !== undefined)
    return (
      'kdr cannot ask for the code of mfa_serial. Let the AWS CLI ask, and use its session in a second profile, with ' +
      `credential_process = aws configure export-credentials --profile ${shellQuote(settings.profile)}`
    )
  const sso = findProfileWith(settings, 'sso_session', 'sso_start_url')
  return sso === undefined ? null : `log in again: aws sso login --profile ${shellQuote(sso)}`
}

/** Says where to put working credentials. Unlike the AWS CLI, the SDK prefers AWS_PROFILE to the access keys. */
export const adviseOnAwsKeys = ({ profile, profiles }: AwsSettings): string => {
  if (!process.env['AWS_PROFILE'])
    return 'set AWS_PROFILE or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or run where a role is attached'
  const problem = profile in profiles ? `check the profile ${profile}` : `there is no profile ${profile}`
  return `${problem}; kdr uses AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY only after unset AWS_PROFILE`
}
