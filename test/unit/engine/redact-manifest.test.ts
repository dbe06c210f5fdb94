import { expect, it } from 'vitest'
import { createRedactor } from '../../../src/engine/redact.ts'
import { redactManifest } from '../../../src/engine/redact-manifest.ts'

const redact = (manifest: object) => redactManifest(JSON.stringify(manifest), createRedactor([]))

it('keeps a manifest whole that only refers to Secrets', () => {
  const manifest = {
    env: [
      { name: 'KAFKA_PASSWORD', valueFrom: { secretKeyRef: { name: 'login', key: 'password' } } },
      { name: 'KAFKA_NODE_ID', value: '1' },
    ],
    volumes: [{ secret: { secretName: 'tls' } }],
  }
  expect(JSON.parse(redact(manifest))).toEqual(manifest)
})

it('hides passwords in variables, arguments and the last applied configuration', () => {
  const spec = { env: [{ name: 'KAFKA_SSL_KEY_PASSWORD', value: 'hunter2' }], args: ['ssl.key.password=hunter2'] }
  const annotations = { 'kubectl.kubernetes.io/last-applied-configuration': JSON.stringify(spec) }
  expect(redact({ metadata: { annotations }, spec })).not.toContain('hunter2')
})
