// The Schema Registry suite on Kubernetes, on ZooKeeper and KRaft.
import { describeKubernetesRegistry } from '../kubernetes/schema-registry.suite.ts'

describeKubernetesRegistry('zookeeper', 'everything')
describeKubernetesRegistry('kraft', 'essentials')
