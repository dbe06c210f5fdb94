// Resolves the parts of a client.properties that come from elsewhere: the placeholders of config providers, a JAAS
// file, and a login in librdkafka's keys. kdr resolves only the keys that it uses. It records every file and
// environment variable that it reads, so that it can pass them on to the pods and scheduled jobs that it sets up.
import { existsSync, readdirSync, statSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { compact, splitList } from '../collections.ts'
import { errorMessage, KdrError } from '../errors.ts'
import { decodeJavaProperties, parseJavaProperties } from '../model/formats/java-properties.ts'
import type { ConfigRequest, MovedFile } from './load.ts'
import { readConfigFile } from './read-file.ts'

export const clientConfigError = (message: string, hint: string, cause?: unknown): KdrError =>
  new KdrError(message, { code: 'bad-client-config', exit: 'usage', hint, cause })

/** Variables with options for the Java of Kafka's tools. Earlier ones win. */
const JAVA_OPTION_VARIABLES = ['KAFKA_OPTS', 'JDK_JAVA_OPTIONS', 'JAVA_TOOL_OPTIONS']

export type ClientSources = ReturnType<typeof openClientSources>

/**
 * Opens the files and variables that a client.properties may refer to. `path` is the absolute path of the
 * client.properties. `moved` maps paths as written there to their location on this machine.
 */
export const openClientSources = (
  path: string,
  { cwd, env }: Pick<ConfigRequest, 'cwd' | 'env'>,
  moved: readonly MovedFile[],
) => {
  const files = new Map<string, string>()
  const variables = new Set<string>()
  const isMoved = (from: string): boolean => moved.some((file) => file.from === from)

  /**
   * Returns the absolute path of a file. Kafka resolves a relative path from the current folder. kdr does too, but then
   * also tries the folder of the client.properties.
   */
  const locateFile = (from: string): string =>
    moved.find((file) => file.from === from)?.to ??
    [resolve(cwd, from), resolve(dirname(path), from)].find((file) => existsSync(file)) ??
    resolve(cwd, from)

  const useFile = (from: string): string => {
    const to = locateFile(from)
    files.set(from, to)
    return to
  }

  const readVariable = (name: string): string | undefined => {
    variables.add(name)
    return env[name]
  }

  return {
    locateFile,
    /** Returns the absolute path of a file such as a keytab, and records that the login needs it. */
    useFile,
    /** Reads the file that `setting` names. Throws `bad-client-config`. */
    readFile: (from: string, setting: string): Uint8Array => {
      try {
        return readConfigFile(useFile(from))
      } catch (error) {
        const message = `cannot read ${setting} of ${path}: ${errorMessage(error)}`
        throw clientConfigError(message, 'check the path and its permissions', error)
      }
    },
    /**
     * Lists the files of a folder, or none if it is not a folder. If the files were moved, as in a pod, they come from
     * `moved`.
     */
    listFolder: (from: string): readonly string[] => {
      const movedFromFolder = moved.flatMap((file) =>
        resolve(dirname(file.from)) === resolve(from) ? [file.from] : [],
      )
      const inspect = (file: string) => statSync(locateFile(file), { throwIfNoEntry: false })
      if (movedFromFolder.length > 0 || inspect(from)?.isDirectory() !== true) return movedFromFolder
      return readdirSync(locateFile(from))
        .map((name) => join(from, name))
        .filter((file) => inspect(file)?.isFile())
    },
    readVariable,
    /** Returns the value of `-Dname=value` in KAFKA_OPTS or another variable with options for Java. */
    javaProperty: (name: string): string | undefined => {
      for (const variable of JAVA_OPTION_VARIABLES) {
        const words = env[variable]?.match(/(?:"[^"]*"|'[^']*'|\S)+/g) ?? []
        const found = words
          .map((word) => word.replaceAll(/"([^"]*)"|'([^']*)'/g, '$1$2'))
          .findLast((word) => word.startsWith(`-D${name}=`))
        if (found === undefined) continue
        variables.add(variable)
        return found.slice(`-D${name}=`.length)
      }
      return undefined
    },
    invalid: (why: string, hint: string, cause?: unknown): KdrError =>
      clientConfigError(`${path}: ${why}`, hint, cause),
    /**
     * Lists the files and variables that were read. `inCurrentFolder` has the paths that work only from this folder.
     */
    listUsed: () => ({
      files: Array.from(files, ([from, to]) => ({ from, to })),
      variables: [...variables],
      inCurrentFolder: [...files].flatMap(([from, to]) =>
        to === resolve(cwd, from) && to !== resolve(dirname(path), from) && !isMoved(from) ? [from] : [],
      ),
    }),
  }
}

/** Parses the text of a properties file. Throws `bad-client-config`. */
export const parsePropertiesFile = (text: string, path: string): ReadonlyMap<string, string> => {
  try {
    return parseJavaProperties(text)
  } catch (error) {
    const hint = 'write \\\\ for a backslash, as in every properties file'
    throw clientConfigError(`${path}: ${errorMessage(error)}`, hint, error)
  }
}

// Config providers (KIP-421): `${file:/etc/kafka/secrets.properties:password}`, `${env:NAME}`, `${dir:/mnt:password}`.

const PLACEHOLDER_PATTERN = /\$\{([^}]*?):(?:([^}]*?):)?([^}]*?)\}/g

