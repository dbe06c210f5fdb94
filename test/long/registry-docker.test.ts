// The Schema Registry suite in Docker, on KRaft.
import { describeDockerRegistry } from '../docker/schema-registry.suite.ts'

describeDockerRegistry('4')
