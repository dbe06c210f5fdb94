// The recovery of a quorum is stored as `zookeeper`. Only the screens of a cluster with ZooKeeper call it so.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { createTestFolder } from '../../helpers/temp-folder.ts'
import { useCommandLine } from '../command-line.ts'

const openCommandLine = useCommandLine()

const omitRunIds = (text: string) => text.replaceAll(/\d{6}-zookeeper-/g, '')

it.each([
  ['kraft', 'stop-controllers', 'quorum'],
  ['zookeeper', 'stop-zookeeper', 'zookeeper'],
] as const)('names a recovery on %s after the fault %s as %s', async (mode, fault, name) => {
  const { kdr, deploy } = openCommandLine()
  const { faults, ports } = deploy({ mode })
  await faults.inject(fault, {}, NO_ABORT)
  await ports.clock.sleep(30_000)
  const junit = join(createTestFolder('junit'), 'report.xml')

  const before = [(await kdr('diagnose')).text, (await kdr('recover --dry-run')).text]
  const run = await kdr(`recover zookeeper --allow restart,change --junit ${junit}`)
  expect(run.code, run.text).toBe(0)
  const screens = [readFileSync(junit, 'utf8')]
  for (const command of ['runs list', 'objectives', 'runs report', 'readiness -v'])
    screens.push((await kdr(command)).text)

  expect(screens).toEqual(
    [`<testsuite name="${name}"`, ` ${name} prod `, ` ${name} 30 min `, `kdr drill ${name}`, `kdr drill ${name}`].map(
      (text) => expect.stringContaining(text),
    ),
  )
  if (mode === 'kraft') expect(omitRunIds([...before, run.text, ...screens].join())).not.toMatch(/zookeeper/i)
  expect(JSON.parse((await kdr('runs list -o json')).out).runs).toMatchObject([{ scenario: 'zookeeper' }])
})

it('names a drill of the controllers and its phases in words, and keeps the ids in its JSON', async () => {
  const { kdr } = openCommandLine()
  const junit = join(createTestFolder('junit'), 'report.xml')
  const { text } = await kdr(`drill quorum --simulated --junit ${junit}`)
  expect(text).toMatch(/DRILL PASSED: quorum .* s bring the quorum back/)
  expect(omitRunIds(text + readFileSync(junit, 'utf8'))).not.toMatch(/zookeeper|recover: /i)

  expect(JSON.parse((await kdr('drill quorum --simulated -o json')).out)).toMatchObject({
    scenario: 'zookeeper',
    phases: expect.arrayContaining([expect.objectContaining({ name: 'recover: restore' })]),
  })
})
