// Finds addresses in a pod's settings, and decides whether one reaches this cluster's brokers from the pod's namespace.
// The brokers' Services may be lost with their namespace, so the deployment also says which names they have.
import type { V1PodSpec, V1Service, V1ServicePort, V1StatefulSet } from '@kubernetes/client-node'
import { unique } from '../../../collections.ts'
import type { KubeClient } from '../client.ts'
import { isClusterDnsName, listDnsTargets } from '../network/dial.ts'
import { type KubeManifest, nullIfNotFound } from '../objects.ts'
import {
  getPodRoles,
  getTemplateContainer,
  getTemplateRoles,
  type KubeLabels,
  type RoleSelectors,
} from '../read/roster.ts'
import { getResource } from '../resources.ts'

/** The length of a name is limited, so that a ConfigMap with a megabyte of letters takes no longer than others. */
const ADDRESS_PATTERN = /\b[A-Za-z0-9][\w.-]{0,252}:\d{2,5}\b/g
/** A setting that has only a host name, because the port has a setting of its own, or is the default. */
const HOST_PATTERN = /^(?=.*[a-z])[a-z0-9-]{1,63}(?:\.[a-z0-9-]{1,63}){1,8}$/
/** Ports of a service in front of brokers that no client of Kafka uses. */
const NON_CLIENT_PORT_PATTERN = /jmx|metric|prom|jolokia|agent|health|http|admin|controller/i

/** Lists the addresses with a port in these texts. */
export const listHostPorts = (texts: readonly string[]): readonly string[] =>
  unique(texts.flatMap((text) => text.match(ADDRESS_PATTERN) ?? []))

export const listAddressesAndHosts = (texts: readonly string[]): readonly string[] => [
  ...listHostPorts(texts),
  ...texts.filter((text) => HOST_PATTERN.test(text)),
]

const listAllContainers = (spec: V1PodSpec | undefined) => [
  ...(spec?.initContainers ?? []),
  ...(spec?.containers ?? []),
]

/** Lists the values of the variables, the command and the arguments of a pod's containers. */
export const listPodSettings = (spec: V1PodSpec | undefined): readonly string[] =>
  listAllContainers(spec).flatMap(({ env, command, args }) =>
    [...(env ?? []).flatMap(({ value }) => value ?? []), ...(command ?? []), ...(args ?? [])].map(String),
  )

export const listConfigMapNames = (spec: V1PodSpec | undefined): readonly string[] => {
  const referenced = listAllContainers(spec).flatMap(({ env = [], envFrom = [] }) => [
    ...env.map(({ valueFrom }) => valueFrom?.configMapKeyRef?.name),
    ...envFrom.map(({ configMapRef }) => configMapRef?.name),
  ])
  const mounted = (spec?.volumes ?? []).flatMap(({ configMap, projected }) => [
    configMap?.name,
    ...(projected?.sources ?? []).map((source) => source.configMap?.name),
  ])
  // Kubernetes mounts its own certificate into every pod.
  return unique([...referenced, ...mounted].flatMap((name) => name ?? [])).filter((name) => name !== 'kube-root-ca.crt')
}

export interface ApplicationContext {
  readonly client: KubeClient
  readonly selectors: RoleSelectors
  /** The objects from which kdr would rebuild the cluster. Empty if it has none, or cannot read them. */
  readonly readDeclared: () => Promise<readonly KubeManifest[]>
}

const isLabelSubset = (part: KubeLabels, whole: KubeLabels): boolean => {
  const pairs = Object.entries(part)
  return pairs.length > 0 && pairs.every(([key, value]) => whole[key] === value)
}

type NamedPorts = readonly Pick<V1ServicePort, 'name' | 'port'>[]

const hasClientPort = (ports: NamedPorts, port: number | null): boolean =>
  ports.length === 0 ||
  ports.some((each) => (port === null || each.port === port) && !NON_CLIENT_PORT_PATTERN.test(each.name ?? ''))

/** Returns the ports of a lost Service that no manifest has, if the brokers' StatefulSet or Strimzi implies it. */
const findImpliedPorts = (
  name: string,
  brokers: readonly V1StatefulSet[],
  declared: readonly KubeManifest[],
): NamedPorts | undefined => {
  const governed = brokers.find(({ spec }) => spec?.serviceName === name)
  if (governed !== undefined)
    return (getTemplateContainer(governed)?.ports ?? []).map((each) => ({ ...each, port: each.containerPort }))
  const kafka = declared.find(
    ({ kind, metadata }) =>
      kind === 'Kafka' && ['bootstrap', 'brokers'].some((end) => name === `${metadata.name}-kafka-${end}`),
  )
  return (kafka as { spec?: { kafka?: { listeners?: NamedPorts } } } | undefined)?.spec?.kafka?.listeners
}

const DEFAULT_DOMAINS = ['', 'cluster', 'cluster.local']

/** Whether a name such as `kafka.kafka.svc.other.local` may be of this Kubernetes cluster, by the brokers' own names. */
const hasOwnDomain = (host: string, brokers: readonly V1StatefulSet[]): boolean => {
  const domain = /\.svc\.(.*?)\.?$/.exec(host.toLowerCase())?.[1] ?? ''
  if (DEFAULT_DOMAINS.includes(domain)) return true
  const settings = brokers.flatMap(({ spec }) => listPodSettings(spec?.template?.spec)).join(' ')
  return /\.svc\.[a-z]/.test(settings) ? settings.includes(`.svc.${domain}`) : domain !== 'clusterset.local'
}

