// Connects to one Kubernetes API server. All its errors are translated here into messages that say what kdr asked for,
// what went wrong, and what to do next.
import { setMaxListeners } from 'node:events'
import { type IncomingMessage, request as requestPlain } from 'node:http'
import { request as requestSecure } from 'node:https'
import { buffer } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { gunzip } from 'node:zlib'
import {
  ApiException,
  AppsV1Api,
  AuthorizationV1Api,
  AutoscalingV2Api,
  BatchV1Api,
  type Configuration,
  type ConfigurationOptions,
  CoordinationV1Api,
  CoreV1Api,
  createConfiguration,
  type HttpMethod,
  Observable,
  type ObservableMiddleware,
  PolicyV1Api,
  type RequestContext,
  ResponseContext,
  SelfDecodingBody,
  ServerConfiguration,
  wrapHttpLibrary,
} from '@kubernetes/client-node'
import { omitUndefined, pick } from '../../collections.ts'
import type { ErrorCode } from '../../error-codes.ts'
import { errorMessage, KdrError } from '../../errors.ts'
import { advise, kdrNext, type Message, shellLine } from '../../model/advice.ts'
import { formatKubectlAt } from '../../model/location.ts'
import { raceAbort } from '../../ports/async.ts'
import { VERSION } from '../../version.ts'
import { loadKubeconfig } from './kubeconfig.ts'
import type { KubeconfigChoice } from './kubeconfig-files.ts'
import { openKubeLogin } from './login.ts'
import { type KubeTransport, openKubeTransport } from './network/transport.ts'
import { honourRetryAfter } from './retry.ts'

/** A request in the terms of RBAC: `delete` `pods` `kafka-2`. */
export interface KubeAction {
  readonly verb: string
  /** `pods`, `statefulsets.apps/scale`. */
  readonly resource: string
  readonly name?: string
  /** The namespace, or null for a cluster-wide resource. If omitted, it is the client's own namespace. */
  readonly namespace?: string | null
}

interface KubeJsonRequest {
  readonly method: 'GET' | 'POST' | 'PATCH' | 'DELETE'
  readonly path: string
  readonly query?: Readonly<Record<string, string>>
  readonly body?: string
  readonly contentType?: string
}

export interface KubeClient {
  /** For code that opens its own sockets (exec, port-forward). */
  readonly transport: KubeTransport
  /**
   * Runs `work` for code that opens its own sockets. If that fails with an ApiException of 401, it logs in again and
   * runs `work` once more. Rejects with the signal's reason when that is aborted.
   */
  withLogin<T>(signal: AbortSignal, work: () => Promise<T>): Promise<T>
  readonly core: CoreV1Api
  readonly apps: AppsV1Api
  readonly policy: PolicyV1Api
  readonly leases: CoordinationV1Api
  readonly authorization: AuthorizationV1Api
  readonly autoscaling: AutoscalingV2Api
  readonly batch: BatchV1Api
  /** The kubeconfig file that the user has named, or null if none was named. */
  readonly kubeconfig: string | null
  readonly context: string
  readonly server: string
  readonly namespace: string
  /** Whether kdr runs in a pod of this cluster: then names resolve, and kdr needs no tunnel. */
  readonly inCluster: boolean
  /** The namespace of the context, or of the pod in which kdr runs. */
  readonly defaultNamespace?: string
  readonly userAgent: string
  /**
   * Returns the context and server that the kubeconfig names now. They may have changed since the client was opened.
   */
  target(): { readonly context: string; readonly server: string }
  /**
   * Calls the API with options that carry the signal and the user agent. Rejects with the signal's reason
   * once it is aborted; else throws `forbidden`, `not-found`, `conflict`, `gone`, `invalid`,
   * `too-many-requests`, `kubernetes-unreachable` or `kubernetes-error`, whose `cause` is the ApiException.
   */
  call<T>(signal: AbortSignal, action: KubeAction, fn: (options: ConfigurationOptions) => Promise<T>): Promise<T>
  /** Like `call`, but bypasses the library's models: the body is sent as it is, and the response is plain JSON. */
  request<T>(signal: AbortSignal, action: KubeAction, request: KubeJsonRequest): Promise<T>
  close(): void
}

/** Returns the Status object that the API server sent with an error, or null if it sent none. */
export const getKubeStatusBody = (error: unknown): Readonly<Record<string, unknown>> | null => {
  const exception = error instanceof KdrError ? error.cause : error
  if (!(exception instanceof ApiException)) return null
  try {
    const body: unknown = typeof exception.body === 'string' ? JSON.parse(exception.body) : exception.body
    return typeof body === 'object' && body !== null ? { ...body } : null
  } catch {
    return null
  }
}

