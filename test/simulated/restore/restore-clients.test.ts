// A restore beside running clients: it refuses where they would be harmed, passes where not, and names early readers.
import { describe, expect, it } from 'vitest'
import type { RestoreOptions } from '../../../src/backup/restore/options.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { openSimulation } from '../harness.ts'
import {
  backUpSimulation,
  composeRestore,
  findRestoreReport,
  openSourceCluster,
  produceSampleRecords,
  SOURCE_TOPICS,
} from '../restore-setup.ts'
import type { Simulation } from '../simulation.ts'

const prepare = async (target: Simulation = openSimulation({ topics: [] })) => {
  const store = createMemoryStore()
  const name = await backUpSimulation(await openSourceCluster(), store)
  /** `onStep` is called when a step begins. */
  const restore = async (
    options: Partial<RestoreOptions> = {},
    { force = [] as string[], onStep = (_: string) => {}, on = target } = {},
  ) => {
    const { deps, events } = composeRestore(on, store, { name, ...options })
    const sink: typeof deps.events = (event) => {
      if (event.type === 'step.started') onStep(event.step)
      deps.events(event)
    }
    return { ...(await executeRun({ ...deps, force, events: sink })), report: findRestoreReport(events) }
  }
  return { target, restore }
}

const setGroup = ({ state }: Simulation, group: string, topics: string[] | null, offsets: bigint[] = []) =>
  state.groups.set(group, {
    state: topics === null ? 'Empty' : 'Stable',
    protocolType: 'consumer',
    topics: topics ?? [],
    offsets: new Map(
      offsets.map((offset, partition) => [
        `orders-${partition}`,
        { topic: 'orders', partition, offset, leaderEpoch: 0, metadata: '' },
      ]),
    ),
  })

const readOffsets = async ({ ports }: Simulation) =>
  (await ports.backup.groupOffsets(['billing'], NO_ABORT))[0]?.offsets.map(({ offset }) => offset)

describe('a restore while clients use its topics', () => {
  it.each([
    { group: 'audit', topics: ['orders'], offsets: [], said: 'group audit reads orders' },
    { group: 'audit', topics: [], offsets: [7n], said: 'group audit reads orders' },
    { group: 'billing', topics: [], offsets: [], said: 'group billing is running' },
  ])(
    'is refused before any change while $said (subscribed topics: $topics)',
    async ({ group, topics, offsets, said }) => {
      const { target, restore } = await prepare()
      setGroup(target, group, topics, offsets)
      const { exit, why, hint } = await restore()
      expect(exit).toBe('refused')
      expect(why).toContain(`running-clients refuses: ${said}`)
      expect(hint).toContain(`stop the consumers of ${group}`)
      expect(target.world.effects.filter(({ by }) => by === 'kdr')).toEqual([])
    },
  )

  it('is refused before any change while a producer writes to a topic that it would delete', async () => {
    const { target, restore } = await prepare(openSimulation({ topics: SOURCE_TOPICS }))
    const write = () => produceSampleRecords(target, 'orders', 0, 1000, 5, 5)
    await write()
    const { clock } = target.ports
    const sleep: typeof clock.sleep = (...given) => write().then(() => clock.sleep(...given))
    const busy = { ...target, ports: { ...target.ports, clock: { ...clock, sleep } } }
    const { exit, why } = await restore({ existing: 'recreate' }, { on: busy })
    expect([exit, why]).toEqual(['refused', expect.stringContaining('a producer writes to orders')])
    expect(target.world.effects.map(({ what }) => what)).not.toContain('delete-topic')
    expect((await restore({ existing: 'recreate' })).exit).toBe('ok')
  })
})

it('loads no record if a consumer has started since the topics were created', async () => {
  const { target, restore } = await prepare()
  const onStep = (step: string) => step === 'load-data' && setGroup(target, 'audit', ['people'])
  expect((await restore({}, { onStep })).why).toContain('group audit reads people')
  expect(target.state.topics.has('people')).toBe(true)
  expect(target.world.effects.filter(({ target }) => target === 'people-0')).toEqual([])
})

describe('a restore beside a running consumer', () => {
  it.each<Partial<RestoreOptions>>([{ topicPrefix: 'dr-' }, { what: 'metadata' }, { topics: ['people'] }])(
    "succeeds if it does not load the consumer's topic: %o",
    async (options) => {
      const { target, restore } = await prepare()
      setGroup(target, 'audit', ['orders'])
      expect(await restore(options)).toMatchObject({ exit: 'ok', report: { status: 'complete' } })
    },
  )

  it('succeeds if the consumer started after an earlier restore of the same backup', async () => {
    const { target, restore } = await prepare()
    await restore()
    setGroup(target, 'billing', ['orders'], [55n, 56n, 57n])
    expect(await restore()).toMatchObject({ exit: 'ok', report: { status: 'complete', notRestored: [] } })
  })
})

describe('a consumer group that has read during a restore', () => {
  const INCOMPLETE = {
    status: 'incomplete',
    notRestored: expect.arrayContaining([{ what: 'group billing', why: expect.stringContaining('it read orders') }]),
  }

  it.each([
    { is: 'running at the offsets of the backup', topics: ['orders'], offsets: [55n, 56n, 57n] },
    { is: 'stopped at the offsets of the backup', topics: null, offsets: [55n, 56n, 57n] },
    { is: 'stopped at later offsets', topics: null, offsets: [100n, 120n, 140n] },
  ])('makes the restore incomplete if the group is found $is', async ({ topics, offsets }) => {
    const { target, restore } = await prepare()
    const onStep = (step: string) => step === 'compare-records' && setGroup(target, 'billing', topics, offsets)
    expect((await restore({}, { onStep })).report).toMatchObject(INCOMPLETE)
    expect(await readOffsets(target)).toEqual([55n, 56n, 57n])
  })

  it('makes the restore incomplete also with --force and --no-groups', async () => {
    const { target, restore } = await prepare()
    setGroup(target, 'billing', ['orders'])
    expect((await restore({ groups: false }, { force: ['CLIENTS'] })).report).toMatchObject(INCOMPLETE)
  })
})

it('a restore notices a consumer group that started too early, even if it has read up to exactly the offsets in the backup', async () => {
  const { target, restore } = await prepare()
  const onStep = (step: string) => step === 'commit-groups' && setGroup(target, 'billing', ['orders'], [55n, 56n, 57n])
  expect((await restore({}, { onStep })).why).toContain('billing started before kdr had set its offsets')
})

it('a restore overwrites the offsets that a stopped group had committed while the topic was still empty', async () => {
  const { target, restore } = await prepare(openSimulation({ topics: SOURCE_TOPICS }))
  setGroup(target, 'billing', null, [0n, 0n, 0n])
  expect((await restore()).report).toMatchObject({ status: 'complete', notRestored: [] })
  expect(await readOffsets(target)).toEqual([55n, 56n, 57n])
})
