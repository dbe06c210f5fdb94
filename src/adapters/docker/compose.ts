// Reads the services of compose files and creates their containers. It always runs compose's own command: only
// compose handles variables, profiles, several files and extensions correctly.

import { existsSync, statSync } from 'node:fs'
import { devNull } from 'node:os'
import { delimiter, dirname, isAbsolute, join, resolve } from 'node:path'
import * as v from 'valibot'
import { omitUndefined, unique } from '../../collections.ts'
import { errorMessage, KdrError, unlessAborted, usageError } from '../../errors.ts'
import { shellQuote } from '../../model/escaping.ts'
import { type Known, known, unknown } from '../../model/known.ts'
import { MIB } from '../../units.ts'
import { detectNodeRoles, type NodeEnvironment, parseNodeEnvironment } from '../nodes/environment.ts'
import { keepsClusterData } from '../system/platforms.ts'
import { findProgram, type ProgramEnv, runProgram, runProgramOrThrow } from '../system/programs.ts'
import { DEFAULT_COMPOSE_FILES } from './compose-files.ts'
import { listProfileArgs, type ProfileServices, readAllProfiles } from './compose-profiles.ts'
import type { DockerContainer } from './containers.ts'
import type { DockerEndpoint } from './endpoint.ts'
import { formatDockerPrefix } from './endpoint.ts'

/** An entry of `depends_on`. */
export interface ComposeDependency {
  readonly service: string
  /** `service_started`, `service_healthy` or `service_completed_successfully`. */
  readonly condition: string
  readonly required: boolean
}

export const mustComplete = ({ condition }: ComposeDependency): boolean =>
  condition === 'service_completed_successfully'

/** A volume or network that the files use, and that compose does not create. */
export interface ComposeExternal {
  readonly kind: 'volume' | 'network'
  readonly name: string
  /** True if the service has a fixed address on this network. */
  readonly needsSubnet: boolean
}

export interface ComposeService extends Pick<DockerContainer, 'env' | 'roles' | 'identity'> {
  readonly service: string
  /** The name that its container has or will get. */
  readonly name: string
  readonly profiles: readonly string[]
  /**
   * True if Compose starts the service without `--profile`: it has no profile, or COMPOSE_PROFILES names one of them.
   */
  readonly isEnabled: boolean
  /** The environment variables exactly as the Compose files set them. */
  readonly variables: NodeEnvironment
  readonly workingDir: string | null
  /** Its `configs` and `secrets`: each is a file of the host, or text in the compose file. */
  readonly configs: readonly { readonly path: string; readonly source?: string; readonly content?: string }[]
  readonly image: string
  /** The path from which its image is built. Null if the image can be pulled, or its source is not on this machine. */
  readonly dockerfile: string | null
  /** The folder from which its image is built, if it has a `dockerfile`. */
  readonly buildContext: string | null
  readonly dependsOn: readonly ComposeDependency[]
  readonly externals: readonly ComposeExternal[]
  readonly restart: string
  readonly hostname: string | null
  readonly isOnHostNetwork: boolean
  /** Entry point and command, where the files name them. */
  readonly args: readonly string[]
  /** How many containers the files ask for. */
  readonly scale: number
  /** The service's whole definition as JSON, with every variable filled in. */
  readonly definition: string
  /** The mount path, and the volume's name on the engine. */
  readonly volumes: readonly { readonly path: string; readonly volume: string; readonly external: boolean }[]
  /** The mounts that are not named volumes. `source` is the host's folder, or null for a volume without a name. */
  readonly otherMounts: readonly {
    readonly path: string
    readonly source: string | null
    readonly isReadOnly?: boolean
  }[]
  /** The service's aliases and fixed address on each network, by the network's name in Docker. */
  readonly networks: ReadonlyMap<string, { readonly aliases: readonly string[]; readonly address: string | null }>
}

