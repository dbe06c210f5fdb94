import { connect } from 'node:net'
import { KdrError } from '../../errors.ts'
import { loadKubeconfig } from './kubeconfig.ts'
import type { KubeconfigChoice } from './kubeconfig-files.ts'

export interface KubeApiServer {
  readonly context: string
  readonly url: string
  /** True if a program supplies the credentials, which may take seconds. */
  readonly loginProgram: boolean
  readonly proxied: boolean
}

/** Returns the API server that the kubeconfig names, or null if it names none. `loadKubeconfig` then says why. */
export const findApiServer = (choice: KubeconfigChoice): KubeApiServer | null => {
  try {
    const { context, server, user, proxy } = loadKubeconfig(choice)
    return { context, url: server, loginProgram: user.exec !== null, proxied: proxy !== null }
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
