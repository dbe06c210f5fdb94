// Simulates what the recovery from a complete loss needs of a platform: client applications that kdr can stop and
// start, and a new deployment of the cluster on empty disks.
import { createHash } from 'node:crypto'
import { compact } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { known } from '../../model/known.ts'
import type { DeploymentChange, DeploymentPlan, KafkaApplication, UnusedVolume } from '../../model/rebuild.ts'
import type { OtherApplicationAccess, RebuildReader, RebuildWriter } from '../../ports/platform.ts'
import type { ServiceProbe } from '../../ports/services.ts'
import type { SimCluster } from './cluster.ts'
import { appendToLeader, autoCreateTopic } from './controller.ts'
import { killSimNode, startSimNode, updateStatefulSet } from './lifecycle.ts'
import type { SimPortContext } from './port-calls.ts'
import { listSimRegistries } from './registry.ts'
import { isInOrdinalRange, isNodeUp, type SimApplication, type SimApplicationOptions, type SimNode } from './state.ts'

const PLATFORM_SOURCE = 'simulated platform'
const APP_STARTUP_MS = 1500
/** How long a client needs to find its brokers again. */
const RECONNECT_DELAY_MS = 400

/**
 * Creates the programs that use the simulated cluster. These are the Schema Registries, and applications that write a
 * record once they reach the cluster.
 */
export const createSimApplications = (
  options: readonly SimApplicationOptions[],
  registries: number,
): readonly SimApplication[] => {
  const defaults = { savedReplicas: null, version: 1, ready: true, wrote: true, neverReady: false, replicas: 1 }
  return compact<SimApplication>([
    registries !== 0 && {
      ...defaults,
      name: 'schema-registry',
      role: 'schema-registry',
      topic: null,
      replicas: registries,
    },
    ...options.map((option) => ({ ...defaults, ...option, role: 'application' as const })),
  ])
}

/** Writes a record to an application's topic. A missing topic is created, as with auto.create.topics.enable. */
const writeApplicationRecord = (cluster: SimCluster, app: SimApplication, value: Buffer): void => {
  const { topic } = app
  if (topic === null) return
  if (!cluster.topics.has(topic))
    autoCreateTopic(cluster, { name: topic, assignments: [cluster.registeredIds.slice(0, 1)], configs: {} })
  const partition = cluster.partition(topic, 0)
  if (partition !== undefined && partition.leader >= 0) appendToLeader(cluster, partition, [{ key: null, value }])
}

const isClusterReachable = (cluster: SimCluster): boolean =>
  cluster.hasActiveController && cluster.brokers.some((broker) => isNodeUp(broker) && cluster.isLive(broker.id))

/** Makes each application write one record as soon as it reaches the cluster. */
export const watchSimApplications = (cluster: SimCluster): void => {
  const pending = new Set<SimApplication>()
  const wantsToWrite = (app: SimApplication): boolean => !app.wrote && app.ready && isClusterReachable(cluster)
  cluster.watch(() => {
    for (const app of cluster.applications) {
      if (pending.has(app) || !wantsToWrite(app)) continue
      pending.add(app)
      cluster.time.after(RECONNECT_DELAY_MS, () => {
        pending.delete(app)
        if (!wantsToWrite(app)) return
        app.wrote = true
        writeApplicationRecord(cluster, app, Buffer.from(`first of ${app.name}`))
      })
    }
  })
}

/** Lists the simulated processes of an application. Only the Schema Registry has any. */
const listApplicationNodes = (cluster: SimCluster, { role }: SimApplication) =>
  role === 'schema-registry' ? listSimRegistries(cluster) : []

/** Scales an application to 0, and saves its number of instances. A second stop keeps the number of the first. */
const stopApplication = (cluster: SimCluster, app: SimApplication): void => {
  app.savedReplicas = app.savedReplicas ?? app.replicas
  if (app.isElsewhere) app.isFollowed = true
  app.replicas = 0
  app.version += 1
  app.ready = false
  for (const node of listApplicationNodes(cluster, app)) killSimNode(cluster, node)
}

