// Resolves the settings of one cluster from its section of the configuration file: it reads the secrets and files that
// the section refers to, and fills in the defaults. The second half of this file does the same for `escalation`, which
// says whom kdr calls during an incident.
import { omitUndefined } from '../collections.ts'
import { errorMessage, KdrError, usageError } from '../errors.ts'
import type { KafkaLogin } from '../model/connection.ts'
import { ESCALATION_PERCENTS, type EscalationPercent } from '../model/escalation.ts'
import { parseZooKeeperConnect } from '../model/formats/zookeeper-data.ts'
import { type Known, known, unknown } from '../model/known.ts'
import { listMirrorServices } from '../model/pair/pair.ts'
import { DEFAULT_REGISTRY_TOPIC_AND_GROUP } from '../model/schema-registry.ts'
import { type Millis, minutes } from '../units.ts'
import { readClientProperties, toKafkaAccess } from './client-properties.ts'
import {
  type ClusterSettings,
  type ConfigRequest,
  DEFAULT_STABILITY_WAIT_MS,
  findClusterSection,
  getConfigBaseDir,
  type LoadedConfig,
  type PlatformSettings,
  type RebuildSettings,
  type RestServiceSettings,
  type SchemaRegistrySettings,
} from './load.ts'
import { resolveObjectives } from './objectives.ts'
import { resolvePairSettings } from './pairs.ts'
import { createReferenceResolver, type ReferenceResolver, resolveConfigPath } from './references.ts'
import { rereadOnChange, viewLatest } from './renewed-files.ts'
import type { ClusterSection, SaslSection, SecretReference } from './schema.ts'
import type { ChannelSection } from './section-schemas.ts'

/** Resolves settings now, and again whenever one of their files has changed. */
type FollowFiles = <T extends object>(resolve: (resolver: ReferenceResolver) => T) => T

const createFileFollower =
  (base: string, request: ConfigRequest): FollowFiles =>
  (resolve) => {
    // Later reads get no `warn`. A half-written file then causes an error, and the last good settings stay in use.
    const strict = { env: request.env, registerSecrets: request.registerSecrets }
    return viewLatest(rereadOnChange((isFirst) => resolve(createReferenceResolver(base, isFirst ? request : strict))))
  }

/** Resolves the section `sasl` into a login. Throws `bad-reference`. */
const resolveKafkaLogin = (section: SaslSection, path: string, resolver: ReferenceResolver): KafkaLogin => {
  const { mechanism, username = '' } = section
  const { secret, pem, file } = resolver(path)
  const readSecret = (key: 'password' | 'clientSecret') => (section[key] === undefined ? '' : secret(key, section[key]))
  if (mechanism === 'aws-msk-iam') {
    const { region = null, profile = null, roleArn: arn, roleSessionName: sessionName, externalId, stsRegion } = section
    const role = arn === undefined ? {} : { role: omitUndefined({ arn, sessionName, externalId, stsRegion }) }
    return { mechanism, region, profile, ...role }
  }
  if (mechanism === 'gssapi') {
    const { serviceName = 'kafka', principal = null } = section
    const locate = (key: 'keytab' | 'krb5Config') => (section[key] === undefined ? null : file(key, section[key]))
    return {
      mechanism,
      serviceName,
      principal,
      keytab: locate('keytab'),
      ticketCache: null,
      krb5Config: locate('krb5Config'),
    }
  }
  if (mechanism !== 'oauthbearer') return { mechanism, username, password: readSecret('password') }

  const { token, tokenUrl: url = '', clientId = '', scope, audience, urlencode = true, extensions = {} } = section
  if (token !== undefined) {
    // Read the token once now, so that a missing file or variable is reported before kdr connects.
    secret('token', token)
    return { mechanism, token: () => secret('token', token).trim(), extensions }
  }

  const client = { clientId, clientSecret: readSecret('clientSecret'), urlencode }
  return {
    mechanism,
    server: { url, ...client, parameters: omitUndefined({ scope, audience }), ...pem(section) },
    extensions,
  }
}

const resolvePlatform = (
  { process, docker, kubernetes, hosts }: NonNullable<ClusterSection['platform']>,
  toAbsolute: (file: string) => string,
): PlatformSettings => {
  if (hosts !== undefined)
    return { kind: 'hosts', ssh: hosts.ssh, units: hosts.unit ?? [], settings: hosts.settings ?? {} }
  if (docker !== undefined) {
    const { project, host = null, context = null, files = [], roles } = docker
    return {
      kind: 'docker',
      project,
      host,
      context,
      files: files.map(toAbsolute),
      ...(roles && { roles: omitUndefined(roles) }),
    }
  }
  if (kubernetes !== undefined) {
    const { context = null, namespace, selectors = {}, diskPod } = kubernetes
    const kubeconfig = kubernetes.kubeconfig === undefined ? null : toAbsolute(kubernetes.kubeconfig)
    return {
      kind: 'kubernetes',
      kubeconfig,
      context,
      namespace,
      selectors: omitUndefined(selectors),
      ...omitUndefined({ diskPod }),
    }
  }
  return process === undefined ? { kind: 'none' } : { kind: 'process', state: toAbsolute(process.state) }
}

