// Wraps every call that kdr makes to the simulation through one of its ports. A call takes a few virtual milliseconds,
// hangs if a test has ordered that, and fails if the simulated kdr process was killed.
import type { Millis } from '../../units.ts'
import { type ProcessLife, type SeededRandom, sleepVirtual } from './clock.ts'
import type { SimCluster } from './cluster.ts'
import { connectToAnyBroker, waitForSimController } from './kafka-client.ts'
import type { SimEffect, SimNode } from './state.ts'

const hangUntilAborted = (signal: AbortSignal): Promise<never> =>
  new Promise((_, reject) => {
    if (signal.aborted) return reject(signal.reason)
    signal.addEventListener('abort', () => reject(signal.reason), { once: true })
  })

/** What the ports of one kdr process are built from. */
export type SimPortContext = ReturnType<typeof createPortContext>

export const createPortContext = (cluster: SimCluster, random: SeededRandom, life: ProcessLife) => {
  /**
   * Runs `body` as one call. Tests use `name` to choose calls that hang. `duration` is in virtual time, and `signal`
   * ends the call early.
   */
  const call = async <T>(
    name: string,
    signal: AbortSignal,
    body: () => T | Promise<T>,
    duration?: Millis,
  ): Promise<T> => {
    life.throwIfKilled()
    signal.throwIfAborted()
    const endCall = cluster.time.begin()
    try {
      const hang = cluster.hooks.hangs(name)
      if (hang === true) await hangUntilAborted(signal)
      if (typeof hang === 'number') {
        await sleepVirtual(cluster.time, hang, signal)
        throw new DOMException(`no answer to ${name}`, 'TimeoutError')
      }
      await sleepVirtual(cluster.time, duration ?? random.between(2, 6), signal)
      life.throwIfKilled()
      const answer = await body()
      life.throwIfKilled()
      return answer
    } finally {
      endCall()
    }
  }
  return {
    cluster,
    life,
    call,
    /** A call that any broker answers. */
    callBroker: <T>(name: string, signal: AbortSignal, body: (broker: SimNode) => T | Promise<T>): Promise<T> =>
      call(name, signal, async () => body(await connectToAnyBroker(cluster, signal))),
    /** A call that needs the controller. `what` begins the message of its error. */
    callController: <T>(
      name: string,
      what: string,
      signal: AbortSignal,
      body: () => T,
      duration?: Millis,
    ): Promise<T> => call(name, signal, () => waitForSimController(cluster, what, signal).then(body), duration),
    /** Records a change that this process has made. */
    record: (what: SimEffect['what'], target: string): void => cluster.recordEffect('kdr', life.number, what, target),
  }
}
