// Checks and runs what every lab in Docker needs for its start: a Docker engine, Docker Compose, and a free project
// name.
import { buildComposeEnv, findComposeCommand } from '../../adapters/docker/compose.ts'
import type { DockerEndpoint } from '../../adapters/docker/endpoint.ts'
import type { DockerEngine } from '../../adapters/docker/engine.ts'
import { type ProgramEnv, runProgram } from '../../adapters/system/programs.ts'
import { errorMessage, KdrError, usageError } from '../../errors.ts'
import { advise, kdr, shellLine } from '../../model/advice.ts'
import { seconds } from '../../units.ts'
import type { LabTask } from '../kafka-runtime.ts'
import type { DockerLabFile } from './lab-file.ts'
import { listProjectResources } from './project.ts'

/**
 * How long compose may go on after Ctrl-C. If it were killed at once, the engine would still complete its requests, and
 * might create containers after kdr has cleaned up.
 */
const INTERRUPT_GRACE_MS = seconds(20)

/**
 * Finds the compose command: `docker compose`, `docker-compose`, or that in KDR_DOCKER_COMPOSE. Throws
 * `compose-missing`.
 */
export const requireCompose = async (): Promise<readonly string[]> => {
  const found = await findComposeCommand(process.env)
  if (found !== null) return found
  const hint =
    'Install it (the docker-compose-plugin package, or Docker Desktop), or name the command in KDR_DOCKER_COMPOSE'
  throw new KdrError('a Docker lab needs docker compose, and there is no such command', {
    code: 'compose-missing',
    hint,
  })
}

export interface ComposeRunner {
  readonly lab: Pick<DockerLabFile, 'project'>
  readonly compose: readonly string[]
  readonly engine: DockerEngine
  readonly task: LabTask
}

/**
 * Runs compose for the lab's project, and returns its output. Throws `compose-failed` with its last lines, or the
 * signal's reason.
 */
export const runCompose = async (
  { lab, compose, engine, task: { signal } }: ComposeRunner,
  args: readonly string[],
  variables: ProgramEnv = {},
) => {
  const [program = '', ...composeArgs] = compose
  signal.throwIfAborted()
  const env = { ...buildComposeEnv(process.env, engine.endpoint), ...variables }

  const delayedAbort = new AbortController()
  const abortLater = () => setTimeout(() => delayedAbort.abort(), INTERRUPT_GRACE_MS).unref()
  signal.addEventListener('abort', abortLater)
  const { code, error, stdout, stderr } = await runProgram(program, [...composeArgs, '-p', lab.project, ...args], {
    env,
    signal: delayedAbort.signal,
    // ssh may need the terminal for a passphrase.
    detached: engine.endpoint.kind !== 'ssh',
  }).finally(() => signal.removeEventListener('abort', abortLater))
  signal.throwIfAborted()

  if (code === 0) return stdout.toString('utf8')
  // Leave out progress lines such as `Container kafka-1 Started`, so that the last lines give the reason.
  const lines = stderr.split('\n').map((line) => line.trim())
  const reasons = lines.filter((line) => line !== '' && !/^(?:Container|Network|Volume) \S+ +\w+$/.test(line))
  throw new KdrError(`docker compose failed: ${reasons.slice(-3).join('; ') || (error?.message ?? code)}`, {
    code: 'compose-failed',
  })
}

/** Throws `docker-missing` unless the engine answers. */
export const requireEngine = async (engine: DockerEngine, signal: AbortSignal): Promise<void> => {
  await engine.info(signal).catch((cause: unknown) => {
    signal.throwIfAborted()
    const hint = advise`Start Docker, or name an engine in DOCKER_HOST; a lab of processes needs no Docker:
        ${kdr('lab', 'up', '--platform', 'process')}`
    throw new KdrError(`a Docker lab needs a Docker engine: ${errorMessage(cause)}`, {
      code: 'docker-missing',
      hint,
      cause,
    })
  })
}

/**
 * Throws if the engine already has a compose project of this name. It is not one of this user's labs, so it may hold
 * other people's data.
 */
export const requireFreeProject = async (engine: DockerEngine, project: string, signal: AbortSignal): Promise<void> => {
  const { containers, volumes } = await listProjectResources(engine, project, signal)
  if (containers.length + volumes.length === 0) return
  const hint = advise`Choose another name. Or, if you do not need that project and its data, remove it:
    ${shellLine(`docker compose -p ${project} down --volumes`)}`
  throw usageError(
    `the engine at ${engine.endpoint.host} already has a compose project ${project}, which is not one of your labs`,
    hint,
    'lab-exists',
  )
}

/**
 * Returns the address on which the engine publishes ports (`bind`), and the host to connect to. Both are loopback for a
 * local engine.
 */
export const getPublishAddresses = ({
  kind,
  hostname,
}: DockerEndpoint): { readonly host: string; readonly bind: string } =>
  kind === 'socket' ? { host: '127.0.0.1', bind: '127.0.0.1' } : { host: hostname, bind: '0.0.0.0' }
