// The plan at a terminal: it numbers every question, says when it has changed, fits one screen, and changes no outcome.
import { describe, expect, it } from 'vitest'
import { formatGateScreen } from '../../../src/cli/output/question.ts'
import { loadTextStyle, measureColumns } from '../../../src/cli/output/text.ts'
import type { Approver, ChangePlan } from '../../../src/engine/interaction.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { choose, type RunbookPart, type Task } from '../../../src/engine/task.ts'
import type { Fault } from '../../../src/ports/faults.ts'
import { SCENARIOS } from '../../../src/scenarios/index.ts'
import { loadRunbook } from '../../../src/scenarios/shared/scenario.ts'
import {
  createRoom,
  type LampRoom,
  makeLampRunbook,
  prepareLampRun,
  switchOn,
  verifyLight,
} from '../../helpers/lamps.ts'
import { composeRebuild, openLostCluster } from '../complete-loss-setup.ts'
import { composeRun, openSimulation } from '../harness.ts'
import { runDrill } from '../operations.ts'

const layout = {
  terminal: { columns: 80, rows: 24, unicode: true },
  style: await loadTextStyle({ colour: false, unicode: true }),
}

/** Says yes to everything. */
const recordPlans = () => {
  const plans: ChangePlan[] = []
  const approver: Approver = {
    needsPlan: true,
    ask: async (_, __, plan) => {
      if (plan !== undefined) plans.push(plan)
      return { approved: true, by: 'operator', answer: 'y' }
    },
  }
  const numbers = () => plans.map(({ done, changes, revision }) => `${done + 1}/${done + changes.length} #${revision}`)
  return { plans, approver, numbers }
}

const expectOneScreenEach = (plans: readonly ChangePlan[]): void => {
  for (const plan of plans)
    for (const { gate } of plan.changes.slice(0, 1)) {
      const { lines } = formatGateScreen(layout, { gate, plan, showsPlan: true, hint: ['one row'] })
      expect(lines.length).toBeLessThan(23)
      expect(lines.filter((line) => measureColumns(line) > 80)).toEqual([])
    }
}

const FAULTS = SCENARIOS.filter(({ rebuilds }) => rebuilds !== true).flatMap((entry) =>
  Object.entries(entry.drill.faults).flatMap(([fault, expects]) => {
    const simulated = openSimulation({ registries: 2 }).faults.supported.includes(fault as Fault)
    // The test prepares no schemas, which only these faults need.
    const isPlain =
      !['hang-registry', 'lose-schemas'].includes(fault) && expects.refusedOn?.includes('simulated') !== true
    return simulated && isPlain ? [{ id: entry.id, entry, fault: fault as Fault, expects }] : []
  }),
)

it.each(FAULTS)(
  'plans the right number of changes, and fits each approval prompt on one screen, for $id after the fault $fault',
  async ({ entry, fault, expects }) => {
    const simulation = openSimulation({
      registries: 2,
      mode: /controller/.test(fault) && fault !== 'stall-controller' ? 'kraft' : 'zookeeper',
    })
    const { plans, approver, numbers } = recordPlans()
    const { deps } = composeRun(simulation, { scenario: await loadRunbook(entry), approver })
    const request = { deps, faults: simulation.faults, fault, expects, kafka: '4', onPhase: () => {}, before: [] }
    const { problems } = await runDrill(request)
    expect(problems).toEqual([])
    // The cluster does nothing unexpected, so the first plan has the right count.
    expect(numbers().map((text) => text.split(' ')[0])).toEqual(plans.map((_, at) => `${at + 1}/${plans.length}`))
    expectOneScreenEach(plans)
  },
)

it('lists every change of a complete-loss recovery in the first approval prompt', async () => {
  const { plans, approver, numbers } = recordPlans()
  const result = await executeRun(composeRebuild(await openLostCluster(), {}, { approver }).deps)
  expect(result.outcome, result.why).toBe('recovered')
  expect(numbers()).toEqual(plans.map((_, at) => `${at + 1}/${plans.length} #1`))
  expectOneScreenEach(plans)
})

describe('the list of planned changes when the cluster changes during a run', () => {
  const play = async (room: LampRoom, ...parts: readonly RunbookPart[]) => {
    const recorded = recordPlans()
    const { deps, events } = prepareLampRun(room, makeLampRunbook(...parts, verifyLight('a')), recorded)
    expect((await executeRun(deps)).outcome).toBe('recovered')
    return { ...recorded, events }
  }
  const switchAll = (room: LampRoom): readonly Task[] => [...room.lamps.keys()].map((lamp) => switchOn(room, lamp))

  it('no longer counts a change that has become unnecessary', async () => {
    const room = createRoom('a', 'b', 'c')
    room.hooks.before = () => room.lamps.set('b', 'on')
    expect((await play(room, ...switchAll(room))).numbers()).toEqual(['1/3 #1', '2/2 #1'])
  })

  it('is computed again when an unplanned change becomes necessary', async () => {
    const room = createRoom('a', 'b', 'c', 'd')
    room.lamps.set('b', 'on').set('d', 'on')
    room.hooks.before = (lamp) => lamp === 'a' && room.lamps.set('b', 'off').set('d', 'off')
    const { numbers, events } = await play(room, ...switchAll(room))
    expect(numbers()).toEqual(['1/2 #1', '2/4 #2', '3/4 #2', '4/4 #2'])
    expect(events.filter(({ type }) => type === 'plan.made')).toHaveLength(2)
  })

  it('leaves out the changes of an alternative path that the run will not take', async () => {
    const room = createRoom('a', 'b', 'c')
    const branches = ['b', 'c'].map((id) => ({ id, when: id, parts: [switchOn(room, id)] }))
    const choice = choose({ id: 'which', title: 'Which', pick: () => ({ branch: 'c', because: 'test' }), branches })
    const { plans } = await play(room, switchOn(room, 'a'), choice)
    expect(plans[0]?.changes.map(({ key }) => key)).toEqual(['switch-a', 'switch-c'])
  })

  it('names a step that cannot be planned yet, and does not stop the run', async () => {
    const room = createRoom('a', 'b')
    const later = switchOn(room, 'b')
    const resolve: Task['resolve'] = (world) =>
      room.switched.length === 0 ? Promise.reject(new Error('not before a')) : later.resolve(world)
    const { plans } = await play(room, switchOn(room, 'a'), { ...later, resolve })
    expect(plans.map(({ endsAt }) => endsAt)).toEqual(['not before a', null])
  })

  it('waits only once for a step that is slow to plan, and lists the later changes after that step has run', async () => {
    const room = createRoom('a', 'b', 'c', 'd')
    const slow = switchOn(room, 'c')
    let attempts = 0
    const resolve: Task['resolve'] = async (world) => {
      if (room.switched.length < 2) {
        attempts += 1
        await world.clock.sleep(180_000)
      }
      return slow.resolve(world)
    }
    const { plans } = await play(room, ...switchAll(room).with(2, { ...slow, resolve }))
    expect(plans.map(({ endsAt }) => endsAt)).toEqual([
      ...Array(3).fill('Switch c on: this takes more than 2 min'),
      null,
    ])
    expect(attempts).toBe(1)
  })
})
