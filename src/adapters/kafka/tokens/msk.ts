// A token for Amazon MSK with IAM: a signed URL, which only its brokers ever read. Credentials come from where all tools of AWS look.
import { createHash, createHmac } from 'node:crypto'
import { defaultProvider } from '@aws-sdk/credential-provider-node'
import { SignatureV4 } from '@smithy/signature-v4'
import { KdrError } from '../../../errors.ts'
import type { FetchedToken, Login } from '../../../model/login.ts'

const LIFE_SECONDS = 900
/** The share of its life after which a token is renewed. */
const USED = 0.8

/** `b-1.prod.ab12.c2.kafka.eu-central-1.amazonaws.com`, `boot-ab12.c1.kafka-serverless.us-east-1.amazonaws.com` */
const REGION = /\.kafka(?:-serverless)?\.([a-z0-9-]+)\.amazonaws\.com(\.cn)?(?::\d+)?$/

const bytesOf = (data: ArrayBuffer | ArrayBufferView): Uint8Array =>
  ArrayBuffer.isView(data) ? new Uint8Array(data.buffer, data.byteOffset, data.byteLength) : new Uint8Array(data)

/** What the signer asks of a hash. */
class Sha256 {
  readonly #hash: { update(data: Uint8Array | string): unknown; digest(): Buffer }
  constructor(secret?: string | ArrayBuffer | ArrayBufferView) {
    this.#hash = secret === undefined ? createHash('sha256') : createHmac('sha256', typeof secret === 'string' ? secret : bytesOf(secret))
  }
  update(data: string | Uint8Array): void {
    this.#hash.update(data)
  }
  async digest(): Promise<Uint8Array> {
    return this.#hash.digest()
  }
}

/** Throws `no-token`. */
export const forMsk = async (
  { region, profile }: Extract<Login, { readonly mechanism: 'aws-msk-iam' }>,
  endpoints: readonly string[],
): Promise<FetchedToken> => {
  const [, told, china = ''] = endpoints.map((endpoint) => REGION.exec(endpoint)).find((match) => match !== null) ?? []
  const at = region ?? told ?? process.env['AWS_REGION'] ?? process.env['AWS_DEFAULT_REGION']
  if (at === undefined)
    throw new KdrError('kdr does not know the AWS region of the brokers', { code: 'no-token', exit: 'usage', hint: 'set kafka.sasl.region, or AWS_REGION' })
  const credentials = defaultProvider(profile === null ? {} : { profile })
  const signer = new SignatureV4({ service: 'kafka-cluster', region: at, credentials, sha256: Sha256, applyChecksum: false })
  const hostname = `kafka.${at}.amazonaws.com${china}`
  const question = { method: 'GET', protocol: 'https:', hostname, path: '/', headers: { host: hostname }, query: { Action: 'kafka-cluster:Connect' } }
  const { query = {} } = await signer.presign(question, { expiresIn: LIFE_SECONDS }).catch((cause: unknown) => {
    throw new KdrError(`AWS gave no credentials: ${cause instanceof Error ? cause.message : String(cause)}`, {
      code: 'no-token',
      hint: 'aws sts get-caller-identity has to work',
      cause,
    })
  })
  const text = Object.entries(query).map(([key, value]) => `${encodeURIComponent(key)}=${encodeURIComponent(String(value))}`)
  const url = `https://${hostname}/?${[...text, 'User-Agent=kdr'].join('&')}`
  return { value: Buffer.from(url).toString('base64url'), until: Date.now() + LIFE_SECONDS * 1000 * USED }
}
