// Where the login to Kubernetes comes from, by kubectl's rules. Loads no client library.
import { existsSync } from 'node:fs'
import path from 'node:path'

export interface KubeconfigChoice {
  /** A path; null: KUBECONFIG, ~/.kube/config, or the service account of the pod that kdr runs in. */
  readonly kubeconfig: string | null
  /** null: the kubeconfig's current context. */
  readonly context: string | null
  readonly env: Readonly<Record<string, string | undefined>>
}

const SERVICE_ACCOUNT_TOKEN_PATH = '/var/run/secrets/kubernetes.io/serviceaccount/token'

/** Reads KUBECONFIG as kubectl does: several files, of which missing ones are skipped. */
export const listKubeconfigFiles = ({ kubeconfig, env }: KubeconfigChoice): readonly string[] => {
  if (kubeconfig !== null) return [kubeconfig]
  const listed = (env['KUBECONFIG'] ?? '').split(path.delimiter).filter((file) => file !== '')
  if (listed.length > 0) return listed.filter((file) => existsSync(file))
  const defaultFile = env['HOME'] ? path.join(env['HOME'], '.kube', 'config') : ''
  return defaultFile !== '' && existsSync(defaultFile) ? [defaultFile] : []
}

/** Whether kdr runs in a pod that has a service account. */
export const isRunningInPod = (env: KubeconfigChoice['env']): boolean =>
  Boolean(env['KUBERNETES_SERVICE_HOST']) && existsSync(SERVICE_ACCOUNT_TOKEN_PATH)
