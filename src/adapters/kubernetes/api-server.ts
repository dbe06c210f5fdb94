// Finds the API server that a kubeconfig names, and checks that something listens there. This takes milliseconds,
// whereas loading the Kubernetes client library takes a second, which is wasted if the API server is down.
import { readFileSync } from 'node:fs'
import { connect } from 'node:net'
import { load, YAMLException } from 'js-yaml'
import { KdrError } from '../../errors.ts'
import { findExceededYamlLimit } from '../../model/formats/yaml-limits.ts'
import { resolveProxyUrl } from '../http/proxy.ts'
import { type KubeconfigChoice, listKubeconfigFiles } from './kubeconfig-files.ts'

interface RawKubeconfig {
  readonly 'current-context'?: string
  readonly contexts?:
    | readonly { readonly name: string; readonly context: { readonly cluster: string; readonly user?: string } }[]
    | null
  readonly clusters?:
    | readonly { readonly name: string; readonly cluster: { readonly server: string; readonly 'proxy-url'?: string } }[]
    | null
  readonly users?:
    | readonly {
        readonly name: string
        readonly user?: { readonly exec?: object; readonly tokenFile?: string } | null
      }[]
    | null
}

/**
 * Reads a kubeconfig with the parser of the client library. Throws an Error that names the line but does not quote it,
 * as the parser would: the line may have a token.
 */
export const readRawKubeconfig = (file: string): RawKubeconfig => {
  const text = readFileSync(file, 'utf8')
  try {
    const config = load(text) ?? {}
    const limit = findExceededYamlLimit(config, text)
    if (limit !== null) throw new Error(`its aliases expand to ${limit}`)
    return config
  } catch (error) {
    if (!(error instanceof YAMLException)) throw error
    throw new Error(`line ${(error.mark?.line ?? 0) + 1}: ${error.reason}`)
  }
}

export interface KubeApiServer {
  readonly context: string
  readonly url: string
  /** True if a program supplies the credentials, which may take seconds. */
  readonly loginProgram: boolean
  readonly proxied: boolean
}

/**
 * Returns the API server that the kubeconfig names, or null if it names none. The caller then loads the client library,
 * which can explain the problem, or use the service account of kdr's pod.
 */
export const findApiServer = (choice: KubeconfigChoice): KubeApiServer | null => {
  try {
    const files = listKubeconfigFiles(choice).map(readRawKubeconfig)
    const context = choice.context ?? files.map((file) => file['current-context']).find((name) => name)
    const contextEntry = files.flatMap(({ contexts }) => contexts ?? []).find(({ name }) => name === context)?.context
    const cluster = files
      .flatMap(({ clusters }) => clusters ?? [])
      .find(({ name }) => name === contextEntry?.cluster)?.cluster
    const user = files.flatMap(({ users }) => users ?? []).find(({ name }) => name === contextEntry?.user)?.user
    if (!context || cluster === undefined || !URL.canParse(cluster.server)) return null
    const proxied = cluster['proxy-url'] !== undefined || resolveProxyUrl(cluster.server, choice.env) !== null
    return { context, url: cluster.server, loginProgram: user?.exec !== undefined, proxied }
  } catch {
    return null
  }
}

/** Opens a connection and closes it again. Throws `kubernetes-unreachable`, or the signal's reason. */
export const assertApiServerListens = ({ url }: KubeApiServer, signal: AbortSignal): Promise<void> =>
  new Promise((resolve, reject) => {
    const { hostname, port, protocol } = new URL(url)
    const socket = connect({
      host: hostname.replace(/^\[|\]$/g, ''),
      port: Number(port || (protocol === 'https:' ? 443 : 80)),
    })
    const closeAnd = (settle: () => void) => {
      socket.destroy()
      signal.removeEventListener('abort', abort)
      settle()
    }
    const abort = () => closeAnd(() => reject(signal.reason))
    signal.addEventListener('abort', abort, { once: true })
    socket.once('connect', () => closeAnd(resolve))
    socket.once('error', (cause: NodeJS.ErrnoException) =>
      closeAnd(() =>
        reject(
          new KdrError(`the API server ${url} does not answer (${cause.code ?? cause.message})`, {
            code: 'kubernetes-unreachable',
            cause,
          }),
        ),
      ),
    )
  })
