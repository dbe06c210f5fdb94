// kdr monitors a cluster whose ZooKeeper is dead or frozen, or whose disk stalls.
import { describeMonitoredOutages } from '../real/monitored-outages.suite.ts'

describeMonitoredOutages({
  zookeeper: [
    { fault: 'dead', access: 'platform' },
    { fault: 'frozen', access: 'platform' },
  ],
  disks: [
    { leader: 'stays', access: 'platform' },
    { leader: 'moves', access: 'bootstrap' },
  ],
})
