// One bucket and prefix, with the SDK for it. The SDK is configured to print nothing, to have time limits, and to repeat
// requests that may be repeated.
import { setMaxListeners } from 'node:events'
import type { HeadObjectCommandOutput, S3Client } from '@aws-sdk/client-s3'
import * as sdk from '@aws-sdk/client-s3'
import { type Millis, seconds } from '../../units.ts'
import { checkedName, isObjectName } from '../stores/names.ts'
import { isMissing, noSuchBucket, type Place, s3Error, statusOf } from './errors.ts'

export interface S3Options {
  readonly bucket: string
  /** Left out: the whole bucket. */
  readonly prefix?: string
  /** Default: from the environment or profile, else `us-east-1`. */
  readonly region?: string
  /** For other servers than AWS; default: AWS_ENDPOINT_URL_S3. */
  readonly endpoint?: string
  /** Whether the bucket is in the path instead of the host name. Default: yes, where an endpoint is given. */
  readonly pathStyle?: boolean
  readonly storageClass?: string
  readonly sse?: { readonly kind: 'AES256' | 'aws:kms'; readonly keyId?: string }
  /** Protects every object from deletion for this long. */
  readonly objectLock?: { readonly mode: 'GOVERNANCE' | 'COMPLIANCE'; readonly days: number }
  /** The longest silence of a request before it is repeated. Default: 10 s, so that five tries end after about 1 min. */
  readonly silence?: Millis
}

type Sdk = typeof sdk

export interface Session {
  readonly sdk: Sdk
  readonly client: S3Client
  /** For requests that may take a server minutes. */
  readonly patient: S3Client
  /** How far the server's clock is ahead of this machine's. */
  ahead(): number
}

const ATTEMPTS = 5
const CONNECT: Millis = seconds(8)
/** The SDK begins to count after 3 more seconds. */
const SILENCE: Millis = seconds(10)
const PATIENCE: Millis = seconds(120)

const clientOf = (options: S3Options, region: string | undefined, silence: Millis): S3Client => {
  const endpoint = options.endpoint ?? process.env['AWS_ENDPOINT_URL_S3'] ?? process.env['AWS_ENDPOINT_URL']
  return new sdk.S3Client({
    ...(region === undefined ? {} : { region }),
    ...(options.endpoint === undefined ? {} : { endpoint: options.endpoint }),
    forcePathStyle: options.pathStyle ?? endpoint !== undefined,
    followRegionRedirects: true,
    maxAttempts: ATTEMPTS,
    retryMode: 'standard',
    // Archives contain their own SHA-256, and answers to ranges have no checksum anyway.
    responseChecksumValidation: 'WHEN_REQUIRED',
    requestHandler: { connectionTimeout: CONNECT, socketTimeout: silence, throwOnRequestTimeout: true },
  })
}

/** TLS and each part's CRC-32 protect the bytes. Hashing them for the signature, too, would double the work. */
const leaveUnsigned = (client: S3Client): void =>
  client.middlewareStack.add(
    (next) => (args) => {
      const { request } = args
      if (typeof request === 'object' && request !== null && 'protocol' in request && request.protocol === 'https:' && 'headers' in request)
        Object.assign(request.headers as object, { 'x-amz-content-sha256': 'UNSIGNED-PAYLOAD' })
      return next(args)
    },
    { step: 'build', name: 'kdrUnsignedPayload', priority: 'low' },
  )

const dateOf = (response: unknown): number => {
  if (typeof response !== 'object' || response === null || !('headers' in response)) return Number.NaN
  return Date.parse(String((response.headers as Record<string, unknown>)['date'] ?? ''))
}

