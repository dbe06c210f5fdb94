// Works out how kdr connects to a Kafka that Strimzi runs. It chooses a listener of the Kafka resource that fits kdr's
// login, and reads the CA and the Secret of the configured KafkaUser. The listeners come from the resource's spec,
// because a paused Kafka has none in its status.
import { X509Certificate } from 'node:crypto'
import { compact, unique } from '../../../collections.ts'
import { hasCode, KdrError, onCode, onKdrError, usageError } from '../../../errors.ts'
import { advise, type Message, shellLine } from '../../../model/advice.ts'
import type { ClusterNode } from '../../../model/node.ts'
import { type KubeListener, type ListenerRequest, NO_LISTENER } from '../access/request.ts'
import { formatUsers, noKafkaUserError, readSecretData, type SecretData, type ToolLogin } from '../access/secrets.ts'
import type { KubeClient } from '../client.ts'
import { getKubectlScope, type KubectlFormatter } from '../kubectl-commands.ts'
import { type ExpectedPod, getPodTemplate } from '../read/roster.ts'
import { isStrimziInstalled, listStrimziResources, STRIMZI_CLUSTER_LABEL, type StrimziResource } from './resources.ts'

/** Strimzi's ports for its agent, the controllers and replication. They accept only certificates of the cluster CA. */
const INTERNAL_PORTS = [8443, 9090, 9091]

/** Returns the name of a node's Kafka resource, or null if Strimzi does not run the node. */
export const getStrimziClusterOf = (entry: ExpectedPod): string | null =>
  (entry.pod ?? getPodTemplate(entry))?.metadata?.labels?.[STRIMZI_CLUSTER_LABEL] ?? null

export const severalKafkasError = (names: readonly string[]): KdrError =>
  usageError(
    `the namespace has several Kafkas: ${names.join(', ')}`,
    `choose one in the configuration, beside the namespace: selectors: { broker: ${STRIMZI_CLUSTER_LABEL}=${names[0]} }`,
    'cluster-ambiguous',
  )

/**
 * Returns a node's addresses without Strimzi's internal ports, which leaves a controller with none. The first has the
 * listener's `port` and the name that ends in `.svc`, which a broker's certificate has in every cluster domain.
 */
export const listStrimziAddresses = ({ roles, addresses }: ClusterNode, port: number | null): readonly string[] => {
  if (!roles.includes('broker')) return roles.includes('controller') ? [] : addresses
  const hosts = unique(addresses.map((address) => address.replace(/:\d+$/, '')))
  const ports = addresses.map((address) => Number(address.split(':').at(-1)))
  return unique([port ?? [], ports].flat())
    .filter((each) => !INTERNAL_PORTS.includes(each))
    .flatMap((each) =>
      unique([...hosts.filter((host) => host.endsWith('.svc')), ...hosts]).map((host) => `${host}:${each}`),
    )
}

interface StrimziListenerSpec {
  readonly name: string
  readonly port: number
  readonly type: string
  readonly tls?: boolean
  readonly authentication?: { readonly type: string }
  readonly configuration?: {
    readonly brokerCertChainAndKey?: { readonly secretName: string; readonly certificate: string }
  }
}

type KafkaWithListeners = StrimziResource<
  {
    readonly kafka?: {
      readonly listeners?: readonly StrimziListenerSpec[]
      readonly authorization?: { readonly superUsers?: readonly string[] }
    }
    readonly entityOperator?: { readonly userOperator?: { readonly secretPrefix?: string } }
  },
  { readonly listeners?: readonly { name?: string; bootstrapServers?: string; certificates?: readonly string[] }[] }
>

type KafkaUserWithLogin = StrimziResource<
  { readonly authentication?: { readonly type?: string } },
  { readonly secret?: string }
>

const getListenerStatus = ({ status }: KafkaWithListeners, { name }: StrimziListenerSpec) =>
  status?.listeners?.find((each) => each.name === name)

const listBootstrapServiceAddresses = (kafka: KafkaWithListeners, listener: StrimziListenerSpec): readonly string[] => {
  const { name, namespace } = kafka.metadata
  const internal = listener.type === 'internal' ? [`${name}-kafka-bootstrap.${namespace}.svc:${listener.port}`] : []
  return getListenerStatus(kafka, listener)?.bootstrapServers?.split(',') ?? internal
}

/**
 * Finds the listener that a configured address belongs to. A matching port counts only if the host is named after the
 * Kafka.
 */
const findConfiguredListener = (kafka: KafkaWithListeners, bootstrap: readonly string[]) =>
  kafka.spec?.kafka?.listeners?.find((listener) =>
    bootstrap.some(
      (address) =>
        listBootstrapServiceAddresses(kafka, listener).includes(address) ||
        (address.startsWith(`${kafka.metadata.name}-`) && address.endsWith(`:${listener.port}`)),
    ),
  )

