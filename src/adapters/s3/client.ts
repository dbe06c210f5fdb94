// The connection to one S3 bucket and prefix. The AWS SDK is configured to print nothing, to have timeouts, and to
// retry requests that are safe to repeat. Errors of S3 and of the network are translated into errors that name the
// bucket and the endpoint, and say what to do.
import { setMaxListeners } from 'node:events'
import type { Readable } from 'node:stream'
import type { HeadObjectCommandOutput, S3Client } from '@aws-sdk/client-s3'
import * as sdk from '@aws-sdk/client-s3'
import { omitUndefined } from '../../collections.ts'
import type { ErrorCode } from '../../error-codes.ts'
import { errorCode, errorMessage, KdrError, unlessAborted } from '../../errors.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import type { ByteRange } from '../../ports/backup-store.ts'
import { type Instant, type Millis, seconds } from '../../units.ts'
import {
  type AwsSettings,
  adviseOnAwsKeys,
  adviseOnAwsSession,
  getAwsSecureContext,
  readAwsSettings,
} from '../aws/settings.ts'
import { openProxyAgents, ProxyError } from '../http/proxy.ts'
import {
  type BucketLocation,
  type BucketOptions,
  DEFAULT_REQUEST_ATTEMPTS,
  FAILING_SERVER_HINT,
  isOutageStatus,
  noConditionalWritesError,
  type ObjectReference,
  type RangeResponse,
  resolveBucketPrefix,
  StoreOutageError,
  UNREACHABLE_STORE_HINT,
} from '../stores/bucket.ts'
import { noSuchObjectError } from '../stores/objects.ts'
import { SHARED_READ_OPTIONS } from '../stores/receive.ts'
import { explainTlsError } from '../system/tls.ts'
import { createUncachedProvider, STALE_CREDENTIALS_ERRORS, withRenewedCredentials } from './credentials.ts'

interface S3Location extends BucketLocation {
  readonly bucket: string
  /** Null before the first request. */
  readonly aws: AwsSettings | null
}

export interface S3ObjectAddress {
  readonly Bucket: string
  readonly Key: string
}

const DENIED_HINTS: Readonly<Record<string, string>> = {
  ExpiredToken: 'the session has expired: log in again',
  ExpiredTokenException: 'the session has expired: log in again',
  TokenRefreshRequired: 'the session has expired: log in again',
  InvalidAccessKeyId: 'the server does not know this access key: check AWS_ACCESS_KEY_ID or AWS_PROFILE',
  XAdminUserNotFound: 'the server does not know this access key: check AWS_ACCESS_KEY_ID or AWS_PROFILE',
  SignatureDoesNotMatch: 'the secret key does not match the access key: check AWS_SECRET_ACCESS_KEY or AWS_PROFILE',
  InvalidToken: 'the session token is wrong: check AWS_SESSION_TOKEN or AWS_PROFILE',
  RequestTimeTooSkewed: 'the clock of this machine is wrong',
  AccessDenied: 'the policy of this user or of the bucket does not allow it',
  AllAccessDisabled: 'the bucket is closed by its provider',
}

const PROXY_HINT =
  'add the store to NO_PROXY, or check the proxy (HTTPS_PROXY; for an http:// store, HTTP_PROXY) and its login. ' +
  "It must allow CONNECT to the store's port, which Squid does by default only for 443"

const UNTRUSTED_HINT = 'name the authority that signed its certificate in AWS_CA_BUNDLE or NODE_EXTRA_CA_CERTS'

const ARCHIVED_HINT =
  'a lifecycle rule has archived the object: ' +
  'restore it first (aws s3api restore-object), and exclude backups from that rule'

const STORE_FULL_ERRORS = new Set([
  'QuotaExceeded',
  'EntityTooLarge',
  'XMinioStorageFull',
  'XMinioAdminBucketQuotaExceeded',
  'InsufficientStorage',
  'InvalidMaxSizeForQuota',
])
const NETWORK_ERROR_PATTERN =
  /^(ECONN|ENOTFOUND|EAI_|EPIPE|ETIMEDOUT|EHOSTUNREACH|ENETUNREACH|EPROTO|ERR_TLS|ERR_SSL|CERT_|DEPTH_|SELF_SIGNED|UNABLE_TO|HPE_|TimeoutError$|aborted$)/