const connect = async (options: S3Options): Promise<Session> => {
  // Must be set to exactly this text before the first client: otherwise the SDK prints a warning about Node 20.
  process.env['AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED'] = 'true'
  const first = clientOf(options, options.region, SILENCE)
  // Most other servers need no region, and AWS itself tells a bucket's region.
  const region = await first.config.region().catch(() => 'us-east-1')
  first.destroy()
  const clients = [options.silence ?? SILENCE, PATIENCE].map((silence) => clientOf(options, region, silence))
  let ahead = 0
  for (const client of clients) {
    leaveUnsigned(client)
    client.middlewareStack.add(
      (next) => async (args) => {
        const result = await next(args)
        const date = dateOf(result.response)
        if (!Number.isNaN(date)) ahead = date - Date.now()
        return result
      },
      { step: 'deserialize', name: 'kdrServerClock' },
    )
  }
  const [client = first, patient = first] = clients
  return { sdk, client, patient, ahead: () => ahead }
}

export class Bucket {
  readonly options: S3Options
  readonly where: string
  readonly #prefix: string
  #session: Promise<Session> | null = null
  #server: string
  /** Whether kdr has seen that the bucket exists. */
  #seen = false

  constructor(options: S3Options) {
    const prefix = (options.prefix ?? '').split('/').filter((part) => part !== '')
    this.options = options
    this.#prefix = prefix.map((part) => `${part}/`).join('')
    this.where = `s3://${[options.bucket, ...prefix].join('/')}`
    const endpoint = options.endpoint ?? process.env['AWS_ENDPOINT_URL_S3'] ?? process.env['AWS_ENDPOINT_URL']
    this.#server = endpoint === undefined ? 'AWS S3' : `S3 at ${endpoint}`
  }

  get place(): Place {
    return { where: this.where, bucket: this.options.bucket, server: this.#server }
  }

  /** The key of an object, by its name in the store. */
  key(name: string): string {
    return `${this.#prefix}${checkedName(name)}`
  }

  /** The beginning of keys; also for the store's own objects, which have no valid object name. */
  under(begin: string): string {
    return `${this.#prefix}${begin}`
  }

  /** null: not an object that the store lists. */
  nameOf(key: string): string | null {
    const name = key.slice(this.#prefix.length)
    return key.startsWith(this.#prefix) && isObjectName(name) ? name : null
  }

  async #open(): Promise<Session> {
    this.#session ??= connect(this.options)
    const session = await this.#session
    if (this.options.endpoint === undefined && this.#server === 'AWS S3') this.#server = `AWS S3 in ${await session.client.config.region()}`
    return session
  }

  /** Throws the SDK's errors unchanged, or the signal's reason. */
  async raw<T>(signal: AbortSignal, use: (session: Session) => Promise<T>): Promise<T> {
    signal.throwIfAborted()
    // Many parallel requests use one signal: that is no leak.
    setMaxListeners(0, signal)
    try {
      return await use(await this.#open())
    } catch (thrown) {
      signal.throwIfAborted()
      throw thrown
    }
  }

  async run<T>(doing: string, signal: AbortSignal, use: (session: Session) => Promise<T>): Promise<T> {
    try {
      return await this.raw(signal, use)
    } catch (thrown) {
      if (signal.aborted) throw thrown
      throw s3Error(thrown, this.place, doing)
    }
  }

  /** null: no such object. Throws `no-such-store` for a missing bucket, which the first answer alone does not show. */
  async head(key: string, doing: string, signal: AbortSignal): Promise<HeadObjectCommandOutput | null> {
    const Bucket = this.options.bucket
    return this.run(doing, signal, async ({ sdk, client }) => {
      try {
        return await client.send(new sdk.HeadObjectCommand({ Bucket, Key: key }), { abortSignal: signal })
      } catch (thrown) {
        if (!isMissing(thrown)) throw thrown
      }
      if (this.#seen) return null
      const bucket = await client.send(new sdk.HeadBucketCommand({ Bucket }), { abortSignal: signal }).catch((thrown: unknown) => thrown)
      if (statusOf(bucket) === 404) throw noSuchBucket(this.place, bucket)
      this.#seen = true
      return null
    })
  }

  async close(): Promise<void> {
    const session = await this.#session?.catch(() => null)
    session?.client.destroy()
    session?.patient.destroy()
  }
}
