// How long a run waits for its store, counted in timers: none fires unless the test fires it.
import { setImmediate } from 'node:timers/promises'
import { expect, it } from 'vitest'
import { systemClock } from '../../../../src/adapters/system/clock.ts'
import { createRunSharing } from '../../../../src/backup/runs/sharing.ts'
import type { RunFolder } from '../../../../src/ports/run-store.ts'

const never = () => new Promise<never>(() => {})

const openSharing = (answer: () => Promise<null>, { isSilent = false } = {}) => {
  const timers: { readonly duration: number; readonly timer: AbortController }[] = []
  const deadline = (duration: number): AbortSignal => {
    const timer = new AbortController()
    timers.push({ duration, timer })
    return timer.signal
  }
  const sharing = createRunSharing({
    team: { where: 's3://team', owed: { write: () => {} } },
    worker: {
      ready: Promise.resolve(),
      calls: {
        listLocks: never,
        fetchJournals: never,
        catchUp: never,
        begin: never,
        hold: answer,
        send: answer,
        end: async () => void (await answer()),
      },
      close: () => {},
    },
    clock: { ...systemClock, monotonic: () => 0, sleep: never, deadline },
    process: { user: 'ana', host: 'pc', machine: '', namespace: '', boot: '', pid: 1, processStart: '' },
    takeOver: null,
    isSilent,
    warn: () => {},
  })
  sharing.begin({ id: 'run', read: () => ({ lines: [], torn: false }) } as unknown as RunFolder, [], () => {})
  /** The time of the timers without which the work does not end. */
  const measure = async (work: Promise<void>): Promise<number> => {
    let isDone = false
    void work.then(() => {
      isDone = true
    })
    await setImmediate()
    if (isDone) return 0
    const duration = timers.at(-1)?.duration ?? Number.POSITIVE_INFINITY
    for (const { timer } of timers.splice(0)) timer.abort()
    await work
    return duration
  }
  /** The waits before the first step, before two changes, and at the end. */
  const measureRun = async (afterStart = () => {}): Promise<readonly number[]> => {
    const start = await measure(sharing.confirm('start'))
    afterStart()
    return [
      start,
      await measure(sharing.confirm('change')),
      await measure(sharing.confirm('change')),
      await measure(sharing.end()),
    ]
  }
  return { measureRun }
}

it('a run is not delayed if the store in which the team shares its journals refuses connections', async () => {
  expect(await openSharing(() => Promise.reject(new Error('refused'))).measureRun()).toEqual([0, 0, 0, 0])
})

it('a run waits only once, for one second, if the store in which the team shares its journals hangs from the start', async () => {
  expect(await openSharing(never).measureRun()).toEqual([1000, 0, 0, 0])
})

it("a run does not wait for the team's shared journal store if that store has already failed to answer in the same command", async () => {
  expect(await openSharing(never, { isSilent: true }).measureRun()).toEqual([0, 0, 0, 0])
})

it("a run waits only once, for one second, if the team's shared journal store begins to hang during the run", async () => {
  let answer = (): Promise<null> => Promise.resolve(null)
  const hang = () => {
    answer = never
  }
  expect(await openSharing(() => answer()).measureRun(hang)).toEqual([0, 1000, 0, 0])
})
