// The Role that kdr readiness install prints under Strimzi is complete, or is not printed.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, afterEach, beforeEach, expect, it } from 'vitest'
import { createKdrRunner } from '../../../../../helpers/kdr.ts'
import { startObjectServer } from '../../../../../helpers/object-server.ts'

const kdr = createKdrRunner()
let server: Awaited<ReturnType<typeof startObjectServer>>

beforeEach(async () => {
  server = await startObjectServer(() => {})
  const labels = { 'strimzi.io/cluster': 'main' }
  const spec = { kafka: { listeners: [{ name: 'plain', port: 9092, type: 'internal', tls: false }] } }
  server.objects.set('Namespace kafka', { kind: 'Namespace', metadata: { name: 'kafka' } })
  server.objects.set('Kafka main', { kind: 'Kafka', metadata: { name: 'main', labels }, spec })
  const platform = { kubernetes: { namespace: 'kafka', kubeconfig: server.kubeconfig } }
  writeFileSync(
    join(kdr.home, 'kdr.yaml'),
    JSON.stringify({ backup: { store: '/b' }, clusters: { prod: { platform } } }),
  )
})
afterEach(() => server.close())
afterAll(() => kdr.remove())

const PARTS = [['schedule', '--run-as', '1', '--cpu-limit', '1', '--mesh', 'join'], ['workers']]

it.each(PARTS)('%s gets the Role for the resources that a backup saves', async (...args) => {
  const { code, out, err } = await kdr(['readiness', 'install', ...args])
  expect(code, err).toBe(0)
  expect(out).toContain('kafkanodepools')
})

it.each(['Pod', 'KafkaNodePool', 'KafkaUser'])('exits 7 without a manifest if it cannot list each %s', async (kind) => {
  server.forbidden.add(kind)
  for (const args of PARTS) expect(await kdr(['readiness', 'install', ...args])).toMatchObject({ code: 7, out: '' })
})
