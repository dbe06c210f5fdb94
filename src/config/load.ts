// Finds and reads the configuration file, and has the types of a cluster's settings. Flags override the environment,
// the environment overrides the file, and the file overrides the defaults. The functions here get the environment and
// the current folder as arguments, instead of reading them from the process.
import { existsSync, lstatSync, statSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { errorMessage, hasCode, KdrError, usageError } from '../errors.ts'
import { advise, kdrNext } from '../model/advice.ts'
import type { KafkaLogin } from '../model/connection.ts'
import type { DiskPodSettings } from '../model/disks.ts'
import { decodeText } from '../model/formats/text.ts'
import type { Known } from '../model/known.ts'
import type { PodSelectors, ServiceRoles } from '../model/node.ts'
import type { ConfiguredObjectives } from '../model/objectives.ts'
import { DEFAULT_REGISTRY_TOPIC_AND_GROUP } from '../model/schema-registry.ts'
import { type Millis, seconds } from '../units.ts'
import { parseConfig } from './parse.ts'
import { readConfigFile } from './read-file.ts'
import type { SecretSource, TlsPem, UserCredentials } from './references.ts'
import type { ClusterSection, ConfigFileContent } from './schema.ts'

interface ConfigFileText {
  readonly path: string
  readonly text: string
}

/**
 * Decodes the file without its byte-order mark. Line ends become `\n`, and no-break spaces from web pages become plain
 * blanks. Throws RangeError.
 */
const decodeConfigText = (bytes: Uint8Array): string => {
  try {
    return decodeText(bytes, { fatal: true }).replace(/\r\n?/g, '\n').replaceAll('\u00a0', ' ')
  } catch (cause) {
    const lines = decodeText(bytes).split(/\r\n?|\n/)
    throw new RangeError(`line ${lines.findIndex((line) => line.includes('\ufffd')) + 1} is not UTF-8 text`, { cause })
  }
}

const readConfigIfExists = (path: string): string | null => {
  try {
    return decodeConfigText(readConfigFile(path))
  } catch (error) {
    if (hasCode(error, 'ENOENT')) return null
    const repair = error instanceof KdrError ? 'shorten it' : 'fix its permissions'
    const hint = error instanceof RangeError ? 'save it as UTF-8' : `${repair}, or name another file with --config`
    throw new KdrError(`cannot read the configuration ${path}: ${errorMessage(error)}`, {
      code: 'config-unreadable',
      exit: 'usage',
      hint,
      cause: error,
    })
  }
}

const swapYamlExtension = (path: string): string =>
  path.endsWith('.yml') ? path.replace(/\.yml$/, '.yaml') : path.replace(/\.yaml$/, '.yml')

/**
 * Finds a file as .yaml or .yml. Throws `config-ambiguous` if both exist. A folder that this user may not enter counts
 * as empty.
 */
const findConfigFile = (path: string): ConfigFileText | null => {
  const otherSpelling = swapYamlExtension(path)
  const tryRead = (file: string) => (existsSync(file) ? readConfigIfExists(file) : null)
  const [text, otherText] = [tryRead(path), tryRead(otherSpelling)]
  if (text !== null && otherText !== null)
    throw usageError(
      `${path} and ${otherSpelling} both exist`,
      'remove one of them, or name one with --config',
      'config-ambiguous',
    )
  if (text !== null) return { path, text }
  return otherText === null ? null : { path: otherSpelling, text: otherText }
}

/** Reads the file that --config or KDR_CONFIG names. Throws `config-not-found`. */
const readNamedConfigFile = (file: string, cwd: string): ConfigFileText => {
  const path = resolve(cwd, file)
  const text = readConfigIfExists(path)
  if (text !== null) return { path, text }
  const otherSpelling = swapYamlExtension(path)
  const hint =
    otherSpelling !== path && existsSync(otherSpelling)
      ? `${otherSpelling} exists: name that file`
      : advise`${kdrNext('config', 'init')} writes a commented example`
  throw usageError(`there is no configuration file ${path}`, hint, 'config-not-found')
}

type ConfigEnvironment = SecretSource['env']

export interface ConfigRequest extends SecretSource {
  /** The value of `--config`. */
  readonly file: string | undefined
  readonly cwd: string
}

export interface LoadedConfig {
  /** The path of the file; null if there is none. */
  readonly path: string | null
  readonly settings: ConfigFileContent
  /** The folder that `~` means. */
  readonly home: string | null
}

/**
 * Returns the folder in which kdr keeps its journals, locks and practice clusters: $XDG_STATE_HOME/kdr, or
 * ~/.local/state/kdr.
 */
export const resolveStateDir = (env: ConfigEnvironment): string =>
  join(env['XDG_STATE_HOME'] || join(env['HOME'] || '/', '.local', 'state'), 'kdr')

/** The paths where kdr looks for a configuration, in order, if the operator names none. */
export const listConfigSearchPaths = (env: ConfigEnvironment, cwd: string): readonly [string, string] => [
  join(cwd, 'kdr.yaml'),
  join(env['XDG_CONFIG_HOME'] || join(env['HOME'] || '/', '.config'), 'kdr', 'config.yaml'),
]

/**
 * A configuration can name programs that kdr runs, and other users may write to the current folder. So a file that kdr
 * finds there must belong to this user or to root. As in git, root also accepts a file of the user who has run sudo.
 */
const requireTrustedOwner = (path: string, env: ConfigEnvironment): void => {
  const user = process.geteuid?.() ?? 0
  const trusted = [0, user === 0 ? Number(env['SUDO_UID']) : user]
  // The owner of a link chooses the file, so both count.
  const stranger = [lstatSync(path).uid, statSync(path).uid].find((owner) => !trusted.includes(owner))
  if (stranger === undefined) return
  throw usageError(
    `${path} belongs to another user (uid ${stranger}), and a configuration can make kdr run programs`,
    'if you trust that file, name it with --config or KDR_CONFIG',
    'config-untrusted',
  )
}

const searchConfigFile = (env: ConfigEnvironment, cwd: string): ConfigFileText | null => {
  const [inCurrentFolder, ofUser] = listConfigSearchPaths(env, cwd)
  const found = findConfigFile(inCurrentFolder)
  if (found === null) return findConfigFile(ofUser)
  requireTrustedOwner(found.path, env)
  return found
}

/**
 * Finds, reads and validates the configuration. Without a file, it is empty. Throws `config-not-found` if a named file
 * does not exist, `config-untrusted` for another user's file in the current folder, and `bad-config` for an invalid one.
 */
export const loadConfig = ({ file, env, cwd, registerSecrets }: ConfigRequest): LoadedConfig => {
  const home = env['HOME'] || null
  const namedFile = file ?? (env['KDR_CONFIG'] || undefined)
  const found = namedFile === undefined ? searchConfigFile(env, cwd) : readNamedConfigFile(namedFile, cwd)

  return {
    path: found?.path ?? null,
    settings: found === null ? {} : parseConfig(found.text, found.path, registerSecrets),
    home,
  }
}

/** Returns the section of a cluster, or undefined if the file has no such cluster or `name` is null. */
export const findClusterSection = (
  { settings: { clusters } }: LoadedConfig,
  name: string | null,
): ClusterSection | undefined => (name !== null && Object.hasOwn(clusters ?? {}, name) ? clusters?.[name] : undefined)

/** The platform that runs the nodes, and how to reach it. Paths are absolute. */
export type PlatformSettings =
  /** No platform is configured. kdr can then only talk to Kafka, and cannot start or stop any node. */
  | { readonly kind: 'none' }
  | { readonly kind: 'process'; readonly state: string }
  | {
      readonly kind: 'docker'
      readonly project: string
      /** The engine, as in DOCKER_HOST. If null, the environment, the context or the default socket decides. */
      readonly host: string | null
      readonly context: string | null
      /** The compose files. If empty, kdr uses those that the labels of the containers name. */
      readonly files: readonly string[]
      readonly roles?: ServiceRoles
    }
  /**
   * systemd services, reached by ssh. If `units` is empty, kdr looks for the usual names. `settings` maps a service to
   * its properties file.
   */
  | {
      readonly kind: 'hosts'
      readonly ssh: readonly string[]
      readonly units: readonly string[]
      readonly settings: Readonly<Record<string, string>>
    }
  | {
      readonly kind: 'kubernetes'
      /** The kubeconfig. If null, kdr uses KUBECONFIG, ~/.kube/config, or the service account of its pod. */
      readonly kubeconfig: string | null
      readonly context: string | null
      readonly namespace: string
      /** Label selectors by role; other roles have the defaults. */
      readonly selectors: PodSelectors
      readonly diskPod?: DiskPodSettings
    }

/** A REST service beside Kafka. */
export interface RestServiceSettings {
  /** The URLs of its instances, as `http://host:port`. If empty, kdr ignores the service. */
  readonly urls: readonly string[]
  /** The trusted authorities as PEM, or null for those of the system. */
  readonly ca: string | null
  readonly auth: UserCredentials | null
}

/** The Schema Registry, with the topic of its schemas and the consumer group that elects its leader. */
export interface SchemaRegistrySettings extends RestServiceSettings {
  readonly topic: string
  readonly group: string
}

/** The settings if none are configured: the platform's nodes, over plain HTTP, with Confluent's defaults. */
export const DEFAULT_REGISTRY_SETTINGS: SchemaRegistrySettings = {
  urls: [],
  ca: null,
  auth: null,
  ...DEFAULT_REGISTRY_TOPIC_AND_GROUP,
}

interface ZooKeeperAccess {
  /** The chroot. It is '' for the root, and null if it is not configured. */
  readonly chroot: string | null
  readonly tls: TlsPem | null
  readonly login: { readonly sasl: UserCredentials | null; readonly digest: UserCredentials | null }
}

/** Settings to rebuild a lost cluster and to start its applications again. */
export interface RebuildSettings {
  /** The absolute paths of the deployment's files and folders. Empty if the platform has the deployment. */
  readonly deployment: readonly string[]
  /** The applications in the order in which kdr starts them. If empty, kdr finds them by their settings. */
  readonly applications: readonly { readonly name: string; readonly health: readonly string[] }[]
  /** The test event at the end of a rebuild, or null if kdr sends none. */
  readonly event: { readonly url: string; readonly topic: string } | null
}

/** A file that a client.properties names. `from`: its path as written there. `to`: its path on this machine. */
export interface MovedFile {
  readonly from: string
  readonly to: string
}

/** The files and variables that kdr has read for a client.properties. Pods and scheduled jobs need the same. */
interface ClientInputs {
  readonly files: readonly MovedFile[]
  readonly variables: readonly string[]
  /** The relative paths that resolve only from the current folder, and so would not work in a scheduled job. */
  readonly inCurrentFolder: readonly string[]
  /** The file has librdkafka's keys, so Kafka's own tools cannot log in with it. */
  readonly librdkafka: boolean
}

export interface ClusterSettings {
  readonly name: string
  readonly platform: PlatformSettings
  /** The addresses of brokers. If empty, kdr uses those that the platform's brokers advertise. */
  readonly bootstrap: readonly string[]
  /** The TLS settings, or null for none. With `anyHost`, the certificate may have another host name. */
  readonly tls: (TlsPem & { readonly anyHost?: true }) | null
  readonly sasl: KafkaLogin | null
  /** The user whose Secret on Kubernetes has the login. */
  readonly kafkaUser?: string
  /**
   * The client.properties that TLS and login come from, for printed commands. Undefined if the configuration has them.
   */
  readonly commandConfig?: string
  readonly clientInputs?: ClientInputs
  /** The ZooKeeper servers as `host:port`. If empty, kdr takes those that the platform runs or the brokers use. */
  readonly zookeeper: readonly string[]
  /** How to connect to ZooKeeper. If undefined, plainly, without a login, and with the chroot that the brokers use. */
  readonly zookeeperAccess?: ZooKeeperAccess
  /** How to reach Kafka Connect. If null, kdr uses the platform's workers over plain HTTP. */
  readonly connect: RestServiceSettings | null
  readonly schemaRegistry: SchemaRegistrySettings
  readonly thresholds: NonNullable<ClusterSection['thresholds']>
  readonly readiness?: NonNullable<ClusterSection['readiness']>
  /** The Prometheus of the cluster, if one is configured. */
  readonly prometheus?: Omit<RestServiceSettings, 'urls'> & {
    readonly url: string
    readonly labels: Readonly<Record<string, string>>
  }
  readonly objectives?: ConfiguredObjectives
  readonly stallTimeout?: Millis
  readonly stabilityInterval: Millis
  /** The settings for a rebuild, if the cluster is configured. */
  readonly rebuild?: RebuildSettings
  /**
   * Returns the password of a SCRAM user, so that kdr can create the user in a rebuilt cluster. The secret is read only
   * by this call, because most machines do not have all passwords.
   */
  readonly scramPassword?: (user: string) => Known<string>
  /**
   * Returns these settings with the login of `rebuildLogin`, which is meant for a rebuilt, empty cluster. Undefined if
   * that is not configured. Its secrets are read only by this call, which throws if this machine lacks them.
   */
  readonly withRebuildLogin?: () => ClusterSettings
  /** These settings are the result of `withRebuildLogin`. */
  readonly isRebuildLogin?: true
  /**
   * The names of the MirrorMaker services that copy between this cluster and its standby or primary, if there are any.
   */
  readonly mirrors?: readonly string[]
  readonly notes: string | null
}

export const DEFAULT_STABILITY_WAIT_MS = seconds(60)

/** Returns the folder that relative paths of the configuration begin at. */
export const getConfigBaseDir = ({ path }: LoadedConfig, cwd: string): string => (path === null ? cwd : dirname(path))