const EnvironmentSchema = v.nullish(
  v.union([v.record(v.string(), v.nullable(v.union([v.string(), v.number(), v.boolean()]))), v.array(v.string())]),
)
const NetworkSchema = v.nullable(
  v.object({ aliases: v.nullish(v.array(v.string())), ipv4_address: v.optional(v.string()) }),
)
const BuildSchema = v.object({
  context: v.optional(v.string(), ''),
  dockerfile: v.optional(v.string(), 'Dockerfile'),
  dockerfile_inline: v.optional(v.string()),
})
const DependencySchema = v.object({
  condition: v.optional(v.string(), 'service_started'),
  required: v.optional(v.boolean(), true),
})
const ConfigMountsSchema = v.fallback(v.array(v.object({ source: v.string(), target: v.optional(v.string()) })), [])
const ConfigSourcesSchema = v.fallback(
  v.record(v.string(), v.object({ file: v.optional(v.string()), content: v.optional(v.string()) })),
  {},
)
const ServiceSchema = v.object({
  profiles: v.nullish(v.array(v.string()), []),
  working_dir: v.nullish(v.string(), null),
  configs: ConfigMountsSchema,
  secrets: ConfigMountsSchema,
  image: v.optional(v.string()),
  build: v.nullish(BuildSchema),
  depends_on: v.nullish(v.record(v.string(), DependencySchema), {}),
  container_name: v.optional(v.string()),
  hostname: v.optional(v.string()),
  network_mode: v.optional(v.string()),
  restart: v.optional(v.string(), 'no'),
  environment: EnvironmentSchema,
  entrypoint: v.nullish(v.array(v.string())),
  command: v.nullish(v.array(v.string())),
  volumes: v.optional(
    v.nullable(
      v.array(
        v.object({
          type: v.string(),
          source: v.optional(v.string()),
          target: v.string(),
          read_only: v.optional(v.boolean()),
        }),
      ),
    ),
    [],
  ),
  networks: v.optional(v.nullable(v.record(v.string(), NetworkSchema)), {}),
  volumes_from: v.nullish(v.array(v.string()), []),
  scale: v.optional(v.number()),
  deploy: v.optional(v.nullable(v.object({ replicas: v.optional(v.nullable(v.number())) }))),
})
const NamedResourceSchema = v.optional(
  v.nullable(v.object({ name: v.optional(v.string()), external: v.optional(v.unknown()) })),
)
const ComposeConfigSchema = v.object({
  configs: ConfigSourcesSchema,
  secrets: ConfigSourcesSchema,
  services: v.optional(v.record(v.string(), ServiceSchema), {}),
  networks: v.optional(v.record(v.string(), NamedResourceSchema), {}),
  volumes: v.optional(v.record(v.string(), NamedResourceSchema), {}),
})

type ParsedComposeService = v.InferOutput<typeof ServiceSchema>

const findDockerfile = ({ image, build }: ParsedComposeService): string | null => {
  if (image || !build || !isAbsolute(build.context)) return null
  return build.dockerfile_inline === undefined ? resolve(build.context, build.dockerfile) : build.context
}

const listServiceExternals = (
  model: v.InferOutput<typeof ComposeConfigSchema>,
  { networks }: ParsedComposeService,
  volumes: ComposeService['volumes'],
): readonly ComposeExternal[] => [
  ...volumes.flatMap(({ volume: name, external }) =>
    external ? { kind: 'volume' as const, name, needsSubnet: false } : [],
  ),
  ...Object.entries(networks ?? {}).flatMap(([key, endpoint]) => {
    const { name = key, external } = model.networks[key] ?? {}
    return external ? { kind: 'network' as const, name, needsSubnet: endpoint?.ipv4_address !== undefined } : []
  }),
]

const listConfigs = (model: v.InferOutput<typeof ComposeConfigSchema>, service: ParsedComposeService) =>
  (['configs', 'secrets'] as const).flatMap((kind) =>
    service[kind].map(({ source, target = source }) => ({
      path: resolve(kind === 'secrets' ? '/run/secrets' : '/', target),
      ...omitUndefined({ source: model[kind][source]?.file, content: model[kind][source]?.content }),
    })),
  )

