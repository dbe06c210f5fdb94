// The platform contract on Kubernetes with ZooKeeper. test/kubernetes has KRaft.
import { describeKubernetesContract } from '../kubernetes/contract.suite.ts'

describeKubernetesContract('zookeeper')
