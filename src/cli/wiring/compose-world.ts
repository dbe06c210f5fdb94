// Opens one cluster: its platform, Kafka, ZooKeeper, Kafka Connect and the Schema Registry. The result is called a
// `World`.
//
// The platform is what runs the servers: Kubernetes, Docker, hosts with systemd, or local processes. Its code is
// imported only if the cluster uses it.

import { createHash } from 'node:crypto'
import { setMaxListeners } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { openConnect } from '../../adapters/connect/open-connect.ts'
import { openServiceProbe } from '../../adapters/http/client.ts'
import { inferPrincipal } from '../../adapters/kafka/admin/security.ts'
import { createListenerChoice, type ListenerChoice } from '../../adapters/nodes/listeners.ts'
import { openSchemaRegistry } from '../../adapters/schema-registry/open-registry.ts'
import { getLocalActor, readProcessStart } from '../../adapters/system/actor.ts'
import { systemClock } from '../../adapters/system/clock.ts'
import { createFileLock } from '../../adapters/system/file-lock.ts'
import { createFileReader } from '../../adapters/system/file-reader.ts'
import { omitUndefined } from '../../collections.ts'
import { type ClusterSettings, type RestServiceSettings, resolveStateDir } from '../../config/load.ts'
import { viewLatest } from '../../config/renewed-files.ts'
import { isSharedPrincipal } from '../../model/acl-advice.ts'
import { shellQuote } from '../../model/escaping.ts'
import { buildPrintCommand, findLoginOption, formatToolInput } from '../../model/kafka-tools.ts'
import { type ClusterNode, isNodeDown } from '../../model/node.ts'
import { isNodeOfService } from '../../model/pair/pair.ts'
import type { ChosenCluster, World } from '../../operations/world.ts'
import type { PlatformCommands, PlatformReader, PlatformWriter } from '../../ports/platform.ts'
import type { RunLock } from '../../ports/run-store.ts'
import type { ReadPorts } from '../../ports/world.ts'
import { createSurveyTaker, type SurveyTaker } from '../../survey/observe.ts'
import { withWaitForSlowBrokers } from '../../survey/slow-brokers.ts'
import { formatDuration, type Millis, seconds } from '../../units.ts'
import type { Invocation } from '../invocation.ts'
import { printWrapped } from '../output/text.ts'
import { questions } from '../questions.ts'
import { createBootstrapRoute, mayAnyBrokerServe } from './bootstrap-route.ts'
import {
  acceptsLogin,
  createClusterIdCheck,
  type NodeSources,
  resolveClusterAddresses,
  servesMetadata,
  shareNodeLists,
} from './cluster-addresses.ts'
import { createKafkaOpener } from './kafka-opener.ts'
import { locatePlatform } from './location.ts'
import { findLoginName } from './login-name.ts'
import {
  pickBackupReader,
  pickKafkaProbe,
  pickKafkaReader,
  pickKafkaWriter,
  pickPlatformReader,
  pickPlatformWriter,
  pickRegistryReader,
  pickRegistryWriter,
  pickRestoreWriter,
  pickZooKeeperReader,
} from './port-halves.ts'
import { openRequestGate } from './request-gate.ts'
import { loadSavedNodes, openSavedWorkloads } from './saved-nodes.ts'
import { withSighting } from './sightings.ts'
import { BACKUP_TIMEOUT_FACTOR, computeRequestTimeout, getDefaultSurveyTimeout } from './timeouts.ts'

/**
 * Hides stopped MirrorMaker services from the list of nodes. Between a primary and its standby, the mirror in one
 * direction is always stopped on purpose. If it looked like a failed service, kdr would advise a restart, and records
 * would be copied in a circle. kdr checks the running direction by its heartbeats instead.
 */
const withoutStoppedMirrors = (ports: ReadPorts, { mirrors }: Pick<ClusterSettings, 'mirrors'>): ReadPorts => {
  if (mirrors === undefined) return ports
  const isStoppedMirror = (node: ClusterNode) =>
    node.roles.includes('service') && isNodeDown(node) && mirrors.some((name) => isNodeOfService(node.name, name))
  const members: PlatformReader['members'] = async (signal) =>
    (await ports.platform.members(signal)).filter((node) => !isStoppedMirror(node))
  return { ...ports, platform: { ...ports.platform, members } }
}

