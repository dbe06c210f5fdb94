// Connects to Google Cloud Storage with Google's client for the JSON API. kdr logs in with Application Default
// Credentials: a key file, gcloud's login, or the identity of the machine or the workload.
import { auth, type MethodOptions, storage_v1 } from '@googleapis/storage'
import { errorMessage } from '../../errors.ts'
import { type BucketOptions, resolveBucketPrefix } from '../stores/bucket.ts'
import { createRequestSender, type RequestFailure } from '../stores/requests.ts'

export interface GcsStoreOptions extends BucketOptions {
  /**
   * A private or regional endpoint. The default is STORAGE_EMULATOR_HOST, to which kdr sends no credentials, or else
   * Google's public endpoint.
   */
  readonly endpoint?: string
  readonly storageClass?: string
}

const SCOPE = 'https://www.googleapis.com/auth/cloud-platform'
const LOGIN_HINT =
  'set GOOGLE_APPLICATION_CREDENTIALS, run gcloud auth application-default login, or run with a workload identity'

class LoginError extends Error {}

const getStatus = (error: unknown): number => Number((error as { status?: unknown } | null)?.status) || 0

const classifyGcsFailure = (error: unknown, action: string): RequestFailure => {
  const status = getStatus(error)
  if (error instanceof LoginError || status === 401) return { status, code: 'store-denied', hint: LOGIN_HINT }
  if (status === 404 && action === 'list') return { status, code: 'no-such-store', hint: 'check the bucket in --store' }
  if (status !== 403) return { status }
  const message = errorMessage(error)
  const isRetained = /retention policy|object retention|under active .* hold/i.test(message)
  // A write to an existing name may fail with 403 (may not replace it) before the service checks the condition "only if
  // absent".
  if (action.startsWith('write') && (isRetained || message.includes('storage.objects.delete')))
    return { status, code: 'object-exists' }
  return isRetained
    ? { status, code: 'object-locked', hint: 'prune it after that time' }
    : { status, code: 'store-denied', hint: 'grant the role Storage Object User on the bucket' }
}

/**
 * Throws a failed login as a `LoginError`. If the token server was silent or busy, it rethrows the original error,
 * which is retried.
 */
const onLoginError = (error: unknown): never => {
  const status = getStatus(error)
  // The field `config` marks an error of an HTTP request, here the one to the token server.
  if (error instanceof Error && 'config' in error && (status === 0 || status === 429 || status >= 500)) throw error
  // Do not pass on the message of a syntax error: it quotes the credentials file, which contains a private key.
  throw new LoginError(error instanceof SyntaxError ? 'the credentials file is not JSON' : errorMessage(error))
}

const findEmulator = (): string | undefined => {
  const host = process.env['STORAGE_EMULATOR_HOST']
  return host ? host.replace(/^(?!https?:\/\/)/, 'http://') : undefined
}

export type GcsConnection = ReturnType<typeof connectToGcs>

/** Returns the functions that send requests to the bucket. Nothing is sent until one of them is called. */
export const connectToGcs = (options: GcsStoreOptions) => {
  const { where, root } = resolveBucketPrefix('gs', options)
  const endpoint = options.endpoint ?? findEmulator()
  const location = { where, server: `Google Cloud Storage${endpoint === undefined ? '' : ` at ${endpoint}`}` }
  const rootUrl = (endpoint ?? 'https://storage.googleapis.com').replace(/\/$/, '')
  const {
    send,
    now,
    close,
    chooseAgent: agent,
  } = createRequestSender<{ readonly headers: object }>(location, options, {
    classify: classifyGcsFailure,
    getDateHeader: (answer) => getHeader(answer, 'date'),
    forgetLogin: () => {
      credentials = openCredentials()
    },
  })

  // Requests for objects need no project id. kdr gives a dummy, because the library would otherwise ask gcloud and the
  // metadata server for one.
  const login = { scopes: SCOPE, projectId: 'unused', clientOptions: { transporterOptions: { agent } } }
  // The two differ only if the endpoint comes from STORAGE_EMULATOR_HOST. An emulator gets no credentials.
  const openCredentials = () => (endpoint === options.endpoint ? new auth.GoogleAuth(login) : null)
  let credentials = openCredentials()
  const getLoginHeaders = async () => {
    const client = await credentials?.getClient()
    // With workload identity federation, the library does not pass its HTTP agent on to the token exchange, so set it
    // here.
    const exchange = (client as { stsCredential?: { transporter: { defaults: object } } } | undefined)?.stsCredential
    if (exchange !== undefined) Object.assign(exchange.transporter.defaults, { agent })
    return client?.getRequestHeaders()
  }
  return {
    ...{ options, location, root, rootUrl, now, close },
    objects: new storage_v1.Storage({}).objects,
    /**
     * The plain HTTP transport. kdr needs it for resumable uploads, which Google's generated client does not support.
     */
    transport: new auth.OAuth2().transporter,
    /**
     * Sends a request with the login and with retries. `request` must pass its `settings` to the library, because
     * uploads take the endpoint only from there.
     */
    send: <T extends { readonly headers: object }>(
      action: string,
      signal: AbortSignal,
      request: (settings: MethodOptions) => Promise<T>,
      headers: Readonly<Record<string, string>> = {},
    ): Promise<T> =>
      send(action, signal, async () => {
        const token = Object.fromEntries((await getLoginHeaders().catch(onLoginError)) ?? [])
        signal.throwIfAborted()
        return request({ rootUrl, agent, signal, retry: false, headers: { ...token, ...headers } })
      }),
  }
}

/** Returns a response header. The library gives headers either as a plain object or as `Headers`. */
export const getHeader = ({ headers }: { readonly headers: object }, name: string): string | undefined =>
  new Headers(headers as Record<string, string>).get(name) ?? undefined
