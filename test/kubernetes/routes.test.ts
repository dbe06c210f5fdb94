// No test may send anything to a lab's address through this machine's default route. These tests only ask the kernel
// for the route, and never connect.
import { spawnSync } from 'node:child_process'
import { expect, it } from 'vitest'
import { kubectl } from './harness.ts'

const listValues = (resource: string, field: string): readonly string[] =>
  kubectl('get', resource, '--all-namespaces', '-o', `jsonpath={.items[*].${field}}`)
    .split(/\s+/)
    .filter((value) => /^\d/.test(value))

it.each([
  ['Kubernetes nodes', () => listValues('nodes', 'status.addresses[*].address')],
  // The lab gives node N the range 10.244.N.0/24, and no object of the API shows that while no pod runs.
  ['pods', () => ['10.244.1.7', '10.244.2.7', '10.244.3.7']],
  ['services', () => listValues('services', 'spec.clusterIP')],
])(
  'the addresses of the %s of the Kubernetes test cluster cannot be reached directly from the machine that runs the tests',
  (_, listAddresses) => {
    const addresses = listAddresses()
    expect(addresses).not.toEqual([])
    for (const address of addresses)
      expect(spawnSync('ip', ['route', 'get', address], { encoding: 'utf8' }).stderr, address).toContain('unreachable')
  },
)