/** The login file that printed commands name if kdr knows none. The operator then has to write it. */
const DEFAULT_CLIENT_PROPERTIES = 'client.properties'
/** The file that printed commands name in place of one with librdkafka's keys, which Java tools cannot read. */
const JAVA_CLIENT_PROPERTIES = 'java-client.properties'

const findPorts = (text: string): readonly string[] => [...text.matchAll(/:(\d{2,5})\b/g)].map(([, port = '']) => port)

type ClusterLoginSettings = Pick<ClusterSettings, 'tls' | 'sasl' | 'bootstrap' | 'commandConfig' | 'clientInputs'>

/**
 * Adds the login file (client.properties) to the commands of Kafka's own tools that kdr prints. Without it, they hang
 * or are refused on a secured cluster. A command that uses another port than `kafka.bootstrap` stays unchanged, because
 * that listener may need another login.
 */
export const withCommandConfig = (commands: PlatformCommands, settings: ClusterLoginSettings): PlatformCommands => {
  const { tls, sasl, bootstrap, clientInputs, commandConfig: file = DEFAULT_CLIENT_PROPERTIES } = settings
  const commandConfig = clientInputs?.librdkafka === true ? JAVA_CLIENT_PROPERTIES : file
  if (tls === null && sasl === null) return commands
  const bootstrapPorts = new Set(bootstrap.flatMap(findPorts))
  const usesOtherPort = (command: string): boolean =>
    bootstrapPorts.size > 0 && !findPorts(command).some((port) => bootstrapPorts.has(port))
  const hasOwnLogin = (): boolean => commands.hasKafkaLogin?.() === true
  const kafka: PlatformCommands['kafka'] = (tool, args, input, node) => {
    const option = findLoginOption(tool, args)
    const withoutLogin = commands.kafka(tool, args, input, node)
    return usesOtherPort(withoutLogin) || option === null || hasOwnLogin()
      ? withoutLogin
      : commands.kafka(tool, [option, commandConfig, ...args], input, node)
  }
  return { ...commands, kafka, hasKafkaLogin: () => hasOwnLogin() || !usesOtherPort(commands.kafka('kafka-acls', [])) }
}

/** The longest line that a terminal accepts. */
const MAX_COMMAND_CHARS = 4095

/**
 * Moves the input of a printed command, such as a list of partitions, into a file if the command would be too long. The
 * same text always has the same file, so printing a command again creates no new one.
 */
export const withInputFiles = (commands: PlatformCommands, folder: string): PlatformCommands => ({
  ...commands,
  kafka: (tool, args, input, node) => {
    const command = commands.kafka(tool, args, input, node)
    if (input === undefined || command.length <= MAX_COMMAND_CHARS) return command
    const text = formatToolInput(input)
    const file = join(folder, `${tool}-${createHash('sha256').update(text).digest('hex').slice(0, 12)}`)
    try {
      mkdirSync(folder, { recursive: true, mode: 0o700 })
      writeFileSync(file, `${text}\n`, { mode: 0o600 })
    } catch {
      // If the file cannot be written, print the long command. It still works when it is run from a script.
      return command
    }
    return `cat ${shellQuote(file)}${command.slice(buildPrintCommand(input).length)}`
  },
})

/** Opens the cluster's lock: a Lease on Kubernetes, which covers all hosts, or else a lock file on this host. */
const openClusterLock = async (settings: ClusterSettings, env: Invocation['env']): Promise<RunLock> => {
  if (settings.platform.kind !== 'kubernetes') return createFileLock(resolveStateDir(env))
  const { openKubernetesLock } = await import('../../adapters/kubernetes/lease.ts')
  return openKubernetesLock({ ...settings.platform, env }, { ...getLocalActor(), processStartOf: readProcessStart })
}

