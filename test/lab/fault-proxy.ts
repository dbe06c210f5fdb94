// A proxy in front of a real HTTP server. On request it answers with an error, stays silent or cuts the connection,
// like a bad network or a busy server.
import { once } from 'node:events'
import { createServer, type IncomingMessage, request, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'

type ProxyFault =
  | { readonly kind: 'answer'; readonly status: number }
  /** No answer; the connection stays open. */
  | { readonly kind: 'hang' }
  /** The request does not reach the server. */
  | { readonly kind: 'cut' }
  /** The server handles the request, but its answer is lost. */
  | { readonly kind: 'lose-answer' }
  /** The answer stops after this many bytes of its body. With `hangs`, the connection stays open. */
  | { readonly kind: 'cut-answer'; readonly after: number; readonly hangs?: true }

type RequestMatcher = (line: string, headers: IncomingMessage['headers']) => boolean

export interface FaultProxy {
  readonly endpoint: string
  /** All requests so far, for example `PUT /bucket/key?partNumber=1`. */
  readonly seen: readonly string[]
  /** Applies the fault to the next `times` matching requests. */
  break(matches: RequestMatcher, fault: ProxyFault, times?: number): void
  heal(): void
  stop(): Promise<void>
}

interface FaultRule {
  readonly matches: RequestMatcher
  readonly fault: ProxyFault
  left: number
}

const forwardRequest = (
  target: URL,
  incoming: IncomingMessage,
  downstream: ServerResponse,
  fault: ProxyFault | undefined,
): void => {
  const { method, url, headers } = incoming
  // Keep the original Host header: it is part of the signature.
  const options = { host: target.hostname, port: target.port, method, path: url, headers }
  // Each request has its own connection. MinIO closes one after a refused write, and the next request on it would fail
  // although no test has asked for that fault.
  const outgoing = request({ ...options, agent: false }, (response) => {
    if (fault?.kind === 'lose-answer') {
      response.resume().on('end', () => incoming.socket.destroy())
      return
    }
    downstream.writeHead(response.statusCode ?? 502, response.headers)
    let left = fault?.kind === 'cut-answer' ? fault.after : Number.POSITIVE_INFINITY
    response.on('data', (chunk: Buffer) => {
      if (left <= 0) return
      downstream.write(chunk.subarray(0, left))
      left -= chunk.length
      if (left <= 0 && fault?.kind === 'cut-answer' && !fault.hangs) setTimeout(() => incoming.socket.destroy(), 20)
    })
    response.on('end', () => left > 0 && downstream.end())
    response.on('error', () => downstream.destroy())
  })
  outgoing.on('error', () => incoming.socket.destroy())
  incoming.pipe(outgoing)
}

export const startFaultProxy = async (endpoint: string): Promise<FaultProxy> => {
  const target = new URL(endpoint)
  const seen: string[] = []
  let rules: FaultRule[] = []
  const server = createServer((incoming, downstream) => {
    const line = `${incoming.method} ${incoming.url}`
    seen.push(line)
    const rule = rules.find(({ left, matches }) => left > 0 && matches(line, incoming.headers))
    if (rule !== undefined) rule.left -= 1
    const fault = rule?.fault
    if (fault?.kind === 'hang') return void incoming.resume()
    if (fault?.kind === 'cut') return void incoming.socket.destroy()
    if (fault?.kind !== 'answer') return forwardRequest(target, incoming, downstream, fault)
    incoming.resume().on('end', () => {
      downstream.writeHead(fault.status, { 'content-type': 'application/xml' })
      downstream.end(
        incoming.method === 'HEAD'
          ? undefined
          : `<Error><Code>InternalError</Code><Message>We encountered an internal error.</Message></Error>`,
      )
    })
  })
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  return {
    endpoint: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    seen,
    break: (matches, fault, times = Number.POSITIVE_INFINITY) => {
      rules = [...rules, { matches, fault, left: times }]
    },
    heal: () => {
      rules = []
    },
    stop: async () => {
      server.closeAllConnections()
      server.close()
      await once(server, 'close')
    },
  }
}
