import type { RequestGate } from '../../adapters/kafka/blocking/gate.ts'
import type { LinkSettings } from '../../adapters/kafka/connection/link.ts'
import { resolveSaslCredentials } from '../../adapters/kafka/connection/sasl.ts'
import type { KafkaTlsSettings } from '../../adapters/kafka/connection/socket.ts'
import { openKafka } from '../../adapters/kafka/open-kafka.ts'
import type { TlsSettingNames } from '../../adapters/system/tls.ts'
import type { ClusterSettings } from '../../config/load.ts'
import type { KdrError } from '../../errors.ts'
import { KDR_CLIENT_ID } from '../../model/quotas.ts'
import type { ChosenCluster } from '../../operations/world.ts'
import type { DeclaredListener, PlatformReader } from '../../ports/platform.ts'
import type { Millis } from '../../units.ts'
import type { Invocation } from '../invocation.ts'
import type { createClusterIdCheck } from './cluster-addresses.ts'

/** Names Kafka's TLS settings for error messages, as they are spelt where the operator has written them. */
const nameKafkaTlsSettings = ({ kind, settings }: ChosenCluster): TlsSettingNames => {
  const { commandConfig: file, clientInputs, sasl, kafkaUser } = settings
  if (kafkaUser !== undefined) {
    const [enable, disable] = ['Name a listener of the Kafka resource', 'leave out the address']
    return { enable, disable, ca: 'kafka.tls.ca', cert: `the Secret of user ${kafkaUser}` }
  }

  const setProtocol = (protocol: string) => `security.protocol=${sasl === null ? '' : 'SASL_'}${protocol} in ${file}`
  if (file !== undefined)
    return {
      enable: `Set ${setProtocol('SSL')}`,
      disable: `set ${setProtocol('PLAINTEXT')}`,
      ca: `${clientInputs?.librdkafka ? 'ssl.ca.location' : 'ssl.truststore.location'} of ${file}`,
      cert: `${clientInputs?.librdkafka ? 'ssl.certificate.location' : 'ssl.keystore.location'} of ${file}`,
    }
  if (kind === 'config')
    return {
      enable: "Set kafka.tls in the configuration; tls: {} trusts the system's authorities",
      disable: 'remove kafka.tls from the configuration',
      ca: 'kafka.tls.ca or truststore',
      cert: 'kafka.tls.cert and key, or keystore',
    }

  return {
    enable: 'Write SSL:// before the address in --bootstrap, or add --command-config client.properties',
    disable: 'remove SSL:// from --bootstrap',
    ca: 'ssl.truststore.location of a client.properties, and add --command-config',
    cert: 'ssl.keystore.location in a client.properties, and add --command-config',
  }
}

/** Merges the TLS settings. The configured values win over those that the platform declares. */
const mergeTls = (configured: ClusterSettings['tls'], declared: DeclaredListener['tls']): KafkaTlsSettings | null => {
  if (configured === null && declared === null) return null
  const { cert = null, key = null } = (configured?.cert ? configured : declared) ?? {}
  return { ...configured, ca: configured?.ca ?? declared?.ca ?? null, cert, key, rejectUnauthorized: true }
}

/** What all Kafka clients of one cluster share. */
interface KafkaAccess {
  /** The addresses that kdr has found first. */
  readonly endpoints: readonly string[]
  readonly listener: PlatformReader['listener']
  readonly dial: PlatformReader['dial']
  readonly checkClusterId: ReturnType<typeof createClusterIdCheck>
  readonly closed: AbortSignal
  readonly gate: RequestGate
}

/** Prepares kdr's login, and returns the function that opens a Kafka client with it. Connects to nothing. */
export const createKafkaOpener = (
  chosen: ChosenCluster,
  { env, terminal }: Invocation,
  { endpoints, listener, dial, checkClusterId, closed, gate }: KafkaAccess,
) => {
  const { settings } = chosen
  let loginFailure: KdrError | null = null
  const sasl = resolveSaslCredentials(settings.sasl, {
    env,
    endpoints,
    onSecrets: terminal.registerSecrets,
    onLoginFailure: (failure) => {
      loginFailure = failure
    },
    signal: closed,
  })

  // With a platform, the operator runs these brokers, so they are no managed service.
  const capabilities = { selfRun: settings.platform.kind !== 'none' }
  const getTls = () => mergeTls(settings.tls, listener?.current()?.tls ?? null)
  const getSasl = () => sasl ?? listener?.current()?.sasl ?? null

  const openWithTimeout = (bootstrap: readonly string[], requestTimeout: Millis, more: Partial<LinkSettings> = {}) =>
    openKafka({
      bootstrap,
      capabilities,
      gate,
      clientId: KDR_CLIENT_ID,
      listener,
      get tls() {
        return getTls()
      },
      tlsNames: nameKafkaTlsSettings(chosen),
      get sasl() {
        return getSasl()
      },
      dial,
      ...(settings.bootstrap.length === 0 && { checkClusterId }),
      requestTimeout,
      ...more,
    })

  return { openWithTimeout, getTls, getSasl, getLoginFailure: () => loginFailure }
}