const openPlatform = async (
  settings: ClusterSettings,
  listeners: ListenerChoice,
  invocation: Invocation,
  { deployment, readSavedWorkloads, requestTimeout }: NodeSources & { readonly requestTimeout: Millis },
): Promise<PlatformReader & PlatformWriter> => {
  const { env, terminal } = invocation
  const { name: cluster, platform, bootstrap } = settings
  if (platform.kind === 'docker') {
    const [{ openDocker }, { openProjectBackups }] = await Promise.all([
      import('../../adapters/docker/open-docker.ts'),
      import('./project-backups.ts'),
    ])
    const readSavedNodes = (signal: AbortSignal) => loadSavedNodes(invocation, platform.project, signal)
    const backups = openProjectBackups(invocation, platform.project, requestTimeout)

    return openDocker({
      ...platform,
      // Printed commands name the context, because the current one may change.
      context: platform.context ?? (await locatePlatform(platform, env))?.context ?? null,
      cluster,
      env,
      deployment,
      bootstrap,
      listeners,
      requestTimeout,
      readSavedNodes,
      backups,
    })
  }
  if (platform.kind === 'kubernetes') {
    const [{ openKubernetes }, { awaitKubeLogin }] = await Promise.all([
      import('../../adapters/kubernetes/open-kubernetes.ts'),
      import('../../adapters/kubernetes/login.ts'),
    ])
    await awaitKubeLogin({ ...platform, env }, { print: (line) => terminal.err(line), questions })
    return openKubernetes({
      ...platform,
      cluster,
      env,
      listeners,
      requestTimeout,
      applications: settings.rebuild?.applications.map(({ name }) => name) ?? [],
      deployment,
      readSavedNodes: readSavedWorkloads,
      connection: { ...settings, onSecrets: terminal.registerSecrets },
    })
  }
  if (platform.kind === 'hosts')
    return (await import('../../adapters/hosts/open-hosts.ts')).openHosts({ ...platform, cluster, listeners })
  if (platform.kind === 'none') return (await import('./no-platform.ts')).openNoPlatform(cluster, bootstrap)
  return (await import('../../adapters/process/open-process.ts')).openProcess(platform.state)
}

/**
 * The time for asking the platform for the nodes' addresses. `most` is the largest share of the survey timeout that
 * this may take, so that a silent platform leaves time for the rest. `usual` is what a healthy platform needs.
 */
const ADDRESS_LOOKUP_TIME = { most: 0.6, usual: seconds(0.5) } as const

/** The longer timeout for that look-up before a recovery, which cannot work without the addresses. */
const SLOW_LOOKUP_TIMEOUT_MS = seconds(30)

/** While no broker answers, kdr asks the platform for new addresses at most this often. */
const NODE_LIST_MAX_AGE_MS = seconds(5)

/** Opens the platform and the lock of a cluster, and builds the views through which kdr reads the platform. */
const openPlatformViews = async (chosen: ChosenCluster, invocation: Invocation, retriesLookup: boolean) => {
  const { env, terminal, options } = invocation
  const deployment = options.deployment?.map((path) => resolve(path)) ?? chosen.settings.rebuild?.deployment ?? []
  const requestTimeout = computeRequestTimeout(chosen.settings.platform.kind, invocation.globals.timeout)
  const listeners = createListenerChoice(chosen.settings)
  const sources = {
    deployment,
    readSavedWorkloads: openSavedWorkloads(invocation, chosen.settings, requestTimeout),
    openLocalRuns: async () =>
      (await import('../../adapters/system/run-store.ts')).createFileRunStore(resolveStateDir(env)),
  }
  const location = await locatePlatform(chosen.settings.platform, env)
  const [platformAdapter, lock] = await Promise.all([
    openPlatform(chosen.settings, listeners, invocation, { ...sources, requestTimeout }),
    openClusterLock(chosen.settings, env),
  ])
  const { settings } = chosen
  const reader = pickPlatformReader(platformAdapter, chosen.name, terminal.redact)
  // These three views of the platform share its list of nodes, which is slow to read. Without `retriesLookup`, that
  // list never counts as too old.
  const nodeLists = shareNodeLists(
    {
      ...reader,
      members: withSighting(reader.members, chosen, location, invocation),
      identity: async (signal) => ({ ...(await reader.identity(signal)), ...omitUndefined({ location }) }),
      commands: withInputFiles(withCommandConfig(reader.commands, settings), join(resolveStateDir(env), 'commands')),
    },
    retriesLookup ? NODE_LIST_MAX_AGE_MS : Number.POSITIVE_INFINITY,
  )
  return { requestTimeout, listeners, sources, location, platformAdapter, lock, reader, nodeLists }
}

/**
 * Opens the world of a cluster: its ports, its surveys and its lock.
 *
 * 1. Open the platform and the lock.
 * 2. Find the addresses, from the configuration or else from the platform's nodes. With `waitsForPlatform`, wait longer
 *    for a slow platform. With `skipsAddresses`, leave out this step and the next.
 * 3. If the brokers have several listeners, try which one accepts kdr's login. Nothing else here connects to Kafka.
 * 4. Open the clients of Kafka, ZooKeeper, Connect and the Schema Registry.
 * 5. Build the ports that read and the surveys, and with `write` access also the ports that write.
 */
