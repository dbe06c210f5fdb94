// The resources of the disk pod under the LimitRanges of a namespace.
import { expect, it } from 'vitest'
import { fitResources } from '../../../../../src/adapters/kubernetes/disks/disk-pod-spec.ts'

it.each([
  [[], '10m 32Mi', '500m 128Mi'],
  [[{ min: { memory: '64Mi' } }, { min: { memory: '50M' } }], '10m 64Mi', '500m 128Mi'],
  [[{ min: { cpu: '1', memory: '1Gi' } }], '1 1Gi', '1 1Gi'],
  [[{ max: { cpu: '0.2', memory: '4Gi' } }], '10m 32Mi', '0.2 128Mi'],
  [[{ maxLimitRequestRatio: { cpu: '1500m', memory: '4' } }], '500m 32Mi', '500m 128Mi'],
])('under %j, requests %s with the limits %s', (ranges, requests, limits) => {
  const fitted = fitResources(ranges.map((range) => ({ type: 'Container', ...range })))
  expect([fitted.requests, fitted.limits].map((each = {}) => Object.values(each).join(' '))).toEqual([requests, limits])
})
