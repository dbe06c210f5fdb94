// In a large cluster, Metadata of all topics takes seconds. Waits and restores read it only where they need it.
import { expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import type { SurveyAspect } from '../../../src/model/survey.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { composeRun, openSimulation } from '../harness.ts'
import { backUpSimulation, composeRestore, findRestoreReport, openSourceCluster } from '../restore-setup.ts'

it('a recovery polls only part of the metadata while it waits for a broker, and reads the full metadata at the end of the wait', async () => {
  const simulation = openSimulation({ mode: 'kraft' })
  await simulation.faults.inject('kill-broker', {}, NO_ABORT)
  const { kafka } = simulation.ports
  const looks = new Map<string, string[]>()
  let step = ''
  const note = (what: string) => looks.set(step, [...(looks.get(step) ?? []), what])
  const noting: typeof kafka = {
    ...kafka,
    metadata: (...given) => note('whole') && kafka.metadata(...given),
    partialMetadata: (...given) => note('quick') && kafka.partialMetadata(...given),
  }
  const { deps } = composeRun({ ...simulation, ports: { ...simulation.ports, kafka: noting } })
  const events: typeof deps.events = (event) => {
    if (event.type === 'step.started') step = event.step
  }
  expect((await executeRun({ ...deps, events })).exit).toBe('ok')
  for (const waiting of ['start-broker', 'await-isr'])
    expect(looks.get(waiting)?.slice(-4)).toEqual(['quick', 'quick', 'quick', 'whole'])
})

/** The steps of a restore that read these aspects. */
const restored = async (existing: 'refuse' | 'recreate') => {
  const store = createMemoryStore()
  const first = await openSourceCluster()
  const name = await backUpSimulation(first, store)
  const target = existing === 'refuse' ? openSimulation({ topics: [] }) : await openSourceCluster()
  if (existing === 'recreate')
    await target.write.restore.deleteRecords([{ topic: 'orders', partition: 0, before: 100n }], NO_ABORT)
  const { deps, events } = composeRestore(target, store, { name, existing })
  const surveys: { readonly step: string; readonly aspects: readonly SurveyAspect[] }[] = []
  const observe: typeof deps.observe = (aspects, ...rest) => {
    const [step = ''] = events.flatMap((event) => (event.type === 'step.started' ? [event.step] : [])).slice(-1)
    surveys.push({ step, aspects })
    return deps.observe(aspects, ...rest)
  }
  expect((await executeRun({ ...deps, observe })).exit).toBe('ok')
  const reading = (aspect: SurveyAspect) => [
    ...new Set(surveys.flatMap(({ step, aspects }) => (step !== '' && aspects.includes(aspect) ? [step] : []))),
  ]
  return { reading, target, report: findRestoreReport(events) }
}

it('a restore reads all partitions and log directories only in the steps that need them for planning or for safety checks', async () => {
  const { reading, target, report } = await restored('refuse')
  expect(reading('log-dirs')).toEqual(['check-target', 'create-topics', 'preserve-offsets', 'load-data'])
  expect(reading('partitions')).toEqual([
    'check-target',
    'find-clients',
    'create-topics',
    'note-topic-ids',
    'preserve-offsets',
    'load-data',
    'report-restore',
  ])
  const [orders] = (await target.ports.backup.topics(['orders'], NO_ABORT)).topics
  expect(report?.partitions.find(({ topic }) => topic === 'orders')?.topicId).toBe(orders?.id ?? 'an id')
})

it("a restore that replaces topics reads the cluster's partitions when it checks its permissions", async () => {
  expect((await restored('recreate')).reading('partitions')).toContain('check-permissions')
})