interface ProviderLookup {
  /** The setting that has the placeholder. */
  readonly setting: string
  /** The middle part of the placeholder: the path of a file or folder. It is empty for a variable. */
  readonly place: string
  readonly key: string
}

type ConfigProvider = (lookup: ProviderLookup, sources: ClientSources) => string

/** The supported providers, by class name without the package. This way, Strimzi's EnvVarConfigProvider matches too. */
const CONFIG_PROVIDERS: Readonly<Record<string, ConfigProvider>> = {
  FileConfigProvider: ({ setting, place, key }, { readFile, invalid }) => {
    const value = parsePropertiesFile(decodeJavaProperties(readFile(place, `the file in ${setting}`)), place).get(key)
    if (value === undefined) throw invalid(`${setting} refers to the key ${key}, which ${place} lacks`, 'add it there')
    return value
  },
  DirectoryConfigProvider: ({ setting, place, key }, { readFile }) =>
    decodeJavaProperties(readFile(join(place, key), `the file in ${setting}`)).replace(/\r?\n$/, ''),
  EnvVarConfigProvider: ({ setting, key }, { readVariable, invalid }) => {
    const value = readVariable(key)
    if (value === undefined) throw invalid(`${setting} refers to $${key}, which is not set`, 'export this variable')
    return value
  },
}

/** Returns the parameter of the provider that forbids this lookup, or null if none does. */
const findProviderLimit = (
  getParameter: (name: string) => string | undefined,
  { place, key }: ProviderLookup,
): string | null => {
  const [pattern, allowed] = [getParameter('allowlist.pattern'), splitList(getParameter('allowed.paths'))]
  const isAllowed = (folder: string) => join(place, '/').startsWith(join(folder, '/'))
  if (allowed.length > 0 && !allowed.some(isAllowed)) return 'allowed.paths'
  try {
    return pattern === undefined || new RegExp(`^(?:${pattern})$`).test(key) ? null : 'allowlist.pattern'
  } catch {
    // Java's patterns have more syntax. One that JavaScript cannot compile is ignored.
    return null
  }
}

type GetProperty = (key: string) => string | undefined

/**
 * Returns a getter that resolves the placeholders of config providers. It gives the trimmed value of a key, or
 * undefined if that is missing or empty, and throws `bad-client-config`.
 */
