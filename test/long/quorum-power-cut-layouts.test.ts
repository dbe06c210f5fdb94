// A power cut of labs of processes with combined nodes, and with six brokers.
import { describeProcessPowerCut } from '../real/power-cut.suite.ts'
import { openCombinedTestLab, openCustomTestLab } from '../real/process-lab.ts'

const brokerIds = [1, 2, 3, 4, 5, 6]

describeProcessPowerCut('combined brokers and controllers', {
  open: () => openCombinedTestLab('power-combined'),
  partitions: 12,
  brokers: 3,
  step: 'copy-replicas',
})

describeProcessPowerCut('six brokers and ZooKeeper', {
  open: () => openCustomTestLab('power-six-35', { kafka: '3.5', brokerIds }),
  partitions: 6,
  brokers: 6,
  step: 'start-broker',
})

describeProcessPowerCut('six brokers and KRaft', {
  open: () => openCustomTestLab('power-six-4', { kafka: '4', brokerIds }),
  partitions: 6,
  brokers: 6,
  step: 'start-broker',
})
