// The recoveries on Kubernetes that CI runs. They share the deployment of the other tests, and add the registry's
// manifest and image.
import { afterAll, beforeAll } from 'vitest'
import { testDrills } from '../lab/drills.suite.ts'
import { type KafkaDeployment, openKafkaDeployment } from './harness.ts'

let deployment: KafkaDeployment

beforeAll(async () => {
  deployment = await openKafkaDeployment('kraft', ['schema-registry'])
  await deployment.healthy()
})
afterAll(async () => {
  if (deployment === undefined) return
  deployment.kubectl('delete', 'deployment', 'schema-registry')
  await deployment.close()
})

testDrills(
  () => ({ sandbox: deployment.sandbox, flags: ['--platform', 'kubernetes', ...deployment.cluster] }),
  ['single-broker'],
)
