// The schema of the configuration file. An unknown key is an error: otherwise the operator would notice a mistyped
// threshold only during an incident.
import * as v from 'valibot'
import { compact, omitUndefined, unique } from '../collections.ts'
import { usageError } from '../errors.ts'
import { nameCommand } from '../model/kdr-command.ts'
import { objectivesSectionSchema } from './objectives.ts'
import { ownStepsSchema } from './own-step-schema.ts'
import { pairsSectionSchema } from './pairs.ts'
import {
  backupSectionSchema,
  escalationSectionSchema,
  PLATFORM_MESSAGE,
  platformSectionSchema,
} from './section-schemas.ts'
import {
  booleanSchema,
  checkForProblem,
  choiceSchema,
  commaListSchema,
  durationSchema,
  endpointUrlSchema,
  factorSchema,
  isHostPort,
  listOrSingleSchema,
  minIntegerSchema,
  pathSchema,
  patternSchema,
  pemFileSchema,
  ratioSchema,
  secretReferenceSchema,
  serviceUrlSchema,
  shorthandSchema,
  storeFileSchema,
  strictObjectSchema,
  textSchema,
  trustEntries,
  userSchema,
  zooKeeperServersSchema,
} from './value-schemas.ts'

/**
 * Kafka's protocols (SecurityProtocol). Any other name is a listener's name, and only the brokers know its protocol.
 */
export const SECURITY_PROTOCOLS = ['PLAINTEXT', 'SSL', 'SASL_PLAINTEXT', 'SASL_SSL']

export const protocolHasTls = (protocol: string): boolean => protocol.endsWith('SSL')
export const protocolHasSasl = (protocol: string): boolean => protocol.startsWith('SASL')

interface BootstrapListener {
  /** The address as `host:port`. */
  readonly address: string
  /** One of Kafka's protocols; null if the address has none. */
  readonly protocol: string | null
}

const listenerSchema = v.pipe(
  v.string('expected host:port'),
  v.transform((text): BootstrapListener => {
    const [, name = '', address = text] = /^([A-Z][A-Z0-9_]*):\/\/(.*)$/.exec(text) ?? []
    return { address, protocol: SECURITY_PROTOCOLS.includes(name) ? name : null }
  }),
  v.check(({ address }) => isHostPort(address), 'expected host:port'),
)

/**
 * Broker addresses are often copied with their protocol: `SASL_SSL://kafka-1:9093`. The protocol says whether a
 * connection needs TLS and a login. If kdr ignored it, it could send a password over a plain connection.
 */
const listenersSchema = v.pipe(
  commaListSchema(listenerSchema, 'expected a list of host:port'),
  v.minLength(1, 'expected at least one host:port'),
)

/** Parses `--bootstrap` or `bootstrap.servers`. `source` names the text for errors. Throws `usage`. */
export const requireBootstrap = (text: string, source: string): readonly BootstrapListener[] => {
  const parsed = v.safeParse(listenersSchema, text)
  if (!parsed.success) throw usageError(`${source} is not a list of host:port`, 'write it as kafka-1:9092,kafka-2:9092')
  return parsed.output
}

const listProtocols = (all: readonly BootstrapListener[]): readonly string[] =>
  unique(all.flatMap(({ protocol }) => protocol ?? []))

export const listenersNeedTls = (all: readonly BootstrapListener[]): boolean => listProtocols(all).some(protocolHasTls)

/**
 * Returns why the protocols contradict the configuration, or null if they fit. The text continues a sentence that
 * begins with the name of the setting. A TLS protocol without TLS settings is fine.
 */
export const findProtocolConflict = (
  all: readonly BootstrapListener[],
  configured: { readonly tls: boolean; readonly sasl: boolean },
): string | null => {
  const [protocol, other] = listProtocols(all)
  if (protocol === undefined) return null
  if (other !== undefined) return `names both ${protocol} and ${other}: name the same listener of every broker`
  const needsLogin = protocolHasSasl(protocol)
  if (needsLogin && !configured.sasl)
    return `names ${protocol}, which needs a login: kafka.sasl is missing (mechanism, username, password)`
  if (!needsLogin && configured.sasl)
    return `names ${protocol}, which takes no login, but kafka.sasl is set: remove the protocol or kafka.sasl`
  if (!protocolHasTls(protocol) && configured.tls)
    return `names ${protocol}, which has no TLS, but kafka.tls is set: remove the protocol or kafka.tls`
  return null
}

