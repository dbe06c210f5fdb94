// Loads the kubeconfig and logs in to the API server, as kubectl does.
import { readFileSync } from 'node:fs'
import type { RequestOptions } from 'node:https'
import path from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { ApiException, KubeConfig, type User } from '@kubernetes/client-node'
import type { ErrorCode } from '../../error-codes.ts'
import { errorMessage, KdrError } from '../../errors.ts'
import type { Millis } from '../../units.ts'
import { resolveProxyUrl } from '../http/proxy.ts'
import { runProgram } from '../system/programs.ts'
import { readRawKubeconfig } from './api-server.ts'
import { isRunningInPod, type KubeconfigChoice, listKubeconfigFiles } from './kubeconfig-files.ts'

/** The `exec` entry of a kubeconfig. */
interface ExecPluginConfig {
  readonly apiVersion?: string
  readonly command: string
  readonly args?: readonly string[] | null
  readonly env?: readonly { readonly name: string; readonly value: string }[] | null
  readonly installHint?: string
  readonly interactiveMode?: 'Never' | 'IfAvailable' | 'Always'
  readonly provideClusterInfo?: boolean
}

interface KubeCredentials {
  readonly token?: string
  readonly clientCertificateData?: string
  readonly clientKeyData?: string
  readonly expirationTimestamp?: string
}

interface ExecPluginContext {
  readonly env: Readonly<Record<string, string | undefined>>
  /** The kubeconfig's folder, against which a relative command is resolved. */
  readonly base: string
  /** The API server, for programs that ask for it. */
  readonly cluster: Readonly<Record<string, unknown>>
  readonly atTerminal: boolean
}

const DEFAULT_EXEC_API_VERSION = 'client.authentication.k8s.io/v1beta1'

const buildExecInfo = (
  { apiVersion = DEFAULT_EXEC_API_VERSION, provideClusterInfo }: ExecPluginConfig,
  interactive: boolean,
  { cluster }: ExecPluginContext,
): string =>
  JSON.stringify({
    apiVersion,
    kind: 'ExecCredential',
    spec: { interactive, ...(provideClusterInfo === true ? { cluster } : {}) },
  })

const execPluginError = ({ command, installHint }: ExecPluginConfig, why: string, cause?: unknown): KdrError =>
  new KdrError(`${command}, which the kubeconfig names to log in, ${why}`, {
    code: 'login-failed',
    exit: 'usage',
    hint: installHint ?? `run it alone, or run kubectl auth whoami, to see what is wrong`,
    cause,
  })

const parseExecCredential = (entry: ExecPluginConfig, stdout: string): KubeCredentials => {
  try {
    const { status } = JSON.parse(stdout) as { readonly status?: KubeCredentials }
    if (status?.token || status?.clientCertificateData) return status
  } catch (cause) {
    throw execPluginError(entry, 'printed no ExecCredential', cause)
  }
  throw execPluginError(entry, 'printed neither a token nor a certificate')
}

/**
 * Gets credentials from a login program that the kubeconfig names (EKS, GKE, AKS, OIDC), as client-go does
 * (plugin/pkg/client/auth/exec): one program at a time, at the user's terminal. The program's questions and device
 * codes go to the terminal; kdr reads only its standard output.
 */
const runExecPlugin = async (entry: ExecPluginConfig, context: ExecPluginContext): Promise<KubeCredentials> => {
  const { command, args, env, interactiveMode = 'IfAvailable' } = entry
  const interactive = interactiveMode !== 'Never' && context.atTerminal
  if (interactiveMode === 'Always' && !interactive) throw execPluginError(entry, 'needs a terminal, and there is none')
  const program = command.includes('/') ? path.resolve(context.base, command) : command
  const pluginEnv = Object.fromEntries((env ?? []).map(({ name, value }) => [name, value]))
  const { code, signal, error, stdout } = await runProgram(program, args ?? [], {
    env: { ...context.env, ...pluginEnv, KUBERNETES_EXEC_INFO: buildExecInfo(entry, interactive, context) },
    stdin: interactive ? 'inherit' : 'ignore',
    stderr: 'inherit',
  })
  if (error !== null) throw execPluginError(entry, `cannot be started: ${errorMessage(error)}`, error)
  if (code !== 0) throw execPluginError(entry, `ended with ${signal ?? `exit code ${code}`}`)
  return parseExecCredential(entry, stdout.toString('utf8'))
}