const resolveRestService = (
  { urls, auth, ...trust }: NonNullable<ClusterSection['connect']>,
  path: string,
  resolver: ReferenceResolver,
): RestServiceSettings => ({
  urls,
  ca: resolver(path).servicePem(trust).ca,
  auth: auth === undefined ? null : resolver(`${path}.auth`).user(auth),
})

const resolveRegistry = (
  section: ClusterSection['schemaRegistry'] = {},
  path: string,
  resolver: ReferenceResolver,
): SchemaRegistrySettings => {
  const {
    urls = [],
    topic = DEFAULT_REGISTRY_TOPIC_AND_GROUP.topic,
    group = DEFAULT_REGISTRY_TOPIC_AND_GROUP.group,
  } = section
  return { ...resolveRestService({ ...section, urls }, path, resolver), topic, group }
}

const resolvePrometheus = (
  { prometheus: section }: ClusterSection,
  path: string,
  resolver: ReferenceResolver,
): Pick<ClusterSettings, 'prometheus'> => {
  if (section === undefined) return {}
  const { ca, auth } = resolveRestService({ ...section, urls: [] }, path, resolver)
  return { prometheus: { url: section.url, ca, auth, labels: section.labels ?? {} } }
}

const resolveZooKeeper = (
  { zookeeper: section }: ClusterSection,
  path: string,
  follow: FollowFiles,
): Pick<ClusterSettings, 'zookeeper' | 'zookeeperAccess'> => {
  if (section === undefined) return { zookeeper: [] }
  const { servers = [], tls, sasl, digest } = section
  const connect = parseZooKeeperConnect(servers.map((server) => server.replace(/\/.*/, '')).join(','))
  const [chroot] = servers.flatMap((server) => (server.includes('/') ? [parseZooKeeperConnect(server).chroot] : []))
  const login = {
    sasl: sasl === undefined ? null : follow((resolver) => resolver(`${path}.sasl`).user(sasl)),
    digest: digest === undefined ? null : follow((resolver) => resolver(`${path}.digest`).user(digest)),
  }

  return {
    zookeeper: connect.servers,
    zookeeperAccess: {
      chroot: chroot ?? null,
      tls: tls === undefined ? null : follow((resolver) => resolver(`${path}.tls`).servicePem(tls)),
      login,
    },
  }
}

const resolveRebuild = (
  { deployment = [], applications = [], event }: ClusterSection,
  toAbsolute: (file: string) => string,
): RebuildSettings => ({
  deployment: deployment.map(toAbsolute),
  applications: applications.map(({ name, health = [] }) => ({ name, health })),
  event: event ?? null,
})

/** Returns a function that finds the password of a SCRAM user: in `scramUsers`, or else in kdr's own login. */
const createScramPasswordLookup =
  ({ scramUsers = [] }: ClusterSection, kdrLogin: KafkaLogin | null, path: string, resolver: ReferenceResolver) =>
  (name: string): Known<string> => {
    const by = 'configuration'
    const index = scramUsers.findIndex(({ username }) => username === name)
    const found = scramUsers[index]
    if (found === undefined)
      return kdrLogin !== null && 'password' in kdrLogin && kdrLogin.username === name
        ? known(kdrLogin.password, by)
        : unknown(`scramUsers has no password for ${name}`, by)
    try {
      return known(resolver(`${path}.scramUsers.${index}`).user(found).password, by)
    } catch (error) {
      return unknown(errorMessage(error), by)
    }
  }

const resolveKafkaSection = (
  { bootstrap = [], tls, sasl, user }: NonNullable<ClusterSection['kafka']>,
  path: string,
  follow: FollowFiles,
): Pick<ClusterSettings, 'bootstrap' | 'tls' | 'sasl' | 'kafkaUser'> => ({
  bootstrap,
  ...omitUndefined({ kafkaUser: user }),
  tls: tls === undefined ? null : follow((resolver) => resolver(`${path}.tls`).pem(tls)),
  sasl: sasl === undefined ? null : follow((resolver) => resolveKafkaLogin(sasl, `${path}.sasl`, resolver)),
})

