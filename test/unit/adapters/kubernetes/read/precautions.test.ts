// What Kubernetes would do to the runbook's own deployment, and to the same with one setting changed.

import { readFileSync } from 'node:fs'
import path from 'node:path'
import type { V1PodDisruptionBudget, V1StatefulSet } from '@kubernetes/client-node'
import { expect, it } from 'vitest'
import { parseAllDocuments } from 'yaml'
import { createKubectlScope } from '../../../../../src/adapters/kubernetes/kubectl-commands.ts'
import { listKubePrecautions } from '../../../../../src/adapters/kubernetes/read/precautions.ts'
import { parseRoleSelectors } from '../../../../../src/adapters/kubernetes/read/roster.ts'
import { known } from '../../../../../src/model/known.ts'
import type { NodePrecautions } from '../../../../../src/model/node.ts'

const MANIFESTS = path.join(
  import.meta.dirname,
  '..',
  '..',
  '..',
  '..',
  '..',
  'deploy',
  'kafka-production-deployment.yaml',
)
const SCOPE = createKubectlScope({ namespace: 'kafka', context: null, kubeconfig: null })

type Change = (set: V1StatefulSet, pod: NonNullable<NonNullable<V1StatefulSet['spec']>['template']['spec']>) => void

/** Of kafka-0, as deployed with this change, and without these budgets. */
const ofKafka = (change: Change = () => {}, budgeted = true): NodePrecautions => {
  const objects = parseAllDocuments(readFileSync(MANIFESTS, 'utf8')).map(
    (document) => document.toJS() as { readonly kind: string },
  )
  const of = <T>(kind: string) => objects.filter((object) => object.kind === kind) as unknown as readonly T[]
  const sets = of<V1StatefulSet>('StatefulSet')
  const kafka = sets.find(({ metadata }) => metadata?.name === 'kafka')
  if (kafka?.spec?.template.spec === undefined) throw new Error('the manifests have no StatefulSet kafka')
  change(kafka, kafka.spec.template.spec)
  const status = { expectedPods: 3, desiredHealthy: 2, currentHealthy: 3, disruptionsAllowed: 1 }
  const budgets = budgeted
    ? of<V1PodDisruptionBudget>('PodDisruptionBudget').map((budget) => ({ ...budget, status }))
    : []
  const none = known([], 'test')
  const snapshot = {
    pods: [],
    statefulSets: known(sets, 'test'),
    budgets: known(budgets, 'test'),
    deployments: none,
    claims: none,
    volumes: none,
    nodes: none,
  }
  const found = listKubePrecautions(snapshot, parseRoleSelectors({}), SCOPE).find(({ member }) => member === 'kafka-0')
  if (found === undefined) throw new Error('kafka-0 was not found')
  return found
}

it('kdr reads the grace period, anti-affinity, memory and disruption budget from its own sample manifest for production', () => {
  expect(ofKafka()).toMatchObject({
    grace: { value: 120_000 },
    start: { value: null },
    apart: 'always',
    heap: { value: 2 * 1024 ** 3 },
    memory: { value: 4 * 1024 ** 3 },
    evictions: { value: { by: 'PodDisruptionBudget kafka', atOnce: 1 } },
  })
})

it.each<readonly [string, Partial<NodePrecautions> | object, Change]>([
  [
    'the default termination grace period',
    { grace: { value: 30_000 } },
    (_, pod) => delete pod.terminationGracePeriodSeconds,
  ],
  [
    'how soon a liveness probe would kill a starting broker',
    { start: { value: 45_000 } },
    (_, pod) =>
      Object.assign(pod.containers[0]!, { livenessProbe: { tcpSocket: { port: 9092 }, initialDelaySeconds: 15 } }),
  ],
  [
    'the extra start time that a startup probe gives before the liveness probe',
    { start: { value: 1_800_000 } },
    (_, pod) =>
      Object.assign(pod.containers[0]!, {
        livenessProbe: { tcpSocket: { port: 9092 } },
        startupProbe: { periodSeconds: 10, failureThreshold: 180 },
      }),
  ],
  ['missing pod anti-affinity', { apart: 'never' }, (_, pod) => delete pod.affinity],
  ['a missing memory limit', { memory: { value: null } }, (_, pod) => delete pod.containers[0]!.resources],
  [
    'a memory limit of the whole pod',
    { memory: { value: 1024 ** 3 } },
    (_, pod) => {
      delete pod.containers[0]!.resources
      pod.resources = { limits: { memory: '1Gi' } }
    },
  ],
])('detects %s', (_, expected, change) => expect(ofKafka(change)).toMatchObject(expected))

it('prints ready-to-run kubectl commands that fix the disruption budget and the grace period', () => {
  const { remedies } = ofKafka(() => {}, false)
  expect(remedies.evictions?.commands).toEqual([
    'kubectl -n kafka create poddisruptionbudget kafka --max-unavailable=1 --selector=app=kafka',
  ])
  expect(remedies.grace?.commands).toEqual([
    `kubectl -n kafka patch statefulset kafka -p '{"spec":{"template":{"spec":{"terminationGracePeriodSeconds":120}}}}'`,
  ])
  // A second budget for the same pods would stop every eviction.
  expect(ofKafka().remedies.evictions?.commands[0]).toContain('patch poddisruptionbudget kafka')
})

it('prints no kubectl fix for pods that Helm manages, because Helm would undo it', () => {
  const helm: Change = ({ metadata }) =>
    Object.assign(metadata!, {
      labels: { 'app.kubernetes.io/managed-by': 'Helm' },
      annotations: { 'meta.helm.sh/release-name': 'kafka' },
    })
  const { grace } = ofKafka(helm).remedies
  expect(grace).toMatchObject({ commands: [] })
  expect(grace?.advice).toContain('manages these pods')
})