// The code below implements two kinds of login that the client library lacks or handles differently from kubectl:
// `tokenFile`, which must be read repeatedly because projected tokens change, and `exec`.

/** How long a token from a file is cached. client-go uses the same period (cachingTokenSource). */
const TOKEN_FILE_TTL_MS: Millis = 60_000

interface KubeLogin {
  /**
   * Runs the login program now if it may need to ask the user. Otherwise it does nothing, and the first request logs
   * in.
   */
  ready(): Promise<void>
  /**
   * Runs a request, and once more with new credentials if the API server refuses the cached ones (an ApiException with
   * 401).
   */
  withRenewal<T>(work: () => Promise<T>): Promise<T>
}

/**
 * Returns the absolute path of each user's `tokenFile`. The library reads only `token-file`, a spelling that
 * kubeconfigs do not use.
 */
const listTokenFiles = (file: string): ReadonlyMap<string, string> => {
  const { users } = readRawKubeconfig(file)
  return new Map(
    (users ?? []).flatMap(({ name, user }) =>
      !user?.tokenFile ? [] : [[name, path.resolve(path.dirname(file), user.tokenFile)] as const],
    ),
  )
}

const readTokenFile = (file: string): string => {
  try {
    return readFileSync(file, 'utf8').trim()
  } catch (cause) {
    const hint = 'check that the program that writes it runs, and that your user may read it'
    throw new KdrError(`the tokenFile of the kubeconfig, ${file}, cannot be read: ${errorMessage(cause)}`, {
      code: 'login-failed',
      exit: 'usage',
      hint,
      cause,
    })
  }
}

/**
 * Caches the credentials that `run` returns. Concurrent callers share one login, because kdr sends dozens of requests
 * at once. Credentials without an expiry are kept until the API server rejects them.
 */
const cacheCredentials = (run: () => Promise<KubeCredentials>) => {
  let latestLogin: Promise<KubeCredentials> | null = null
  let expiresAt = Number.POSITIVE_INFINITY

  const get = (): Promise<KubeCredentials> => {
    if (latestLogin !== null && expiresAt > Date.now()) return latestLogin
    // A login that is still under way does not expire, so that other callers wait for it and start no second one.
    expiresAt = Number.POSITIVE_INFINITY
    const login = run().then((credentials) => {
      const expiry = Date.parse(credentials.expirationTimestamp ?? '')
      expiresAt = Number.isNaN(expiry) ? Number.POSITIVE_INFINITY : expiry
      return credentials
    })
    latestLogin = login
    login.catch(() => forget(login))
    return login
  }

  /** Drops these credentials unless newer ones exist: a dozen requests may be refused at the same time. */
  const forget = (used: Promise<KubeCredentials>): void => {
    if (latestLogin === used) latestLogin = null
  }

  return { get, forget }
}

const cacheTokenFile = (file: string) =>
  cacheCredentials(async () => ({
    token: readTokenFile(file),
    expirationTimestamp: new Date(Date.now() + TOKEN_FILE_TTL_MS).toISOString(),
  }))

/**
 * The logins by program and API server. They are shared between kdr's clients, so that the user types a device code
 * only once.
 */
const execPluginCache = new Map<string, ReturnType<typeof cacheCredentials>>()

const getExecPlugin = (exec: ExecPluginConfig, context: ExecPluginContext): ReturnType<typeof cacheCredentials> => {
  const key = JSON.stringify([exec, context.base, context.cluster])
  const program = execPluginCache.get(key) ?? cacheCredentials(() => runExecPlugin(exec, context))
  execPluginCache.set(key, program)
  return program
}

const buildClusterInfo = (config: KubeConfig): Readonly<Record<string, unknown>> => {
  const { server, caData, skipTLSVerify, tlsServerName } = config.getCurrentCluster() ?? {}
  return {
    server,
    'certificate-authority-data': caData,
    'insecure-skip-tls-verify': skipTLSVerify,
    'tls-server-name': tlsServerName,
  }
}

