// The applications of the simulated cluster, and the ports that stop them and deploy the cluster again on new disks.
import { createHash } from 'node:crypto'
import { compact } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { known } from '../../model/known.ts'
import type { DeploymentChange, DeploymentPlan, KafkaApplication, UnusedVolume } from '../../model/rebuild.ts'
import type { RebuildReader, RebuildWriter } from '../../ports/platform.ts'
import type { ServiceProbe } from '../../ports/services.ts'
import type { ProcessLife } from './clock.ts'
import type { SimCluster } from './cluster.ts'
import { appendToLeader, createSimTopic } from './controller.ts'
import { killSimNode, startSimNode } from './lifecycle.ts'
import type { SimPortCall } from './misbehaviour.ts'
import { listSimRegistries } from './registry.ts'
import { isInOrdinalRange, isNodeUp, type SimApplication, type SimNode } from './state.ts'

// Programs that use the simulated cluster: the registries, and applications that write a record once they
// reach it. An application creates its topic if missing, as real ones do with auto.create.topics.enable.

export interface SimApplicationOptions {
  readonly name: string
  /** The topic that it writes to. */
  readonly topic: string
  /** Default: 1. */
  readonly replicas?: number
  /** It runs, but never becomes ready. */
  readonly ails?: true
}

const PLATFORM_SOURCE = 'simulated platform'
const APP_STARTUP_MS = 1500
/** How long a client needs to find its brokers again. */
const RECONNECT_DELAY_MS = 400

export const createSimApplications = (options: readonly SimApplicationOptions[], registries: number): readonly SimApplication[] => {
  const defaults = { held: null, version: 1, ready: true, wrote: true }
  return compact([
    registries !== 0 && { ...defaults, name: 'schema-registry', role: 'schema-registry' as const, topic: null, ails: false, replicas: registries },
    ...options.map(({ name, topic, replicas = 1, ails }) => ({ ...defaults, name, role: 'application' as const, topic, replicas, ails: ails === true })),
  ])
}

const writeRecord = (cluster: SimCluster, app: SimApplication, value: Buffer): void => {
  const { topic } = app
  if (topic === null) return
  if (!cluster.topics.has(topic)) {
    createSimTopic(cluster, { name: topic, assignments: [[...cluster.registrations.keys()].sort((a, b) => a - b).slice(0, 1)], configs: {} })
    cluster.recordEffect('world', 0, 'create-topic', topic)
  }
  const partition = cluster.partition(topic, 0)
  if (partition !== undefined && partition.leader >= 0) appendToLeader(cluster, partition, [{ key: null, value }])
}

const isClusterReachable = (cluster: SimCluster): boolean =>
  cluster.hasActiveController && cluster.brokers.some((broker) => isNodeUp(broker) && cluster.isLive(broker.id))

/** Lets each application write once as soon as it reaches the cluster. */
export const watchSimApplications = (cluster: SimCluster): void => {
  const pending = new Set<SimApplication>()
  cluster.watch(() => {
    for (const app of cluster.applications) {
      if (app.wrote || !app.ready || pending.has(app) || !isClusterReachable(cluster)) continue
      pending.add(app)
      cluster.time.after(RECONNECT_DELAY_MS, () => {
        pending.delete(app)
        if (app.wrote || !app.ready || !isClusterReachable(cluster)) return
        app.wrote = true
        writeRecord(cluster, app, Buffer.from(`first of ${app.name}`))
      })
    }
  })
}

const listApplicationNodes = (cluster: SimCluster, { role }: SimApplication) => (role === 'schema-registry' ? listSimRegistries(cluster) : [])

const stopApplication = (cluster: SimCluster, app: SimApplication): void => {
  app.held = app.held ?? app.replicas
  app.replicas = 0
  app.version += 1
  app.ready = false
  for (const node of listApplicationNodes(cluster, app)) killSimNode(cluster, node)
}

const startApplication = (cluster: SimCluster, app: SimApplication, replicas: number): void => {
  app.held = null
  app.replicas = replicas
  app.version += 1
  app.wrote = false
  for (const node of listApplicationNodes(cluster, app)) if (node.state === 'stopped') startSimNode(cluster, node)
  const { version } = app
  cluster.time.after(APP_STARTUP_MS, () => {
    if (app.version !== version || app.ails) return
    app.ready = true
    cluster.notifyWatchers()
  })
}

const toApplication = (cluster: SimCluster, app: SimApplication): KafkaApplication => {
  const nodes = listApplicationNodes(cluster, app)
  const ready = nodes.length > 0 ? nodes.filter(isNodeUp).length : app.ready ? app.replicas : 0
  return {
    name: app.name,
    role: app.role,
    version: String(app.version),
    replicas: app.replicas,
    ready: known(ready, PLATFORM_SOURCE),
    held: app.held,
    because: app.role === 'application' ? `its settings name ${cluster.brokers[0]?.address}` : 'it keeps its data in Kafka',
    owner: known(null, PLATFORM_SOURCE),
  }
}

