// The drills of a topic and of a group's offsets, one after the other on the same lab.
import { afterAll, beforeAll, expect, it } from 'vitest'
import { createSandbox } from '../real/harness.ts'
import { expectExit } from '../real/kdr-run.ts'

const sandbox = createSandbox()
beforeAll(async () => {
  expectExit(await sandbox.kdr(['lab', 'up', '--name', 'data', '--kafka', '3.5']), 0)
})
afterAll(() => sandbox.clear())

it.each([
  ['topic', 'recreate-topic'],
  ['topic', 'delete-topic'],
  ['offsets', 'reset-offsets'],
])('kdr drill %s --fault %s loses no record', async (scenario, fault) => {
  expect(await sandbox.json(['drill', scenario, '--fault', fault, '--cluster', 'data'])).toMatchObject({
    problems: [],
    result: 'PASS',
    ledger: { lost: 0, duplicated: 0 },
  })
})
