// Names of applications, as users write them in the configuration and for kubectl.
import { hostname } from 'node:os'
import { expect, it } from 'vitest'
import { parseRoleSelectors } from '../../../../../src/adapters/kubernetes/read/roster.ts'
import {
  explainUnselected,
  parseWorkloadName,
} from '../../../../../src/adapters/kubernetes/rebuild/application-names.ts'

it.each([
  ['billing', 'kafka Deployment billing'],
  ['deployment/billing', 'kafka Deployment billing'],
  ['sts/ledger', 'kafka StatefulSet ledger'],
  ['shop/deployment/billing', 'shop Deployment billing'],
  ['shop/*', 'shop Deployment *'],
  ['*', null],
  ['shop/statefulset/*', null],
  ['job/report', null],
  ['a/b/deployment/c', null],
  ['deployment/', null],
])('parses the application name "%s", or rejects it if it is invalid', (text, expected) => {
  const name = parseWorkloadName(text, 'kafka')
  expect(name === null ? null : `${name.namespace} ${name.kind} ${name.name}`).toBe(expected)
})

const explain = (metadata: object, container: object, pods = [{}]) => {
  const labels = { app: 'x' }
  const containers = [{ name: 'main', image: 'registry.example:5000/kdr/shop:1', ...container }]
  const spec = { selector: { matchLabels: labels }, template: { metadata: { labels }, spec: { containers } } }
  return explainUnselected({ metadata: { name: 'x', ...metadata }, spec }, pods, parseRoleSelectors({}))
}

it.each([
  [{ name: 'billing' }, {}, null],
  [{ name: 'operator-portal' }, {}, null],
  [{ labels: { 'app.kubernetes.io/name': 'kdr' } }, {}, 'kdr itself'],
  [{}, { image: 'registry.example:5000/tools/kdr:0.4.0' }, 'kdr itself'],
  [{ name: 'postgres-operator' }, {}, 'an operator'],
  [{ labels: { 'control-plane': 'controller-manager' } }, {}, 'an operator'],
  [{}, { image: 'quay.io/strimzi/operator@sha256:00' }, 'an operator'],
  [{}, { env: [{ name: 'WATCH_NAMESPACE' }] }, 'an operator'],
  [{}, { args: ['--leader-elect=true'] }, 'an operator'],
  [{ ownerReferences: [{ kind: 'Grafana', name: 'g', controller: true }] }, {}, 'run by the operator of Grafana g'],
])(
  'decides whether the pattern namespace/* skips a Deployment because it is kdr or an operator, given %j and %j',
  (metadata, container, expected) => expect(explain(metadata, container)).toBe(expected),
)

it('the application pattern namespace/* skips the Deployment that kdr itself runs in, whatever its image is', () =>
  expect(explain({}, {}, [{ metadata: { name: hostname(), labels: { app: 'x' } } }])).toBe('kdr itself'))