/**
 * Returns the authentication types that accept kdr's login, the best first. `undefined` stands for a listener without
 * authentication. `user` is the login of the configured KafkaUser, if there is one.
 */
const listFittingTypes = ({ tls, sasl }: ListenerRequest, user: ToolLogin | null): readonly (string | undefined)[] => {
  if (user?.sasl !== undefined || sasl?.mechanism === 'scram-sha-512') return ['scram-sha-512', 'custom']
  if (sasl !== null) return ['oauth', 'custom']
  if (user !== null) return ['tls', 'custom']
  return tls?.cert ? ['tls', 'custom', undefined] : [undefined]
}

/**
 * Chooses the listener for kdr's login. Among those with the best authentication type, it prefers an internal one, then
 * one with the cluster's CA, then one without TLS unless the login needs TLS.
 */
const chooseStrimziListener = (
  listeners: readonly StrimziListenerSpec[],
  request: ListenerRequest,
  user: ToolLogin | null,
) => {
  const rank = ({ type, tls = false, configuration }: StrimziListenerSpec): number =>
    (type === 'internal' ? 0 : 4) + (configuration?.brokerCertChainAndKey ? 2 : 0) + (tls ? 1 : 0)
  const needsTls = request.tls !== null || user?.certificate !== undefined
  const usable = listeners.filter(({ tls }) => tls === true || !needsTls).toSorted((a, b) => rank(a) - rank(b))
  return listFittingTypes(request, user)
    .flatMap((type) => usable.filter(({ authentication }) => authentication?.type === type))
    .at(0)
}

/**
 * Returns where the certificate or password is in a Secret with these `keys`, or null if it has neither. Strimzi names
 * a certificate `user.crt`, and cert-manager names it `tls.crt`. The result has only names, and no secret value.
 */
const locateLogin = (secret: string, keys: readonly string[], username: string): ToolLogin | null => {
  const prefix = ['user', 'tls'].find((each) => keys.includes(`${each}.crt`) && keys.includes(`${each}.key`))
  if (prefix !== undefined)
    return {
      tls: true,
      certificate: { chain: { secret, key: `${prefix}.crt` }, key: { secret, key: `${prefix}.key` } },
    }
  return keys.includes('password')
    ? { tls: false, sasl: { mechanism: 'scram-sha-512', username, password: { secret, key: 'password' } } }
    : null
}

const SECRET_KEYS_BY_TYPE: Readonly<Record<string, readonly string[]>> = {
  tls: ['user.crt', 'user.key'],
  'scram-sha-512': ['password'],
}

/**
 * Returns the user name of the configured login. Printed commands can then use that KafkaUser's Secret, although kdr
 * itself does not read it.
 */
const getConfiguredUserName = ({ tls, sasl }: ListenerRequest): string | undefined => {
  if (sasl !== null) return 'username' in sasl ? sasl.username : undefined
  return tls?.cert ? /^CN=(.+)$/.exec(new X509Certificate(tls.cert).subject)?.[1] : undefined
}

const loginMissingError = (why: string, hint: Message): KdrError => new KdrError(why, { code: 'no-kafka-login', hint })

interface StrimziLookup {
  readonly kubectl: KubectlFormatter
  readonly request: ListenerRequest
  readonly kafka: KafkaWithListeners
  /** The KafkaUsers, or null if kdr may not list them. */
  readonly users: readonly KafkaUserWithLogin[] | null
  /** Reads a Secret. Returns null if it is missing or kdr may not read it. */
  readSecret(name: string): Promise<SecretData | null>
}

const listUserNames = ({ users }: StrimziLookup, types = Object.keys(SECRET_KEYS_BY_TYPE)): readonly string[] =>
  (users ?? [])
    .filter(({ spec }) => types.includes(spec?.authentication?.type ?? ''))
    .map(({ metadata }) => metadata.name)

/**
 * Finds the login of the configured user. `login` says where it is in the user's Secret, `data` is the content of that
 * Secret, and `problem` says why it cannot be used. kdr reads the Secret only if the user was named as `kafkaUser`.
 */
