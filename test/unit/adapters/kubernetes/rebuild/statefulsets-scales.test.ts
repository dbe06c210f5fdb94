// What StatefulSets that are scaled to 0 still tell about their cluster.
import { expect, it } from 'vitest'
import { parseRoleSelectors } from '../../../../../src/adapters/kubernetes/read/roster.ts'
import { planStatefulSetScales } from '../../../../../src/adapters/kubernetes/rebuild/statefulsets.ts'

const setOf = (
  app: string,
  replicas: number,
  { applied, voters }: { readonly applied?: number; readonly voters?: string } = {},
) => ({
  metadata: {
    name: app,
    ...(applied === undefined
      ? {}
      : {
          annotations: {
            'kubectl.kubernetes.io/last-applied-configuration': JSON.stringify({ spec: { replicas: applied } }),
          },
        }),
  },
  spec: {
    replicas,
    selector: {},
    template: {
      metadata: { labels: { app } },
      spec: {
        containers: [
          { name: app, env: voters === undefined ? [] : [{ name: 'KAFKA_CONTROLLER_QUORUM_VOTERS', value: voters }] },
        ],
      },
    },
  },
})
const wanted = (...sets: readonly ReturnType<typeof setOf>[]) =>
  planStatefulSetScales(sets as never, parseRoleSelectors({}), 'kafka').map(
    ({ statefulSet, replicas }) => `${statefulSet.metadata?.name} ${replicas}`,
  )

it('a cluster rebuild takes the size of a StatefulSet that is scaled to 0 from its last applied manifest or from its quorum voters', () => {
  expect(wanted(setOf('kafka', 5, { applied: 3 }))).toEqual(['kafka 5'])
  expect(
    wanted(
      setOf('kafka', 0, { applied: 3 }),
      setOf('controller', 0, { voters: '101@controller-0.c:9093,102@controller-1.c:9093,103@controller-2.c:9093' }),
    ),
  ).toEqual(['kafka 3', 'controller 3'])
})

it('a cluster rebuild asks for the manifests with --deployment if no StatefulSet shows how many brokers there were', () => {
  expect(() => wanted(setOf('kafka', 0))).toThrow(
    expect.objectContaining({ code: 'no-deployment', hint: expect.stringContaining('--deployment') }),
  )
  expect(() => wanted()).toThrow('has no StatefulSet of brokers')
})
