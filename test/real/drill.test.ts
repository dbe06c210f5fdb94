// The drill through the binary: on real processes, and in simulation with nothing installed. On a lab that is up:
// drill-again.test.ts.
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { createSandbox } from './harness.ts'
import { expectExit } from './kdr-run.ts'
import { KDR_COMMAND, runInTerminal } from './pseudo-terminal.ts'

const sandbox = createSandbox()
afterAll(() => sandbox.clear())

const SCORE = {
  schema: 'kdr/drill/1',
  scenario: 'single-broker',
  diagnosis: { expected: 'single-broker', got: 'single-broker' },
  ledger: { acknowledged: expect.any(Number), lost: 0, duplicated: expect.any(Number) },
  outcome: 'recovered',
  problems: [],
}

it('starts a temporary cluster for a drill, recovers and verifies it, and leaves nothing behind', async () => {
  const report = await sandbox.json(['drill', 'single-broker', '--kafka', '3.9'])
  expect(report).toMatchObject({
    ...SCORE,
    platform: 'process',
    kafka: '3.9',
    phases: expect.arrayContaining([{ name: 'lab up', seconds: expect.any(Number) }]),
  })
  const labs = path.join(sandbox.home, 'kdr', 'labs')
  expect(existsSync(labs) ? readdirSync(labs).filter((name) => !name.startsWith('.')) : []).toEqual([])
})

const WITHOUT_JAVA = { env: { PATH: '/nonexistent', JAVA_HOME: '', KAFKA_HOME: '' } }

it('simulates the drill if Java or Maven is missing, and says so', async () => {
  const junit = path.join(sandbox.home, 'drill.xml')
  const result = await sandbox.kdr(['drill', 'single-broker', '--output', 'json', '--junit', junit], WITHOUT_JAVA)
  expectExit(result, 0)
  expect(result.err).toContain('The drill is simulated')
  expect(JSON.parse(result.out)).toMatchObject({ ...SCORE, platform: 'simulated' })
  expect(readFileSync(junit, 'utf8')).toContain('name="single-broker (simulated)"')
})

it('simulates a drill with --non-interactive only if --simulated asks for that', async () => {
  const words = ['drill', 'single-broker', '--non-interactive']
  const refused = expectExit(await sandbox.kdr(words, WITHOUT_JAVA), 2)
  expect(refused.err).toMatch(/cannot start real brokers.*add\s+--simulated/s)
  expect(expectExit(await sandbox.kdr([...words, '--simulated'], WITHOUT_JAVA), 0).out).toContain('DRILL PASSED')
})

it('lets an operator practise answering the approval prompts of a complete-loss recovery on a simulated cluster', async () => {
  const { code, screen } = await runInTerminal(sandbox.home, `${KDR_COMMAND} drill complete-loss --simulated --ask`, [
    [
      /will\s+be\s+lost[\s\S]*Type "lose [\d.]+ s of data"/,
      (shown) => `lose ${/at most ([\d.]+) s/.exec(shown)?.[1]} s of data\r`,
    ],
    ['Type drill-simulated-4', 'drill-simulated-4\r'],
    ['Do it now?', 'a\r'],
  ])
  expect(expectExit({ code, screen }, 0).screen).toContain('DRILL PASSED')
})

it('refuses --ask without a terminal', async () => {
  const result = await sandbox.kdr(['drill', 'single-broker', '--simulated', '--ask'])
  expect(expectExit(result, 2).err).toContain('--ask needs a terminal')
})

it('wraps a long error message to the width of the terminal', async () => {
  const { code, screen } = await runInTerminal(sandbox.home, `${KDR_COMMAND} drill single-broker --fault kill-two`, [])
  const lines = expectExit({ code, screen }, 2).screen.trimEnd().split(/\r?\n/)
  expect(lines.length).toBeGreaterThan(2)
  expect(lines.filter((line) => line.length > 80)).toEqual([])
})