/** Returns the connection settings from the cluster's client.properties, or null if it names none. */
const resolveCommandConfig = (
  { kafka = {}, platform }: ClusterSection,
  path: string,
  request: ConfigRequest,
  toAbsolute: (file: string) => string,
) => {
  const { commandConfig, movedFiles = [], bootstrap } = kafka
  if (commandConfig === undefined) return null
  const moved = movedFiles.map(({ from, to }) => ({ from, to: toAbsolute(to) }))
  const client = readClientProperties(toAbsolute(commandConfig), request, moved)
  if (platform === undefined && bootstrap === undefined && client.bootstrap === null)
    throw usageError(`${client.path} has no bootstrap.servers`, `set ${path}.bootstrap`, 'bad-config')
  return toKafkaAccess(client, bootstrap && { text: bootstrap.join(), source: `${path}.bootstrap` })
}

/**
 * Returns the section `kafka` with the login of `rebuildLogin`, which kdr uses for a rebuilt, empty cluster. That login
 * inherits the usual addresses, and with `sasl` also the usual TLS settings, unless it has its own.
 */
export const mergeRebuildLogin = ({
  kafka = {},
  rebuildLogin = {},
}: ClusterSection): NonNullable<ClusterSection['kafka']> => ({
  ...omitUndefined({ bootstrap: kafka.bootstrap, tls: rebuildLogin.sasl && kafka.tls }),
  ...rebuildLogin,
})

type KafkaAccess = Pick<ClusterSettings, 'bootstrap' | 'tls' | 'sasl' | 'kafkaUser' | 'commandConfig' | 'clientInputs'>

/**
 * Replaces the usual login by that for a rebuild. `scramPassword` is kept, so that kdr can create its usual SCRAM user
 * again.
 */
const applyRebuildLogin = (usual: ClusterSettings, login: KafkaAccess): ClusterSettings => {
  const { kafkaUser, commandConfig, clientInputs, ...rest } = usual
  const bootstrap = login.bootstrap.length > 0 ? login.bootstrap : usual.bootstrap
  return { ...rest, ...login, bootstrap, isRebuildLogin: true }
}

/**
 * Returns the effective settings of a cluster. Relative paths begin at the folder of the configuration file. Throws a
 * usage error if a setting is wrong, or if a file or secret cannot be read.
 */
export const resolveClusterSettings = (config: LoadedConfig, name: string, request: ConfigRequest): ClusterSettings => {
  const cluster = findClusterSection(config, name)
  if (cluster === undefined)
    throw new KdrError(`there is no cluster ${name} in ${config.path ?? 'the configuration'}`, {
      code: 'cluster-not-found',
      exit: 'usage',
    })
  const base = getConfigBaseDir(config, request.cwd)
  const path = `clusters.${name}`
  const resolver = createReferenceResolver(base, request)
  const follow = createFileFollower(base, request)
  const { connect, schemaRegistry } = cluster
  const toAbsolute = (file: string) => resolveConfigPath(file, base, config.home)

  const resolveAccess = (key: 'kafka' | 'rebuildLogin', section: ClusterSection['kafka'] = {}): KafkaAccess =>
    resolveCommandConfig({ ...cluster, kafka: section }, `${path}.${key}`, request, toAbsolute) ??
    resolveKafkaSection(section, `${path}.${key}`, follow)
  const kafka = resolveAccess('kafka', cluster.kafka)
  const mirrors = Object.entries(config.settings.pairs ?? {}).flatMap(([pair, section]) =>
    Object.values(section.clusters).includes(name) ? listMirrorServices(resolvePairSettings(pair, section)) : [],
  )

  const settings: ClusterSettings = {
    name,
    platform: resolvePlatform(cluster.platform ?? {}, toAbsolute),
    ...kafka,
    ...resolveZooKeeper(cluster, `${path}.zookeeper`, follow),
    connect: connect === undefined ? null : follow((latest) => resolveRestService(connect, `${path}.connect`, latest)),
    schemaRegistry: follow((latest) => resolveRegistry(schemaRegistry, `${path}.schemaRegistry`, latest)),
    thresholds: cluster.thresholds ?? {},
    ...omitUndefined({ readiness: cluster.readiness }),
    ...resolvePrometheus(cluster, `${path}.prometheus`, resolver),
    ...(cluster.objectives !== undefined && { objectives: resolveObjectives(cluster.objectives) }),
    ...(cluster.stallTimeout !== undefined && { stallTimeout: cluster.stallTimeout }),
    stabilityInterval: cluster.stability?.interval ?? DEFAULT_STABILITY_WAIT_MS,
    rebuild: resolveRebuild(cluster, toAbsolute),
    scramPassword: createScramPasswordLookup(cluster, kafka.sasl, path, resolver),
    ...(mirrors.length > 0 && { mirrors }),
    notes: cluster.notes ?? null,
  }
  if (cluster.rebuildLogin === undefined) return settings

  const withRebuildLogin = () => applyRebuildLogin(settings, resolveAccess('rebuildLogin', mergeRebuildLogin(cluster)))
  return { ...settings, withRebuildLogin }
}

