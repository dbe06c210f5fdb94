// Holds any disposable registry to the same answers as the lab's and the simulated one: KDR_REGISTRY_URL=http://HOST:PORT.
import { connect } from 'node:net'
import { describe } from 'vitest'
import { openSchemaRegistry } from '../../src/adapters/schema-registry/open-registry.ts'
import { describeRegistryAnswers } from '../contract/registry-answers.contract.ts'

const url = process.env['KDR_REGISTRY_URL'] ?? ''
const dial = (host: string, port: number) => connect({ host, port })

describe.skipIf(url === '')('KDR_REGISTRY_URL', () =>
  describeRegistryAnswers(url, async () => ({
    url,
    registry: openSchemaRegistry({ dial, ca: null, auth: null, timeout: 20_000 }),
  })),
)