/** For `http://billing/health`: the host is the application's name. */
const findApplicationByUrl = (cluster: SimCluster, url: string): SimApplication => {
  const { hostname } = new URL(url)
  const app = cluster.applications.find(({ name }) => name === hostname)
  if (app === undefined || app.replicas === 0) throw new KdrError(`${url} cannot be reached: connect ECONNREFUSED`, { code: 'service-unreachable' })
  return app
}

export const createSimServiceProbe = (cluster: SimCluster, call: SimPortCall): ServiceProbe => ({
  health: (url, signal) => call('services.health', signal, () => (findApplicationByUrl(cluster, url).ready ? 200 : 503)),
  send: (url, event, signal) =>
    call('services.send', signal, () => {
      const app = findApplicationByUrl(cluster, url)
      if (!app.ready || !isClusterReachable(cluster)) return 503
      writeRecord(cluster, app, Buffer.from(JSON.stringify(event)))
      return 202
    }),
})

const VOLUMES_SOURCE = 'simulated volumes'

/** The nodes of the cluster itself, without applications. */
const listKafkaNodes = (cluster: SimCluster): readonly SimNode[] => cluster.nodes.filter(({ role }) => role !== 'schema-registry')

const isMissing = (cluster: SimCluster, node: SimNode): boolean => {
  const set = cluster.findStatefulSet(node)
  return set === null ? node.state === 'stopped' : !isInOrdinalRange(set, node)
}

const planDeployment = (cluster: SimCluster): DeploymentPlan => {
  const changes = listKafkaNodes(cluster)
    .filter((node) => isMissing(cluster, node))
    .map(({ name, disk }): DeploymentChange => ({ what: `node ${name}`, change: disk === 'blank' ? 'create' : 'change', diff: [] }))
  return { source: `the start scripts of ${cluster.name}`, digest: createHash('sha256').update(JSON.stringify(changes)).digest('hex'), changes }
}

const listReleasedVolumes = (cluster: SimCluster): readonly UnusedVolume[] =>
  cluster.nodes
    .filter(({ released }) => released)
    .map(({ name }) => ({
      name: `pv-${name}`,
      what: `Released, formerly of volume claim data-${name}`,
      state: known('intact', VOLUMES_SOURCE),
      giveBack: `(simulated) give pv-${name} back to data-${name}`,
    }))

export const createSimRebuildReader = (cluster: SimCluster, call: SimPortCall): RebuildReader => ({
  applications: (named, signal) =>
    call('rebuild.applications', signal, () =>
      cluster.applications
        .filter(({ name, role }) => named.length === 0 || role !== 'application' || named.includes(name))
        .map((app) => toApplication(cluster, app)),
    ),
  looseVolumes: (signal) => call('rebuild.looseVolumes', signal, () => listReleasedVolumes(cluster)),
  plan: (_files, signal) => call('rebuild.plan', signal, () => planDeployment(cluster)),
})

const getUnchangedApplication = (cluster: SimCluster, { name, version }: { readonly name: string; readonly version: string }): SimApplication => {
  const app = cluster.applications.find((each) => each.name === name)
  if (app !== undefined && String(app.version) === version) return app
  throw new KdrError(`${name} has changed since kdr checked it`, { code: 'application-changed', exit: 'refused', hint: 'look again' })
}

/** Gives the node a new disk if it has none. An old disk that is elsewhere will never fit the new cluster. */
const deployNode = (cluster: SimCluster, node: SimNode): void => {
  if (node.released || node.unmounted) cluster.history.harms.push(`${node.name} was rebuilt, although its old disk still has all data`)
  node.formatted = true
  const set = cluster.findStatefulSet(node)
  if (set === null) startSimNode(cluster, node)
  else if (!isInOrdinalRange(set, node)) {
    const all = cluster.nodes.filter((other) => cluster.findStatefulSet(other) === set)
    Object.assign(set, { first: 0, replicas: all.length, version: set.version + 1 })
    set.reconcile()
  }
}

export const createSimRebuildWriter = (cluster: SimCluster, life: ProcessLife, call: SimPortCall): RebuildWriter => ({
  hold: (application, signal) =>
    call('rebuild.hold', signal, () => {
      stopApplication(cluster, getUnchangedApplication(cluster, application))
      cluster.recordEffect('kdr', life.number, 'hold', application.name)
    }),
  release: (application, replicas, signal) =>
    call('rebuild.release', signal, () => {
      startApplication(cluster, getUnchangedApplication(cluster, application), replicas)
      cluster.recordEffect('kdr', life.number, 'release', application.name)
    }),
  deploy: (_files, { digest }, signal) =>
    call('rebuild.deploy', signal, () => {
      if (planDeployment(cluster).digest !== digest)
        throw new KdrError('the deployment has changed since kdr showed it', { code: 'deployment-changed', exit: 'refused', hint: 'look again' })
      for (const node of listKafkaNodes(cluster)) if (isMissing(cluster, node)) deployNode(cluster, node)
      cluster.recordEffect('kdr', life.number, 'deploy', cluster.name)
    }),
})
