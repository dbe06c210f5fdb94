// Finds out how to connect to the client listener of Bitnami's Kafka chart, version 24 or later. The chart's ConfigMap
// has the protocol and the SASL mechanisms. The pods name the users, and the Secrets with their passwords and the CA.
import type { V1PodSpec, V1Volume } from '@kubernetes/client-node'
import { compact } from '../../../collections.ts'
import { KdrError, onCode, onKdrError, usageError } from '../../../errors.ts'
import { parseServerProperties } from '../../../model/formats/java-properties.ts'
import type { KubeClient } from '../client.ts'
import { formatClientKubectl } from '../kubectl-commands.ts'
import type { ExpectedPod } from '../read/roster.ts'
import { getResource } from '../resources.ts'
import { type KubeListener, type ListenerRequest, NO_LISTENER } from './request.ts'
import { formatUsers, noKafkaUserError, readSecretData, type ToolLogin } from './secrets.ts'

const PASSWORDS_KEY = 'client-passwords'
/**
 * The SASL mechanisms in order of preference. PLAIN is first, because brokers take its passwords from the Secret at
 * every start, and those of SCRAM only at their first.
 */
const MECHANISMS = ['plain', 'scram-sha-512', 'scram-sha-256'] as const

const findVolume = ({ volumes }: V1PodSpec, name: string) => volumes?.find((volume) => volume.name === name)

const findVolumeSecret = (volume: V1Volume | undefined): string | undefined =>
  volume?.secret?.secretName ?? volume?.projected?.sources?.find(({ secret }) => secret !== undefined)?.secret?.name

const findVariable = ({ initContainers = [], containers }: V1PodSpec, name: string) =>
  [...initContainers, ...containers].flatMap(({ env = [] }) => env).find((variable) => variable.name === name)

/**
 * Reads the protocol and SASL mechanism of the listener on `port`. If kdr may not read the ConfigMap, the protocol is
 * undefined, and the caller assumes the chart's default.
 */
const readProtocol = async (client: KubeClient, configMap: string, port: number, signal: AbortSignal) => {
  const configMapObject = await getResource(client, 'configmaps', configMap, signal).catch(
    onCode(null, 'forbidden', 'not-found'),
  )
  const settings = parseServerProperties(configMapObject?.data?.['server.properties'] ?? '')
  const listItems = (key: string) => (settings.get(key) ?? '').toLowerCase().split(/\s*,\s*/)
  const [name] = listItems('listeners').flatMap((each) => (each.endsWith(`:${port}`) ? each.split(':', 1) : []))
  const protocol = listItems('listener.security.protocol.map').find((each) => each.startsWith(`${name}:`))
  return {
    protocol: protocol?.split(':')[1],
    mechanism: MECHANISMS.find((each) => listItems('sasl.enabled.mechanisms').includes(each)) ?? 'plain',
  }
}

/**
 * Returns the chart's client listener with its login. Returns null if the pods are not the chart's, or if the user has
 * configured the address of another listener.
 */
