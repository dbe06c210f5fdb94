// Combined nodes start before a quorum can order them: kdr always reports a leader that lacks records of another disk.
import { expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { quorumRunbook } from '../../helpers/runbooks.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, openSimulation } from '../harness.ts'

it.each([
  ['no loss if the leaders have every record that the disks had before', 0, 0],
  ['an unknown loss if the leaders have fewer records than a disk had before', 5, null],
])('a recovery of combined broker and controller nodes after a power cut reports %s', async (_, more, lost) => {
  const simulation = openSimulation({ mode: 'kraft', combined: 3 })
  await simulation.write.kafka.append(
    { topic: 'orders', partition: 0 },
    [{ key: null, value: Buffer.from('kept') }],
    NO_ABORT,
  )
  getDisasters(simulation).cutPower()
  const { platform } = simulation.ports
  const replicas: typeof platform.replicas = async (member, signal) =>
    (await platform.replicas(member, signal)).map((copy) =>
      copy.topic === 'orders' && copy.partition === 0 ? { ...copy, end: copy.end + more } : copy,
    )
  const ports = { ...simulation.ports, platform: { ...platform, replicas } }
  const result = await executeRun(composeRun(simulation, { scenario: quorumRunbook, ports }).deps)
  expect(result, result.why ?? '').toMatchObject({ rpoRecords: lost })
})
