// Writes the commands with which a person stops a workload that uses Kafka, and starts it again.
import { shellQuote } from '../../../model/escaping.ts'
import type { OtherApplication } from '../../../model/rebuild.ts'
import type { KubeClient } from '../client.ts'
import { formatClientKubectl } from '../kubectl-commands.ts'
import type { WorkloadRef } from '../read/pod-workloads.ts'

/** The kinds that `kubectl scale` takes. */
const SCALED_KINDS = [
  ...['deployment', 'statefulset', 'replicaset', 'replicationcontroller', 'rollout'],
  ...['kafkaconnect', 'kafkamirrormaker2'],
]

type StopCommands = Pick<OtherApplication, 'stop' | 'start' | 'cautions'>

export const formatStopCommands = (
  client: KubeClient,
  { namespace, kind, name }: WorkloadRef,
  replicas: number,
): StopCommands => {
  const kubectl = (verb: string, rest = '') =>
    formatClientKubectl({ ...client, namespace }, `${verb} ${shellQuote(`${kind}/${name}`)} ${rest}`.trimEnd())
  const patch = (spec: object) => kubectl('patch', `-p ${shellQuote(JSON.stringify({ spec }))}`)

  if (SCALED_KINDS.includes(kind))
    return { stop: kubectl('scale', '--replicas=0'), start: kubectl('scale', `--replicas=${replicas}`), cautions: [] }
  if (kind === 'cronjob' || kind === 'job') {
    const cautions = kind === 'job' ? ['its pods later begin their work again'] : []
    return { stop: patch({ suspend: true }), start: patch({ suspend: false }), cautions }
  }
  if (kind === 'daemonset') {
    // No Kubernetes node has this label, so the DaemonSet removes all its pods.
    const select = (value: string | null) =>
      patch({ template: { spec: { nodeSelector: { 'kdr.dev/stopped': value } } } })
    return { stop: select('true'), start: select(null), cautions: [] }
  }
  return kind === 'pod'
    ? { stop: kubectl('delete'), start: null, cautions: ['nothing creates this pod again, so save its manifest first'] }
    : { stop: null, start: null, cautions: ['only its operator can stop it'] }
}