export const composeWorld = async (
  chosen: ChosenCluster,
  access: 'read' | 'write',
  invocation: Invocation,
  {
    getSurveyTimeout = (usual: Millis) => usual,
    waitsForPlatform = false,
    retriesLookup = true,
    skipsAddresses = false,
  } = {},
): Promise<World> => {
  if (invocation.composeWorld !== undefined) return invocation.composeWorld(chosen, access)
  const { interruption, terminal } = invocation
  const { settings } = chosen
  const timeoutFlag = invocation.globals.timeout
  const { requestTimeout, listeners, sources, location, platformAdapter, lock, reader, nodeLists } =
    await openPlatformViews(chosen, invocation, retriesLookup)
  const { first: firstListing, platform, recent: recentListing } = nodeLists

  const clock = systemClock
  const [openedAt, surveyTimeout] = [
    clock.monotonic(),
    timeoutFlag ?? getSurveyTimeout(getDefaultSurveyTimeout(settings.platform.kind)),
  ]
  const lookupTime = surveyTimeout * ADDRESS_LOOKUP_TIME.most
  const isSlowLookup = waitsForPlatform && settings.bootstrap.length === 0
  const lookupTimeout = Math.max(lookupTime, isSlowLookup ? SLOW_LOOKUP_TIMEOUT_MS : 0)
  const lookUpAddresses = async (): ReturnType<typeof resolveClusterAddresses> =>
    skipsAddresses
      ? { endpoints: [], zookeeper: [] }
      : resolveClusterAddresses({ ...chosen, ...sources }, firstListing, lookupTimeout, interruption.signal)

  const noteWait = () => {
    if (isSlowLookup && lookupTimeout > lookupTime && !terminal.quiet)
      printWrapped(
        terminal,
        `The platform is slow to list the nodes; kdr waits up to ${formatDuration(lookupTimeout)}.`,
      )
  }

  const noteTimer = setTimeout(noteWait, lookupTime)
  const firstGuess = await lookUpAddresses().finally(() => clearTimeout(noteTimer))
  // The look-up normally counts against the first survey's time. A slow one before a recovery does not.
  const surveyBeganAt = isSlowLookup ? clock.monotonic() : openedAt
  const { dial, listener } = platform
  // `dial` connects through the platform. `dialAdvertised` is for addresses that a server has advertised: it refuses a
  // port of this machine that may belong to another program.
  const { dialAdvertised = dial } = platformAdapter
  const checkClusterId = createClusterIdCheck(reader, firstGuess.nodes ?? [])
  const note = listener?.current()?.note
  if (note !== undefined && !terminal.quiet) printWrapped(terminal, `note: ${note}`)

  const closed = new AbortController()
  // Many requests listen to this signal at once. Lift the limit, or Node would warn of a leak.
  setMaxListeners(0, closed.signal)

  const gate = openRequestGate(invocation, {
    // The client of ZooKeeper is opened below, before any request needs the gate.
    getEnsemble: () => coordination && { reader: coordination, configured: zookeeper },
    platform,
    dial: dialAdvertised,
    requestTimeout,
    closed: closed.signal,
  })
  const { openWithTimeout, getTls, getSasl, getLoginFailure } = createKafkaOpener(chosen, invocation, {
    endpoints: firstGuess.endpoints,
    listener,
    dial: dialAdvertised,
    checkClusterId,
    closed: closed.signal,
    gate,
  })

  const probeDeadline = clock.deadline(Math.max(0, surveyBeganAt + lookupTime - clock.monotonic()), interruption.signal)
  const hasOtherListener =
    !skipsAddresses &&
    settings.bootstrap.length === 0 &&
    mayAnyBrokerServe(firstGuess.nodes) &&
    (await listeners.probe((addresses) =>
      acceptsLogin(openWithTimeout(addresses, requestTimeout), addresses, probeDeadline),
    ))
  const { endpoints, zookeeper } = hasOtherListener ? await lookUpAddresses() : firstGuess
  // A route chooses new addresses whenever the current ones stop answering. Configured addresses never change.
  const route =
    settings.bootstrap.length > 0
      ? undefined
      : createBootstrapRoute(endpoints, {
          clock,
          listeners,
          lookUp: () => resolveClusterAddresses({ ...chosen, ...sources }, recentListing, lookupTimeout, closed.signal),
          serves: (addresses, nodes) =>
            servesMetadata(
              openWithTimeout(addresses, requestTimeout, {
                checkClusterId: createClusterIdCheck(recentListing, nodes),
              }),
              closed.signal,
            ),
        })

  const kafka = openWithTimeout(endpoints, requestTimeout, { route })
  const backupKafka = openWithTimeout(endpoints, BACKUP_TIMEOUT_FACTOR * requestTimeout, { route })
  const coordination =
    zookeeper.length === 0
      ? null
      : (await import('../../adapters/zookeeper/open-zookeeper.ts')).openZooKeeper({
          servers: zookeeper,
          dial: settings.zookeeper.length > 0 ? dial : dialAdvertised,
          timeout: requestTimeout,
          ...settings.zookeeperAccess,
        })

  // `viewLatest` reads the values at each use, so that a renewed certificate or password file takes effect.
  const connectToService = (service: RestServiceSettings | null) =>
    viewLatest(() => ({ dial, ca: service?.ca ?? null, auth: service?.auth ?? null, timeout: requestTimeout }))
  const connect = openConnect(connectToService(settings.connect))
  const registry = openSchemaRegistry(connectToService(settings.schemaRegistry))
  const ports: ReadPorts = {
    clock,
    platform:
      settings.platform.kind === 'none'
        ? (await import('./no-platform.ts')).withKafkaNodeList(platform, kafka)
        : platform,
    kafka: pickKafkaReader(kafka),
    backup: pickBackupReader(backupKafka),
    coordination: coordination && pickZooKeeperReader(coordination),
    connect: settings.connect?.urls.length === 0 ? null : connect,
    registry: pickRegistryReader(registry),
    files: createFileReader(),
    findLoginFailure: () => getLoginFailure() ?? listener?.current()?.problem ?? null,
  }

  const close = async (): Promise<void> => {
    // The clients of Kafka still need the platform's tunnels, to record the answers that a broker owes.
    await Promise.allSettled([kafka.close(), backupKafka.close()])
    closed.abort()
    await Promise.allSettled([gate.close(), coordination?.close(), platform.close()])
  }

  const surveySettings = {
    zookeeper,
    ...(settings.connect === null ? {} : { connect: settings.connect.urls }),
    registry: settings.schemaRegistry,
    stability: settings.stabilityInterval,
    fixed: timeoutFlag !== undefined,
    isAnonymous: () => isSharedPrincipal(inferPrincipal({ tls: getTls(), sasl: getSasl() })),
    getLoginName: () => findLoginName({ tls: getTls(), sasl: getSasl() }),
    kafkaOnly: settings.platform.kind === 'none',
  }

  // Shorten the first survey by the extra time that finding the addresses took, so that the total wait stays the same.
  const firstDeadline = surveyTimeout - Math.max(0, clock.monotonic() - surveyBeganAt - ADDRESS_LOOKUP_TIME.usual)
  const observeWith = (reader: ReadPorts['kafka'], more = {}): SurveyTaker =>
    createSurveyTaker(withoutStoppedMirrors({ ...ports, kafka: reader }, settings), {
      ...surveySettings,
      get endpoints() {
        return route?.listAddresses() ?? endpoints
      },
      deadline: surveyTimeout,
      ...more,
    })

  // The client for backups has longer timeouts, so it also serves to wait for a slow broker.
  const slowReader = pickKafkaReader(backupKafka)
  const slowAccess = { clock, kafka: slowReader, observe: observeWith(slowReader) }
  const observe = withWaitForSlowBrokers(
    observeWith(ports.kafka, { firstDeadline }),
    slowAccess,
    surveyTimeout,
    firstDeadline,
  )

  const write =
    access === 'read'
      ? null
      : {
          platform: pickPlatformWriter(platformAdapter),
          kafka: pickKafkaWriter(kafka),
          probe: pickKafkaProbe(kafka),
          restore: pickRestoreWriter(backupKafka),
          registry: pickRegistryWriter(registry),
          services: openServiceProbe({ dial, ca: null, auth: null, timeout: requestTimeout }),
          ...(coordination && { coordination: { deleteController: coordination.deleteController } }),
        }

  return {
    ...chosen,
    ports,
    observe,
    write,
    plannedNodes: firstGuess.planned ?? [],
    endpoints,
    surveyTimeout,
    ...omitUndefined({ timeout: timeoutFlag, location }),
    lock,
    close,
  }
}
