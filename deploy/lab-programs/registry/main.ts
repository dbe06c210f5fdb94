// The lab's Schema Registry, as a process of its own: `node main.js -Dkdr.lab=ID schema-registry FILE`.
// It replaces Confluent's in disposable clusters. Its topic, its group and its API are real, but it
// validates only Avro. Do not keep schemas in it that you need.
import { readFileSync } from 'node:fs'
import type { Server } from 'node:http'
import { connect } from 'node:net'
import { ClusterClient } from '../../../src/adapters/kafka/connection/cluster.ts'
import type { LinkSettings } from '../../../src/adapters/kafka/connection/link.ts'
import { errorMessage } from '../../../src/errors.ts'
import { type ApiRoute, buildApiRoutes } from './api.ts'
import { RegistryElection } from './election.ts'
import { LabRegistry, RestError } from './registry.ts'
import { createRegistryServer, type RegistryLeadership } from './server.ts'
import { type LabRegistrySettings, parseLabRegistrySettings, type RegistryIdentity } from './settings.ts'
import { SchemaStore } from './store.ts'
import { SchemasTopicClient } from './topic.ts'

/** Java's exit code after SIGTERM. */
const SIGTERM_EXIT_CODE = 143
const SHUTDOWN_TIMEOUT_MS = 3000
const LINK_SETTINGS: LinkSettings = {
  clientId: 'sr-1',
  tls: null,
  sasl: null,
  dial: (host, port) => connect({ host, port }).setNoDelay(true),
  requestTimeout: 5000,
}

const log = (line: string): void => {
  process.stderr.write(`[${new Date().toISOString().replace('T', ' ').replace('Z', '').replace('.', ',')}] ${line}\n`)
}

/** Throws when the registry cannot join the group in time. */
const waitForFirstAssignment = (election: RegistryElection, timeout: number, signal: AbortSignal): Promise<void> =>
  new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(new Error('Timed out waiting for join group to complete')), timeout)
    const joined = () => {
      clearTimeout(timer)
      resolve()
    }
    // A registry that is excluded for good still answers reads. At the start, the timeout ends it, like Confluent's
    // registry.
    election
      .run(joined, signal)
      .catch((error) => log(`ERROR Unexpected exception in schema registry group processing: ${errorMessage(error)}`))
  })

const listen = (server: Server, { host, port }: LabRegistrySettings['listen']): Promise<void> =>
  new Promise((resolve, reject) => {
    server.once('error', reject)
    server.listen({ host, port }, resolve)
  })

/** Runs writes one after the other. Before a new leader's first write, it reads all earlier ones. */
const createLeadership = (
  settings: LabRegistrySettings,
  topic: SchemasTopicClient,
  leader: () => RegistryIdentity | null,
  electedAt: () => number,
  signal: AbortSignal,
): RegistryLeadership => {
  let last: Promise<unknown> = Promise.resolve()
  const isMe = ({ host, port }: RegistryIdentity) => host === settings.identity.host && port === settings.identity.port
  return {
    flavour: settings.flavour,
    leader,
    isMe,
    serializeWrite: (work) => {
      if (performance.now() - electedAt() < settings.leaderDelay) throw new RestError(50003, 'No master yet.')
      const result = last.then(async () => {
        await topic.sync(settings.timeout, signal)
        return work()
      })
      last = result.catch(() => {})
      return result
    },
  }
}

const startRegistry = async (settings: LabRegistrySettings, stop: AbortController): Promise<void> => {
  const { signal } = stop
  const cluster = new ClusterClient(settings.bootstrap, LINK_SETTINGS)
  const store = new SchemaStore(settings.flavour)
  let leader: RegistryIdentity | null = null
  let electedAt = 0
  const topic = new SchemasTopicClient({ cluster, settings, log, apply: (entry) => store.apply(entry) })
  const onLeader = (next: RegistryIdentity | null) => {
    if (next?.host !== leader?.host || next?.port !== leader?.port)
      log(`INFO Leader is ${next === null ? 'unknown' : `${next.host}:${next.port}`}`)
    leader = next
    electedAt = performance.now()
    topic.markStale()
  }
  const election = new RegistryElection({ cluster, link: LINK_SETTINGS, settings, onLeader, log })
  const registry = new LabRegistry(store, (entry) => topic.put(entry, settings.timeout, signal))
  const describeScope = async () => {
    const { clusterId } = (await cluster.metadata([], signal)).answer
    return { scope: { path: [], clusters: { 'kafka-cluster': clusterId, 'schema-registry-cluster': settings.group } } }
  }
  // The faults of drills. Each lasts until the process ends.
  const faults = {
    hang: () => void server.removeAllListeners('request'),
    'kill-reader': () => topic.killReader('a drill has asked for it'),
  }
  const faultRoutes = Object.entries(faults).map(
    ([name, play]): ApiRoute => ({
      method: 'POST',
      path: `/lab/${name}`,
      handle: () => {
        play()
        return {}
      },
    }),
  )
  const server: Server = createRegistryServer(
    [
      ...buildApiRoutes(store, registry),
      ...faultRoutes,
      { method: 'GET', path: '/v1/metadata/id', handle: describeScope },
    ],
    createLeadership(
      settings,
      topic,
      () => leader,
      () => electedAt,
      signal,
    ),
    log,
  )
  process.once('SIGTERM', () => {
    log('INFO Shutting down')
    server.close()
    stop.abort()
    election
      .leave(AbortSignal.timeout(SHUTDOWN_TIMEOUT_MS))
      .catch((error) => log(`WARN Leaving the group: ${errorMessage(error)}`))
      .finally(() => process.exit(SIGTERM_EXIT_CODE))
  })
  await topic.ready(signal)
  topic.follow(signal)
  await topic.sync(settings.initTimeout, signal)
  await waitForFirstAssignment(election, settings.initTimeout, signal)
  await listen(server, settings.listen)
  log(`INFO Server started, listening for requests on http://${settings.listen.host}:${settings.listen.port}`)
}

try {
  log("INFO kdr's lab Schema Registry: it replaces Confluent's, in disposable clusters only")
  await startRegistry(parseLabRegistrySettings(readFileSync(process.argv.at(-1) ?? '', 'utf8')), new AbortController())
} catch (error) {
  log(`FATAL Server died unexpectedly: ${errorMessage(error)}`)
  process.exit(1)
}