const scopeSchema = v.pipe(
  listOrSingleSchema(textSchema('a scope'), 'expected a scope'),
  v.transform((all) => all.join(' ')),
)

// `kafka.sasl`: how kdr logs in to brokers. Each mechanism has keys of its own.

const saslKeysSchema = strictObjectSchema({
  mechanism: choiceSchema(['plain', 'scram-sha-256', 'scram-sha-512', 'gssapi', 'oauthbearer', 'aws-msk-iam']),
  username: v.optional(textSchema('a user name')),
  password: v.optional(secretReferenceSchema),
  /** A token, or a file with one. */
  token: v.optional(secretReferenceSchema),
  tokenUrl: v.optional(serviceUrlSchema),
  clientId: v.optional(textSchema('the id of a client')),
  clientSecret: v.optional(secretReferenceSchema),
  scope: v.optional(scopeSchema),
  audience: v.optional(textSchema('an audience')),
  urlencode: v.optional(booleanSchema),
  ...trustEntries,
  extensions: v.optional(v.record(v.string(), textSchema('text'), 'expected names and values')),
  region: v.optional(textSchema('a region of AWS')),
  profile: v.optional(textSchema('a profile of AWS')),
  roleArn: v.optional(textSchema('the ARN of a role')),
  roleSessionName: v.optional(textSchema('the name of a session')),
  externalId: v.optional(textSchema('the external id of a role')),
  stsRegion: v.optional(textSchema('a region of AWS')),
  serviceName: v.optional(textSchema("the first part of the brokers' principals")),
  principal: v.optional(textSchema('a Kerberos principal')),
  keytab: v.optional(pathSchema('the path of a keytab')),
  krb5Config: v.optional(pathSchema('the path of a krb5.conf')),
})

export type SaslSection = v.InferOutput<typeof saslKeysSchema>
type SaslSectionKey = Exclude<keyof SaslSection, 'mechanism'>

const ROLE_KEYS = ['roleSessionName', 'externalId', 'stsRegion'] as const

/** Lists the keys that a SASL mechanism allows (`own`), and those that it requires (`needed`). */
const listMechanismKeys = ({
  mechanism,
  token,
  ...others
}: SaslSection): Readonly<Record<'own' | 'needed', readonly SaslSectionKey[]>> => {
  if (mechanism === 'aws-msk-iam') {
    const needsRole = ROLE_KEYS.some((key) => others[key] !== undefined)
    return { own: ['region', 'profile', 'roleArn', ...ROLE_KEYS], needed: needsRole ? ['roleArn'] : [] }
  }
  if (mechanism === 'gssapi') return { own: ['serviceName', 'principal', 'keytab', 'krb5Config'], needed: [] }
  if (mechanism !== 'oauthbearer') return { own: ['username', 'password'], needed: ['username', 'password'] }
  const server = ['tokenUrl', 'clientId', 'clientSecret'] as const
  const options = ['scope', 'audience', 'urlencode', 'ca', 'truststore', 'truststorePassword'] as const
  return { own: ['token', ...server, ...options, 'extensions'], needed: token === undefined ? server : [] }
}

/** Returns what contradicts the mechanism or is missing for it, or null if the section is right. */
const findSaslProblem = (section: SaslSection): string | null => {
  const given = (Object.keys(section) as (keyof SaslSection)[]).filter(
    (key): key is SaslSectionKey => key !== 'mechanism' && section[key] !== undefined,
  )
  const { own, needed } = listMechanismKeys(section)
  const unusedKey = given.find((key) => !own.includes(key))
  if (unusedKey !== undefined)
    return `has ${unusedKey}, which ${section.mechanism} does not use; it has ${own.join(', ')}`
  const missing = needed.filter((key) => section[key] === undefined)
  if (missing.length > 0)
    return `has no ${missing.join(', ')}${section.mechanism === 'oauthbearer' ? ', and no token' : ''}`
  return section.token !== undefined && section.tokenUrl !== undefined
    ? 'has both token and tokenUrl: remove one'
    : null
}

