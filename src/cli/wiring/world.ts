// Opens the things that commands work with: a cluster, kdr's state on this machine, and a cluster's Kubernetes Jobs,
// Prometheus and notifier.
//
// Commands do not import the adapters for real systems themselves, but get them from this folder. The adapters are
// imported on demand, so that simple commands start quickly.
import { existsSync } from 'node:fs'
import { type ClusterSettings, loadConfig, type PlatformSettings, resolveStateDir } from '../../config/load.ts'
import { type EscalationSettings, resolveEscalation } from '../../config/resolve-cluster.ts'
import { type KdrError, usageError } from '../../errors.ts'
import type { KafkaLogin } from '../../model/connection.ts'
import { STANDARD_ASPECTS, type Survey } from '../../model/survey.ts'
import type { ChosenCluster, LocalState, World } from '../../operations/world.ts'
import type { MetricsReader, Notifier, OwnStepExecutor } from '../../ports/services.ts'
import type { JobRunner } from '../../ports/workers.ts'
import type { Millis } from '../../units.ts'
import type { Invocation } from '../invocation.ts'
import { refineSelection, registerPublicNames } from '../terminal.ts'
import { buildConfigRequest, getLabsFolder, type LabLookup } from './cluster-names.ts'
import { applyContext } from './location.ts'
import { selectCluster } from './select-cluster.ts'
import { computeRequestTimeout } from './timeouts.ts'

/**
 * Takes a survey with all its standard parts. Do not pass a signal with a deadline: the survey has its own, and an
 * earlier abort would discard all its results.
 */
export const surveyAllAspects = ({ observe }: Pick<World, 'observe'>, signal: AbortSignal): Promise<Survey> =>
  observe(STANDARD_ASPECTS, null, signal)

/** Opens kdr's state on this machine: the journals of its runs, the clock, and who is running kdr. */
export const openLocalState = async (env: Invocation['env']): Promise<LocalState> => {
  const [{ systemClock }, { createFileRunStore }, { getLocalActor }] = await Promise.all([
    import('../../adapters/system/clock.ts'),
    import('../../adapters/system/run-store.ts'),
    import('../../adapters/system/actor.ts'),
  ])
  return { store: createFileRunStore(resolveStateDir(env)), clock: systemClock, actor: getLocalActor() }
}

/** Returns the object that identifies this process, and tells whether another local process is still alive. */
export const loadLocalProcesses = async () =>
  (await import('../../adapters/system/process-mark.ts')).openSystemProcesses()

/** Whether a process of this machine has this id. */
export const isProcessRunning = async (pid: number): Promise<boolean> =>
  (await import('../../adapters/system/actor.ts')).readProcessStart(pid) !== null

export const openLabLookup = async (env: Invocation['env']): Promise<LabLookup> => {
  const { findLab, listLabs, listMainLabs } = await import('../../lab/labs.ts')
  const home = getLabsFolder(env)
  return { list: () => listLabs(home), listMain: () => listMainLabs(home), find: (name) => findLab(name, home) }
}

/** Opens the reader of the operator's files. */
export const openLocalFileReader = async () => (await import('../../adapters/system/file-reader.ts')).createFileReader()

/**
 * Selects the cluster of a command and opens it. With `read`, the world has no clients that write, so a dry run or a
 * diagnosis cannot change anything. `getSurveyTimeout` can adjust the platform's default timeout. It is called after
 * all modules are loaded, so it can allow for the time that this took.
 */
export const openWorld = async (
  invocation: Invocation,
  access: 'read' | 'write',
  getSurveyTimeout?: (usual: Millis) => Millis,
): Promise<World> => {
  const chosen = await resolveChosenCluster(invocation, access)
  // Only a diagnosis passes `getSurveyTimeout`. It has a time limit, so it does not ask a slow platform for addresses
  // again.
  const timing = {
    ...(getSurveyTimeout && { getSurveyTimeout, retriesLookup: false }),
    waitsForPlatform: access === 'write',
  }
  return (await import('./compose-world.ts')).composeWorld(chosen, access, invocation, timing)
}

/** Opens a world in which only the platform works. It waits for no node, because it looks up no address. */
export const openWorldWithoutNodes = async (chosen: ChosenCluster, access: 'read' | 'write', invocation: Invocation) =>
  (await import('./compose-world.ts')).composeWorld(chosen, access, invocation, { skipsAddresses: true })

/** Opens the world as `openWorld` does, and closes it after `use`. */
export const withWorld = async <T>(
  invocation: Invocation,
  access: 'read' | 'write',
  use: (world: World) => Promise<T>,
  getSurveyTimeout?: (usual: Millis) => Millis,
): Promise<T> => {
  const world = await openWorld(invocation, access, getSurveyTimeout)
  return use(world).finally(() => world.close())
}

/**
 * Selects the cluster that a command is about, without opening it. From now on, the commands that kdr suggests name
 * this cluster.
 */