const startSimApplication = (cluster: SimCluster, app: SimApplication, replicas: number): void => {
  app.savedReplicas = null
  app.replicas = replicas
  app.version += 1
  app.wrote = false
  for (const node of listApplicationNodes(cluster, app)) if (node.state === 'stopped') startSimNode(cluster, node)
  const { version } = app
  cluster.time.after(APP_STARTUP_MS, () => {
    // The version has changed if the application was stopped or started again during the wait.
    if (app.version !== version || app.neverReady) return
    app.ready = true
    cluster.notifyWatchers()
  })
}

const countReadyReplicas = (cluster: SimCluster, app: SimApplication): number => {
  const nodes = listApplicationNodes(cluster, app)
  if (nodes.length > 0) return nodes.filter(isNodeUp).length
  return app.ready ? app.replicas : 0
}

const toSimApplication = (cluster: SimCluster, app: SimApplication): KafkaApplication => {
  const ready = countReadyReplicas(cluster, app)
  return {
    name: app.name,
    role: app.role,
    version: String(app.version),
    replicas: app.replicas,
    ready: known(ready, PLATFORM_SOURCE),
    savedReplicas: app.savedReplicas,
    // This tells the operator why kdr takes the program for a client of this cluster.
    because:
      app.role === 'application' ? `its settings name ${cluster.brokers[0]?.address}` : 'it keeps its data in Kafka',
    owner: known(null, PLATFORM_SOURCE),
  }
}

/** Finds the application whose name is the URL's host, as in `http://billing/health`. Throws if it does not run. */
const findApplicationByUrl = (cluster: SimCluster, url: string): SimApplication => {
  const { hostname } = new URL(url)
  const app = cluster.applications.find(({ name }) => name === hostname)
  if (app === undefined || app.replicas === 0)
    throw new KdrError(`${url} cannot be reached: connect ECONNREFUSED`, { code: 'service-unreachable' })
  return app
}

/** Returns the probe that asks a simulated application for its health, or sends it a test event. */
export const createSimServiceProbe = ({ cluster, call }: SimPortContext): ServiceProbe => ({
  health: (url, signal) =>
    call('services.health', signal, () => (findApplicationByUrl(cluster, url).ready ? 200 : 503)),
  send: (url, event, signal) =>
    call('services.send', signal, () => {
      const app = findApplicationByUrl(cluster, url)
      if (!app.ready || !isClusterReachable(cluster)) return 503
      writeApplicationRecord(cluster, app, Buffer.from(JSON.stringify(event)))
      return 202
    }),
})

/** The nodes of the cluster itself, without applications. */
export const listSimKafkaNodes = (cluster: SimCluster): readonly SimNode[] =>
  cluster.nodes.filter(({ role }) => role !== 'schema-registry')

/** Returns whether a deployment would have to start this node: it is stopped, or its StatefulSet is scaled down. */
const isMissing = (cluster: SimCluster, node: SimNode): boolean => {
  const set = cluster.findStatefulSet(node)
  return set === null ? node.state === 'stopped' : !isInOrdinalRange(set, node)
}

/** Lists what a deployment would change. The `digest` lets `deploy` check that this plan is still current. */
const planDeployment = (cluster: SimCluster): DeploymentPlan => {
  const changes = listSimKafkaNodes(cluster)
    .filter((node) => isMissing(cluster, node))
    .map(
      ({ name, disk }): DeploymentChange => ({
        what: `node ${name}`,
        change: disk === 'blank' ? 'create' : 'change',
        diff: [],
      }),
    )
  return {
    source: `the start scripts of ${cluster.name}`,
    digest: createHash('sha256').update(JSON.stringify(changes)).digest('hex'),
    changes,
  }
}

/** Lists the volumes that no claim uses, but that still have a node's data. Kubernetes calls them Released. */
const listUnusedVolumes = (cluster: SimCluster): readonly UnusedVolume[] =>
  cluster.nodes
    .filter(({ released }) => released)
    .map(({ name }) => ({
      name: `pv-${name}`,
      what: `Released, formerly of volume claim data-${name}`,
      state: known('intact', 'simulated volumes'),
      giveBack: `(simulated) give pv-${name} back to data-${name}`,
    }))