const saslSchema = v.pipe(saslKeysSchema, checkForProblem(findSaslProblem))

const tlsSchema = strictObjectSchema({
  ...trustEntries,
  cert: pemFileSchema,
  key: pemFileSchema,
  keystore: storeFileSchema,
  keystorePassword: v.optional(secretReferenceSchema),
  keyPassword: v.optional(secretReferenceSchema),
})

export type TlsSection = v.InferOutput<typeof tlsSchema>

const movedFileSchema = strictObjectSchema({ from: textSchema('a path'), to: pathSchema('the path of a file') })

export const KAFKA_USER_PATTERN = /^\w[\w.@-]*$/

const kafkaKeysSchema = strictObjectSchema({
  bootstrap: v.optional(listenersSchema),
  tls: v.optional(tlsSchema),
  sasl: v.optional(saslSchema),
  user: v.optional(patternSchema(KAFKA_USER_PATTERN, 'expected the name of a user', (text) => text.trim())),
  commandConfig: v.optional(pathSchema('the path of a client.properties')),
  movedFiles: v.optional(v.array(movedFileSchema, 'expected a list of { from, to }')),
})

type KafkaKeys = v.InferOutput<typeof kafkaKeysSchema>

/** Returns what contradicts `commandConfig`, the client.properties that has its own TLS and login, or null. */
const findCommandConfigConflict = ({
  commandConfig,
  movedFiles,
  tls,
  sasl,
  bootstrap = [],
}: KafkaKeys): string | null => {
  if (commandConfig === undefined) return movedFiles === undefined ? null : 'has movedFiles, but no commandConfig'
  if (tls !== undefined || sasl !== undefined)
    return `has both commandConfig and ${tls === undefined ? 'sasl' : 'tls'}: remove one of them`
  const [protocol] = listProtocols(bootstrap)
  return protocol === undefined
    ? null
    : `has commandConfig, which says the protocol: remove ${protocol}:// from bootstrap`
}

/** Returns the problem if the section has another login besides `user`, whose login is in a Secret. Otherwise null. */
const findUserConflict = ({ user, sasl, commandConfig, tls }: KafkaKeys): string | null => {
  const logins = { sasl, commandConfig, 'tls.cert': tls?.cert, 'tls.keystore': tls?.keystore }
  const [other] = Object.keys(omitUndefined(logins))
  return user === undefined || other === undefined ? null : `has two logins, user and ${other}: remove one of them`
}

const findBootstrapConflict = ({ bootstrap = [], tls, sasl, commandConfig, user }: KafkaKeys): string | null =>
  (commandConfig ?? user) === undefined
    ? findProtocolConflict(bootstrap, { tls: tls !== undefined, sasl: sasl !== undefined })
    : null

const kafkaSchema = v.pipe(
  kafkaKeysSchema,
  checkForProblem(findCommandConfigConflict),
  checkForProblem(findUserConflict),
  v.forward(checkForProblem(findBootstrapConflict), ['bootstrap']),
  v.transform(({ bootstrap, ...rest }) => ({
    ...(bootstrap === undefined ? {} : { bootstrap: bootstrap.map(({ address }) => address) }),
    // A TLS protocol in the address implies `tls: {}`, which trusts the system's authorities.
    ...(listenersNeedTls(bootstrap ?? []) ? { tls: {} } : {}),
    ...rest,
  })),
)

/** The login that kdr uses for a rebuilt cluster, which has no ACLs and SCRAM users yet. */
const rebuildLoginSchema = v.pipe(
  kafkaSchema,
  checkForProblem(({ commandConfig, sasl, tls, user }) =>
    (commandConfig ?? sasl ?? user ?? tls?.cert ?? tls?.keystore) === undefined
      ? 'has no login: set commandConfig, sasl, user, or a client certificate in tls'
      : null,
  ),
)

/** A REST service beside Kafka. */
const restServiceSchema = strictObjectSchema({
  urls: commaListSchema(serviceUrlSchema, 'expected a list of http://host:port'),
  ...trustEntries,
  auth: v.optional(userSchema),
})

