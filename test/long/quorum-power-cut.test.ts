// A power cut of a lab of processes with KRaft and 1,000 partitions.
import { describeProcessPowerCut } from '../real/power-cut.suite.ts'
import { openProcessTestLab } from '../real/process-lab.ts'

describeProcessPowerCut('KRaft controllers of Kafka 4', {
  open: () => openProcessTestLab('power-4', '4'),
  partitions: 1000,
  brokers: 3,
  step: 'elect-furthest',
})
