// The recovery in Docker that CI runs. Its lab starts the compose file for ZooKeeper and the images of Kafka and the
// registry.
import { beforeAll } from 'vitest'
import { testDrills } from '../lab/drills.suite.ts'
import { shareDockerLab } from './shared-lab.ts'

const lab = shareDockerLab('3.5', ['schema-registry'])

beforeAll(() => lab.up())
testDrills(() => ({ sandbox: lab.sandbox, flags: ['--cluster', lab.name] }), ['single-broker'])
