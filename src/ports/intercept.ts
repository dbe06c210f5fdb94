// Puts one function in front of every request of some ports.

import { isPlainObject } from '../collections.ts'

/** Calls `send` to make the request. `path` names it, as `platform.workloads.scale`. */
export type RequestInterceptor = (send: () => unknown, signal: AbortSignal, path: readonly string[]) => unknown

/** Every request takes a signal. The other functions of a port only compute, and are called as they are. */
export const interceptRequests = <Port extends object>(
  port: Port,
  intercept: RequestInterceptor,
  path: readonly string[] = [],
): Port =>
  new Proxy(port, {
    get: (_, key) => {
      const member: unknown = Reflect.get(port, key)
      if (isPlainObject(member)) return interceptRequests(member, intercept, [...path, String(key)])
      if (typeof member !== 'function') return member
      return (...args: unknown[]) => {
        const signal = args.find((each) => each instanceof AbortSignal)
        const send = () => member.apply(port, args)
        return signal === undefined ? send() : intercept(send, signal, [...path, String(key)])
      }
    },
  })
