// Caches the containers of a Compose project as kdr has last inspected them. Each reading of the cluster's state
// inspects every container once. The connections and log requests that follow reuse those results, as long as Docker's
// list of containers shows no change.
import { raceAbort } from '../../ports/async.ts'
import { minutes } from '../../units.ts'
import { systemClock } from '../system/clock.ts'
import { type DockerContainer, listProjectContainers } from './containers.ts'
import type { DockerEngine } from './engine.ts'

/**
 * How long the containers are reused without asking Docker. kdr connects to each node several times within a second,
 * but after that an address may belong to another container.
 */
const RECENT_MS = 1000
const LIST_TIMEOUT_MS = minutes(1)

export interface ContainerInventory {
  inspectAll(signal: AbortSignal): Promise<readonly DockerContainer[]>
  /** Returns the containers, inspecting only those that are new or changed. Concurrent callers share one request. */
  update(signal: AbortSignal): Promise<readonly DockerContainer[]>
  /** Returns the cached containers without a request, or null if they are too old. */
  recent(): readonly DockerContainer[] | null
  close(): void
}

export const createContainerInventory = (engine: DockerEngine, project: string): ContainerInventory => {
  const closed = new AbortController()
  let last = { at: Number.NEGATIVE_INFINITY, all: [] as readonly DockerContainer[] }
  let updating: Promise<readonly DockerContainer[]> | null = null

  const list = async (signal: AbortSignal, earlier: readonly DockerContainer[]) => {
    const at = performance.now()
    const all = await listProjectContainers(engine, project, signal, earlier)
    // Requests may finish out of order, and the one that began last has the newest state.
    if (at > last.at) last = { at, all }
    return all
  }

  return {
    inspectAll: (signal) => list(signal, []),
    update: (signal) => {
      signal.throwIfAborted()
      updating ??= list(AbortSignal.any([closed.signal, systemClock.deadline(LIST_TIMEOUT_MS)]), last.all).finally(
        () => {
          updating = null
        },
      )
      return raceAbort(updating, signal)
    },
    recent: () => (performance.now() - last.at < RECENT_MS ? last.all : null),
    close: () => closed.abort(),
  }
}
