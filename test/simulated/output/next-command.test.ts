// The last lines of a run: one whole command that leads on, or a repair by hand.
import { expect, it } from 'vitest'
import { formatRunEnding } from '../../../src/cli/output/run-messages.ts'
import { parseGrants, readTypedCommand, type SessionInvocation } from '../../../src/cli/run/approval.ts'
import { createGrantApprover } from '../../../src/engine/approval.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { act, inspect, type Task } from '../../../src/engine/task.ts'
import { advise, kdr, kdrNext, type Message } from '../../../src/model/advice.ts'
import { type CommandSelection, splitShellWords } from '../../../src/model/kdr-command.ts'
import { resolveScenario } from '../../../src/operations/recover/options.ts'
import { readRunSummary } from '../../../src/report/history.ts'
import { loadRunbook } from '../../../src/scenarios/shared/scenario.ts'
import { seconds } from '../../../src/units.ts'
import { parseCommand } from '../../helpers/advised-command.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { composeRun, openSimulation } from '../harness.ts'

const PROD = { cluster: { name: 'prod' }, config: 'my file.yaml' }
const FLAGS = "--cluster prod --config 'my file.yaml'"
const COMMON = { title: 'Test', why: 'A test.', budget: { expected: 1, deadline: seconds(1) } }

const refuse = (hint: Message): Task =>
  inspect({ ...COMMON, id: 'refuse', resolve: async () => ({ blocked: 'no', hint }), summary: () => '' })

/** Runs command lines on a cluster that needs `recover quorum`, with these steps. Returns the ending at 40 columns. */
const openOperator = async (steps: readonly Task[]) => {
  const simulation = openSimulation()
  await simulation.faults.inject('stop-zookeeper', {}, NO_ABORT)
  await simulation.clock.sleep(seconds(30))
  const scenario = { ...(await loadRunbook(resolveScenario('zookeeper'))), steps: () => steps }
  return async (line: string, reader: CommandSelection = PROD) => {
    const argv = splitShellWords(line)
    const invocation = { ...(await parseCommand(argv)), argv } as unknown as SessionInvocation
    const grants = parseGrants(invocation)
    const { deps } = composeRun(simulation, {
      scenario,
      selection: PROD,
      typed: readTypedCommand(invocation, grants.allow),
      approver: createGrantApprover(grants, 'simulated'),
    })
    const result = await executeRun(deps, argv[0] === 'runs' ? argv[2] : undefined)
    const { lines, started } = readRunSummary(simulation.store, result.run)
    const finished = lines.findLast((each) => each.type === 'run.finished')!
    const ending = formatRunEnding(finished, started, { columns: 40, selection: reader })
    return { ...result, lines, next: ending.slice(ending.findIndex((each) => each.startsWith('Next:'))) }
  }
}

it.each([
  [advise`${kdrNext('doctor')} shows what kdr cannot reach`, [`Next: kdr doctor ${FLAGS}`]],
  [advise`look first: ${kdrNext('doctor')}, which reads only`, [`Next: kdr doctor ${FLAGS}`]],
  [kdr('recover', 'quorum', '--snapshot', 'COPY'), [`Next: kdr recover quorum --snapshot COPY ${FLAGS}`]],
  [advise`mount it (${kdr('doctor')}). Keep the disk`, ['Next: mount it:', `  kdr doctor ${FLAGS}`, '  Keep the disk']],
])('prints each advised command on a line of its own (case %#)', async (hint, lines) => {
  const run = await openOperator([refuse(hint)])
  expect((await run('recover zookeeper')).next).toEqual(lines)
})

it.each([
  kdr('recover', 'zookeeper'),
  advise`${kdrNext('recover', 'quorum')} starts it`,
  advise`start it: ${kdrNext('recover', 'quorum')}`,
  advise`${kdrNext('diagnose')} shows what to do`,
])('never advises running the same command that has just refused (case %#)', async (hint) => {
  const run = await openOperator([refuse(hint)])
  expect(await run('recover zookeeper')).toMatchObject({ exit: 'refused', advice: { command: null } })
})

it('stores an advised command in the journal with the original flags, and prints it with the flags of the current user', async () => {
  const run = await openOperator([refuse(advise`${kdrNext('backup', 'list')} has more`)])
  const { lines, next } = await run('recover zookeeper', { config: 'yours.yaml' })
  expect(lines.at(-1)).toMatchObject({ hint: `kdr backup list ${FLAGS} has more` })
  expect(next).toEqual(['Next: kdr backup list --config yours.yaml'])
})

it('prints the complete command with the missing approval flags, both before and after the first change', async () => {
  const done: string[] = []
  const change = (effect: 'restart' | 'lose-data', after: number): Task =>
    act<object>({
      ...COMMON,
      id: effect,
      effect,
      guards: [],
      resolve: async () => (done.length === after ? { target: {} } : { nothing: 'not needed' }),
      losses: () => ({
        headline: '8 records will be lost.',
        partitions: ['orders-2'],
        statement: ['orders-2 loses 8 records'],
        challenge: '8',
      }),
      preview: () => effect,
      act: async () => void done.push(effect),
      expect: (now) => now,
      done: () => ({ state: done.includes(effect) ? 'done' : 'not-started', detail: '' }),
    })
  const run = await openOperator([change('restart', 0), change('lose-data', 1)])
  const paste = ({ next }: { readonly next: readonly string[] }) => run(next.join('\n').slice('Next: kdr '.length))
  const first = await run(`recover quorum --allow=change ${FLAGS}`)
  expect(first.next).toEqual([`Next: kdr recover quorum ${FLAGS} --non-interactive --allow change,restart`])
  const second = await paste(first)
  expect(second.next).toEqual([
    `Next: kdr runs resume ${second.run} --non-interactive --allow change,restart,lose-data --confirm simulated ` +
      "--accept-loss orders:2 --config 'my file.yaml'",
  ])
  expect(second.lines).toContainEqual(expect.objectContaining({ text: 'to approve: orders-2 loses 8 records' }))
  await paste(second)
  expect(done).toEqual(['restart', 'lose-data'])
})
