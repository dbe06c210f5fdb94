// A complete loss of Kafka 3.5 with ZooKeeper, as processes, on the drill's own lab. test/real has Kafka 4.
import { afterAll, expect, it } from 'vitest'
import { expectLossAssessed, type LossDrillReport, RECOVERED_LOSS_REPORT } from '../real/complete-loss-report.ts'
import { createSandbox } from '../real/harness.ts'

const sandbox = createSandbox()
afterAll(() => sandbox.clear())

it('comes back from the backups in a folder', async () => {
  const report = (await sandbox.json([
    'drill',
    'complete-loss',
    '--kafka',
    '3.5',
    '--platform',
    'process',
  ])) as LossDrillReport
  expect(report).toMatchObject({ ...RECOVERED_LOSS_REPORT, kafka: '3.5' })
  expectLossAssessed(report)
})
