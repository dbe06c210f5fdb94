// Protects clusters: kdr breaks a namespace, or deploys a drill into a cluster, only if it is marked disposable.
import type { KubeClient } from '../../adapters/kubernetes/client.ts'
import { formatClientKubectl } from '../../adapters/kubernetes/kubectl-commands.ts'
import { refusedChangeError } from '../../adapters/system/platforms.ts'
import { errorMessage, KdrError } from '../../errors.ts'
import { advise, shellLine } from '../../model/advice.ts'

export const DISPOSABLE_LABEL = 'kdr.dev/disposable'

export const readNamespaceMetadata = async ({ core, call }: KubeClient, name: string, signal: AbortSignal) =>
  (
    await call(signal, { verb: 'get', resource: 'namespaces', name }, (options) =>
      core.readNamespace({ name }, options),
    )
  ).metadata

/** Throws `not-disposable` (exit refused) unless the namespace itself has the label, or an annotation of that name. */
export const requireDisposableNamespace = async (
  { client, name }: { readonly client: KubeClient; readonly name: string },
  signal: AbortSignal,
) => {
  const { namespace } = client
  const metadata = await readNamespaceMetadata(client, namespace, signal)
  if (metadata?.labels?.[DISPOSABLE_LABEL] === 'true' || metadata?.annotations?.[DISPOSABLE_LABEL] === 'true') return
  const label = formatClientKubectl(client, `label namespace ${namespace} ${DISPOSABLE_LABEL}=true`, 'cluster')
  const hint = `only if everything in it may be lost: ${label}`
  throw refusedChangeError(
    `${name} is not marked disposable: namespace ${namespace} has no label ${DISPOSABLE_LABEL}=true`,
    hint,
    'not-disposable',
  )
}

/**
 * Throws `not-disposable` (exit refused) unless the namespace `default` has the label, which marks the whole cluster. A
 * label that cannot be read counts as missing.
 */
export const requireDisposableCluster = async (client: KubeClient, signal: AbortSignal): Promise<void> => {
  const { context } = client
  const hint = advise`only if everything in that cluster may be lost:
    ${shellLine(`kubectl --context ${context} label namespace default ${DISPOSABLE_LABEL}=true`)}`
  const refusal = (why: string, cause?: unknown) =>
    new KdrError(`context ${context} is not marked disposable: ${why}`, {
      code: 'not-disposable',
      exit: 'refused',
      hint,
      cause,
    })
  const metadata = await readNamespaceMetadata(client, 'default', signal).catch((error: unknown) => {
    signal.throwIfAborted()
    throw refusal(errorMessage(error), error)
  })
  if (metadata?.labels?.[DISPOSABLE_LABEL] !== 'true')
    throw refusal(`its namespace default has no label ${DISPOSABLE_LABEL}=true`)
}
