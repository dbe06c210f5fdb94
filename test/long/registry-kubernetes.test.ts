// The Schema Registry suite on Kubernetes, on ZooKeeper.
import { describeKubernetesRegistry } from '../kubernetes/schema-registry.suite.ts'

describeKubernetesRegistry('zookeeper')
