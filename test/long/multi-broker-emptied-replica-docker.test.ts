// A partition folder that was removed on the last in-sync replica, in Docker.
import { describeDockerEmptiedReplica } from '../docker/emptied-replica.suite.ts'
import { shareDockerLab } from '../docker/shared-lab.ts'

// The registry's topics put more partitions on the disks that the suite lists.
describeDockerEmptiedReplica(shareDockerLab('3.5', ['schema-registry'], 'emptied-docker'))