export const resolveChosenCluster = async (
  invocation: Invocation,
  access: 'read' | 'write' = 'read',
): Promise<ChosenCluster> => {
  const selected = await selectCluster(invocation, await openLabLookup(invocation.env), access)
  const chosen = await applyContext(selected, invocation, invocation.options.context)
  // Suggested commands contain these names, so they must never be hidden as a part of a secret.
  registerPublicNames([chosen.name, ...(chosen.flags ?? []), ...Object.values(chosen.settings.platform)])
  if (!invocation.isOtherCluster)
    refineSelection(invocation.terminal, { cluster: { ...chosen, config: invocation.globals.config } })
  return chosen
}

interface StateFolderStatus {
  readonly root: string
  /**
   * Writes as much as a journal needs, as a test. Returns an error that says why kdr cannot keep a journal there and
   * where it can, or null if there is no problem.
   */
  problem(): KdrError | null
  /** Whether the folder is in memory, so that a reboot deletes it. */
  readonly inMemory: boolean
}

/** Returns the location and the condition of the folder in which kdr keeps its journals. */
export const inspectStateFolder = async (env: Invocation['env']): Promise<StateFolderStatus> => {
  const root = resolveStateDir(env)
  const { isOnMemoryFileSystem, checkStateFolderWritable } = await import('../../adapters/system/state-folder.ts')
  return { root, problem: () => checkStateFolderWritable(root), inMemory: isOnMemoryFileSystem(root) }
}

/** Opens the runner of Kubernetes Jobs, or returns null if the cluster does not run on Kubernetes. */
export const openClusterJobRunner = async (
  { name: cluster, platform }: ClusterSettings,
  env: Invocation['env'],
): Promise<JobRunner | null> => {
  if (platform.kind !== 'kubernetes') return null
  const [{ openKubernetesJobs }, { awaitKubeLogin }] = await Promise.all([
    import('../../adapters/kubernetes/jobs.ts'),
    import('../../adapters/kubernetes/login.ts'),
  ])
  await awaitKubeLogin({ ...platform, env })
  return openKubernetesJobs({ ...platform, cluster, env })
}

/** Opens the cluster's Prometheus over the platform's connections, or returns null if none is configured. */
export const openClusterMetrics = async ({ settings, ports, timeout }: World): Promise<MetricsReader | null> => {
  if (settings.prometheus === undefined) return null
  const { openPrometheus } = await import('../../adapters/prometheus/open-prometheus.ts')
  return openPrometheus({
    ...settings.prometheus,
    dial: ports.platform.dial,
    timeout: computeRequestTimeout(settings.platform.kind, timeout),
  })
}

/**
 * Returns whom to call, or null if the configuration has no contacts. If `cluster` is null or not in the file, the
 * general escalation applies.
 */
export const readEscalationSettings = (invocation: Invocation, cluster: string | null): EscalationSettings | null => {
  const request = buildConfigRequest(invocation)
  return resolveEscalation(loadConfig(request), cluster, request)
}

export const loadNotifier = async (
  { env, terminal }: Pick<Invocation, 'env' | 'terminal'>,
  escalation: EscalationSettings,
): Promise<Notifier> =>
  (await import('../../adapters/notify/open-notifier.ts')).openChannelNotifier(escalation, env, terminal.selection)

/** Returns the object that runs the commands and HTTP requests which a team has configured under `steps`. */
export const loadOwnStepExecutor = async ({ env }: Pick<Invocation, 'env'>): Promise<OwnStepExecutor> =>
  (await import('../../adapters/system/own-steps.ts')).openOwnStepExecutor(env)

/**
 * Opens the notifier that calls people during a run. Returns null if no contacts are configured. It also returns null
 * on a lab, except in a drill, which only shows what would be sent.
 */
export const openRunNotifier = async (
  invocation: Invocation,
  { name, kind }: ChosenCluster,
  drill = false,
): Promise<Notifier | null> => {
  const escalation = kind === 'lab' && !drill ? null : readEscalationSettings(invocation, name)
  return escalation === null ? null : loadNotifier(invocation, escalation)
}

/**
 * Reads the files of a platform as its adapter does, and sends no request. Throws the error that opening the platform
 * would throw: a state file, kubeconfig, context or compose file that is missing or unreadable.
 */
export const validatePlatformFiles = async (platform: PlatformSettings, env: Invocation['env']): Promise<void> => {
  if (platform.kind === 'process') {
    const { readProcessState } = await import('../../adapters/process/state-file.ts')
    readProcessState(platform.state)
  } else if (platform.kind === 'kubernetes') {
    const { loadKubeconfig } = await import('../../adapters/kubernetes/kubeconfig.ts')
    loadKubeconfig({ ...platform, env })
  } else if (platform.kind === 'docker') {
    const { resolveDockerEndpoint } = await import('../../adapters/docker/endpoint.ts')
    resolveDockerEndpoint(platform, env)
    const missing = platform.files.find((file) => !existsSync(file))
    if (missing !== undefined)
      throw usageError(
        `there is no compose file ${missing}`,
        'platform.docker.files must name the compose files that create the containers',
        'bad-reference',
      )
  }
}

/** Throws `no-kerberos` if the login needs Kerberos and this machine lacks it. */
export const validateLoginSupport = async (login: KafkaLogin | null): Promise<void> => {
  if (login?.mechanism === 'gssapi') (await import('../../adapters/kafka/connection/kerberos.ts')).loadKerberos()
}
