// The chart of the corpus as the API server would list it.
import type { V1Pod, V1StatefulSet } from '@kubernetes/client-node'
import type { KubeSnapshot } from '../../../../../src/adapters/kubernetes/read/snapshot.ts'
import { known } from '../../../../../src/model/known.ts'
import { renderChart } from '../../../../deployments/kubernetes/chart.ts'

export const makeChartSnapshot = (releases: readonly string[] = ['kafka'], brokers = 0): KubeSnapshot => {
  const statefulSets = releases
    .flatMap((release): readonly V1StatefulSet[] => renderChart({ release, namespace: 'ns', controllers: 3, brokers }))
    .filter(({ kind }) => kind === 'StatefulSet')
    .map((each) => ({ ...each, metadata: { ...each.metadata, uid: each.metadata?.name ?? '' } }))
  const pods = statefulSets.flatMap(({ metadata: { uid }, spec }) =>
    [0, 1, 2].map((ordinal): V1Pod => {
      const ownerReferences = [{ apiVersion: 'apps/v1', kind: 'StatefulSet', name: uid, uid, controller: true }]
      const template = structuredClone(spec?.template)
      return { ...template, metadata: { ...template?.metadata, name: `${uid}-${ordinal}`, ownerReferences } }
    }),
  )
  const none = known([], 'test')
  return {
    pods,
    statefulSets: known(statefulSets, 'test'),
    deployments: none,
    claims: none,
    volumes: none,
    nodes: none,
    budgets: none,
  }
}
