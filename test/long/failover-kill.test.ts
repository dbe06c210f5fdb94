// The failover drill, with kdr failover and kdr failback as real commands that are killed with SIGKILL before and after
// every change. kdr runs resume must bring the drill to the same end.
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'
import { afterAll, expect, it, onTestFinished } from 'vitest'
import { createPairReporter } from '../../src/cli/run/pair-report.ts'
import { type PairDrillRequest, runPairDrill } from '../../src/drill/failover/drill.ts'
import type { RunEvent } from '../../src/engine/events.ts'
import type { RunResult } from '../../src/engine/interaction.ts'
import { openLabFaults } from '../../src/lab/faults.ts'
import { findLab, findLabPair } from '../../src/lab/labs.ts'
import { openDrillClients } from '../../src/lab/standby/clients.ts'
import type { PairSide } from '../../src/ports/pair.ts'
import type { PairSideWriter } from '../../src/ports/world.ts'
import { expectPassedDrill } from '../lab/failover-drill.ts'
import { createSandbox, getSandboxLabs, openLabClients } from '../real/harness.ts'
import { expectExit, grantRecovery, parseEvents } from '../real/kdr-run.ts'
import { KILL_PRELOAD } from '../real/kill-and-resume.ts'

const NAME = 'killed'
const FLAGS = [...grantRecovery(NAME, 'lose-data'), '--accept-loss', 'all', '--output', 'ndjson']
const sandbox = createSandbox()
const store = path.join(sandbox.home, 'backups')
const getKillsFile = (kind: string) => path.join(sandbox.home, `${kind}.kills`)
afterAll(() => sandbox.clear())

const moveWithKills: PairDrillRequest['move'] = async (kind, sink) => {
  const reporter = createPairReporter()
  const onLine = (line: string) => {
    for (const each of [sink, reporter.sink]) each(JSON.parse(line) as RunEvent)
  }
  writeFileSync(getKillsFile(kind), '')
  const run = (...words: readonly string[]) =>
    sandbox.kdr([...words, ...FLAGS], {
      env: { KDR_KILL_ONCE: getKillsFile(kind) },
      preload: KILL_PRELOAD,
      started: ({ stdout }) => createInterface({ input: stdout as Readable }).on('line', onLine),
    })
  let last = await run(kind, NAME, '--store', store)
  while (last.signal === 'SIGKILL') last = await run('runs', 'resume')
  const lastKill = readFileSync(getKillsFile(kind), 'utf8').trim().split('\n').at(-1)
  expectExit(last, 0, `the ${kind}, resumed after ${lastKill},`)
  const result = parseEvents(last).findLast(({ type }) => type === 'run.finished') as unknown as RunResult
  return { result, claims: reporter.report() }
}

it('fails over and back without loss although kdr is killed before and after every change', async () => {
  expectExit(await sandbox.kdr(['lab', 'up', '--name', NAME, '--with', 'standby', '--empty']), 0)
  const [lab, pair] = [findLab(NAME, getSandboxLabs(sandbox)), findLabPair(NAME, getSandboxLabs(sandbox))]
  if (lab?.pair === undefined || pair === null) throw new Error('the lab has no standby')
  const [a, b] = [openLabClients(sandbox, pair.primary), openLabClients(sandbox, pair.standby)]
  onTestFinished(async () => void (await Promise.all([a.close(), b.close()])))
  const [primary, standby] = [
    { ...lab.pair.primary, ports: a.ports },
    { ...lab.pair.standby, ports: b.ports },
  ] as [PairSide, PairSide]
  const result = await runPairDrill({
    ports: { settings: lab.pair, primary, standby },
    write: { a: a.write as PairSideWriter, b: b.write as PairSideWriter },
    faults: openLabFaults(lab.stateFile),
    fault: 'freeze-link',
    openClients: ({ alias }) => openDrillClients({ bootstrap: pair.logins[alias === 'a' ? 'a' : 'b'] }),
    backUp: async () => expectExit(await sandbox.kdr(['backup', 'create', '--cluster', NAME, '--store', store]), 0),
    move: moveWithKills,
    onPhase: () => {},
    signal: new AbortController().signal,
  })
  expect(expectPassedDrill(result).standby).toEqual({ missing: 0, duplicated: 0 })
  expect(readFileSync(getKillsFile('failover'), 'utf8')).toContain('step.acted switch-active')
  expect(readFileSync(getKillsFile('failback'), 'utf8')).toContain('step.intent replay-stranded')
})
