import type { V1StatefulSet } from '@kubernetes/client-node'
import { expect, it } from 'vitest'
import type { KubeManifest } from '../../../../../src/adapters/kubernetes/objects.ts'
import {
  listManifestNodes,
  toDeployedWorkload,
} from '../../../../../src/adapters/kubernetes/rebuild/deployment-facts.ts'
import { compareDeployment, describeDifference } from '../../../../../src/judgement/deployment-differences.ts'
import { omitSecretValues } from '../../../../../src/model/deployment-facts.ts'
import { CHART_LOGIN, KAFKA_IMAGE, renderChart } from '../../../../deployments/kubernetes/chart.ts'

const CHART = renderChart({ release: 'kafka', namespace: 'shop', controllers: 3, brokers: 0 }) as KubeManifest[]
const FILES = listManifestNodes(CHART, () => true)

const describeAll = (cluster: typeof FILES) =>
  compareDeployment(FILES, cluster).differences.map((each) => describeDifference(each))

it.each([
  ['"replicas":3', '"replicas":5', 'number of pods is 5 in the cluster, but 3 in the files'],
  [`${KAFKA_IMAGE}","securityContext`, 'next","securityContext', 'image of container prepare-config is next in'],
  ['offsets.topic.num.partitions=3', 'offsets.topic.num.partitions=9', 'offsets.topic.num.partitions is 9 in'],
  ['broker-secret', 'rotated', 'listener.name.interbroker.plain.sasl.jaas.config differs (values not shown)'],
  ['-Xmx256m', '-Xmx2g', 'KAFKA_HEAP_OPTS is -Xmx2g'],
  ['"mountPath":"/tmp"', '"mountPath":"/tmp"},{"name":"tmp","mountPath":"/more"', 'mount /more is emptyDir in'],
  ['"storage":"1Gi"', '"storage":"2Gi"', 'size of volume data is 2Gi in the cluster, but 1Gi in the files'],
])('names a change from %s', (before, after, expected) => {
  const changed = JSON.parse(JSON.stringify(CHART).replace(before, after))
  expect(describeAll(listManifestNodes(changed, () => true))).toEqual([expect.stringContaining(expected)])
})

it('takes the size from the claims of the current pods, in any unit', () => {
  const workload = CHART.find(({ kind }) => kind === 'StatefulSet') as V1StatefulSet
  const compareClaims = (...sizes: readonly string[]) => {
    const claims = sizes.map((storage, at) => ({
      metadata: { name: `data-kafka-controller-${at}` },
      spec: { resources: { requests: { storage } } },
      status: { capacity: { storage: '10Gi' } },
    }))
    const configMaps = new Map([['kafka-controller-configuration', 'forbidden']])
    return describeAll([toDeployedWorkload(workload, { claims, configMaps })])
  }
  expect(compareClaims('1Gi', '1024Mi', '1073741824', '9Gi')).toEqual([])
  expect(compareClaims('1Gi', '3Gi', '1Gi')).toEqual([expect.stringContaining('size of volume data is 3Gi')])
})

it("gives a backup the chart's settings without its passwords", () => {
  const kept = JSON.stringify(omitSecretValues(FILES))
  expect(kept).toContain('listener.name.controller.plain.sasl.jaas.config')
  for (const secret of [CHART_LOGIN.password, 'controller-secret', 'broker-secret']) expect(kept).not.toContain(secret)
})

it('says that it cannot compare a ConfigMap which the files lack', () => {
  const files = listManifestNodes(
    CHART.filter(({ kind }) => kind !== 'ConfigMap'),
    () => true,
  )
  expect(compareDeployment(files, FILES)).toMatchObject({
    differences: [],
    unread: ['ConfigMap kafka-controller-configuration, which the files lack'],
  })
})
