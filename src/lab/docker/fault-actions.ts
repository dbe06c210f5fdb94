// Breaks a container of a disposable test cluster in two ways that take several steps: it empties the container's
// volumes, or makes the kernel kill it for lack of memory.
import type { DockerContainer } from '../../adapters/docker/containers.ts'
import type { DockerEngine } from '../../adapters/docker/engine.ts'
import { pollUntilTrue, systemClock } from '../../adapters/system/clock.ts'
import { KdrError } from '../../errors.ts'
import { MIB } from '../../units.ts'

/**
 * Empties the volumes of a stopped container. It does so from a second container of the same image, because the engine
 * may be on another machine. Throws `not-wiped`.
 */
export const wipeContainerVolumes = async (
  { docker, call }: DockerEngine,
  { id, name, inspected }: DockerContainer,
  signal: AbortSignal,
): Promise<void> => {
  const paths = inspected.Mounts.filter(({ Type }) => Type === 'volume').map(({ Destination }) => Destination)
  const wiper = await call(`look into the volumes of ${name}`, signal, (abortSignal) =>
    docker.createContainer({
      Image: inspected.Image,
      Entrypoint: ['find', ...paths, '-mindepth', '1', '-delete'],
      Cmd: [],
      User: '0',
      Healthcheck: { Test: ['NONE'] },
      HostConfig: { VolumesFrom: [id], NetworkMode: 'none' },
      abortSignal,
    }),
  )
  try {
    await call(`empty the volumes of ${name}`, signal, (abortSignal) => wiper.start({ abortSignal }))
    const { StatusCode: code } = (await call(`empty the volumes of ${name}`, signal, (abortSignal) =>
      wiper.wait({ abortSignal }),
    )) as { StatusCode: number }
    if (code !== 0)
      throw new KdrError(`cannot empty the volumes of ${name}: find ended with exit code ${code}`, {
        code: 'not-wiped',
      })
  } finally {
    await wiper.remove({ force: true })
  }
}

// Makes the kernel kill a broker for its memory, as with a limit that is too tight. kdr sets the container's limit just
// above what the broker uses and starts a second process that needs more. The kernel then kills the largest process of
// the container.

/**
 * How far above the broker's current use the limit is set. That is enough for the broker to survive the new limit, but
 * not for a second process that grows without end.
 */
const OOM_HEADROOM_BYTES = 48 * MIB
const MAX_OOM_ATTEMPTS = 5
const MAX_OOM_POLLS = 50

/** Reads how many bytes the container uses that the kernel cannot drop. cgroup v1 calls that rss, and v2 anon. */
const readAnonymousMemory = async (
  { docker, call }: DockerEngine,
  { id, name }: DockerContainer,
  signal: AbortSignal,
): Promise<number> => {
  const requestStats = (abortSignal: AbortSignal) =>
    docker.getContainer(id).stats({ stream: false, abortSignal } as { stream: false })
  const { memory_stats: memory } = await call(`ask for the memory of ${name}`, signal, requestStats)
  const detail = memory.stats as unknown as Readonly<Record<string, number | undefined>>
  return detail['total_rss'] ?? detail['anon'] ?? detail['rss'] ?? memory.usage
}

/**
 * Returns the limits to restore after the kill. The engine cannot remove a memory limit again, so "no limit" becomes
 * all memory of the machine.
 */
const getLimitsToRestore = ({ inspected }: DockerContainer, machineMemory: number) => {
  const { Memory = 0, MemorySwap = 0, RestartPolicy } = inspected.HostConfig
  return {
    Memory: Memory || machineMemory,
    // -1 means that swap is unlimited.
    MemorySwap: Memory === 0 ? -1 : MemorySwap,
    RestartPolicy: { Name: RestartPolicy?.Name || 'no', MaximumRetryCount: RestartPolicy?.MaximumRetryCount ?? 0 },
  }
}

/** Starts a process in the container that takes ever more memory: `tail` keeps the endless line of /dev/zero. */
const startMemoryHog = async (
  { docker, call }: DockerEngine,
  { id, name }: DockerContainer,
  signal: AbortSignal,
): Promise<void> => {
  const exec = await call(`run something in ${name}`, signal, (abortSignal) =>
    docker.getContainer(id).exec({ Cmd: ['tail', '/dev/zero'], AttachStdout: false, AttachStderr: false, abortSignal }),
  )
  await call(`run something in ${name}`, signal, (abortSignal) => exec.start({ Detach: true, abortSignal } as object))
}

/**
 * Makes the kernel kill the broker for lack of memory, and resolves once the engine reports that. It then restores the
 * container's limits and restart policy, and the broker stays down. Throws `not-killed`.
 */
export const triggerOomKill = async (
  engine: DockerEngine,
  container: DockerContainer,
  signal: AbortSignal,
): Promise<void> => {
  const { docker, call } = engine
  const { id, name } = container
  const handle = docker.getContainer(id)
  const update = (limits: object, callSignal: AbortSignal) =>
    call(`set the limits of ${name}`, callSignal, (abortSignal) => handle.update({ ...limits, abortSignal }))
  const { MemTotal: machineMemory } = (await call('ask the engine for its memory', signal, () => docker.info())) as {
    MemTotal: number
  }
  const originalLimits = getLimitsToRestore(container, machineMemory)

  /** Returns false while the container runs, and true after an OOM kill. Throws if it has exited for another reason. */
  const wasOomKilled = async (): Promise<boolean> => {
    const { State } = await call(`look at ${name}`, signal, (abortSignal) => handle.inspect({ abortSignal }))
    if (State.Running || State.OOMKilled) return !State.Running
    throw new KdrError(`${name} exited with ${State.ExitCode}, and not for its memory`, { code: 'not-killed' })
  }

  try {
    for (let attempt = 0; attempt < MAX_OOM_ATTEMPTS; attempt += 1) {
      const limit = (await readAnonymousMemory(engine, container, signal)) + OOM_HEADROOM_BYTES
      await update({ RestartPolicy: { Name: 'no' }, Memory: limit, MemorySwap: limit }, signal)
      await startMemoryHog(engine, container, signal)
      if (await pollUntilTrue(wasOomKilled, { every: 100, attempts: MAX_OOM_POLLS, signal })) return
    }
    throw new KdrError(`${name} still runs after ${MAX_OOM_ATTEMPTS} tries to make the kernel kill it for its memory`, {
      code: 'not-killed',
    })
  } finally {
    // This has a timeout of its own, so that the limits are also restored after Ctrl-C.
    await update(originalLimits, systemClock.deadline(10_000))
  }
}
