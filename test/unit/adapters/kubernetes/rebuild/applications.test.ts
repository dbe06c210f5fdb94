// Names of applications, as users write them in the configuration and for kubectl.
import { expect, it } from 'vitest'
import { parseWorkloadName } from '../../../../../src/adapters/kubernetes/rebuild/applications.ts'

it.each([
  ['billing', 'kafka Deployment billing'],
  ['deployment/billing', 'kafka Deployment billing'],
  ['sts/ledger', 'kafka StatefulSet ledger'],
  ['shop/deployment/billing', 'shop Deployment billing'],
  ['job/report', null],
  ['a/b/deployment/c', null],
  ['deployment/', null],
])('%s', (text, expected) => {
  const name = parseWorkloadName(text, 'kafka')
  expect(name === null ? null : `${name.namespace} ${name.kind} ${name.name}`).toBe(expected)
})