/** Returns the search for applications in other namespaces. Only a cluster that has one offers it. */
const createSimSearch = ({ cluster, call }: Pick<SimPortContext, 'cluster' | 'call'>): OtherApplicationAccess => ({
  search: (knownNames, signal) =>
    call('rebuild.search', signal, () => {
      const others = cluster.applications.filter(({ name }) => !knownNames.includes(name))
      const running = others.filter(({ replicas }) => replicas > 0)
      return {
        applications: running.map(({ name, replicas }) => ({
          name,
          address: cluster.brokers[0]?.address ?? '',
          isScalable: true,
          stop: `(simulated) scale ${name} to 0`,
          start: `(simulated) scale ${name} to ${replicas}`,
          cautions: [],
        })),
        stopped: others.filter(({ savedReplicas }) => savedReplicas !== null).map(({ name }) => name),
        unsearched: [],
      }
    }),
  read: (name, signal) =>
    call('rebuild.application', signal, () => {
      const app = cluster.applications.find((each) => each.name === name)
      return app === undefined ? 'missing' : toSimApplication(cluster, app)
    }),
  findByAddress: async () => new Map(),
})

/**
 * Returns the functions that list applications and unused volumes, and plan a new deployment. The first argument of
 * `call` is only a label, by which a test can make that call hang.
 */
export const createSimRebuildReader = ({ cluster, call }: SimPortContext): RebuildReader => ({
  applications: (requestedNames, signal) =>
    call('rebuild.applications', signal, () =>
      cluster.applications
        .filter(
          ({ name, role, isElsewhere, isFollowed }) =>
            role !== 'application' ||
            requestedNames.includes(name) ||
            (isElsewhere ? isFollowed : requestedNames.length === 0),
        )
        .map((app) => toSimApplication(cluster, app)),
    ),
  ...(cluster.applications.some(({ isElsewhere }) => isElsewhere) && { others: createSimSearch({ cluster, call }) }),
  unusedVolumes: (signal) => call('rebuild.looseVolumes', signal, () => listUnusedVolumes(cluster)),
  plan: (_files, signal) => call('rebuild.plan', signal, () => planDeployment(cluster)),
})

/** Returns the application if it still has the version that kdr saw. Throws `application-changed` otherwise. */
const getUnchangedApplication = (
  cluster: SimCluster,
  { name, version }: { readonly name: string; readonly version: string },
): SimApplication => {
  const app = cluster.applications.find((each) => each.name === name)
  if (app !== undefined && String(app.version) === version) return app
  throw new KdrError(`${name} has changed since kdr checked it`, {
    code: 'application-changed',
    exit: 'refused',
    hint: 'look again',
  })
}

/** Formats a node's disk and starts the node, directly or by scaling up its StatefulSet. */
const deployNode = (cluster: SimCluster, node: SimNode): void => {
  cluster.hooks.beforeNodeAction('deploy', node)
  node.formatted = true
  const set = cluster.findStatefulSet(node)
  if (set === null) startSimNode(cluster, node)
  else if (!isInOrdinalRange(set, node))
    updateStatefulSet(cluster, set, { first: 0, replicas: cluster.nodesWithRole(set.role).length })
}

/** Returns the functions that stop an application (`hold`), start it again (`release`), and deploy the cluster. */
export const createSimRebuildWriter = ({ cluster, call, record }: SimPortContext): RebuildWriter => ({
  hold: (application, signal) =>
    call('rebuild.hold', signal, () => {
      stopApplication(cluster, getUnchangedApplication(cluster, application))
      record('hold', application.name)
    }),
  release: (application, replicas, signal) =>
    call('rebuild.release', signal, () => {
      startSimApplication(cluster, getUnchangedApplication(cluster, application), replicas)
      record('release', application.name)
    }),
  deploy: (_files, { digest }, signal) =>
    call('rebuild.deploy', signal, () => {
      if (planDeployment(cluster).digest !== digest)
        throw new KdrError('the deployment has changed since kdr showed it', {
          code: 'deployment-changed',
          exit: 'refused',
          hint: 'look again',
        })
      for (const node of listSimKafkaNodes(cluster)) if (isMissing(cluster, node)) deployNode(cluster, node)
      record('deploy', cluster.name)
    }),
})