export const withConfigProviders =
  (all: ReadonlyMap<string, string>, sources: ClientSources): GetProperty =>
  (setting) => {
    const resolvePlaceholder = (placeholder: string, name: string, place: string | undefined, key: string): string => {
      const prefix = `config.providers.${name}`
      if (!splitList(all.get('config.providers')).includes(name)) {
        // As in Kafka, leave an unknown placeholder as it is, because a password may look like one.
        if (!['file', 'env', 'dir'].includes(name)) return placeholder
        throw sources.invalid(
          `${setting} refers to the config provider ${name}, which config.providers does not list`,
          `add ${name} to config.providers, and set ${prefix}.class`,
        )
      }

      const className = all.get(`${prefix}.class`)?.trim()
      const simpleName = className?.replace(/^.*\./, '') ?? ''
      const provider = Object.hasOwn(CONFIG_PROVIDERS, simpleName) ? CONFIG_PROVIDERS[simpleName] : undefined
      if (provider === undefined)
        throw sources.invalid(
          `${setting} needs ${prefix}.class, which is ${className ?? 'missing'}`,
          `kdr has Kafka's own providers: ${Object.keys(CONFIG_PROVIDERS).join(', ')}`,
        )

      const lookup = { setting, place: place ?? '', key }
      const limit = findProviderLimit((parameter) => all.get(`${prefix}.param.${parameter}`), lookup)
      if (limit !== null)
        throw sources.invalid(
          `${setting} refers to a value that ${prefix}.param.${limit} forbids`,
          'correct one of them',
        )
      return provider(lookup, sources)
    }
    return all.get(setting)?.replaceAll(PLACEHOLDER_PATTERN, resolvePlaceholder).trim() || undefined
  }

// A JAAS file has the login in its section `KafkaClient { …LoginModule required username="kdr" password="…"; };`.

const JAAS_FILE_PROPERTY = 'java.security.auth.login.config'
const QUOTED = String.raw`"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'`
const QUOTED_OR_COMMENT_PATTERN = new RegExp(String.raw`(${QUOTED})|//[^\n]*|/\*[\s\S]*?\*/`, 'g')
const JAAS_SECTION_PATTERN = new RegExp(String.raw`([\w.$-]+)"?\s*\{((?:${QUOTED}|[^"'{}])*)\}`, 'g')
const JAAS_MODULE_PATTERN = new RegExp(`(?:${QUOTED}|[^"';])+;`, 'g')

/** The login module for each mechanism. The section KafkaClient may list several modules. */
const MODULE_BY_MECHANISM: Readonly<Record<string, string>> = {
  PLAIN: 'PlainLoginModule',
  SCRAM: 'ScramLoginModule',
  GSSAPI: 'Krb5LoginModule',
  OAUTHBEARER: 'OAuthBearerLoginModule',
}

/**
 * Returns the login module of the JAAS file that KAFKA_OPTS names, as `sasl.jaas.config` would have it, or null if it
 * names none. Throws `bad-client-config`.
 */
export const readJaasFile = (
  mechanism: string,
  { javaProperty, readFile, readVariable }: ClientSources,
): Record<'file' | 'module', string> | null => {
  // Java also accepts the path as a URL, and after a second `=`.
  const file = javaProperty(JAAS_FILE_PROPERTY)?.replace(/^=?(?:file:(?:\/\/)?)?/, '')
  if (file === undefined) return null
  const text = decodeJavaProperties(readFile(file, 'the JAAS file')).replaceAll(/\r\n?/g, '\n')
  // Remove the comments, but not text in quotes that looks like one.
  const withoutComments = text.replaceAll(QUOTED_OR_COMMENT_PATTERN, (_, quoted?: string) => quoted ?? ' ')
  const section = [...withoutComments.matchAll(JAAS_SECTION_PATTERN)].find(([, name]) => name === 'KafkaClient')
  const modules: readonly string[] = section?.[2]?.match(JAAS_MODULE_PATTERN) ?? []
  // Take the module of the mechanism, such as SCRAM for SCRAM-SHA-512, or else the first one.
  const wanted = MODULE_BY_MECHANISM[mechanism.replace(/-.*/, '')] ?? ''
  const module = modules.find((each) => each.includes(wanted)) ?? modules[0]
  if (module === undefined)
    throw clientConfigError(
      `the JAAS file ${file} has no section KafkaClient with a login module`,
      'write it with straight quotes and both semicolons: KafkaClient { …LoginModule required …; };',
    )

  // As Java does, replace `${name}` in the values by the system property of that name.
  const expand = (placeholder: string, name: string): string =>
    javaProperty(name) ?? (name === 'user.home' ? readVariable('HOME') : undefined) ?? placeholder
  return { file, module: module.replaceAll(/\$\{([\w.]+)\}/g, expand).trim() }
}