const ERROR_CODE_BY_STATUS: Readonly<Record<number, ErrorCode>> = {
  401: 'forbidden',
  403: 'forbidden',
  404: 'not-found',
  409: 'conflict',
  410: 'gone',
  422: 'invalid',
  429: 'too-many-requests',
}

const listHintsByErrorCode = (): Readonly<Record<string, Message>> => ({
  forbidden: advise`${kdrNext('doctor')} prints the Role that is missing`,
  conflict: 'it has changed meanwhile: run the same command again',
  'too-many-requests': 'wait a minute, then run the same command again',
})

type ApiServerChoice = Pick<KubeClient, 'server' | 'context' | 'kubeconfig' | 'inCluster'>

const formatServerCommand = ({ context, kubeconfig, inCluster }: ApiServerChoice, args: string): string =>
  formatKubectlAt({ location: { context: inCluster ? null : context, kubeconfig, namespace: null } }, args)

/** The message and hint for a 401, which means bad credentials and not a missing permission. */
export const KUBE_UNAUTHORIZED = {
  text: 'the API server does not accept the credentials of the kubeconfig (401)',
  advise: (api: ApiServerChoice) => advise`log in again, and try ${shellLine(formatServerCommand(api, 'auth whoami'))}`,
}

export const isKubeUnauthorized = (error: unknown): boolean =>
  error instanceof KdrError && error.cause instanceof ApiException && error.cause.code === 401

const formatKubeAction = ({ verb, resource, name, namespace }: KubeAction, defaultNamespace: string): string => {
  const where = namespace === null ? '' : ` in namespace ${namespace ?? defaultNamespace}`
  return `${verb} ${resource}${name === undefined ? '' : ` ${name}`}${where}`
}

export const kubeUnreachableError = (client: KubeClient, action: string, cause: unknown): KdrError =>
  new KdrError(`cannot ${action}: ${errorMessage(cause)}`, {
    code: 'kubernetes-unreachable',
    hint: advise`check the network up to the API server: ${shellLine(formatServerCommand(client, 'cluster-info'))}`,
    cause,
  })

const toKubeError = (error: unknown, action: string, api: ApiServerChoice): KdrError => {
  if (error instanceof KdrError) return error
  if (!(error instanceof ApiException)) {
    const message = `cannot ${action}: the API server ${api.server} did not answer: ${errorMessage(error)}`
    const hint = advise`check the kubeconfig, its credentials and the network up to the API server: ${shellLine(formatServerCommand(api, 'cluster-info'))}`
    return new KdrError(message, { code: 'kubernetes-unreachable', hint, cause: error })
  }
  const code = ERROR_CODE_BY_STATUS[error.code] ?? 'kubernetes-error'
  const statusMessage = getKubeStatusBody(error)?.['message']
  const text = error.code === 401 ? KUBE_UNAUTHORIZED.text : String(statusMessage ?? `HTTP ${error.code}`)
  const hint = error.code === 401 ? KUBE_UNAUTHORIZED.advise(api) : listHintsByErrorCode()[code]
  return new KdrError(`cannot ${action}: ${text}`, { code, ...omitUndefined({ hint }), cause: error })
}

const MAX_REDIRECTS = 10

/** Returns where to repeat a request, or null. Only the API server may get it, because it has the credentials. */
const findRedirect = ({ statusCode = 0, headers: { location } }: IncomingMessage, method: string, from: URL) => {
  const repeats = [307, 308, ...(method === 'GET' ? [301, 302, 303] : [])].includes(statusCode)
  const to = repeats && location !== undefined ? URL.parse(location, from) : null
  return to?.origin === from.origin ? to : null
}

/**
 * Sends a request of the client library through kdr's transport. The library's own `fetch` takes no agent, and so could
 * use neither the proxies nor the impersonation that the websockets have.
 */
