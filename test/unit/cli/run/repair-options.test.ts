// The flags that kdr recover offsets takes together with --after-loss.
import { expect, it } from 'vitest'
import type { Invocation } from '../../../../src/cli/invocation.ts'
import { buildDataOptions } from '../../../../src/cli/run/data-recovery.ts'
import { toOnlyStore } from '../../../../src/operations/backups.ts'
import { offsetsScenario } from '../../../../src/scenarios/offsets/index.ts'
import { createMemoryStore } from '../../../helpers/memory-store.ts'

const build = (flags: object, stores = toOnlyStore(null)) =>
  buildDataOptions({ options: { afterLoss: true, ...flags } } as unknown as Invocation, offsetsScenario, stores)

it('needs neither a group nor a store', () => {
  expect(build({})).toMatchObject({ name: '', store: '', afterLoss: { baselines: [] } })
})

it('takes the several baselines that kdr assess has compared', () => {
  const { afterLoss } = build({ backup: 'one,two.json.gz' }, toOnlyStore(createMemoryStore()))
  expect(afterLoss).toEqual({ baselines: ['one', 'two'] })
})

it.each([
  [{ toTime: 0 }, '--after-loss and --to-time contradict each other'],
  [{ fromRun: 'run' }, '--after-loss and --from-run contradict each other'],
  [{ group: '' }, 'the name of the group is missing'],
  [{ backup: 'latest' }, 'from before the loss'],
  [{ backup: 'one' }, 'no backup store'],
])('refuses %o', (flags, message) => {
  expect(() => build(flags)).toThrow(message)
})
