// The Schema Registry suite in Docker, on ZooKeeper and KRaft.
import { describeDockerRegistry } from '../docker/schema-registry.suite.ts'

describeDockerRegistry('3.5', 'essentials')
describeDockerRegistry('4', 'everything')
