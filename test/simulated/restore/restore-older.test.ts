// A restore that an older kdr began continues in this one: the old decision says nothing about retention that is held
// back.
import { expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import type { RunbookPart, Task, TaskResolution } from '../../../src/engine/task.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { openSimulation } from '../harness.ts'
import { setVersions } from '../journal-versions.ts'
import { backUpSimulation, composeRestore, dumpAllPartitions, openSourceCluster } from '../restore-setup.ts'

const asBefore = (part: RunbookPart): RunbookPart => {
  if (part.kind === 'phase') return { ...part, parts: part.parts.map(asBefore) }
  if (part.kind !== 'step' || part.id !== 'check-target') return part
  const resolve: Task['resolve'] = async (world) => {
    const found = (await part.resolve(world)) as TaskResolution<{ readonly beyond?: unknown }>
    if (!('target' in found)) return found
    const { beyond: _, ...target } = found.target
    return { target }
  }
  return { ...part, resolve }
}

it('resumes a restore that an older kdr version began', async () => {
  const store = createMemoryStore()
  const first = await openSourceCluster()
  const name = await backUpSimulation(first, store)
  const second = openSimulation({ topics: [] })
  const { deps } = composeRestore(second, store, { name })
  const older = {
    ...deps.scenario,
    steps: (options: typeof deps.options) => deps.scenario.steps(options).map(asBefore),
  }
  const produce = deps.write.restore.produceRaw
  let batches = 0
  const produceRaw: typeof produce = async (...rows) => {
    batches += 1
    if (batches === 3) second.kill()
    return produce(...rows)
  }
  await executeRun({
    ...deps,
    scenario: older,
    write: { ...deps.write, restore: { ...deps.write.restore, produceRaw } },
  }).catch(() => {})
  setVersions(second, null)
  const third = second.reboot()
  const [run = ''] = third.store.list()
  const again = composeRestore(third, store, { name })
  const result = await executeRun({ ...again.deps, takeOver: run }, run)
  expect(result, result.why).toMatchObject({ outcome: 'recovered', exit: 'ok' })
  expect(again.events.filter((event) => event.type === 'note')).toEqual([])
  expect(await dumpAllPartitions(third)).toEqual(await dumpAllPartitions(first))
})
