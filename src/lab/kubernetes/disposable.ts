// Protects clusters: kdr breaks a namespace, or deploys a drill into a cluster, only if it is marked disposable.
import type { KubeClient } from '../../adapters/kubernetes/client.ts'
import { errorMessage, KdrError } from '../../errors.ts'

export const DISPOSABLE_LABEL = 'kdr.dev/disposable'

/** Needs the label or the annotation on the namespace itself. Throws `not-disposable` (exit refused). */
export const requireDisposableNamespace = async (
  { client, name }: { readonly client: KubeClient; readonly name: string },
  signal: AbortSignal,
): Promise<void> => {
  const { namespace } = client
  const request = { verb: 'get', resource: 'namespaces', name: namespace }
  const { metadata } = await client.call(signal, request, (options) => client.core.readNamespace({ name: namespace }, options))
  if (metadata?.labels?.[DISPOSABLE_LABEL] === 'true' || metadata?.annotations?.[DISPOSABLE_LABEL] === 'true') return
  throw new KdrError(`${name} is not marked disposable: namespace ${namespace} has no label ${DISPOSABLE_LABEL}=true`, {
    code: 'not-disposable',
    exit: 'refused',
    hint: `only if everything in it may be lost: kubectl label namespace ${namespace} ${DISPOSABLE_LABEL}=true`,
  })
}

/** Needs the label on the namespace `default`; an unreadable label counts as missing. Throws `not-disposable`, exit refused. */
export const requireDisposableCluster = async ({ core, call, context }: KubeClient, signal: AbortSignal): Promise<void> => {
  const refusal = (why: string, cause?: unknown) =>
    new KdrError(`context ${context} is not marked disposable: ${why}`, {
      code: 'not-disposable',
      exit: 'refused',
      hint: `only if everything in that cluster may be lost: kubectl --context ${context} label namespace default ${DISPOSABLE_LABEL}=true`,
      cause,
    })
  const request = { verb: 'get', resource: 'namespaces', name: 'default' }
  const found = await call(signal, request, (options) => core.readNamespace({ name: 'default' }, options)).catch((error: unknown) => {
    signal.throwIfAborted()
    throw refusal(errorMessage(error), error)
  })
  if (found.metadata?.labels?.[DISPOSABLE_LABEL] !== 'true') throw refusal(`its namespace default has no label ${DISPOSABLE_LABEL}=true`)
}