// The rest of this file resolves whom to call for a cluster: its own escalation levels, or else the general ones.

/** If a question of a recovery goes unanswered for this long, kdr calls the on-call people. */
const DEFAULT_ANSWER_TIMEOUT_MS: Millis = minutes(2)

const PAGERDUTY_URL = 'https://events.pagerduty.com'
const OPSGENIE_URL = 'https://api.opsgenie.com'
const JIRA_URL = 'https://api.atlassian.com/jsm/ops/integration'

type EscalationChannel =
  | { readonly kind: 'slack' | 'teams' | 'webhook'; readonly url: () => string }
  | { readonly kind: 'pagerduty' | 'opsgenie' | 'jira'; readonly url: string; readonly key: () => string }
  | { readonly kind: 'email'; readonly to: readonly string[] }
  | { readonly kind: 'command'; readonly command: readonly string[] }

export interface EscalationSettings {
  /** How long a question may go unanswered before kdr calls people. */
  readonly patience: Millis
  readonly levels: readonly {
    readonly role: string
    readonly contacts: readonly string[]
    readonly at: EscalationPercent
    readonly channels: readonly EscalationChannel[]
  }[]
}

/**
 * Returns at how much of the time target kdr calls this level. By default, the levels get 50, 80 and 100 % in order.
 */
const resolveLevelPercent = (at: string | undefined, levelIndex: number): EscalationPercent =>
  ESCALATION_PERCENTS.find((percent) => `${percent}%` === at) ?? ESCALATION_PERCENTS[levelIndex] ?? 100

/** Resolves one way to call people. Its secret is read only when it is used, and then throws `bad-reference`. */
const resolveChannel = (
  section: ChannelSection,
  references: ReturnType<ReferenceResolver>,
  toAbsolute: (file: string) => string,
): EscalationChannel => {
  const { slack, teams, pagerduty, opsgenie, jira, webhook, email, command = [], url } = section
  const secret = (key: string, reference: SecretReference) => () => references.secret(key, reference).trim()
  // Users often paste the service's full request URL. Remove the path, which kdr adds itself.
  const baseUrl = url?.replace(/(?:\/v2\/(?:alerts|enqueue))?\/*$/, '')
  if (teams !== undefined) return { kind: 'teams', url: secret('teams', teams) }
  if (jira !== undefined) return { kind: 'jira', url: baseUrl ?? JIRA_URL, key: secret('jira', jira) }
  if (slack !== undefined) return { kind: 'slack', url: secret('slack', slack) }
  if (pagerduty !== undefined)
    return { kind: 'pagerduty', url: baseUrl ?? PAGERDUTY_URL, key: secret('pagerduty', pagerduty) }
  if (opsgenie !== undefined)
    return { kind: 'opsgenie', url: baseUrl ?? OPSGENIE_URL, key: secret('opsgenie', opsgenie) }
  if (webhook !== undefined)
    return { kind: 'webhook', url: typeof webhook === 'string' ? () => webhook : secret('webhook', webhook) }
  if (email !== undefined) return { kind: 'email', to: email }

  const [program = '', ...args] = command
  return { kind: 'command', command: [program.includes('/') ? toAbsolute(program) : program, ...args] }
}

/** Returns the escalation of a cluster, or the general one if `cluster` is null. Returns null if none is configured. */
export const resolveEscalation = (
  config: LoadedConfig,
  cluster: string | null,
  request: ConfigRequest,
): EscalationSettings | null => {
  const clusterEscalation = findClusterSection(config, cluster)?.escalation
  const section = clusterEscalation ?? config.settings.escalation
  if (section === undefined) return null

  const base = getConfigBaseDir(config, request.cwd)
  const resolver = createReferenceResolver(base, request)
  const toAbsolute = (file: string) => resolveConfigPath(file, base, config.home)
  const path = clusterEscalation === undefined ? 'escalation' : `clusters.${cluster}.escalation`

  return {
    patience: section.patience ?? DEFAULT_ANSWER_TIMEOUT_MS,
    levels: section.levels.map(({ role, contacts = [], at, notify = [] }, levelIndex) => ({
      role,
      contacts,
      at: resolveLevelPercent(at, levelIndex),
      channels: notify.map((each, index) =>
        resolveChannel(each, resolver(`${path}.levels.${levelIndex}.notify.${index}`), toAbsolute),
      ),
    })),
  }
}