const readUser = async (lookup: StrimziLookup) => {
  const { request, kafka, users } = lookup
  const name = request.kafkaUser ?? getConfiguredUserName(request)
  if (name === undefined) return { login: null, data: null, problem: null }

  const user = users?.find(({ metadata, status }) => metadata.name === name || status?.secret === name)
  // Without such a KafkaUser, the name is that of a Secret.
  const prefix = users !== null && user === undefined ? '' : kafka.spec?.entityOperator?.userOperator?.secretPrefix
  const secret = user?.status?.secret ?? `${prefix ?? ''}${name}`

  const data = request.kafkaUser === undefined ? null : await lookup.readSecret(secret)
  const keys = data === null ? (SECRET_KEYS_BY_TYPE[user?.spec?.authentication?.type ?? ''] ?? []) : Object.keys(data)
  const login = locateLogin(secret, keys, user?.metadata.name ?? data?.['username'] ?? name)
  if (request.kafkaUser === undefined || (data !== null && login !== null)) return { login, data, problem: null }

  const state = data === null ? 'does not exist' : 'has neither user.crt and user.key nor password'
  const hint =
    login === null
      ? `name a KafkaUser with a certificate or password from Strimzi; ${formatUsers(listUserNames(lookup))}`
      : advise`wait until the User Operator has created it: ${shellLine(lookup.kubectl(`get kafkauser ${name}`))}`
  return { login, data: null, problem: loginMissingError(`Secret ${secret} of user ${name} ${state}`, hint) }
}

/**
 * Reads the certificates to trust for a listener. It combines the CA's Secret, which has both certificates during a
 * renewal, with the Kafka's status, which needs no permission for Secrets. If the listener has its own certificate,
 * that is trusted instead.
 */
const readListenerCa = async (
  { request, kafka, readSecret, kubectl }: StrimziLookup,
  listener: StrimziListenerSpec,
) => {
  const ownCertificate = listener.configuration?.brokerCertChainAndKey
  const location = ownCertificate
    ? { secret: ownCertificate.secretName, key: ownCertificate.certificate }
    : { secret: `${kafka.metadata.name}-cluster-ca-cert`, key: 'ca.crt' }

  if (listener.tls !== true) return { ca: null, location: undefined }
  // The user's TLS settings win if they name a CA, or if the listener's certificate is not from the cluster's CA.
  if (request.tls !== null && (request.tls.ca !== null || ownCertificate !== undefined)) return { ca: null, location }

  const inStatus = getListenerStatus(kafka, listener)?.certificates ?? []
  const data = ownCertificate !== undefined && inStatus.length > 0 ? null : await readSecret(location.secret)
  const inSecret = Object.entries(data ?? {}).filter(([key]) =>
    ownCertificate ? key === ownCertificate.certificate : key.endsWith('.crt'),
  )
  const ca = [...inSecret.map(([, text]) => text), ...inStatus].join('\n')

  const hint = advise`wait until the operator has created it: ${shellLine(kubectl('get kafka'))}`
  const problem = loginMissingError(`Secret ${location.secret} with the CA does not exist`, hint)
  return ca === '' ? { ca: null, location, problem } : { ca, location }
}

const describeListeners = (listeners: readonly StrimziListenerSpec[]): string =>
  listeners.map(({ name, authentication }) => `${name} (${authentication?.type ?? 'no login'})`).join(', ')

/** Builds the error that says why no listener accepts kdr's login. */
const explainNoListener = (lookup: StrimziLookup, listeners: readonly StrimziListenerSpec[]): KdrError => {
  const { request, kafka, users } = lookup
  const { name } = kafka.metadata
  const candidates = listUserNames(lookup, compact(listeners.map(({ authentication }) => authentication?.type)))
  if (request.kafkaUser === undefined && request.sasl === null && !request.tls?.cert) {
    const otherwise =
      users === null
        ? advise`add --kafka-user NAME; ${shellLine(lookup.kubectl('get kafkausers'))} lists the names`
        : 'create a KafkaUser and name it with --kafka-user, or add --command-config client.properties'
    return noKafkaUserError(`Kafka ${name}`, candidates, otherwise)
  }

  return usageError(
    `the login of ${request.kafkaUser ?? 'the configuration'} fits no listener of Kafka ${name}: ${describeListeners(listeners)}`,
    `name another user with --kafka-user; ${formatUsers(candidates)}`,
    'no-kafka-user',
  )
}

/**
 * Chooses the listener, and reads its CA and kdr's login. If no listener fits, the result describes the first one, and
 * its `problem` says why kdr cannot use it.
 */
