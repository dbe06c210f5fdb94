// Opens the connections to the API server with the trust, the proxy and the impersonation of a kubeconfig. API requests
// and websockets both use them.
import { type ClientRequest, type ClientRequestArgs, Agent as HttpAgent } from 'node:http'
import { Agent as HttpsAgent } from 'node:https'
import { isIP } from 'node:net'
import type { Duplex } from 'node:stream'
import { checkServerIdentity, type PeerCertificate } from 'node:tls'
import { SocksClient } from 'socks'
import { compact } from '../../../collections.ts'
import { errorMessage, usageError } from '../../../errors.ts'
import { seconds } from '../../../units.ts'
import { openHttpTunnel, routeThroughProxy } from '../../http/proxy.ts'
import { getSecureContext, listSystemAuthorities, type TlsSettings } from '../../system/tls.ts'
import { type LoadedKubeconfig, readPemField } from '../kubeconfig.ts'
import type { KubeUser } from '../kubeconfig-schema.ts'
import type { KubeLogin } from '../login.ts'

export interface KubeTransport {
  /** Logs in if necessary, and returns the agent and the headers for one request. */
  prepare(
    use: 'request' | 'websocket',
  ): Promise<{ readonly agent: HttpAgent; readonly headers: Readonly<Record<string, string>> }>
  close(): void
}

const IDLE_SOCKET_TIMEOUT_MS = seconds(30)
const TUNNEL_TIMEOUT_MS = seconds(30)
const SOCKS_PORT = 1080

const getHost = ({ hostname }: URL): string => hostname.replace(/^\[|\]$/g, '')

/** Connects through a proxy. The proxy resolves the server's name, which may exist only behind it. */
const openProxyTunnel = async (proxy: URL, target: ClientRequestArgs, { ca }: TlsSettings): Promise<Duplex> => {
  const [host, port, timeout] = [target.host ?? '', Number(target.port), TUNNEL_TIMEOUT_MS]
  if (proxy.protocol.startsWith('socks')) {
    const login = { userId: decodeURIComponent(proxy.username), password: decodeURIComponent(proxy.password) }
    const type = proxy.protocol.startsWith('socks4') ? 4 : 5
    const address = { host: getHost(proxy), port: Number(proxy.port || SOCKS_PORT), type, ...login } as const
    return (
      await SocksClient.createConnection({ proxy: address, command: 'connect', destination: { host, port }, timeout })
    ).socket
  }

  // kubectl checks the certificate of an HTTPS proxy against the authority of the cluster.
  const trust =
    proxy.protocol === 'https:' ? { ca: compact([ca, ...listSystemAuthorities()]), allowPartialTrustChain: true } : {}
  return openHttpTunnel(proxy, target, { ...trust, timeout })
}

const buildTlsOptions = ({ server, cluster }: LoadedKubeconfig, tls: TlsSettings) => {
  const name = cluster['tls-server-name'] || getHost(new URL(server))
  try {
    return {
      secureContext: getSecureContext(tls),
      rejectUnauthorized: !cluster['insecure-skip-tls-verify'],
      servername: isIP(name) === 0 ? name : '',
      // kubectl accepts only the alternative names of a certificate, and not its common name.
      checkServerIdentity: (_: string, cert: PeerCertificate) =>
        checkServerIdentity(name, { ...cert, subject: { ...cert.subject, CN: '' } }),
    }
  } catch (error) {
    const why = `cannot use client-certificate and client-key of the kubeconfig: ${errorMessage(error)}`
    throw usageError(why, 'log in again, or check that the key belongs to the certificate', 'login-failed')
  }
}

/** Percent-encodes the characters that the name of a header cannot have. */
const escapeHeaderName = (name: string): string =>
  encodeURIComponent(name).replaceAll('(', '%28').replaceAll(')', '%29')

const listImpersonationHeaders = (user: KubeUser): readonly (readonly [string, readonly string[]])[] => [
  ['Impersonate-User', user.as ? [user.as] : []],
  ['Impersonate-Uid', user['as-uid'] ? [user['as-uid']] : []],
  ['Impersonate-Group', user['as-groups']],
  ...Object.entries(user['as-user-extra']).map(
    ([key, values]) => [`Impersonate-Extra-${escapeHeaderName(key)}`, values] as const,
  ),
]

/**
 * Makes the agent add the headers for impersonation, with a line for each value. The client library would join two
 * groups with a comma, and the API server would read that as the name of one group.
 */
const addImpersonation = (agent: HttpAgent, user: KubeUser): void => {
  const hooks = agent as HttpAgent & { addRequest(request: ClientRequest, options: object): void }
  const addRequest = hooks.addRequest.bind(agent)
  hooks.addRequest = (request, options) => {
    // Node sends headers as Latin-1, and the API server reads UTF-8.
    for (const [name, values] of listImpersonationHeaders(user))
      for (const value of values) request.appendHeader(name, Buffer.from(value).toString('latin1'))
    addRequest(request, options)
  }
}

const createAgent = (kubeconfig: LoadedKubeconfig, tls: TlsSettings, keepAlive: boolean): HttpAgent => {
  const { server, proxy, user } = kubeconfig
  const options = keepAlive ? { keepAlive, timeout: IDLE_SOCKET_TIMEOUT_MS } : {}
  const agent = /^https:/i.test(server)
    ? new HttpsAgent({ ...options, ...buildTlsOptions(kubeconfig, tls) })
    : new HttpAgent()
  if (proxy !== null)
    routeThroughProxy(
      agent,
      () => proxy,
      (...tunnel) => openProxyTunnel(...tunnel, tls),
    )
  if (user.as) addImpersonation(agent, user)
  return agent
}

export const openKubeTransport = (kubeconfig: LoadedKubeconfig, login: KubeLogin): KubeTransport => {
  const { cluster } = kubeconfig
  // Requests reuse their TLS connections until a certificate is renewed. The old ones then close when they are idle.
  let shared: { readonly id: string; readonly agent: HttpAgent } | null = null

  return {
    prepare: async (use) => {
      const { authorization, cert, key } = await login.getCredentials()
      const tls = { ca: readPemField(cluster, 'certificate-authority'), cert, key }
      const headers = {
        ...(authorization !== null && { Authorization: authorization }),
        ...(cluster['disable-compression'] && { 'Accept-Encoding': 'identity' }),
      }
      if (use === 'websocket') return { agent: createAgent(kubeconfig, tls, false), headers }

      const id = Object.values(tls).join()
      if (shared?.id !== id) shared = { id, agent: createAgent(kubeconfig, tls, true) }
      return { agent: shared.agent, headers }
    },
    close: () => shared?.agent.destroy(),
  }
}