const getErrorName = (error: unknown): string => (error instanceof Error ? error.name : '')

export const getS3Status = (error: unknown): number =>
  Number((error as Partial<sdk.S3ServiceException> | null)?.$metadata?.httpStatusCode) || 0

/**
 * Returns whether a conditional write has failed because another writer was faster: the object already exists, or has
 * changed.
 */
export const isS3Conflict = (error: unknown): boolean =>
  getS3Status(error) === 412 || getErrorName(error) === 'ConditionalRequestConflict' || getS3Status(error) === 409

const isS3KeyMissing = (error: unknown): boolean =>
  (getS3Status(error) === 404 && getErrorName(error) !== 'NoSuchBucket') || getErrorName(error) === 'NoSuchKey'

/** A handler for `catch` that returns null if the object does not exist, and rethrows other errors. */
export const onS3KeyMissing = (error: unknown): null => {
  if (isS3KeyMissing(error)) return null
  throw error
}

const isNetworkError = (error: unknown): boolean =>
  NETWORK_ERROR_PATTERN.test(errorCode(error) ?? (errorMessage(error) === 'aborted' ? 'aborted' : getErrorName(error)))

/** The errors of a busy server. They are recognised by name, because S3 may report them with the status 200 or 400. */
const BUSY_SERVER_ERRORS = new Set(['InternalError', 'RequestTimeout', 'SlowDown'])

const isServerBusy = (error: unknown): boolean =>
  isOutageStatus(getS3Status(error)) || BUSY_SERVER_ERRORS.has(getErrorName(error))

const noSuchBucketError = ({ where, bucket, server }: S3Location, cause?: unknown): KdrError =>
  new KdrError(`no backup store at ${where}: ${server} has no bucket ${bucket}`, {
    code: 'no-such-store',
    exit: 'noSuchStore',
    hint: 'check --store, region and endpoint',
    cause,
  })

const classifyError = (error: unknown, { aws }: S3Location): { readonly code: ErrorCode; readonly hint?: Message } => {
  const [name, status] = [getErrorName(error), getS3Status(error)]
  if (name === 'InvalidObjectState') return { code: 'object-archived', hint: ARCHIVED_HINT }
  // Check for a full store before a denial, because Ceph answers 403 when its quota is reached.
  if (STORE_FULL_ERRORS.has(name) || status === 507)
    return { code: 'store-full', hint: advise`free some space (${kdr('backup', 'prune')}), or ask for a larger quota` }
  if (aws !== null && process.env['AWS_PROFILE'] && STALE_CREDENTIALS_ERRORS.has(name))
    return { code: 'store-denied', hint: adviseOnAwsSession(aws) ?? adviseOnAwsKeys(aws) }
  const deniedHint = DENIED_HINTS[name] ?? (status === 401 || status === 403 ? DENIED_HINTS['AccessDenied'] : undefined)
  if (deniedHint !== undefined) return { code: 'store-denied', hint: deniedHint }
  if (status === 301 || name === 'AuthorizationHeaderMalformed' || name === 'PermanentRedirect')
    return { code: 'store-failed', hint: 'the bucket is in another region: set AWS_REGION or the region of the store' }
  if (status === 0 && error instanceof ProxyError) return { code: 'store-unreachable', hint: PROXY_HINT }
  if (explainTlsError(error)?.kind === 'untrusted') return { code: 'store-unreachable', hint: UNTRUSTED_HINT }
  // A network error may come with a successful status, if the response broke off after its header.
  if (status < 300 && isNetworkError(error)) return { code: 'store-unreachable', hint: UNREACHABLE_STORE_HINT }
  return {
    code: 'store-failed',
    ...(status >= 500 || isServerBusy(error) ? { hint: FAILING_SERVER_HINT } : {}),
  }
}

/** Returns the key of the configuration section `backup.s3` that makes kdr send this header. */
const toConfigKey = (header: string): string => {
  if (header.includes('encryption')) return 'sse'
  return header.includes('lock') ? 'objectLock' : 'storageClass'
}

/**
 * Builds the error for a write that the server answers with 501 (not implemented). Most servers name the header that
 * they lack. If the message names no optional header, kdr assumes that conditional writes are missing.
 */
