// What a new user reads at the start and at the end of a drill.
import { expect, it } from 'vitest'
import { useCommandLine } from '../command-line.ts'

const openCommandLine = useCommandLine()

it('says first that kdr drill zookeeper plays KRaft, and names the flag for ZooKeeper', async () => {
  const { kdr } = openCommandLine()
  expect((await kdr('drill zookeeper --simulated')).text).toMatch(
    /^This drill breaks the KRaft controllers of Kafka 4, not ZooKeeper\. To drill ZooKeeper, use --kafka 3\.5\. /,
  )
  const { text } = await kdr('drill zookeeper --simulated --kafka 3.5')
  expect(text).toMatch(/^drill: .*\(stop-zookeeper\)/)
  expect(text).not.toContain('was expected')
})

it('explains an expected loss right below the result, and lists phases that add up to the recovery', async () => {
  const { out, text } = await openCommandLine().kdr('drill complete-loss --simulated')
  const [, lost] = / acknowledged, ([1-9]\d*) lost/.exec(text) ?? []
  expect(text).toContain(`PASSED: complete-loss The loss of ${lost} records was expected: the drill went on writing`)

  const readSeconds = (line: string) =>
    Number(/(?:(\d+) min)/.exec(line)?.[1] ?? 0) * 60 + Number(/([\d.]+) s\b/.exec(line)?.[1] ?? 0)
  const phases = out
    .slice(out.indexOf('Phases'))
    .split('\n')
    .filter((line) => !line.endsWith(')'))
  const total = readSeconds(/recovered (.*) after the fault/.exec(out)?.[1] ?? '')
  // A rest of less than a second has no row, and each figure is rounded.
  expect(Math.abs(phases.reduce((sum, line) => sum + readSeconds(line), 0) - total), out).toBeLessThan(
    total < 60 ? 1.5 : 3,
  )
  expect(out).toContain('further checks (after the recovery)')
})
