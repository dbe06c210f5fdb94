// Lets tests use the Kubernetes client library directly, with the same kubeconfig as a client of kdr.
import { KubeConfig } from '@kubernetes/client-node'
import type { KubeClient } from '../../src/adapters/kubernetes/client.ts'

export const loadLibraryConfig = ({ kubeconfig, context }: KubeClient): KubeConfig => {
  const config = new KubeConfig()
  config.loadFromFile(kubeconfig ?? process.env['KUBECONFIG'] ?? '')
  config.setCurrentContext(context)
  return config
}