export const readBitnamiListener = async (
  client: KubeClient,
  { kafkaUser, ...configured }: ListenerRequest,
  [broker]: readonly ExpectedPod[],
  signal: AbortSignal,
): Promise<KubeListener | null> => {
  const spec = broker?.pod?.spec ?? broker?.statefulSet?.spec?.template.spec
  const configMap = spec && findVolume(spec, 'kafka-configmaps')?.configMap?.name
  const port = broker?.container?.ports?.find(({ name }) => name === 'client')?.containerPort
  if (spec === undefined || configMap === undefined || port === undefined) return null

  const namesOtherListener = configured.bootstrap.some((address) => !address.endsWith(`:${port}`))
  if (namesOtherListener && kafkaUser === undefined) return null

  const users = findVariable(spec, 'KAFKA_CLIENT_USERS')?.value?.split(',') ?? []
  const { protocol = users.length > 0 ? 'sasl_plaintext' : 'plaintext', mechanism } = await readProtocol(
    client,
    configMap,
    port,
    signal,
  )

  const [hasTls, hasSasl] = [protocol.endsWith('ssl'), protocol.startsWith('sasl')]
  const caSecret = hasTls ? findVolumeSecret(findVolume(spec, 'kafka-certs')) : undefined
  const passwordSecret =
    findVariable(spec, 'KAFKA_CLIENT_PASSWORDS')?.valueFrom?.secretKeyRef?.name ??
    findVolumeSecret(findVolume(spec, 'kafka-sasl')) ??
    ''

  const configuredUser =
    configured.sasl !== null && 'username' in configured.sasl ? configured.sasl.username : undefined
  // The user may also name the Secret of the passwords, which stands for the chart's first user.
  const username = (kafkaUser === passwordSecret ? users[0] : (kafkaUser ?? configuredUser)) ?? ''
  // The Secret has the passwords as one list, in the order of the users. -1 means that it has none for this user.
  const passwordIndex = hasSasl && passwordSecret !== '' ? users.indexOf(username) : -1

  // Each of these is the name of a Secret that kdr must read, or false. The user's own settings need no Secret.
  const [caSecretToRead, passwordSecretToRead] = [
    configured.tls === null && caSecret,
    passwordIndex >= 0 && kafkaUser !== undefined && passwordSecret,
  ]

  const listenerWithoutLogin: KubeListener = {
    ...NO_LISTENER,
    port,
    reads: [
      { verb: 'get', resource: 'configmaps', name: configMap },
      ...compact([caSecretToRead, passwordSecretToRead]).map((name) => ({ verb: 'get', resource: 'secrets', name })),
    ],
  }

  const findProblem = (): KdrError | null => {
    const subject = `the client listener of Bitnami's chart`
    if (kafkaUser === undefined)
      return hasSasl && configured.sasl === null ? noKafkaUserError(subject, users, 'set kafka.sasl') : null
    if (!hasSasl) return usageError(`${subject} takes no password`, 'leave out --kafka-user and kafka.user')
    return passwordIndex < 0
      ? usageError(`${subject} has no user ${kafkaUser}`, `name one of ${formatUsers(users)}`)
      : null
  }

  const readSecrets = async (): Promise<KubeListener> => {
    const [certificates, passwords] = await Promise.all(
      [caSecretToRead, passwordSecretToRead].map((name) => (name ? readSecretData(client, name, signal) : null)),
    )
    const caKey = ['ca.crt', 'kafka-ca.crt'].find((key) => certificates?.[key] !== undefined)
    const password = passwords?.[PASSWORDS_KEY]?.trim().split(/[,;]/)[passwordIndex]
    if (passwordSecretToRead && password === undefined)
      throw new KdrError(
        `Secret ${passwordSecret} does not exist, or has no password for ${username} in ${PASSWORDS_KEY}`,
        {
          code: 'no-kafka-login',
          hint: formatClientKubectl(client, `describe secret ${passwordSecret}`),
        },
      )

    const ca = caSecret === undefined || caKey === undefined ? undefined : { secret: caSecret, key: caKey }
    const sasl: ToolLogin['sasl'] = {
      mechanism,
      username,
      password: { secret: passwordSecret, key: PASSWORDS_KEY },
      index: users.length > 1 ? passwordIndex : undefined,
    }
    // The Kafka commands that kdr prints get a login only if they need one, and kdr knows where all its parts are.
    const isComplete = (!hasSasl || passwordIndex >= 0) && (hasTls ? ca !== undefined : hasSasl)
    return {
      ...listenerWithoutLogin,
      tls: hasTls ? { ca: certificates?.[caKey ?? ''] ?? null, cert: null, key: null } : null,
      sasl: password === undefined ? null : { mechanism, username, password, spelling: 'secret' },
      toolLogin: isComplete ? { tls: hasTls, ca, ...(hasSasl && { sasl }) } : null,
      problem: findProblem(),
    }
  }

  return readSecrets().catch(onKdrError(signal, (problem) => ({ ...listenerWithoutLogin, problem })))
}
