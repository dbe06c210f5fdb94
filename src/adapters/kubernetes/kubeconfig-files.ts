// Finds the kubeconfig files by kubectl's rules. This file does not load the Kubernetes client library, which is slow.
import { existsSync } from 'node:fs'
import path from 'node:path'

export interface KubeconfigChoice {
  /** The path of a kubeconfig. If null, kdr uses KUBECONFIG, ~/.kube/config, or the service account of its pod. */
  readonly kubeconfig: string | null
  /** The context to use, or null for the kubeconfig's current one. */
  readonly context: string | null
  readonly env: Readonly<Record<string, string | undefined>>
}

export const SERVICE_ACCOUNT_FOLDER = '/var/run/secrets/kubernetes.io/serviceaccount'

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
  Boolean(env['KUBERNETES_SERVICE_HOST']) && existsSync(`${SERVICE_ACCOUNT_FOLDER}/token`)
