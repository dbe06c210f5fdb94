// The report of a run tells the whole incident.
import { expect, it } from 'vitest'
import { formatInstant, minutes } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { useCommandLine } from '../command-line.ts'
import { reportStopTimes } from '../stop-times.ts'

const openCommandLine = useCommandLine()

it('begins with the stop of the broker, and includes a run that changed nothing', async () => {
  const { kdr, deploy } = openCommandLine()
  const { ports, faults } = deploy()
  await faults.inject('kill-broker', {}, NO_ABORT)
  const stoppedAt = reportStopTimes(ports)
  await ports.clock.sleep(minutes(2))
  expect((await kdr('recover single-broker')).code).toBe(4)
  expect((await kdr('recover single-broker --allow restart,change')).code).toBe(0)

  const { failedAt, timeline } = JSON.parse((await kdr('runs report -o json')).out)
  expect(failedAt).toBe(formatInstant(stoppedAt))
  expect(timeline[0].seconds).toBeLessThanOrEqual(-120)
  expect(timeline.map(({ text }: { text: string }) => text).join('\n')).toMatch(
    /^kafka\d stopped\nEarlier run: .*started kdr.*\n(Earlier run: .*\n)+(?!Earlier).*started kdr/,
  )
})
