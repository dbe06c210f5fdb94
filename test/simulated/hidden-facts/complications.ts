// Changes to a survey that make guards refuse, for conditions that the simulated disasters lack.

import type { OffsetExtent, RunningClients } from '../../../src/model/contents.ts'
import { known } from '../../../src/model/known.ts'
import type { ClusterNode, ManagingTool, NodeWorkload } from '../../../src/model/node.ts'
import type { PairRecord } from '../../../src/model/pair/pair.ts'
import type { KafkaApplication } from '../../../src/model/rebuild.ts'
import type { RegistryIdentity, RegistryView, SchemaKey } from '../../../src/model/schema-registry.ts'
import type { Survey } from '../../../src/model/survey.ts'
import { replaceFact, type View } from './facts.ts'

const change = <T>(kind: string, toValue: (value: T) => T): View =>
  replaceFact({ kind, of: null }, (value, by) => known(toValue(value), by))

const TOOL: ManagingTool = { name: 'a tool', reconciles: 'restart', instead: 'use the tool', pause: null }
const OTHER_SCHEMA: SchemaKey = { subject: 'other', version: 1, id: 999, deleted: false }

export const COMPLICATIONS: Readonly<Record<string, (now: Survey) => Survey>> = {
  'a tool manages the nodes': change('members.owner', () => TOOL),
  'a tool manages the applications': change('applications.owner', () => TOOL),
  'the disruption budget is used up': change('members.disruption', () => 'no disruption is allowed'),
  'the Kubernetes nodes are cordoned': change<readonly ClusterNode[]>('members', (nodes) =>
    nodes.map((node) => ({ ...node, restartPolicy: 'always', nodeTrouble: known('cordoned', 'test') })),
  ),
  'the StatefulSets delete their claims': change<NodeWorkload | null>(
    'members.workload',
    (workload) => workload && { ...workload, deletesClaims: { whenScaled: true, whenDeleted: true } },
  ),
  'every node runs': change('members.state', () => 'running'),
  'the disks are empty': change('members.volumes.state', () => 'blank'),
  'the disks have data': change('members.volumes.state', () => 'intact'),
  'the disks are of another cluster': change('members.volumes.clusterId', () => 'another'),
  'the cluster has another id': change('clusterId', () => 'another'),
  'the quorum is lost': change('coordination.quorum', () => false),
  'unclean election is on': change('partitions.uncleanElection', () => true),
  'min ISR is 4': change('partitions.minIsr', () => 4),
  'every partition is moving': (now) => {
    const rows = now.partitions.known ? [...now.partitions.value.rows()] : []
    return change('reassigning', () => rows.map((row) => ({ ...row, adding: [9], removing: [] })))(now)
  },
  'the applications run again': change<readonly KafkaApplication[]>('applications', (all) =>
    all.map((application) => ({ ...application, replicas: 1, savedReplicas: 1 })),
  ),
  'the registries share a URL': change<readonly RegistryIdentity[]>('registry.identities', () =>
    [1, 2].map(() => ({ url: 'http://registry', eligible: true })),
  ),
  'a schema is only in memory': change<RegistryView | null>('registry', (view) => {
    const serving = { reads: known(true, 'test'), held: known([OTHER_SCHEMA], 'test') }
    return view && { ...view, instances: view.instances.map((instance) => ({ ...instance, ...serving })) }
  }),
  'a consumer runs': change<RunningClients>('clients', (clients) => ({
    ...clients,
    groups: [{ group: 'billing', clients: ['a consumer'], topics: null, patterns: [] }],
  })),
  'the topics have grown': change<OffsetExtent>('contents.topics.partitions', (extent) => ({
    ...extent,
    end: extent.end + 5n,
  })),
  'no group has read the replayed records': change<PairRecord | null>(
    'pair.record',
    (record) => record && { ...record, replay: record.replay.map((row) => ({ ...row, to: 1_000_000n })) },
  ),
  'the registry has another schema': change<object>('registry.stored', (all) => ({ ...all, keys: [OTHER_SCHEMA] })),
}