/** Reads the output of `docker compose config --format json`. */
export const parseComposeConfig = (project: string, text: string): readonly ComposeService[] => {
  const raw: { readonly services?: Readonly<Record<string, unknown>> } = JSON.parse(text)
  const model = v.parse(ComposeConfigSchema, raw)
  return Object.entries(model.services).flatMap(([service, each]) => {
    const scale = each.scale ?? each.deploy?.replicas ?? 1
    if (scale === 0) return []

    const env = each.environment
    const pairs = Array.isArray(env) ? env : Object.entries(env ?? {}).map(([key, value]) => `${key}=${value ?? ''}`)

    const volumes = (each.volumes ?? []).flatMap(({ type, source, target }) => {
      if (type !== 'volume' || source === undefined) return []
      const named = model.volumes[source]
      return [{ path: target, volume: named?.name ?? `${project}_${source}`, external: Boolean(named?.external) }]
    })
    const otherMounts = (each.volumes ?? [])
      .filter(({ type, target }) => type !== 'tmpfs' && volumes.every(({ path }) => path !== target))
      .map(({ source = null, target, read_only }) => ({ path: target, source, ...(read_only && { isReadOnly: true }) }))
      // `volumes_from` may mount another container's volumes at any path, which a mount at `/` stands for.
      .concat(each.volumes_from.map(() => ({ path: '/', source: null })))

    const networks = Object.entries(each.networks ?? {}).map(([key, network]) => {
      const endpoint = { aliases: network?.aliases ?? [], address: network?.ipv4_address ?? null }
      return [model.networks[key]?.name ?? `${project}_${key}`, endpoint] as const
    })

    const variables = parseNodeEnvironment(pairs)
    return {
      service,
      name: each.container_name ?? `${project}-${service}-1`,
      profiles: each.profiles,
      isEnabled: each.profiles.length === 0,
      variables,
      env: variables,
      roles: detectNodeRoles(variables),
      workingDir: each.working_dir,
      configs: listConfigs(model, each),
      // Compose gives this name to an image that it builds.
      image: each.image || `${project}-${service}`,
      dockerfile: findDockerfile(each),
      buildContext: findDockerfile(each) && (each.build?.context ?? null),
      dependsOn: Object.entries(each.depends_on).map(([name, dependency]) => ({ service: name, ...dependency })),
      externals: listServiceExternals(model, each, volumes),
      restart: each.restart,
      hostname: each.hostname ?? null,
      isOnHostNetwork: each.network_mode === 'host',
      args: [...(each.entrypoint ?? []), ...(each.command ?? [])],
      scale,
      definition: JSON.stringify(raw.services?.[service]),
      volumes,
      otherMounts,
      networks: new Map(networks),
    }
  })
}

export const CONFIG_FILES_LABEL = 'com.docker.compose.project.config_files'
export const WORKING_DIR_LABEL = 'com.docker.compose.project.working_dir'
const ENV_FILES_LABEL = 'com.docker.compose.project.environment_file'

/** Returns the folder from which Compose has created the nodes, or else the project's other containers. */
export const findLabelledFolder = (containers: readonly DockerContainer[]): string | null =>
  [...containers.filter(keepsClusterData), ...containers]
    .map(({ labels }) => labels[WORKING_DIR_LABEL])
    .find(Boolean) ?? null

/** The compose command with the options that name this project. */
type ComposeCall = readonly string[]

const CONFIG_SOURCE = 'docker compose config'
/** The timeout for reading the Compose files. A busy machine can need this long. */
const CONFIG_TIMEOUT_MS = 20_000
/** The timeout for `docker compose up`, which may have to pull an image first. */
const UP_TIMEOUT_MS = 600_000

/**
 * Returns the Compose command: the one in KDR_DOCKER_COMPOSE, or `docker compose`, or `docker-compose`. Null if there
 * is none.
 */
export const findComposeCommand = async (env: ProgramEnv): Promise<readonly string[] | null> => {
  const override = env['KDR_DOCKER_COMPOSE']
  if (override) return [override]
  const folders = (env['PATH'] ?? '').split(delimiter)
  const docker = findProgram('docker', folders)
  if (
    docker !== null &&
    (await runProgram(docker, ['compose', 'version'], { env, timeout: CONFIG_TIMEOUT_MS })).code === 0
  )
    return [docker, 'compose']
  const standalone = findProgram('docker-compose', folders)
  return standalone === null ? null : [standalone]
}