const registrySchema = strictObjectSchema({
  ...restServiceSchema.entries,
  urls: v.optional(v.pipe(restServiceSchema.entries.urls, v.minLength(1, 'expected at least one http://host:port'))),
  topic: v.optional(textSchema('a topic')),
  group: v.optional(textSchema('a group')),
})

const groupListSchema = commaListSchema(
  textSchema('the name of a consumer group'),
  'expected a list of consumer groups',
)

const thresholdsSchema = strictObjectSchema({
  diskUsed: v.optional(ratioSchema),
  leaderImbalance: v.optional(ratioSchema),
  roundTripP99: v.optional(durationSchema),
  uptime: v.optional(durationSchema),
  lagInterval: v.optional(durationSchema),
  throughput: v.optional(ratioSchema),
  slowdown: v.optional(factorSchema),
  ignoreGroups: v.optional(groupListSchema),
  memberlessGroups: v.optional(groupListSchema),
})

/** The Prometheus server with the cluster's metrics. `labels` select the cluster if the server has several. */
const prometheusSchema = strictObjectSchema({
  url: serviceUrlSchema,
  ...trustEntries,
  auth: v.optional(userSchema),
  labels: v.optional(
    v.record(
      v.pipe(v.string(), v.regex(/^[A-Za-z_]\w*$/, 'expected the name of a label')),
      textSchema('the value of a label'),
    ),
  ),
})

/** The thresholds of `kdr readiness`, and the ids of the findings that the operator accepts. */
const readinessSchema = strictObjectSchema({
  backup: v.optional(durationSchema),
  verified: v.optional(durationSchema),
  drill: v.optional(durationSchema),
  certificate: v.optional(durationSchema),
  replicas: v.optional(minIntegerSchema(1)),
  accept: v.optional(
    commaListSchema(
      textSchema('the id of a finding'),
      `expected a list of ids, as ${nameCommand('readiness')} prints them`,
    ),
  ),
})

const zooKeeperSchema = strictObjectSchema({
  servers: v.optional(zooKeeperServersSchema),
  tls: v.optional(tlsSchema),
  sasl: v.optional(
    strictObjectSchema({
      mechanism: v.optional(choiceSchema(['digest-md5'], 'expected digest-md5: Kerberos (GSSAPI) is not supported')),
      ...userSchema.entries,
    }),
  ),
  digest: v.optional(userSchema),
})

/** An application that uses Kafka, and the URLs that must answer before kdr starts the next one. */
const applicationSchema = strictObjectSchema({
  name: v.pipe(
    textSchema('the name of an application'),
    v.regex(/^(?:[^*]*|[a-z0-9-]+\/\*)$/, 'expected a name, or NAMESPACE/* for the Deployments of a namespace'),
  ),
  health: v.optional(listOrSingleSchema(endpointUrlSchema, 'expected a list of http://host:port/path')),
})

const eventSchema = strictObjectSchema({ url: endpointUrlSchema, topic: textSchema('a topic') })

const restoreSchema = strictObjectSchema({
  first: v.optional(commaListSchema(textSchema('a topic, or a glob'), 'expected a list of topics or globs')),
  fence: v.optional(booleanSchema),
})

const clusterKeysSchema = strictObjectSchema({
  platform: v.optional(platformSectionSchema),
  kafka: v.optional(kafkaSchema),
  rebuildLogin: v.optional(rebuildLoginSchema),
  zookeeper: v.optional(zooKeeperSchema),
  connect: v.optional(restServiceSchema),
  schemaRegistry: v.optional(registrySchema),
  thresholds: v.optional(thresholdsSchema),
  readiness: v.optional(readinessSchema),
  prometheus: v.optional(prometheusSchema),
  objectives: v.optional(objectivesSectionSchema),
  stallTimeout: v.optional(durationSchema),
  stability: v.optional(strictObjectSchema({ interval: durationSchema })),
  deployment: v.optional(
    listOrSingleSchema(pathSchema('a file or folder of the deployment'), 'expected a list of files or folders'),
  ),
  applications: v.optional(
    commaListSchema(shorthandSchema('name', applicationSchema), 'expected a list of names, or of { name, health }'),
  ),
  event: v.optional(eventSchema),
  scramUsers: v.optional(v.array(userSchema, 'expected a list of { username, password }')),
  backup: v.optional(backupSectionSchema),
  restore: v.optional(restoreSchema),
  escalation: v.optional(escalationSectionSchema),
  steps: v.optional(ownStepsSchema),
  notes: v.optional(v.string('expected text')),
})

