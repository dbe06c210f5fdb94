// What kdr discovers on a machine without a configuration: an API server with a kubeconfig, and a Docker engine behind
// a socket. The test runs both servers, and the environment names nothing else.
import { writeFileSync } from 'node:fs'
import { createServer, type Server } from 'node:http'
import path from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { listenOnLoopback } from './local-server.ts'
import { createTempFolder, removeFolder } from './temp-folder.ts'

interface RecordedRequest {
  readonly path: string
  readonly selector: string | null
}

export interface FakeMachine {
  readonly home: string
  /** The whole environment for kdr. */
  readonly env: Readonly<Record<string, string>>
  /** The requests to the API server. */
  readonly requests: RecordedRequest[]
  /** Adds an API server. `pods`: namespaces with the labels of one pod each. */
  kubernetes(
    pods: readonly (readonly [namespace: string, labels: Readonly<Record<string, string>>])[],
    options?: FakeApiOptions,
  ): Promise<void>
  /** Adds an engine. `containers`: compose projects with the environment of one container each. */
  docker(
    containers: readonly (readonly [project: string, env: readonly string[]])[],
    options?: Pick<FakeApiOptions, 'delay'>,
  ): Promise<void>
  close(): Promise<void>
}

interface FakeApiOptions {
  /** The only namespace that kdr may read; the kubeconfig names it. */
  readonly only?: string
  readonly context?: string
  readonly user?: object
  /** The labels of each namespace. */
  readonly labels?: Readonly<Record<string, Readonly<Record<string, string>>>>
  /** It accepts connections and never answers. */
  readonly silent?: true
  /** The milliseconds that it needs for a list. */
  readonly delay?: number
}

export const renderKubeconfig = (
  context: string,
  server: string,
  { only, user = { token: 't' } }: FakeApiOptions = {},
): string =>
  JSON.stringify({
    apiVersion: 'v1',
    kind: 'Config',
    'current-context': context,
    clusters: [{ name: 'c', cluster: { server, 'insecure-skip-tls-verify': true } }],
    users: [{ name: 'u', user }],
    contexts: [
      { name: context, context: { cluster: 'c', user: 'u', ...(only === undefined ? {} : { namespace: only }) } },
    ],
  })

const matchesSelector = (labels: Readonly<Record<string, string>>, selector: string): boolean => {
  const [, key = '', values] = /^([^ =]+)(?:=| in \()?([^)]*)\)?$/.exec(selector) ?? []
  return labels[key] !== undefined && (values === '' || (values ?? '').split(',').includes(labels[key]))
}

export const createFakeMachine = (): FakeMachine => {
  const home = createTempFolder('around')
  const servers: Server[] = []
  const requests: RecordedRequest[] = []
  const env: Record<string, string> = {
    HOME: home,
    XDG_CONFIG_HOME: home,
    XDG_STATE_HOME: home,
    KUBECONFIG: path.join(home, 'kubeconfig'),
    DOCKER_HOST: `unix://${path.join(home, 'docker.sock')}`,
  }
  return {
    home,
    env,
    requests,
    kubernetes: async (pods, options = {}) => {
      const server = createServer(async (request, response) => {
        const url = new URL(request.url ?? '/', 'http://api')
        const selector = url.searchParams.get('labelSelector')
        requests.push({ path: url.pathname, selector })
        if (options.silent) return
        if (options.delay) await setTimeout(options.delay)
        const [, namespace] = /namespaces\/([^/]+)/.exec(url.pathname) ?? []
        const forbidden = options.only !== undefined && namespace !== options.only
        const items = pods
          .filter(
            ([at, labels]) =>
              url.pathname.endsWith('/pods') &&
              (namespace ?? at) === at &&
              (selector === null || matchesSelector(labels, selector)),
          )
          .map(([at, labels], index) => ({
            metadata: { name: `pod-${index}`, uid: `u${index}`, namespace: at, labels },
            spec: { containers: [] },
          }))
        response.writeHead(forbidden ? 403 : 200, { 'content-type': 'application/json' })
        response.end(
          JSON.stringify(
            forbidden
              ? { kind: 'Status', code: 403, message: 'forbidden' }
              : { kind: 'List', metadata: { labels: options.labels?.[namespace ?? ''] }, items },
          ),
        )
      })
      servers.push(server)
      const port = await listenOnLoopback(server)
      writeFileSync(
        path.join(home, 'kubeconfig'),
        renderKubeconfig(options.context ?? 'production', `http://127.0.0.1:${port}`, options),
      )
    },
    docker: async (containers, { delay } = {}) => {
      const makeLabels = (project: string) => ({
        'com.docker.compose.project': project,
        'com.docker.compose.service': 'kafka',
      })
      const server = createServer(async (request, response) => {
        const [, id] = /\/containers\/(\d+)\/json/.exec(request.url ?? '') ?? []
        if (delay && id === undefined) await setTimeout(delay)
        const [project = '', variables] = containers[Number(id ?? 0)] ?? []
        const state = { Status: 'running', StartedAt: '2026-01-01T00:00:00Z', FinishedAt: '0001-01-01T00:00:00Z' }
        const one = {
          Id: id,
          Name: '/kafka',
          Config: { Labels: makeLabels(project), Env: variables },
          State: state,
          Path: 'kafka',
          Args: [],
          Mounts: [],
          HostConfig: {},
          NetworkSettings: { Networks: {}, Ports: {} },
        }
        const all = containers.map(([name], index) => ({ Id: String(index), Labels: makeLabels(name) }))
        response.writeHead(200, { 'content-type': 'application/json' })
        response.end(JSON.stringify(id === undefined ? all : one))
      })
      servers.push(server)
      await new Promise<void>((resolve) => server.listen(path.join(home, 'docker.sock'), resolve))
    },
    close: async () => {
      for (const server of servers) {
        server.closeAllConnections()
        await new Promise((resolve) => server.close(resolve))
      }
      removeFolder(home)
    },
  }
}