const resolveListener = async (lookup: StrimziLookup): Promise<KubeListener> => {
  const { request, kafka } = lookup
  const configured = findConfiguredListener(kafka, request.bootstrap)
  // The user has configured an address that belongs to no listener of this Kafka, and so needs nothing from it.
  if (request.bootstrap.length > 0 && configured === undefined && request.kafkaUser === undefined) return NO_LISTENER

  const listeners = configured === undefined ? (kafka.spec?.kafka?.listeners ?? []) : [configured]
  const { login, data, problem } = await readUser(lookup)
  const fitting = chooseStrimziListener(listeners, request, login)
  const listener = fitting ?? listeners[0]
  if (listener === undefined) return NO_LISTENER

  const trust = await readListenerCa(lookup, listener)
  const readFromSecret = (location: { readonly key: string } | undefined) => data?.[location?.key ?? ''] ?? null
  const [password, tls, needsNoLogin] = [
    readFromSecret(login?.sasl?.password),
    listener.tls === true,
    !listener.authentication,
  ]
  const authorization = kafka.spec?.kafka?.authorization
  const isRestricted = needsNoLogin && authorization !== undefined && !authorization.superUsers?.includes('ANONYMOUS')

  return {
    ...NO_LISTENER,
    port: listener.port,
    services: listBootstrapServiceAddresses(kafka, listener),
    isExternal: listener.type !== 'internal' || listener.configuration?.brokerCertChainAndKey !== undefined,
    tls: tls
      ? { ca: trust.ca, cert: readFromSecret(login?.certificate?.chain), key: readFromSecret(login?.certificate?.key) }
      : null,
    sasl:
      login?.sasl === undefined || password === null
        ? null
        : { mechanism: 'scram-sha-512', username: login.sasl.username, password, spelling: 'secret' },
    // `toolLogin` is for the Kafka commands that kdr prints. Without a login, they need it only for TLS.
    toolLogin: (needsNoLogin ? tls : login !== null) ? { ...(!needsNoLogin && login), tls, ca: trust.location } : null,
    problem: problem ?? (fitting === undefined ? explainNoListener(lookup, listeners) : (trust.problem ?? null)),
    grantAdvice:
      "add them to spec.authorization.acls of kdr's KafkaUser; the User Operator removes ACLs that no KafkaUser has",
    ...(isRestricted && {
      note:
        `Kafka ${kafka.metadata.name} has ACLs, and kdr connects to listener ${listener.name} without a login. ` +
        `To log in, add --kafka-user NAME; ${formatUsers(listUserNames(lookup))}`,
    }),
  }
}

const LIST_PERMISSIONS = ['kafkas', 'kafkausers'].map((name) => ({
  verb: 'list',
  resource: `${name}.kafka.strimzi.io`,
}))

/**
 * Returns the listener to use and its login. `clusters` are the Kafka names in the brokers' labels. Returns null if
 * there is no such label, no user is configured, and Strimzi is not installed.
 */
export const readStrimziListener = async (
  client: KubeClient,
  request: ListenerRequest,
  clusters: readonly string[],
  signal: AbortSignal,
): Promise<KubeListener | null> => {
  const isExpected = clusters.length > 0 || request.kafkaUser !== undefined
  if (!isExpected && !(await isStrimziInstalled(client, signal))) return null

  const refusals: KdrError[] = []

  const nullIfForbidden = <T>(work: Promise<T>): Promise<T | null> =>
    work.catch(
      onKdrError(signal, (error) => {
        if (!hasCode(error, 'forbidden')) throw error
        refusals.push(error)
        return null
      }),
    )

  const kafkas = (await nullIfForbidden(listStrimziResources(client, 'Kafka', signal))) as KafkaWithListeners[] | null
  const [kafka, ...others] = (kafkas ?? []).filter(
    ({ metadata }) => clusters.length === 0 || clusters.includes(metadata.name),
  )

  const secretNames: string[] = []

  /** Adds the permissions that this search needs, so that kdr can check them and print their Role. */
  const withReads = (listener: KubeListener): KubeListener => ({
    ...listener,
    reads: [...LIST_PERMISSIONS, ...secretNames.map((name) => ({ verb: 'get', resource: 'secrets', name }))],
  })

  if (kafka === undefined) {
    if (!isExpected) return NO_LISTENER
    if (request.kafkaUser !== undefined)
      secretNames.push(...clusters.map((name) => `${name}-cluster-ca-cert`), request.kafkaUser)
    // The Kafka is missing or unreadable. That is no problem if the user's own settings say how to connect.
    const isConfigured = request.kafkaUser === undefined && (request.bootstrap.length > 0 || request.tls !== null)
    return isConfigured ? NO_LISTENER : withReads({ ...NO_LISTENER, problem: refusals[0] ?? null })
  }

  if (others.length > 0)
    return withReads({
      ...NO_LISTENER,
      problem: severalKafkasError([kafka, ...others].map(({ metadata }) => metadata.name)),
    })

  const users = await listStrimziResources(client, 'KafkaUser', signal, kafka.metadata.name).catch(
    onCode(null, 'forbidden'),
  )

  const readSecret = (name: string) => {
    secretNames.push(name)
    return nullIfForbidden(readSecretData(client, name, signal))
  }

  const resolved = await resolveListener({
    request,
    kafka,
    users: users as KafkaUserWithLogin[] | null,
    readSecret,
    kubectl: getKubectlScope(client).kubectl,
  })
  // A Secret that kdr may not read looks like a missing one, so the refusal is reported instead.
  return withReads(
    hasCode(resolved.problem, 'no-kafka-login') ? { ...resolved, problem: refusals[0] ?? resolved.problem } : resolved,
  )
}