const notImplementedError = (error: unknown, location: S3Location, action: string): KdrError => {
  const message = errorMessage(error)
  const header = /x-amz-(?:server-side-encryption|object-lock|storage-class)[\w-]*/i.exec(message)?.[0]
  if (header === undefined) return noConditionalWritesError(location, error)
  return new KdrError(`cannot ${action} in ${location.where}: ${location.server} does not support ${header}`, {
    code: 'store-unfit',
    exit: 'refused',
    hint: `remove backup.s3.${toConfigKey(header)} from the configuration`,
    cause: error,
  })
}

const loginFailedError = (cause: unknown, action: string, aws: AwsSettings): KdrError => {
  // The SDK has many texts for this, which name the fields of its cache, but not the profile.
  const isSsoOver = errorMessage(cause).includes('aws sso login')
  const why = isSsoOver ? 'the SSO session has expired or is missing' : errorMessage(cause)
  const hint = adviseOnAwsSession(aws) ?? adviseOnAwsKeys(aws)
  return new KdrError(`cannot ${action}: kdr could not log in to AWS (${why})`, { code: 'store-denied', hint, cause })
}

/**
 * Translates an error of the SDK, and returns kdr's own errors unchanged. `action` is for the message, such as
 * `write orders.tar.gz`.
 */
const toS3StoreError = (error: unknown, location: S3Location, action: string): unknown => {
  if (error instanceof KdrError) return error
  if (getErrorName(error) === 'NoSuchBucket') return noSuchBucketError(location, error)
  if (getErrorName(error) === 'CredentialsProviderError' && location.aws !== null)
    return loginFailedError(error, `${action} in ${location.where}`, location.aws)
  if (getS3Status(error) === 501 && action.startsWith('write')) return notImplementedError(error, location, action)
  const status = getS3Status(error)
  // The message is the error's name and text, without the plain name "Error" and without a repetition.
  const message = [getErrorName(error), errorMessage(error)]
    .filter((each, at, all) => each !== 'Error' && all.indexOf(each) === at)
    .join(': ')
  const outcome = status === 0 ? 'did not answer' : `answered ${status}`
  const failure = classifyError(error, location)
  const isOutage = failure.code === 'store-unreachable' || (failure.code === 'store-failed' && isServerBusy(error))
  const StoreError = isOutage ? StoreOutageError : KdrError
  return new StoreError(`cannot ${action} in ${location.where}: ${location.server} ${outcome} (${message})`, {
    ...failure,
    cause: error,
  })
}

export interface S3StoreOptions extends BucketOptions {
  /** Default: from the environment or profile, else `us-east-1`. */
  readonly region?: string
  /** The endpoint of a server other than AWS. Default: from the environment or profile. */
  readonly endpoint?: string
  /** Whether the bucket is in the path instead of the host name. Default: yes, where an endpoint is given. */
  readonly pathStyle?: boolean
  readonly storageClass?: string
  readonly sse?: { readonly kind: 'AES256' | 'aws:kms'; readonly keyId?: string }
  /** Protects every object from deletion for at least this long. */
  readonly objectLock?: { readonly mode: 'GOVERNANCE' | 'COMPLIANCE'; readonly days: number }
}

interface S3Clients {
  readonly normal: S3Client
  /** The client for requests that may take a server minutes. */
  readonly slow: S3Client
}

const S3_CONNECT_TIMEOUT_MS: Millis = seconds(8)
/** How long a socket may be silent. The SDK starts this timer 3 s late, so the real limit is that much longer. */
const S3_SOCKET_TIMEOUT_MS: Millis = seconds(10)
const SLOW_SOCKET_TIMEOUT_MS: Millis = seconds(120)

/** Fills in the options that the configuration leaves open. */
const applyAwsSettings = (options: S3StoreOptions, aws: AwsSettings): S3StoreOptions => {
  const endpoint = options.endpoint ?? aws.s3Endpoint
  const pathStyle = options.pathStyle ?? aws.pathStyle ?? endpoint !== undefined
  return { ...options, ...omitUndefined({ endpoint, pathStyle, region: options.region ?? aws.region }) }
}

/** Returns the options of the SDK's HTTP handler, with kdr's timeouts, certificate authorities and proxy. */
const buildRequestHandler = async (aws: AwsSettings, socketTimeout: Millis) => {
  const agent = { keepAlive: true, maxSockets: 50, secureContext: getAwsSecureContext(aws), ...SHARED_READ_OPTIONS }
  return {
    connectionTimeout: S3_CONNECT_TIMEOUT_MS,
    socketTimeout,
    throwOnRequestTimeout: true,
    httpAgent: agent,
    httpsAgent: agent,
    ...openProxyAgents(process.env, agent),
  }
}