/** Returns an environment in which Compose uses this endpoint, whichever engine `env` names. */
export const buildComposeEnv = (env: ProgramEnv, { host, certs }: DockerEndpoint): ProgramEnv => {
  const { DOCKER_CONTEXT: _, ...rest } = env
  return { ...rest, DOCKER_HOST: host, ...(certs === null ? {} : { DOCKER_TLS_VERIFY: '1', DOCKER_CERT_PATH: certs }) }
}

/** Returns the Compose files for a path: the file itself, or for a folder the files that Compose would use there. */
export const resolveComposeFiles = (path: string): readonly string[] => {
  if (!existsSync(path) || !statSync(path).isDirectory()) return [path]
  const file = DEFAULT_COMPOSE_FILES.find((name) => existsSync(join(path, name)))
  if (file === undefined) throw usageError(`${path} has no compose file`, 'Name the file itself', 'bad-deployment')
  const override = file.replace(/\.(\w+)$/, '.override.$1')
  return [file, override].map((name) => join(path, name)).filter((each) => existsSync(each))
}

const splitLabel = (label: string | undefined): readonly string[] =>
  (label ?? '').split(',').filter((file) => file !== '')

/** Returns the options that tell Compose these files, and the folder at which their relative paths start. */
const buildFileArgs = (files: readonly string[], folder: string, env: ProgramEnv): readonly string[] => {
  const [own, named] = [dirname(files[0] ?? ''), files.flatMap((file) => ['-f', file])]
  if (folder === own) return named
  // Compose would fill the files with the variables of that folder's `.env`, which could change any command in them.
  const variables = existsSync(join(own, '.env')) ? join(own, '.env') : existsSync(join(folder, '.env')) && devNull
  return [
    '--project-directory',
    folder,
    ...(variables && !env['COMPOSE_ENV_FILES'] ? ['--env-file', variables] : []),
    ...named,
  ]
}

/** Returns the options that Compose has recorded in the containers' labels, or null unless this machine has the files. */
const buildLabelledArgs = (containers: readonly DockerContainer[]): readonly string[] | null => {
  const labels = containers.map((container) => container.labels).find((each) => each[CONFIG_FILES_LABEL])
  const labelled = splitLabel(labels?.[CONFIG_FILES_LABEL])
  if (labels === undefined || labelled.length === 0 || !labelled.every((file) => existsSync(file))) return null
  const folder = labels[WORKING_DIR_LABEL]
  const environments = splitLabel(labels[ENV_FILES_LABEL]).filter((file) => existsSync(file))
  return [
    ...(folder === undefined ? [] : ['--project-directory', folder]),
    ...environments.flatMap((file) => ['--env-file', file]),
    ...labelled.flatMap((file) => ['-f', file]),
  ]
}

export interface ProjectFolder {
  /** The folder that Compose gets. */
  readonly path: string
  /** The folder of the deployment's files. */
  readonly copy: string
  /** The folder in which the project has run. null: not known. */
  readonly usual: string | null
  /** Why the usual folder is not used, and the command that mends that. Omitted if it is used, or not known. */
  readonly problem?: { readonly why: string; readonly command: string | null }
}

export interface FolderQuery {
  /** The deployment's Compose files. */
  readonly files: readonly string[]
  /** Reads the services of these files, with relative paths resolved in a folder. */
  readonly readServices: (folder: string) => Promise<Known<readonly ComposeService[]>>
}

/** Decides in which folder the containers of named files are created. See project-folder.ts. */
export interface ComposePlacement {
  choose(query: FolderQuery, containers: readonly DockerContainer[]): Promise<ProjectFolder>
  /** Called before Compose creates containers of these services. */
  prepare(folder: ProjectFolder, services: readonly ComposeService[]): void
}

