// kdr reaches only the brokers, so it cannot see that ZooKeeper is dead before one of its requests blocks.
import { describeMonitoredOutages } from '../real/monitored-outages.suite.ts'

describeMonitoredOutages({ zookeeper: [{ fault: 'dead', access: 'bootstrap' }], disks: [] })
