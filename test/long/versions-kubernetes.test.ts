// What CI shows on Kubernetes with one kind of quorum, with the other.
import { describe } from 'vitest'
import { describeKubernetesContract } from '../kubernetes/contract.suite.ts'
import { describeKubernetesQuorum } from '../kubernetes/quorum.suite.ts'
import { describeKubernetesRegistry } from '../kubernetes/schema-registry.suite.ts'

describe('Kubernetes with ZooKeeper', () => {
  describeKubernetesContract('zookeeper')
  describeKubernetesQuorum('zookeeper')
  describeKubernetesRegistry('zookeeper', 'everything')
})
describe('Kubernetes with KRaft', () => {
  describeKubernetesQuorum('kraft')
  describeKubernetesRegistry('kraft', 'essentials')
})