/** Creates an SDK client. Its requests for credentials, to STS and SSO, use the same trust and the same proxy. */
const createS3SdkClient = async (
  options: S3StoreOptions,
  aws: AwsSettings,
  region: string | undefined,
  socketTimeout: Millis,
): Promise<S3Client> => {
  const requestHandler = await buildRequestHandler(aws, socketTimeout)
  return new sdk.S3Client({
    ...omitUndefined({ region, endpoint: options.endpoint }),
    forcePathStyle: options.pathStyle === true,
    credentialDefaultProvider: (init) => createUncachedProvider({ ...init, clientConfig: { requestHandler } }),
    followRegionRedirects: true,
    maxAttempts: options.attempts ?? DEFAULT_REQUEST_ATTEMPTS,
    retryMode: 'standard',
    // Do not validate checksums of responses: archives contain their own SHA-256, and responses to ranges have no
    // checksum anyway.
    responseChecksumValidation: 'WHEN_REQUIRED',
    // Turn off "Expect: 100-continue". For such a request, the SDK would use a new agent that lacks the system's
    // certificate authorities.
    ...(options.endpoint?.startsWith('https:') || aws.caBundle !== undefined ? { expectContinueHeader: false } : {}),
    requestHandler,
  })
}

/**
 * Leaves the body out of the request's signature when TLS is used. TLS and each part's CRC-32 already protect the
 * bytes, and hashing them again would double the work.
 */
const disablePayloadSigning = (client: S3Client): void =>
  client.middlewareStack.add(
    (next) => (args) => {
      const { request } = args
      if (
        typeof request === 'object' &&
        request !== null &&
        'protocol' in request &&
        request.protocol === 'https:' &&
        'headers' in request
      )
        Object.assign(request.headers as object, { 'x-amz-content-sha256': 'UNSIGNED-PAYLOAD' })
      return next(args)
    },
    { step: 'build', name: 'kdrUnsignedPayload', priority: 'low' },
  )

const parseDateHeader = (response: unknown): number => {
  if (typeof response !== 'object' || response === null || !('headers' in response)) return Number.NaN
  return Date.parse(String((response.headers as Record<string, unknown>)['date'] ?? ''))
}

/**
 * Creates the clients for normal and for slow requests. `onServerTime` is called with the server's time from each
 * response.
 */
const openClients = async (
  options: S3StoreOptions,
  aws: AwsSettings,
  onServerTime: (time: Instant) => void,
): Promise<S3Clients> => {
  // This client only finds out which region is configured.
  const regionClient = await createS3SdkClient(options, aws, options.region, S3_SOCKET_TIMEOUT_MS)
  // If no region is configured, any will do: most other servers ignore it, and AWS redirects to the bucket's region.
  const region = await regionClient.config.region().catch(() => 'us-east-1')
  regionClient.destroy()

  const clients = {
    normal: await createS3SdkClient(options, aws, region, options.socketTimeout ?? S3_SOCKET_TIMEOUT_MS),
    slow: await createS3SdkClient(options, aws, region, SLOW_SOCKET_TIMEOUT_MS),
  }

  for (const client of Object.values(clients)) {
    disablePayloadSigning(client)
    client.middlewareStack.add(
      (next) => async (args) => {
        const result = await next(args)
        const date = parseDateHeader(result.response)
        if (!Number.isNaN(date)) onServerTime(date)
        return result
      },
      { step: 'deserialize', name: 'kdrServerClock' },
    )
  }
  return clients
}

export class S3Connection {
  readonly options: S3StoreOptions
  readonly where: string
  readonly #prefix: string
  #clients: Promise<S3Clients> | null = null
  #server = 'S3'
  #aws: AwsSettings | null = null
  /** How far the server's clock is ahead of this machine's. */
  #clockSkew = 0

  constructor(options: S3StoreOptions) {
    const { where, root } = resolveBucketPrefix('s3', options)
    this.options = options
    this.#prefix = root
    this.where = where
  }

