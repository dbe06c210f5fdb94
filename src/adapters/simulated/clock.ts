// The three things that make a simulated run repeatable: seeded random numbers, the lifetime of a simulated kdr
// process, and virtual time.
import { getEventListeners, setMaxListeners } from 'node:events'
import process from 'node:process'
import { hasPendingThreadWork } from '../../model/thread-work.ts'
import type { Clock } from '../../ports/clock.ts'
import type { Instant, Millis } from '../../units.ts'

/**
 * A stream of random numbers that is always the same for its seed. Each stream also has a name, so that drawing more
 * numbers from one never changes another.
 */
export interface SeededRandom {
  /** Returns a number from 0 (included) to 1 (excluded). */
  next(): number
  /** A whole number from `low` to `high`, both included. */
  between(low: number, high: number): number
  hex(bytes: number): string
}

/** Returns the start value of a stream: the FNV-1a hash of its seed and name. */
const hashSeed = (seed: number, name: string): number => {
  let hash = 0x811c9dc5
  for (const char of `${seed}/${name}`) hash = Math.imul(hash ^ char.charCodeAt(0), 0x01000193)
  return hash >>> 0
}

/** Creates a stream with the generator mulberry32, which is small, and good enough to choose delays and faults. */
export const createSeededRandom = (seed: number, name: string): SeededRandom => {
  let state = hashSeed(seed, name)
  const next = (): number => {
    state = (state + 0x6d2b79f5) >>> 0
    let value = Math.imul(state ^ (state >>> 15), state | 1)
    value ^= value + Math.imul(value ^ (value >>> 7), value | 61)
    return ((value ^ (value >>> 14)) >>> 0) / 4294967296
  }
  const between = (low: number, high: number): number => low + Math.floor(next() * (high - low + 1))
  const hex = (bytes: number): string =>
    Array.from({ length: bytes }, () => between(0, 255).toString(16).padStart(2, '0')).join('')
  return { next, between, hex }
}

// A life is one simulated kdr process, from its start until a test kills it. After the kill, none of its calls reaches
// the cluster. The cluster keeps running, and the next life can resume the work.

/** Every call of a killed life throws this. */
export class ProcessKilledError extends Error {
  override readonly name = 'Killed'
  constructor() {
    super('this process life was killed')
  }
}

export class ProcessLife {
  readonly number: number
  /**
   * The disks of nodes without a pod that this process has read, by node. `boot` counts the node's starts and exits
   * until then, and `replicas` says whether kdr has read the replicas too.
   */
  readonly inspectedDisks = new Map<string, { readonly boot: number; readonly replicas: boolean }>()
  alive = true

  constructor(number: number) {
    this.number = number
  }

  kill(): void {
    this.alive = false
  }

  throwIfKilled(): void {
    if (!this.alive) throw new ProcessKilledError()
  }
}

// Virtual time. It stands still while any code can run, and jumps to the next event when all code waits. It runs one
// event at a time, in the order of their times and then of their requests, so that parallel sleepers always alternate
// in the same way.

interface TimerEvent {
  readonly at: Millis
  readonly order: number
  readonly run: () => void
  /**
   * Whether code sleeps until this event. Only such events and calls in progress make time advance; deadlines and the
   * cluster's own timers do not.
   */
  readonly awaited: boolean
  /**
   * Returns whether any code listens for this event. A deadline without listeners has no effect, and needs no turn of
   * the event loop.
   */
  readonly noticed: () => boolean
}

const alwaysTrue = () => true

/** The default start of virtual time, at 03:00 UTC. A drill that keeps its journal starts at the real time instead. */
const DEFAULT_START_TIME: Instant = Date.UTC(2026, 0, 15, 3, 0, 0)

/**
 * Returns whether real file I/O is in progress, such as a lazy import. Virtual time must wait for it, or a run would
 * depend on the speed of the disk.
 */
const hasPendingFileIo = (): boolean => process.getActiveResourcesInfo().some((name) => name.startsWith('FSReq'))

export class VirtualTime {
  readonly begins: Instant
  #now: Millis = 0
  #sequence = 0
  /** The number of queued events for which code sleeps. */
  #awaited = 0
  /** The number of kdr's calls that are in progress. */
  #calls = 0
  #pauses = 0
  /** Whether `#turn` is already scheduled. */
  #pumping = false
  readonly #queue: TimerEvent[] = []

  constructor(begins: Instant = DEFAULT_START_TIME) {
    this.begins = begins
  }

  now(): Millis {
    return this.#now
  }