export interface ComposeClient {
  /** Returns the folder of the project. null: the containers' labels name the files, or kdr cannot read any. */
  locate(containers: readonly DockerContainer[], signal: AbortSignal): Promise<ProjectFolder | null>
  /**
   * Returns the Compose command with this project and its files, for printing. `docker` is the docker command with the
   * options for this engine.
   */
  format(containers: readonly DockerContainer[], docker: string, signal: AbortSignal): Promise<string>
  /**
   * Returns the services of all profiles. The result is unknown if this machine lacks the files or the Compose command.
   * It is cached until a file changes.
   */
  readServices(containers: readonly DockerContainer[], signal: AbortSignal): Promise<Known<readonly ComposeService[]>>
  /**
   * Creates and starts the missing containers of one service, and touches no other. Throws `compose-missing`,
   * `start-failed`.
   */
  up(service: string, containers: readonly DockerContainer[], signal: AbortSignal, scale?: number): Promise<void>
  /** Creates containers with their networks and volumes, and starts none. Throws `compose-missing`, `start-failed`. */
  create(services: readonly string[], containers: readonly DockerContainer[], signal: AbortSignal): Promise<void>
}

/**
 * Opens a Compose client, which runs no command until a method is called. It uses the absolute paths in `files`, or
 * without any, the files that the containers' labels name. If those are not on this machine, it uses the files or
 * folders in `deployment`. Without `placement`, relative paths in named files start at the folder of the first one.
 */
