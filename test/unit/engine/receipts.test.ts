// A step whose result no survey shows: its receipt outlasts a kill, and so does a shortfall.
import { expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import { perform } from '../../../src/engine/task.ts'
import { shortfall } from '../../../src/model/verdict.ts'
import { createRoom, makeLampRunbook, prepareLampRun, switchOn, verifyLight } from '../../helpers/lamps.ts'
import { createSimulation } from '../../simulated/simulation.ts'

it.each([
  ['change', 'step.intent', 2],
  ['change', 'step.acted', 1],
  ['change', 'step.settled', 1],
  ['probe', 'step.acted', 2],
] as const)(
  'resumes a %s step that was killed at the event %s without losing its result, and journals %i attempts in all',
  async (effect, type, intents) => {
    const room = createRoom('hall')
    const prepare = (simulation: ReturnType<typeof createSimulation>) => {
      const copy = perform<null, { readonly offset: bigint; readonly note: string }>({
        ...{ id: 'copy', title: 'Copy', why: '', effect, guards: [], budget: { expected: 1, deadline: 1000 } },
        resolve: async () => ({ target: null }),
        preview: () => 'copy',
        act: async () => ({ offset: 6n, note: 'hunter2' }),
        summary: ({ offset }) => `next is ${offset + 1n}`,
        shortfalls: () => [shortfall('not-restored', 'one bulb')],
      })
      const { deps } = prepareLampRun(room, makeLampRunbook(copy, switchOn(room, 'hall'), verifyLight('hall')), {
        simulation,
      })
      return { ...deps, redact: (text: string) => text.replace('hunter2', '***') }
    }
    const first = createSimulation({ seed: 1, mode: 'kraft' })
    await expect(
      executeRun({ ...prepare(first), events: (event) => event.type === type && first.kill() }),
    ).rejects.toThrow('killed')
    const second = first.reboot()
    const [run = ''] = second.store.list()
    expect(await executeRun(prepare(second), run)).toMatchObject({
      exit: 'backupIncomplete',
      verdict: { detail: 'one bulb' },
    })
    const journal = second.store.find(run).read().lines.join('\n')
    expect(journal.match(/"step.intent","step":"copy"/g)).toHaveLength(intents)
    expect(journal).toContain('next is 7')
    expect(journal).not.toContain('hunter2')
  },
)
