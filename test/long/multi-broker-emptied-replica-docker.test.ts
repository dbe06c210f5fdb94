// A partition folder that was removed on the last in-sync replica, in Docker.
import { describeDockerEmptiedReplica } from '../docker/emptied-replica.suite.ts'
import { shareDockerLab } from '../docker/shared-lab.ts'

describeDockerEmptiedReplica(shareDockerLab('3.5', [], 'emptied-docker'))