/** Matches the keys that only librdkafka has. kcat and the clients for Python, Go and .NET use such files. */
const LIBRDKAFKA_KEY_PATTERN =
  /^(?:sasl\.(?:mechanisms|username|password|kerberos\.(?:keytab|principal)|oauthbearer\.client\.id)|ssl\.(?:ca|certificate|key)\.(?:location|pem))$/

/** Whether TLS or the login depend on keys that Kafka's own tools ignore. */
export const hasLibrdkafkaKeys = (all: ReadonlyMap<string, string>): boolean =>
  !all.has('sasl.jaas.config') && [...all.keys()].some((key) => LIBRDKAFKA_KEY_PATTERN.test(key))

/**
 * Doubles the backslashes in the values of librdkafka's credentials. librdkafka treats them as plain characters, but
 * kdr parses the file as Java properties, in which a backslash is an escape.
 */
export const escapeLibrdkafkaSecrets = (text: string): string =>
  text.replaceAll(/^[ \t]*sasl\.(?:username|password|oauthbearer\.client\.secret)[ \t]*=.*$/gm, (line) =>
    line.replaceAll('\\', '\\\\'),
  )

const formatJaasModule = (module: string, options: readonly (readonly [string, string | undefined])[]): string => {
  const pairs = options.map(([key, value]) => value !== undefined && `${key}="${value.replaceAll(/["\\]/g, '\\$&')}"`)
  return `${[module, 'required', ...compact(pairs)].join(' ')};`
}

/** Translates a login in librdkafka's keys into a value for `sasl.jaas.config`. Throws `bad-client-config`. */
export const translateLibrdkafkaLogin = (mechanism: string, get: GetProperty, { invalid }: ClientSources): string => {
  const need = (key: string): string => {
    const value = get(key)
    if (value === undefined) throw invalid(`${key} is missing`, `${mechanism} needs it`)
    return value
  }

  if (mechanism === 'GSSAPI') {
    const keytab = get('sasl.kerberos.keytab')
    return formatJaasModule('Krb5LoginModule', [
      [keytab === undefined ? 'useTicketCache' : 'useKeyTab', 'true'],
      ['keyTab', keytab],
      // librdkafka uses the principal only to get a ticket from a keytab.
      ['principal', keytab === undefined ? undefined : get('sasl.kerberos.principal')],
      ['serviceName', get('sasl.kerberos.service.name') ?? 'kafka'],
    ])
  }
  if (mechanism !== 'OAUTHBEARER')
    return formatJaasModule('PlainLoginModule', [
      ['username', need('sasl.username')],
      ['password', need('sasl.password')],
    ])

  const extensions = splitList(get('sasl.oauthbearer.extensions')).map((pair) => {
    const [name, ...value] = pair.split('=')
    return [`extension_${name}`, value.join('=')] as const
  })

  return formatJaasModule('OAuthBearerLoginModule', [
    ['clientId', need('sasl.oauthbearer.client.id')],
    ['clientSecret', need('sasl.oauthbearer.client.secret')],
    ['ssl.ca.location', get('https.ca.location')],
    ['ssl.ca.pem', get('https.ca.pem')],
    ...extensions,
  ])
}