const sendThroughTransport = async (transport: KubeTransport, context: RequestContext): Promise<ResponseContext> => {
  const { agent, headers: login } = await transport.prepare('request')
  const [method, body] = [context.getHttpMethod(), String(context.getBody() ?? '')]
  const headers = {
    'Accept-Encoding': 'gzip',
    ...context.getHeaders(),
    ...login,
    ...(body !== '' && { 'Content-Length': Buffer.byteLength(body) }),
  }
  const options = { agent, headers, method, signal: context.getSignal() }

  const send = async (url: URL, redirects: number): Promise<ResponseContext> => {
    const response = await new Promise<IncomingMessage>((resolve, reject) =>
      (url.protocol === 'https:' ? requestSecure : requestPlain)(url, options, resolve).on('error', reject).end(body),
    )
    const received = await buffer(response)
    const next = findRedirect(response, method, url)
    if (next !== null && redirects < MAX_REDIRECTS) return send(next, redirects + 1)

    const isPacked = received.length > 0 && response.headers['content-encoding'] === 'gzip'
    const content = new SelfDecodingBody(Promise.resolve(isPacked ? await promisify(gunzip)(received) : received))
    return new ResponseContext(response.statusCode ?? 0, response.headers as Record<string, string>, content)
  }
  return send(new URL(context.getUrl()), 0)
}

const createRequestMiddleware = (change: (context: RequestContext) => void): ObservableMiddleware => ({
  pre: (context) => {
    change(context)
    return new Observable(Promise.resolve(context))
  },
  post: (context) => new Observable(Promise.resolve(context)),
})

/** Sends a plain JSON request. Like the library's typed APIs, it rejects with an ApiException if the server refuses. */
const sendJsonRequest = async (
  configuration: Configuration,
  request: KubeJsonRequest,
  userAgent: string,
  signal: AbortSignal,
): Promise<unknown> => {
  const context = configuration.baseServer.makeRequestContext(request.path, request.method as HttpMethod)
  for (const [name, value] of Object.entries(request.query ?? {})) context.setQueryParam(name, value)
  context.setHeaderParam('Accept', 'application/json')
  context.setHeaderParam('User-Agent', userAgent)
  if (request.body !== undefined) {
    context.setHeaderParam('Content-Type', request.contentType ?? 'application/json')
    context.setBody(request.body)
  }

  context.setSignal(signal)
  const { httpStatusCode, headers, body } = await configuration.httpApi.send(context).toPromise()
  const text = await body.text()
  if (httpStatusCode < 200 || httpStatusCode > 299)
    throw new ApiException(httpStatusCode, 'Unsuccessful HTTP Request', text, headers)
  return JSON.parse(text)
}

/** Creates the client from the kubeconfig, without connecting yet. Throws the errors of `loadKubeconfig`. */
export const openKubeClient = (choice: KubeconfigChoice & { readonly namespace: string }): KubeClient => {
  const loaded = loadKubeconfig(choice)
  const { context, server, inCluster } = loaded
  const { namespace } = choice
  const userAgent = `kdr/${VERSION}`
  const login = openKubeLogin(loaded, choice)
  const transport = openKubeTransport(loaded, login)
  const withLogin: KubeClient['withLogin'] = (signal, work) => raceAbort(login.withRenewal(work), signal)
  const configuration: Configuration = createConfiguration({
    baseServer: new ServerConfiguration(server, {}),
    httpApi: wrapHttpLibrary({ send: (request) => sendThroughTransport(transport, request) }),
    middleware: [createRequestMiddleware((context) => context.setHeaderParam('User-Agent', userAgent))],
  })

  const call: KubeClient['call'] = async (signal, action, fn) => {
    signal.throwIfAborted()
    // Dozens of parallel calls may share one signal. Without this, Node would print a warning about a listener leak.
    setMaxListeners(0, signal)
    try {
      const options: ConfigurationOptions = {
        middleware: [createRequestMiddleware((context) => context.setSignal(signal))],
        middlewareMergeStrategy: 'append',
      }
      return await honourRetryAfter(() => withLogin(signal, () => fn(options)), signal)
    } catch (error) {
      if (signal.aborted) throw signal.reason
      throw toKubeError(error, formatKubeAction(action, namespace), { ...choice, ...loaded })
    }
  }

  return {
    transport,
    withLogin,
    core: new CoreV1Api(configuration),
    apps: new AppsV1Api(configuration),
    policy: new PolicyV1Api(configuration),
    leases: new CoordinationV1Api(configuration),
    authorization: new AuthorizationV1Api(configuration),
    autoscaling: new AutoscalingV2Api(configuration),
    batch: new BatchV1Api(configuration),
    kubeconfig: choice.kubeconfig,
    context,
    server,
    namespace,
    inCluster,
    defaultNamespace: loaded.defaultNamespace,
    userAgent,
    target: () => pick(loadKubeconfig(choice), ['context', 'server']),
    call,
    request: <T>(signal: AbortSignal, action: KubeAction, request: KubeJsonRequest) =>
      call(signal, action, () => sendJsonRequest(configuration, request, userAgent, signal) as Promise<T>),
    close: transport.close,
  }
}

export const KDR_FIELD_MANAGER = 'kdr'