export const openCompose = (
  project: string,
  { files, deployment }: Readonly<Record<'files' | 'deployment', readonly string[]>>,
  endpoint: DockerEndpoint,
  env: ProgramEnv,
  placement?: ComposePlacement,
): ComposeClient => {
  let command: Promise<readonly string[] | null> | null = null
  const cache = new Map<string, { readonly stamp: string } & ProfileServices<ComposeService>>()

  // Returns the Compose command for this project, or a string that says why there is none.
  const resolveCall = async (
    containers: readonly DockerContainer[],
    signal: AbortSignal,
  ): Promise<{ readonly call: ComposeCall; readonly folder: ProjectFolder | null } | string> => {
    const exist = (some: readonly string[]) => some.length > 0 && some.every((file) => existsSync(file))
    const labelled = files.length === 0 ? buildLabelledArgs(containers) : null
    const named = labelled !== null || exist(files) ? files : deployment.flatMap(resolveComposeFiles)
    if (labelled === null && !exist(named)) {
      const missing = [...files, ...deployment].filter((file) => !existsSync(file))
      if (missing.length > 0) return `${missing.join(', ')} is not on this machine`
      return containers.length === 0 ? 'none was named' : "the project's compose files are not on this machine"
    }
    command ??= findComposeCommand(env)
    const argv = await command
    if (argv === null) return 'there is no compose command on this machine'
    if (labelled !== null) return { call: [...argv, '-p', project, ...labelled], folder: null }

    const callIn = (folder: string) => [...argv, '-p', project, ...buildFileArgs(named, folder, env)]
    const query = { files: named, readServices: (folder: string) => readKnown(callIn(folder), signal) }
    const folder = (await placement?.choose(query, containers)) ?? null
    return { call: callIn(folder?.path ?? dirname(named[0] ?? '')), folder }
  }

  const runCompose = (
    [program = '', ...options]: ComposeCall,
    args: readonly string[],
    timeout: number,
    signal: AbortSignal,
  ) =>
    runProgramOrThrow(program, [...options, ...args], {
      env: buildComposeEnv(env, endpoint),
      stdin: 'pipe',
      timeout,
      signal,
      maxOutputBytes: 64 * MIB,
    })

  const readCached = async (call: ComposeCall, signal: AbortSignal): Promise<ProfileServices<ComposeService>> => {
    // The arguments that exist as paths are the Compose and env files. A change to one of them gives another stamp.
    const key = JSON.stringify(call)
    const stamp = call
      .filter((arg) => existsSync(arg))
      .map((file) => statSync(file).mtimeMs)
      .join()
    const cached = cache.get(key)
    if (cached?.stamp === stamp) return cached
    const run = (args: readonly string[]) => runCompose(call, args, CONFIG_TIMEOUT_MS, signal)
    const read = await readAllProfiles(run, (text) => parseComposeConfig(project, text), signal)
    cache.set(key, { stamp, ...read })
    return read
  }

  const readKnown = async (call: ComposeCall, signal: AbortSignal): Promise<Known<readonly ComposeService[]>> => {
    try {
      return known((await readCached(call, signal)).services, CONFIG_SOURCE)
    } catch (error) {
      signal.throwIfAborted()
      const unset = listUnsetVariables(error).join(', ')
      if (unset === '') return unknown(`the compose files could not be read: ${lastStderrLine(error)}`, CONFIG_SOURCE)
      const why = `the compose files could not be read without the variable ${unset}: ${lastStderrLine(error)}`
      return unknown(why, CONFIG_SOURCE, `set ${unset} as for docker compose up, then run this again`)
    }
  }

  const formatCall = (call: ComposeCall, docker: string): string => {
    const words = call.map(shellQuote)
    const isPlugin = words[1] === 'compose'
    return (isPlugin ? [docker, ...words.slice(1)] : [`DOCKER_HOST=${shellQuote(endpoint.host)}`, ...words]).join(' ')
  }

  const composeUp = async (
    args: readonly string[],
    services: readonly string[],
    containers: readonly DockerContainer[],
    signal: AbortSignal,
  ): Promise<void> => {
    const [resolved, what] = [await resolveCall(containers, signal), services.join(', ')]
    if (typeof resolved === 'string') {
      const hint = `where the files are: ${formatDockerPrefix(endpoint)} compose -p ${shellQuote(project)} up ${args.map(shellQuote).join(' ')}`
      throw new KdrError(`${what} has no container, and kdr cannot create one: ${resolved}`, {
        code: 'compose-missing',
        hint,
      })
    }
    const { call, folder } = resolved
    // If the files cannot be read, `up` reports why.
    const read = await readCached(call, signal).catch(unlessAborted(signal, () => null))
    const profiles = read === null ? [] : listProfileArgs(read, services)
    if (folder !== null)
      placement?.prepare(folder, read?.services.filter(({ service }) => services.includes(service)) ?? [])
    await runCompose(call, [...profiles, 'up', ...args], UP_TIMEOUT_MS, signal).catch((cause: unknown) => {
      signal.throwIfAborted()
      const hint = `${formatCall([...call, ...profiles, 'up', ...args], formatDockerPrefix(endpoint))} shows the whole error`
      throw new KdrError(`cannot make a container for ${what}: ${lastStderrLine(cause)}`, {
        code: 'start-failed',
        hint,
        cause,
      })
    })
  }

  return {
    locate: async (containers, signal) => {
      const resolved = await resolveCall(containers, signal)
      return typeof resolved === 'string' ? null : resolved.folder
    },
    format: async (containers, docker, signal) => {
      const resolved = await resolveCall(containers, signal)
      return formatCall(typeof resolved === 'string' ? ['docker', 'compose', '-p', project] : resolved.call, docker)
    },
    readServices: async (containers, signal) => {
      const resolved = await resolveCall(containers, signal)
      return typeof resolved === 'string' ? unknown(resolved, CONFIG_SOURCE) : readKnown(resolved.call, signal)
    },
    up: (service, containers, signal, scale = 1) =>
      composeUp(
        ['-d', '--no-deps', '--no-recreate', ...(scale === 1 ? [] : ['--scale', `${service}=${scale}`]), service],
        [service],
        containers,
        signal,
      ),
    create: (services, containers, signal) =>
      composeUp(['--no-start', '--no-deps', ...services], services, containers, signal),
  }
}

const getStderr = (error: unknown): string => (error instanceof Error && 'stderr' in error ? String(error.stderr) : '')

/**
 * Returns the last line that a failed command wrote to stderr. The error's own message begins with the command line,
 * which says nothing about the cause.
 */
const lastStderrLine = (error: unknown): string => getStderr(error).trim().split('\n').at(-1) || errorMessage(error)

/**
 * Returns the unset variables that Compose has warned of. They often explain its error, which only names an empty
 * value.
 */
const listUnsetVariables = (error: unknown): readonly string[] =>
  unique(getStderr(error).match(/\w+(?=\\?" variable is not set)/g) ?? [])

/**
 * Returns the services that the Compose files add to what the containers show. kdr also works where these files are not,
 * and then knows only the containers. So this list never proves that a service does not exist, and a rebuild refuses
 * to begin without the files.
 */
export const listVisibleServices = <Service>(services: Known<readonly Service[]>): readonly Service[] =>
  services.known ? services.value : []
