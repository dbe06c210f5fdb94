// A token for Amazon MSK with IAM: a signed URL, which only its brokers ever read. Credentials come from AWS's default
// provider chain.
import { createHash, createHmac } from 'node:crypto'
import { defaultProvider } from '@aws-sdk/credential-provider-node'
import { SignatureV4 } from '@smithy/signature-v4'
import { errorMessage, KdrError } from '../../../errors.ts'
import type { ExpiringToken, KafkaLogin } from '../../../model/connection.ts'

const TOKEN_LIFETIME_SECONDS = 900
const RENEW_AT_LIFETIME_SHARE = 0.8

/** `b-1.prod.ab12.c2.kafka.eu-central-1.amazonaws.com`, `boot-ab12.c1.kafka-serverless.us-east-1.amazonaws.com` */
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

/** Throws `no-token`. */
export const createMskIamToken = async (
  { region, profile }: Extract<KafkaLogin, { readonly mechanism: 'aws-msk-iam' }>,
  endpoints: readonly string[],
): Promise<ExpiringToken> => {
  const [, endpointRegion, china = ''] =
    endpoints.map((endpoint) => REGION_PATTERN.exec(endpoint)).find((match) => match !== null) ?? []
  const awsRegion = region ?? endpointRegion ?? process.env['AWS_REGION'] ?? process.env['AWS_DEFAULT_REGION']
  if (awsRegion === undefined)
    throw new KdrError('kdr does not know the AWS region of the brokers', {
      code: 'no-token',
      exit: 'usage',
      hint: 'set kafka.sasl.region, or AWS_REGION',
    })
  const credentials = defaultProvider(profile === null ? {} : { profile })
  const signer = new SignatureV4({
    service: 'kafka-cluster',
    region: awsRegion,
    credentials,
    sha256: SignerSha256,
    applyChecksum: false,
  })
  const hostname = `kafka.${awsRegion}.amazonaws.com${china}`
  const request = {
    method: 'GET',
    protocol: 'https:',
    hostname,
    path: '/',
    headers: { host: hostname },
    query: { Action: 'kafka-cluster:Connect' },
  }
  const { query = {} } = await signer
    .presign(request, { expiresIn: TOKEN_LIFETIME_SECONDS })
    .catch((cause: unknown) => {
      throw new KdrError(`AWS gave no credentials: ${errorMessage(cause)}`, {
        code: 'no-token',
        hint: 'aws sts get-caller-identity has to work',
        cause,
      })
    })
  const text = Object.entries(query).map(
    ([key, value]) => `${encodeURIComponent(key)}=${encodeURIComponent(String(value))}`,
  )
  const url = `https://${hostname}/?${[...text, 'User-Agent=kdr'].join('&')}`
  return {
    value: Buffer.from(url).toString('base64url'),
    until: Date.now() + TOKEN_LIFETIME_SECONDS * 1000 * RENEW_AT_LIFETIME_SHARE,
  }
}
