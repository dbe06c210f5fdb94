// Lookups of pod names inside a cluster with its own DNS domain.
import type { LookupFunction } from 'node:net'
import { expect, it } from 'vitest'
import {
  withNamespaceLookup,
  withShortNameLookupFallback,
} from '../../../../../src/adapters/kubernetes/network/dial.ts'

/** The DNS of a cluster with the domain `domain`. The search list of its pods ends in that domain. */
const pod =
  (domain: string): LookupFunction =>
  (host, _, done) => {
    const known = ['zk-0.zk.kafka.svc', `zk-0.zk.kafka.svc.${domain}`].includes(host)
    if (known) done(null, '10.0.0.5', 4)
    else done(Object.assign(new Error(`getaddrinfo ENOTFOUND ${host}`), { code: 'ENOTFOUND' }), '', 0)
  }

const found = (domain: string, host: string) =>
  new Promise((resolve) =>
    withShortNameLookupFallback(pod(domain))(host, {}, (error, address) =>
      resolve(error === null ? address : error.message),
    ),
  )

it("resolves a pod's cluster.local name in a Kubernetes cluster that has another DNS domain", async () => {
  expect(await found('cluster.local', 'zk-0.zk.kafka.svc.cluster.local')).toBe('10.0.0.5')
  expect(await found('prod.example', 'zk-0.zk.kafka.svc.cluster.local')).toBe('10.0.0.5')
})

it('connecting from inside Kubernetes fails with ENOTFOUND for an unknown host name', async () => {
  expect(await found('prod.example', 'zk-7.zk.kafka.svc.cluster.local')).toContain('ENOTFOUND')
  expect(await found('cluster.local', 'broker.example.com')).toBe('getaddrinfo ENOTFOUND broker.example.com')
})

it("resolves a short name as in the cluster's namespace, from a pod of another one", async () => {
  const find = (namespace: string, host: string) =>
    new Promise((resolve) =>
      withNamespaceLookup(pod('prod.example'), namespace)(host, {}, (error, address) =>
        resolve(error?.message ?? address),
      ),
    )
  expect(await find('kafka', 'zk-0.zk')).toBe('10.0.0.5')
  expect(await find('kafka', 'zk-0.zk.kafka.svc')).toBe('10.0.0.5')
  expect(await find('other', 'zk-0.zk')).toBe('getaddrinfo ENOTFOUND zk-0.zk')
})
