// A power cut of a lab of processes with ZooKeeper and 1,000 partitions.
import { describeProcessPowerCut } from '../real/power-cut.suite.ts'
import { openProcessTestLab } from '../real/process-lab.ts'

describeProcessPowerCut('ZooKeeper', {
  open: () => openProcessTestLab('power-35', '3.5'),
  partitions: 1000,
  brokers: 3,
  step: 'copy-replicas',
})