interface ServiceName {
  readonly namespace: string
  readonly name: string
  /** Set if the host is a pod below that Service. */
  readonly pod?: string
}

/** Lists the Services that `host` may belong to, in the order in which a pod of namespace `from` tries them. */
const listServiceNames = (host: string, from: string): readonly ServiceName[] => {
  // A name without `.svc` may end in the name of any namespace.
  const last = host.toLowerCase().replace(/\.$/, '').split('.').slice(1).at(-1)
  const elsewhere = last === undefined ? [] : listDnsTargets(host, last).slice(-1)
  return [...listDnsTargets(host, from), ...elsewhere].flatMap((target): readonly ServiceName[] => {
    if (target.kind === 'service') return [{ namespace: target.namespace, name: target.service }]
    return target.kind === 'pod' && target.subdomain !== null
      ? [{ namespace: target.namespace, name: target.subdomain, pod: target.pod }]
      : []
  })
}

/** Lists the IP addresses of a Service, and the names of its load balancer. */
const listServiceHosts = ({ spec, status }: V1Service): readonly (string | undefined)[] => [
  ...(spec?.clusterIPs ?? []),
  ...(spec?.externalIPs ?? []),
  ...(status?.loadBalancer?.ingress ?? []).flatMap(({ ip, hostname }) => [ip, hostname]),
]

/** The most ExternalName Services that kdr follows in a row. */
const MAX_ALIASES = 3

/**
 * Returns a function that finds the first of some addresses that reaches the brokers from namespace `from`, or null.
 * `workloads` are those of the cluster's namespace, and `listed` the Services that the caller has read, of any
 * namespace. The function reads the other Services of the cluster's namespace by name, and throws if it cannot.
 */
export const createAddressFinder = (
  { client, selectors, readDeclared }: ApplicationContext,
  workloads: readonly V1StatefulSet[],
  listed: readonly V1Service[],
  signal: AbortSignal,
) => {
  const services = new Map(
    listed.map((each) => [
      `${each.metadata?.namespace}/${each.metadata?.name}`,
      Promise.resolve<V1Service | null>(each),
    ]),
  )
  const ownListed = listed.filter(({ metadata }) => metadata?.namespace === client.namespace)
  const listDeclared = async () =>
    (await readDeclared()).filter(({ metadata }) => (metadata.namespace ?? client.namespace) === client.namespace)

  const listBrokers = async (): Promise<readonly V1StatefulSet[]> => {
    const isBroker = (each: V1StatefulSet) => getTemplateRoles(each, selectors).includes('broker')
    const live = workloads.filter(isBroker)
    return live.length > 0
      ? live
      : (await listDeclared()).filter((each) => each.kind === 'StatefulSet' && isBroker(each))
  }

  const readOwnService = async (name: string): Promise<V1Service | null> =>
    (ownListed.length > 0 ? null : await nullIfNotFound(getResource(client, 'services', name, signal))) ??
    (await listDeclared()).find(({ kind, metadata }) => kind === 'Service' && metadata.name === name) ??
    null

  const readService = ({ namespace, name }: ServiceName): Promise<V1Service | null> | undefined =>
    namespace === client.namespace
      ? services.getOrInsertComputed(`${namespace}/${name}`, () => readOwnService(name))
      : services.get(`${namespace}/${name}`)

  const leadsToBrokers = async ({ spec }: V1Service, port: number | null): Promise<boolean> => {
    const selector = spec?.selector ?? {}
    const selectsBrokers =
      getPodRoles(selector, undefined, selectors).includes('broker') ||
      (await listBrokers()).some((each) => isLabelSubset(selector, each.spec?.template?.metadata?.labels ?? {}))
    return selectsBrokers && hasClientPort(spec?.ports ?? [], port)
  }

  const reachesBrokers = async (host: string, port: number | null, from: string, aliases = 0): Promise<boolean> => {
    const addressed = ownListed.find((each) => listServiceHosts(each).includes(host))
    if (addressed !== undefined) return leadsToBrokers(addressed, port)
    if (from !== client.namespace && isClusterDnsName(host) && !hasOwnDomain(host, await listBrokers())) return false

    for (const target of listServiceNames(host, from)) {
      const service = await readService(target)
      const alias = target.pod === undefined ? service?.spec?.externalName : undefined
      if (alias !== undefined)
        return aliases < MAX_ALIASES && isClusterDnsName(alias) && reachesBrokers(alias, port, from, aliases + 1)
      if (target.namespace !== client.namespace) {
        // `kafka-0.kafka` is first of all a pod of the namespace's own Service `kafka`.
        if (service?.spec?.clusterIP === 'None' && /-\d+$/.test(target.pod ?? '')) return false
      } else if (service) {
        if (await leadsToBrokers(service, port)) return true
      } else {
        const ports = findImpliedPorts(target.name, await listBrokers(), await listDeclared())
        if (ports !== undefined && hasClientPort(ports, port)) return true
      }
    }
    return false
  }

  const results = new Map<string, Promise<boolean>>()
  return async (addresses: readonly string[], from: string): Promise<string | null> => {
    for (const address of addresses) {
      const [host = '', port] = address.split(':')
      const check = () => reachesBrokers(host, port === undefined ? null : Number(port), from)
      if (await results.getOrInsertComputed(`${from} ${address}`, check)) return address
    }
    return null
  }
}
