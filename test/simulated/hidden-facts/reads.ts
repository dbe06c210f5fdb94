// Intercepts the calls of ports. A read that fails hides the facts that are no `Known` value of a survey: its optional
// fields, the replicas on the disks, the logs, the store, and what a task asks Kafka itself.
import { isPlainObject, pick } from '../../../src/collections.ts'
import { KdrError } from '../../../src/errors.ts'
import type { BackupStore } from '../../../src/ports/backup-store.ts'
import { covers, type Fact, HIDDEN_REASON } from './facts.ts'

type Interceptor = (read: Fact, call: () => unknown, args: readonly unknown[]) => unknown

/** These parts of the ports read nothing of the cluster. */
const NO_READS = ['clock', 'commands', 'digest']

/** Wraps every function in `ports`. A first argument that is a name or a number says which node a read is about. */
export const interceptReads = <T extends object>(ports: T, intercept: Interceptor, path = ''): T =>
  Object.fromEntries(
    Object.entries(ports).map(([name, part]) => {
      if (NO_READS.includes(name) || part instanceof Map || part instanceof Set) return [name, part]
      if (typeof part !== 'function')
        return [name, isPlainObject(part) ? interceptReads(part, intercept, `${path}${name}.`) : part]
      const read = (...args: unknown[]) => {
        const call = () => part.apply(ports, args)
        if (!args.some((each) => each instanceof AbortSignal)) return call()
        const of = ['string', 'number'].includes(typeof args[0]) ? String(args[0]) : null
        return intercept({ kind: `${path}${name}()`, of }, call, args)
      }
      return [name, read]
    }),
  ) as T

/** A failure that can be awaited or iterated, because some reads return a stream. */
export const failRead = (): unknown => {
  const failure = Promise.reject(new KdrError(HIDDEN_REASON, { code: 'timeout' }))
  failure.catch(() => {})
  return Object.assign(failure, { [Symbol.asyncIterator]: () => ({ next: () => failure }) })
}

export const hideRead =
  (hidden: Fact): Interceptor =>
  (read, call) =>
    covers(hidden, read) ? failRead() : call()

export const watchReads =
  (onRead: (read: Fact) => void): Interceptor =>
  (read, call) => {
    onRead(read)
    return call()
  }

/** Tasks hold on to their store, so it is changed in place. Returns the function that undoes the change. */
export const interceptStore = (store: BackupStore | null, intercept: Interceptor): (() => void) => {
  if (store === null) return () => {}
  const reads = pick(store, ['list', 'head', 'read', 'stream'])
  Object.assign(store, interceptReads(reads, intercept, 'store.'))
  return () => Object.assign(store, reads)
}