  /**
   * Runs `run` after `durationMs`, and returns a function that cancels it. `TimerEvent` explains the last two
   * parameters.
   */
  after(durationMs: Millis, run: () => void, awaited = false, noticed = alwaysTrue): () => void {
    this.#sequence += 1
    const event: TimerEvent = { at: this.#now + Math.max(0, durationMs), order: this.#sequence, run, awaited, noticed }
    this.#queue.splice(this.#findPosition(event), 0, event)
    if (awaited) this.#awaited += 1
    this.#pump()
    return () => this.#remove(event)
  }

  /**
   * Marks the start of a call from kdr to the simulation. While it lasts, time may advance even if no code sleeps.
   * Returns a function that marks its end.
   */
  begin(): () => void {
    this.#calls += 1
    this.#pump()
    return () => {
      this.#calls -= 1
    }
  }

  /** Stops time while real work runs, such as a question to a person. Otherwise days would pass during it. */
  async pauseDuring<T>(work: () => Promise<T>): Promise<T> {
    this.#pauses += 1
    try {
      return await work()
    } finally {
      this.#pauses -= 1
      this.#pump()
    }
  }

  /** Returns the index at which the event is, or belongs, in the sorted queue. */
  #findPosition(event: TimerEvent): number {
    let low = 0
    let high = this.#queue.length
    while (low < high) {
      const middle = (low + high) >>> 1
      const other = this.#queue[middle] as TimerEvent
      if (other.at < event.at || (other.at === event.at && other.order < event.order)) low = middle + 1
      else high = middle
    }
    return low
  }

  #remove(event: TimerEvent): void {
    const at = this.#findPosition(event)
    if (this.#queue[at] !== event) return
    this.#queue.splice(at, 1)
    if (event.awaited) this.#awaited -= 1
  }

  #mayAdvance(): boolean {
    return this.#pauses === 0 && this.#queue.length > 0 && this.#awaited + this.#calls > 0
  }

  /**
   * Schedules the next event. It waits two turns of the event loop, so that everything that the last event caused has
   * run, including one more setImmediate.
   */
  #pump(): void {
    if (this.#pumping || !this.#mayAdvance()) return
    this.#pumping = true
    setImmediate(() => setImmediate(() => this.#turn()))
  }

  /** Runs events until code may have noticed one. That code then gets to run before time advances again. */
  #turn(): void {
    this.#pumping = false
    if (!this.#mayAdvance()) return
    try {
      if (!hasPendingThreadWork() && !hasPendingFileIo()) while (this.#mayAdvance() && !this.#runNextEvent());
    } finally {
      this.#pump()
    }
  }

  /** Runs the next event. Returns whether any code may have noticed it. */
  #runNextEvent(): boolean {
    const event = this.#queue[0] as TimerEvent
    this.#remove(event)
    this.#now = Math.max(this.#now, event.at)
    const noticed = event.noticed()
    event.run()
    return noticed
  }
}

export const sleepVirtual = (time: VirtualTime, durationMs: Millis, signal?: AbortSignal): Promise<void> =>
  new Promise((resolve, reject) => {
    if (signal?.aborted === true) return reject(signal.reason)
    const onAbort = () => {
      cancel()
      reject(signal?.reason)
    }
    const wake = () => {
      signal?.removeEventListener('abort', onAbort)
      resolve()
    }
    const cancel = time.after(durationMs, wake, true)
    signal?.addEventListener('abort', onAbort, { once: true })
  })

/**
 * Caches one timeout error for each duration. Otherwise, creating unused stack traces would take most of the time of a
 * simulated run.
 */
const timeoutErrors = new Map<Millis, DOMException>()
const getTimeoutError = (durationMs: Millis): DOMException => {
  const reason = timeoutErrors.get(durationMs) ?? new DOMException(`no answer within ${durationMs} ms`, 'TimeoutError')
  timeoutErrors.set(durationMs, reason)
  return reason
}

/**
 * Returns a signal that aborts after this much virtual time, or together with `parent`. It does not make time advance.
 */
const createVirtualDeadline = (time: VirtualTime, durationMs: Millis, parent?: AbortSignal): AbortSignal => {
  if (parent?.aborted === true) return AbortSignal.abort(parent.reason)
  const controller = new AbortController()
  // Many calls share one deadline, and all deadlines of a run share one parent, so turn off Node's warning about too
  // many listeners.
  setMaxListeners(0, controller.signal, ...(parent === undefined ? [] : [parent]))
  const onParentAbort = () => {
    cancel()
    controller.abort(parent?.reason)
  }
  const onTimeout = () => {
    parent?.removeEventListener('abort', onParentAbort)
    controller.abort(getTimeoutError(durationMs))
  }
  const cancel = time.after(
    durationMs,
    onTimeout,
    false,
    () => getEventListeners(controller.signal, 'abort').length > 0,
  )
  parent?.addEventListener('abort', onParentAbort, { once: true })
  return controller.signal
}

/** Returns the clock for one life of the process. Sleeping in a killed life throws `ProcessKilledError`. */
export const createSimClock = (time: VirtualTime, random: SeededRandom, life: ProcessLife): Clock => ({
  now: () => time.begins + time.now(),
  monotonic: () => time.now(),
  sleep: async (durationMs, signal) => {
    life.throwIfKilled()
    await sleepVirtual(time, durationMs, signal)
    life.throwIfKilled()
  },
  randomHex: (bytes) => random.hex(bytes),
  deadline: (durationMs, parent) => createVirtualDeadline(time, durationMs, parent),
})
