// After `--gone`, the node of that broker may still exist. kdr then advises its removal, and not its start.
import { expect, it } from 'vitest'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { useCommandLine } from '../command-line.ts'

const openCommandLine = useCommandLine()
const GRANTS = '--non-interactive --allow restart,change,stop --confirm prod'
const REMOVAL = 'remove kafka2 from the deployment: broker 2 was given up, and has no replica left'

const stopBroker2 = async (layout: Parameters<ReturnType<typeof openCommandLine>['deploy']>[0]) => {
  const { deploy, kdr } = openCommandLine()
  const { faults, ports } = deploy(layout)
  await faults.inject('stop-broker', { broker: 2 }, NO_ABORT)
  await ports.clock.sleep(seconds(30))
  return kdr
}

it.each([
  [{ mode: 'zookeeper' }, REMOVAL],
  [{ mode: 'kraft', combined: 3 }, `replace kafka2 in the quorum of controllers, then ${REMOVAL}`],
] as const)('advises removing the node in the ending and in later diagnoses: %j', async (layout, advice) => {
  const kdr = await stopBroker2(layout)
  const ending = await kdr(`recover multi-broker --gone 2 ${GRANTS}`)
  expect(ending.code, ending.text).toBe(0)
  for (const { text } of [ending, await kdr('diagnose'), await kdr(`recover ${GRANTS}`)]) {
    expect(text).toContain(advice)
    expect(text).not.toContain('Next: kdr recover')
  }
  const started = await kdr(`recover single-broker --broker 2 ${GRANTS}`)
  expect(started.code, started.text).toBe(0)
})

it('advises the start of a broker without replicas that was never given up', async () => {
  const kdr = await stopBroker2({ topics: [{ name: 'single', partitions: 1, assignments: [[1]] }] })
  const { text } = await kdr('diagnose')
  expect(text).toContain('Next: kdr recover single-broker --broker 2')
})
