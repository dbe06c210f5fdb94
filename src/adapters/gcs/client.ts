// Google's client of the Cloud Storage JSON API, with Application Default Credentials: a file, gcloud's login, or the
// identity of the machine or the workload.
import { auth, type MethodOptions, storage_v1 } from '@googleapis/storage'
import { errorMessage } from '../../errors.ts'
import { type BucketOptions, resolveBucketPrefix } from '../stores/bucket.ts'
import { createRequestSender, type RequestFailure } from '../stores/requests.ts'

export interface GcsStoreOptions extends BucketOptions {
  /** A private or regional endpoint. Default: STORAGE_EMULATOR_HOST, which gets no credentials; else Google's. */
  readonly endpoint?: string
  readonly storageClass?: string
}

const SCOPE = 'https://www.googleapis.com/auth/cloud-platform'
const LOGIN_HINT =
  'set GOOGLE_APPLICATION_CREDENTIALS, run gcloud auth application-default login, or run with a workload identity'

class LoginError extends Error {}

const getStatus = (error: unknown): number => Number((error as { status?: unknown } | null)?.status) || 0

const classify = (error: unknown, action: string): RequestFailure => {
  const status = getStatus(error)
  if (error instanceof LoginError || status === 401) return { status, code: 'store-denied', hint: LOGIN_HINT }
  if (status === 404 && action === 'list') return { status, code: 'no-such-store', hint: 'check the bucket in --store' }
  if (status !== 403) return { status }
  const message = errorMessage(error)
  const isRetained = /retention policy|object retention|under active .* hold/i.test(message)
  // The service may refuse to replace an object before it looks at the condition.
  if (action.startsWith('write') && (isRetained || message.includes('storage.objects.delete')))
    return { status, code: 'object-exists' }
  return isRetained
    ? { status, code: 'object-locked', hint: 'prune it after that time' }
    : { status, code: 'store-denied', hint: 'grant the role Storage Object User on the bucket' }
}

/** A token server that is silent or busy is worth another attempt. */
const onLoginError = (error: unknown): never => {
  const status = getStatus(error)
  if (error instanceof Error && 'config' in error && (status === 0 || status === 429 || status >= 500)) throw error
  // The message of a syntax error quotes the file, which has a private key.
  throw new LoginError(error instanceof SyntaxError ? 'the credentials file is not JSON' : errorMessage(error))
}

const findEmulator = (): string | undefined => {
  const host = process.env['STORAGE_EMULATOR_HOST']
  return host ? host.replace(/^(?!https?:\/\/)/, 'http://') : undefined
}

export type GcsConnection = ReturnType<typeof connectToGcs>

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
    classify,
    getDateHeader: (answer) => getHeader(answer, 'date'),
    forgetLogin: () => {
      credentials = openCredentials()
    },
  })
  // Objects need no project. Without one, the library would ask gcloud and the metadata server for it.
  const login = { scopes: SCOPE, projectId: 'unused', clientOptions: { transporterOptions: { agent } } }
  const openCredentials = () => (endpoint === options.endpoint ? new auth.GoogleAuth(login) : null)
  let credentials = openCredentials()
  const getLoginHeaders = async () => {
    const client = await credentials?.getClient()
    // The library does not hand its agent on to the token exchange of a federation.
    const exchange = (client as { stsCredential?: { transporter: { defaults: object } } } | undefined)?.stsCredential
    if (exchange !== undefined) Object.assign(exchange.transporter.defaults, { agent })
    return client?.getRequestHeaders()
  }
  return {
    ...{ options, location, root, rootUrl, now, close },
    objects: new storage_v1.Storage({}).objects,
    /** For resumable uploads, which the generated client lacks. */
    transport: new auth.OAuth2().transporter,
    /** `request` gets the settings for one attempt. Uploads take their address only from these. */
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

/** The library gives headers as a plain object or as `Headers`. */
export const getHeader = ({ headers }: { readonly headers: object }, name: string): string | undefined =>
  new Headers(headers as Record<string, string>).get(name) ?? undefined