const isUnauthorized = (error: unknown): boolean => error instanceof ApiException && error.code === 401

/**
 * Handles a token or certificate that is written in the kubeconfig itself. Login tools replace it there, so after a 401
 * kdr reads the files again and retries. `reloadUser` returns the user that the files have now, or null.
 */
const followKubeconfigUser = (config: KubeConfig, reloadUser: () => User | null): KubeLogin => ({
  ready: async () => {},
  withRenewal: async (work) => {
    const used = config.getCurrentUser()
    try {
      return await work()
    } catch (error) {
      const latest = isUnauthorized(error) ? reloadUser() : null
      if (latest === null || latest.name !== used?.name || isDeepStrictEqual(latest, used)) throw error
      config.users = config.users.map((each) => (each.name === latest.name ? latest : each))
      return work()
    }
  },
})

/**
 * Replaces the library's login for the current user by kdr's own, for a `tokenFile` or else an `exec` entry. As in
 * `mergeKubeconfigs`, the first file that has this user counts. Returns null if the user has neither entry.
 */
const takeOverLogin = (
  config: KubeConfig,
  files: readonly KubeconfigFile[],
  env: KubeconfigChoice['env'],
): KubeLogin | null => {
  const user = config.getCurrentUser()
  const userFile = files.find((each) => each.config.getUser(user?.name ?? '') !== null)
  const tokenFile = userFile?.tokenFiles.get(user?.name ?? '')
  const exec = user?.exec as ExecPluginConfig | undefined
  const context = {
    env,
    base: path.dirname(userFile?.file ?? '.'),
    cluster: buildClusterInfo(config),
    atTerminal: process.stdin.isTTY === true,
  }

  const program = tokenFile === undefined && exec !== undefined ? getExecPlugin(exec, context) : null
  const login = tokenFile === undefined ? program : cacheTokenFile(tokenFile)
  if (user === null || login === null) return null

  // The user's own entries are removed, so that the library does not log in by itself as well.
  const { exec: _, authProvider: __, token: ___, ...rest } = user
  config.users = config.users.map((each): User => (each.name === user.name ? rest : each))
  config.addAuthenticator({
    isAuthProvider: ({ name }) => name === user.name,
    applyAuthentication: async (_user, options) => {
      const { token, clientCertificateData: cert, clientKeyData: key } = await login.get()
      const request = options as RequestOptions
      if (token) request.headers = { ...(request.headers as Record<string, string>), Authorization: `Bearer ${token}` }
      if (cert && key) Object.assign(request, { cert, key })
    },
  })

  return {
    ready: async () => {
      if (program !== null && context.atTerminal && exec?.interactiveMode !== 'Never') await program.get()
    },
    withRenewal: async (work) => {
      const used = login.get()
      await used
      try {
        return await work()
      } catch (error) {
        if (!isUnauthorized(error)) throw error
        login.forget(used)
        return work()
      }
    },
  }
}

// The code below chooses kubeconfig, context and API server as kubectl does. It reads the files again for every call,
// because a person may have switched the context since.

interface LoadedKubeconfig {
  readonly config: KubeConfig
  readonly context: string
  /** URL of the API server. */
  readonly server: string
  readonly inCluster: boolean
  readonly logins: KubeLogin
}

/** One kubeconfig file. Its path is kept, because the paths of its logins are relative to it. */
interface KubeconfigFile {
  readonly config: KubeConfig
  readonly file: string
  readonly tokenFiles: ReadonlyMap<string, string>
}

const kubeconfigError = (message: string, code: ErrorCode, hint: string, cause?: unknown): KdrError =>
  new KdrError(message, { code, exit: 'usage', hint, cause })

const readKubeconfigFile = (file: string): KubeconfigFile => {
  const config = new KubeConfig()
  try {
    // kdr reads the file first, because the library neither limits aliases nor keeps tokens out of its errors.
    const tokenFiles = listTokenFiles(file)
    config.loadFromFile(file)
    return { config, file, tokenFiles }
  } catch (cause) {
    throw kubeconfigError(
      `cannot read the kubeconfig ${file}: ${errorMessage(cause)}`,
      'kubeconfig-unreadable',
      'check its path and its content',
      cause,
    )
  }
}