const NO_PLATFORM_MESSAGE =
  `is missing: ${PLATFORM_MESSAGE}; ` +
  'with kafka.bootstrap alone, kdr can diagnose and back up the cluster, but not recover it'

const clusterSchema = v.pipe(
  clusterKeysSchema,
  v.forward(
    v.check(
      ({ platform, kafka }) => platform !== undefined || (kafka?.bootstrap ?? kafka?.commandConfig) !== undefined,
      NO_PLATFORM_MESSAGE,
    ),
    ['platform'],
  ),
  v.forward(
    v.check(
      ({ platform, kafka }) => kafka?.user === undefined || platform?.kubernetes !== undefined,
      'has user, which needs platform.kubernetes: the login is in a Secret there',
    ),
    ['kafka'],
  ),
  v.forward(
    v.check(
      ({ platform, rebuildLogin }) => rebuildLogin?.user === undefined || platform?.kubernetes !== undefined,
      'has user, which needs platform.kubernetes: the login is in a Secret there',
    ),
    ['rebuildLogin'],
  ),
  // `rebuildLogin.sasl` cannot inherit TLS from a client.properties. Without its own TLS, it could send the password in
  // clear text.
  v.forward(
    v.check(
      ({ kafka, rebuildLogin }) =>
        kafka?.commandConfig === undefined || rebuildLogin?.sasl === undefined || rebuildLogin.tls !== undefined,
      'has sasl, which cannot use the TLS settings of kafka.commandConfig: name a commandConfig of its own, or add tls',
    ),
    ['rebuildLogin'],
  ),
)

const clusterNameSchema = v.pipe(
  v.string(),
  v.regex(/^[A-Za-z0-9][\w.-]*$/, 'expected a name of letters, digits, dots, dashes'),
)
const CLUSTER_LIST_MESSAGE = 'is a list; write each cluster below its name: clusters: { prod: { … } }'

export const configFileSchema = strictObjectSchema({
  default: v.optional(textSchema("a cluster's name")),
  backup: v.optional(backupSectionSchema),
  restore: v.optional(restoreSchema),
  escalation: v.optional(escalationSectionSchema),
  steps: v.nullish(ownStepsSchema),
  pairs: v.nullish(pairsSectionSchema),
  // A file without a cluster is valid: the example has none.
  clusters: v.nullish(
    v.pipe(
      v.unknown(),
      v.check((value) => !Array.isArray(value), CLUSTER_LIST_MESSAGE),
      v.record(clusterNameSchema, clusterSchema),
    ),
  ),
})

export type ConfigFileContent = v.InferOutput<typeof configFileSchema>
export type ClusterSection = v.InferOutput<typeof clusterSchema>
export type SecretReference = v.InferOutput<typeof secretReferenceSchema>

/** The fields in which valibot's schemas have other schemas. */
interface NestedSchemas {
  readonly pipe?: readonly NestedSchemas[]
  readonly wrapped?: NestedSchemas
  readonly item?: NestedSchemas
  readonly value?: NestedSchemas
  readonly entries?: Readonly<Record<string, NestedSchemas>>
}

/** Walks a schema, and lists the path of each object in it together with that object's keys. */
const listKeysByPath = (
  { pipe, wrapped, item, value, entries }: NestedSchemas,
  path: readonly string[],
): (readonly [string, readonly string[]])[] => {
  if (pipe !== undefined) return pipe.flatMap((part) => listKeysByPath(part, path))
  if (wrapped !== undefined) return listKeysByPath(wrapped, path)
  if (entries === undefined) return compact([item, value]).flatMap((each) => listKeysByPath(each, [...path, '*']))
  return [
    [path.join('.'), Object.keys(entries)],
    ...Object.entries(entries).flatMap(([key, each]) => listKeysByPath(each, [...path, key])),
  ]
}

/** The allowed keys of each path, for "did you mean". An asterisk means any cluster name, or any item of a list. */
export const KNOWN_CONFIG_KEYS = Object.fromEntries(listKeysByPath(configFileSchema as NestedSchemas, []))
