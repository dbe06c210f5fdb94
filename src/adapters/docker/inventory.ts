// The containers of a project as kdr has last inspected them. A survey inspects each one once. Its connections and log
// requests use those answers, as long as the engine's list shows no change.
import { raceAbort } from '../../ports/async.ts'
import { minutes } from '../../units.ts'
import { type DockerContainer, listProjectContainers } from './containers.ts'
import type { DockerEngine } from './engine.ts'

/** A survey dials every endpoint several times within a second. Later an address may belong to another container. */
const RECENT_MS = 1000
const LIST_TIMEOUT_MS = minutes(1)

export interface ContainerInventory {
  inspectAll(signal: AbortSignal): Promise<readonly DockerContainer[]>
  /** Inspects only containers that are new or have changed. Callers at the same time share one request. */
  update(signal: AbortSignal): Promise<readonly DockerContainer[]>
  /** Without a request; null: the last answer is too old. */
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
    if (at > last.at) last = { at, all }
    return all
  }
  return {
    inspectAll: (signal) => list(signal, []),
    update: (signal) => {
      signal.throwIfAborted()
      updating ??= list(AbortSignal.any([closed.signal, AbortSignal.timeout(LIST_TIMEOUT_MS)]), last.all).finally(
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
