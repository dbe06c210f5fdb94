// Finds the Services on which host names depend. A name counts only if it certainly belongs to Kubernetes' own DNS:
// `zk1.corp` may well be a host outside the cluster.
import type { V1PodSpec, V1Service } from '@kubernetes/client-node'
import { compact } from '../../../collections.ts'
import { listDnsTargets } from '../network/dial.ts'
import { type ExpectedPod, getContainerEnv, getPodTemplate, matchesObjectSelector } from './roster.ts'

export interface ServiceRef {
  readonly namespace: string
  readonly name: string
}

export interface NameContext {
  readonly namespace: string
  readonly roster: readonly ExpectedPod[]
  /** The Services that the deployment declares in that namespace. */
  readonly declared: readonly V1Service[]
}

export const getPodSpec = (entry: ExpectedPod): V1PodSpec | undefined => (entry.pod ?? getPodTemplate(entry))?.spec

/** Returns the Service below which the pod has its own name. */
const getSubdomain = (entry: ExpectedPod): string | undefined =>
  getPodSpec(entry)?.subdomain ?? entry.statefulSet?.spec?.serviceName

const isDeclaredService = ({ declared }: NameContext, name: string): boolean =>
  declared.some(({ metadata }) => metadata?.name === name)

/** With another domain, the name may be one of a second Kubernetes cluster. */
const OWN_DOMAIN_PATTERN = /\.svc(?:\.cluster\.local)?\.?$/i

/** Returns the Service without which this host name does not resolve, or null if it may need none. */
export const findServiceOfHost = (host: string, context: NameContext): ServiceRef | null => {
  const { namespace, roster } = context
  const aliases = roster.flatMap((entry) => getPodSpec(entry)?.hostAliases ?? []).flatMap(({ hostnames }) => hostnames)
  if (aliases.includes(host)) return null

  const services = listDnsTargets(host, namespace).map((target) => {
    if (target.kind === 'address') return null
    const name = target.kind === 'pod' ? target.subdomain : target.service
    if (name === null) return null
    const isOwn =
      target.kind === 'pod'
        ? roster.some((entry) => entry.name === target.pod && getSubdomain(entry) === name)
        : isDeclaredService(context, name) || host === `${name}.${namespace}`
    const isCertain = OWN_DOMAIN_PATTERN.test(host) || (isOwn && target.namespace === namespace)
    return isCertain ? { namespace: target.namespace, name } : null
  })
  return compact(services)[0] ?? null
}

const HOST_PATTERN = /(?<![\w.$)}-])([a-z\d][a-z\d.-]*):\d+/gi

const QUORUM_VARIABLES = [
  'ZOOKEEPER_SERVERS',
  'ZOO_SERVERS',
  ...['ZOOKEEPER_CONNECT', 'CONTROLLER_QUORUM_VOTERS', 'CONTROLLER_QUORUM_BOOTSTRAP_SERVERS'].flatMap((key) => [
    `KAFKA_${key}`,
    `KAFKA_CFG_${key}`,
  ]),
]

/** A Service that a node uses. `isEssential`: the node has no other way to reach its peers, or to be reached. */
export interface UsedService extends ServiceRef {
  readonly use: 'clients' | 'quorum'
  readonly isEssential: boolean
}

/** A bare name in zookeeper.connect is that of a Service if ZooKeeper runs in pods of this namespace. */
const findZooKeeperService = (host: string, { namespace, roster }: NameContext): ServiceRef | null => {
  const servers = roster.filter(({ roles }) => roles.includes('zookeeper'))
  const hasOtherNames = roster.some((entry) => {
    const { hostNetwork, hostAliases = [], dnsConfig } = getPodSpec(entry) ?? {}
    return entry.name === host || hostNetwork === true || hostAliases.length > 0 || dnsConfig?.searches !== undefined
  })
  const isBare = /^[a-z][a-z\d-]*$/.test(host) && host !== 'localhost'
  return isBare && servers.length > 0 && !hasOtherNames ? { namespace, name: host } : null
}

const listServicesOfSetting = (entry: ExpectedPod, variable: string, use: UsedService['use'], context: NameContext) => {
  const hosts = Array.from(
    (getContainerEnv(entry.container, variable) ?? '').matchAll(HOST_PATTERN),
    ([, host = '']) => host,
  )
  const services = hosts.map(
    (host) =>
      findServiceOfHost(host, context) ??
      (variable.endsWith('ZOOKEEPER_CONNECT') ? findZooKeeperService(host, context) : null),
  )
  const isEssential = services.every((each) => each?.name === services[0]?.name)
  return compact(services).map((service): UsedService => ({ ...service, use, isEssential }))
}

/** Whether a command or a variable builds the pod's own name below its subdomain, as in `$HOSTNAME.kafka-headless`. */
const namesOwnSubdomain = ({ container }: ExpectedPod, subdomain: string): boolean => {
  const { command = [], args = [], env = [] } = container ?? {}
  const pattern = new RegExp(String.raw`\$(?:\w+|\{\w+\}|\([\w -]+\))\.${RegExp.escape(subdomain)}(?![\w-])`)
  return [...command, ...args, ...env.map(({ value = '' }) => value)].some((text) => pattern.test(text))
}

/** Whether the Service leads to one of these client ports of the pod, and not only to its metrics. */
const leadsToClientPort = ({ spec }: V1Service, entry: ExpectedPod, ports: readonly number[]): boolean => {
  const labels = (entry.pod ?? getPodTemplate(entry))?.metadata?.labels ?? {}
  if (spec?.selector === undefined || !matchesObjectSelector({ matchLabels: spec.selector }, labels)) return false
  return (spec.ports ?? []).some(({ port, targetPort = port }) =>
    ports.includes(
      entry.container?.ports?.find(({ name }) => name === targetPort)?.containerPort ?? Number(targetPort),
    ),
  )
}

/** Lists the Services that a node's settings name, and those through which the deployment offers a broker to clients. */
export const listUsedServices = (
  entry: ExpectedPod,
  clientPorts: readonly number[],
  context: NameContext,
): readonly UsedService[] => {
  const { namespace, declared } = context
  const isBroker = entry.roles.includes('broker')
  const isVoter = entry.roles.includes('zookeeper') || entry.roles.includes('controller')
  const subdomain = isBroker || isVoter ? getSubdomain(entry) : undefined
  // Many StatefulSets name a Service that has never existed, and that nothing uses.
  const usesSubdomain = subdomain && (isDeclaredService(context, subdomain) || namesOwnSubdomain(entry, subdomain))
  return compact<UsedService>([
    !!usesSubdomain && { namespace, name: subdomain, use: isBroker ? 'clients' : 'quorum', isEssential: true },
    ...QUORUM_VARIABLES.flatMap((variable) => listServicesOfSetting(entry, variable, 'quorum', context)),
    ...listServicesOfSetting(entry, 'SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS', 'clients', context),
    ...declared.map(
      (service): UsedService | false =>
        isBroker &&
        leadsToClientPort(service, entry, clientPorts) && {
          namespace,
          name: service.metadata?.name ?? '',
          use: 'clients',
          isEssential: false,
        },
    ),
  ])
}