  get location(): S3Location {
    return { where: this.where, bucket: this.options.bucket, server: this.#server, aws: this.#aws }
  }

  /** Returns the bucket and the full key of the object with this name in the store. */
  object(name: string): S3ObjectAddress {
    return { Bucket: this.options.bucket, Key: `${this.#prefix}${name}` }
  }

  /** Returns the name in the store for a full key, or an empty string if the key is outside the store's prefix. */
  nameOf(key: string): string {
    return key.startsWith(this.#prefix) ? key.slice(this.#prefix.length) : ''
  }

  /** Returns the current time by the server's clock. */
  now(): Instant {
    return Date.now() + this.#clockSkew
  }

  async #open(): Promise<S3Clients> {
    this.#aws = await readAwsSettings()
    const options = applyAwsSettings(this.options, this.#aws)
    const clients = await openClients(options, this.#aws, (time) => {
      this.#clockSkew = time - Date.now()
    })
    this.#server =
      options.endpoint === undefined ? `AWS S3 in ${await clients.normal.config.region()}` : `S3 at ${options.endpoint}`
    return clients
  }

  /**
   * Returns whether uploads carry a checksum. AWS_REQUEST_CHECKSUM_CALCULATION=when_required, or that setting in the
   * profile, turns it off for servers that refuse it. Object Lock always needs one.
   */
  async sendsChecksums(): Promise<boolean> {
    this.#clients ??= this.#open()
    const { config } = (await this.#clients).normal
    return this.options.objectLock !== undefined || (await config.requestChecksumCalculation()) !== 'WHEN_REQUIRED'
  }

  /** Sends a command. Throws the SDK's errors unchanged, or the signal's reason. */
  async send<Input extends sdk.ServiceInputTypes, Output extends sdk.ServiceOutputTypes>(
    command: sdk.$Command<Input, Output, sdk.S3ClientResolvedConfig, sdk.ServiceInputTypes, sdk.ServiceOutputTypes>,
    signal: AbortSignal,
    client: keyof S3Clients = 'normal',
  ): Promise<Output> {
    signal.throwIfAborted()
    // Many parallel requests share one signal, so turn off Node's warning about too many listeners.
    setMaxListeners(0, signal)
    try {
      this.#clients ??= this.#open()
      const sdkClient = (await this.#clients)[client]
      return await withRenewedCredentials(sdkClient, () => sdkClient.send(command, { abortSignal: signal }))
    } catch (error) {
      signal.throwIfAborted()
      throw error
    }
  }

  /** Returns a handler for `catch` that throws the translated error of `action`, or the signal's reason. */
  onError(action: string, signal: AbortSignal): (error: unknown) => never {
    return unlessAborted(signal, (error) => {
      throw toS3StoreError(error, this.location, action)
    })
  }

  /** Returns an object's metadata, or null if it does not exist. */
  head({ name, version }: ObjectReference, signal: AbortSignal): Promise<HeadObjectCommandOutput | null> {
    return this.send(new sdk.HeadObjectCommand({ ...this.object(name), VersionId: version }), signal)
      .catch(onS3KeyMissing)
      .catch(this.onError(`look for ${name}`, signal))
  }

  /** Requests a range of an object. Returns null if the object ends before the range begins. */
  download({ name, version }: ObjectReference, range: ByteRange, signal: AbortSignal): Promise<RangeResponse | null> {
    const input = { ...this.object(name), VersionId: version, Range: `bytes=${range.start}-${range.end - 1}` }
    return this.send(new sdk.GetObjectCommand(input), signal).then(
      ({ Body, ContentRange, ETag }) => ({ body: Body as Readable, contentRange: ContentRange, tag: ETag }),
      (error: unknown) => {
        if (isS3KeyMissing(error)) throw noSuchObjectError(this.where, name)
        // 416 means that the range begins after the end of the object.
        return getS3Status(error) === 416 ? null : this.onError(`read ${name}`, signal)(error)
      },
    )
  }

  async close(): Promise<void> {
    const clients = await this.#clients?.catch(() => null)
    clients?.normal.destroy()
    clients?.slow.destroy()
  }
}

/** Returns the request parameters for the configured server-side encryption, if there is any. */
export const buildSseParams = ({ options: { sse } }: S3Connection) =>
  sse === undefined ? {} : { ServerSideEncryption: sse.kind, ...omitUndefined({ SSEKMSKeyId: sse.keyId }) }