/**
 * Merges two kubeconfigs. As in kubectl, the first entry with a name wins. The library's own merge refuses duplicates.
 */
const mergeKubeconfigs = (into: KubeConfig, other: KubeConfig): KubeConfig => {
  const listNew = <T extends { readonly name: string }>(existing: readonly T[], added: readonly T[]): T[] =>
    added.filter(({ name }) => !existing.some((known) => known.name === name))
  into.clusters = [...into.clusters, ...listNew(into.clusters, other.clusters)]
  into.users = [...into.users, ...listNew(into.users, other.users)]
  into.contexts = [...into.contexts, ...listNew(into.contexts, other.contexts)]
  into.currentContext = into.currentContext || other.currentContext
  return into
}

const loadInClusterConfig = (env: KubeconfigChoice['env']): KubeConfig | null => {
  if (!isRunningInPod(env)) return null
  const config = new KubeConfig()
  config.loadFromCluster()
  return config
}

/**
 * Loads the kubeconfig and chooses its context, without connecting. Throws the usage errors `no-kubeconfig`,
 * `kubeconfig-unreadable` and `no-such-context`.
 */
export const loadKubeconfig = (choice: KubeconfigChoice): LoadedKubeconfig => {
  const files = listKubeconfigFiles(choice).map(readKubeconfigFile)
  const [first, ...others] = files
  const fromFiles =
    first === undefined ? null : others.reduce((into, other) => mergeKubeconfigs(into, other.config), first.config)
  const config = fromFiles ?? loadInClusterConfig(choice.env)
  if (config === null)
    throw kubeconfigError(
      'no kubeconfig was found: neither KUBECONFIG nor ~/.kube/config names one',
      'no-kubeconfig',
      'set platform.kubernetes.kubeconfig of the cluster, or KUBECONFIG',
    )

  const context = choice.context ?? config.currentContext
  const names = config.contexts.map(({ name }) => name).join(', ')
  const chooseOne = 'set platform.kubernetes.context to one of'
  if (!context)
    throw kubeconfigError('the kubeconfig has no current context', 'no-such-context', `${chooseOne} ${names}`)
  if (config.getContextObject(context) === null)
    throw kubeconfigError(
      `the kubeconfig has no context ${context}`,
      'no-such-context',
      `${chooseOne} ${names || '(it has none)'}`,
    )

  config.setCurrentContext(context)
  const cluster = config.getCurrentCluster()
  if (cluster === null)
    throw kubeconfigError(
      `context ${context} names no cluster`,
      'no-such-context',
      'repair the kubeconfig: kubectl config view',
    )
  if (!/^https?:/i.test(cluster.server) || !URL.canParse(cluster.server))
    throw kubeconfigError(
      `the kubeconfig has no URL as the server of context ${context}`,
      'kubeconfig-unreadable',
      'write it as https://host:port',
    )

  const proxyUrl = cluster.proxyUrl ?? resolveProxyUrl(cluster.server, choice.env)
  if (proxyUrl !== null)
    config.clusters = config.clusters.map((each) => (each === cluster ? { ...each, proxyUrl } : each))

  const reloadUser = (): User | null => {
    try {
      const latest = loadKubeconfig({ ...choice, context })
      // The credentials for another API server must never go to this one.
      return latest.server === cluster.server ? latest.config.getCurrentUser() : null
    } catch {
      return null // a login tool may be rewriting the file
    }
  }

  return {
    config,
    context,
    server: cluster.server,
    inCluster: fromFiles === null,
    logins: takeOverLogin(config, files, choice.env) ?? followKubeconfigUser(config, reloadUser),
  }
}

/**
 * Waits for a login program that asks the user. kdr calls this first, because its requests would time out before the
 * user has typed a device code.
 */
export const awaitKubeLogin = (choice: KubeconfigChoice): Promise<void> => loadKubeconfig(choice).logins.ready()
