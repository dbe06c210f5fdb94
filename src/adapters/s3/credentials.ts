// Picks up AWS credentials that another program renews in the shared credentials file, as the SSM agent, Vault's agent
// and SAML login tools do. That file names no expiry, so the SDK alone would keep the first credentials for ever.
import type { S3Client } from '@aws-sdk/client-s3'
import { defaultProvider } from '@aws-sdk/credential-provider-node'

const ignoreSdkLog = (): void => {}

/**
 * The SDK's default chain, but it reads the shared files again whenever it looks for credentials. Without a logger, it
 * would print a long warning if both AWS_PROFILE and access keys are set.
 */
export const createUncachedProvider: typeof defaultProvider = (options) =>
  defaultProvider({
    ...options,
    ignoreCache: true,
    logger: { debug: ignoreSdkLog, info: ignoreSdkLog, warn: ignoreSdkLog, error: ignoreSdkLog },
  })

/** The answers of AWS, MinIO and Ceph to a session that has ended or to a key that was replaced. */
export const STALE_CREDENTIALS_ERRORS = new Set([
  'ExpiredToken',
  'ExpiredTokenException',
  'TokenRefreshRequired',
  'InvalidToken',
  'InvalidTokenId',
  'InvalidAccessKeyId',
  'XAdminUserNotFound',
  'SignatureDoesNotMatch',
])

type S3Credentials = Awaited<ReturnType<S3Client['config']['credentials']>>

/** Whether the server may have refused a request because its credentials are no longer valid. */
const mayBeStale = (error: unknown, { expiration }: S3Credentials): boolean => {
  const { name = '', $metadata } = error as { readonly name?: string; readonly $metadata?: { httpStatusCode?: number } }
  if (STALE_CREDENTIALS_ERRORS.has(name)) return true

  // A response to HEAD has no body and so no error name; go by the status instead. Credentials with an expiry are left
  // out, because the SDK renews them itself.
  return expiration === undefined && [400, 401, 403].includes($metadata?.httpStatusCode ?? 0)
}

const CREDENTIAL_FIELDS = ['accessKeyId', 'secretAccessKey', 'sessionToken'] as const

/** Sends a request. If the server refuses its credentials and their source has new ones, sends it once more. */
export const withRenewedCredentials = async <T>({ config }: S3Client, send: () => Promise<T>): Promise<T> => {
  const used = await config.credentials()
  try {
    return await send()
  } catch (error) {
    if (!mayBeStale(error, used)) throw error

    // Reload the credentials; parallel requests share one reload. If that fails, report the server's refusal, which is
    // more helpful.
    const latest = await config.credentials({ forceRefresh: true }).catch(() => used)
    if (CREDENTIAL_FIELDS.every((field) => latest[field] === used[field])) throw error
    return send()
  }
}
