// The contracts of a Schema Registry, on the lab's own two, and of a cluster that is built again, over a real Kafka 4.
// With KDR_REGISTRY_URL=http://HOST:PORT, it checks the answers of that registry instead, which must be disposable.
import { connect } from 'node:net'
import { openSchemaRegistry } from '../../src/adapters/schema-registry/open-registry.ts'
import { describeServiceContracts } from './process.contract.ts'
import { describeRegistryAnswers } from './registry-answers.contract.ts'

const url = process.env['KDR_REGISTRY_URL']
const dial = (host: string, port: number) => connect({ host, port })

if (url)
  describeRegistryAnswers(url, async () => ({
    url,
    registry: openSchemaRegistry({ dial, ca: null, auth: null, timeout: 20_000 }),
  }))
else describeServiceContracts('4')
