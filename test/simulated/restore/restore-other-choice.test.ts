import { describe, expect, it } from 'vitest'
import { openStoredTopic } from '../../../src/backup/read/opened-store.ts'
import { findUnfinishedRebuild } from '../../../src/backup/restore/earlier-loads.ts'
import { readPastRestores } from '../../../src/backup/restore/past-restores.ts'
import { readAllNotes } from '../../../src/backup/store/reset-notes.ts'
import type { RunDeps, RunResult } from '../../../src/engine/interaction.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { readRunSummary } from '../../../src/report/history.ts'
import { minutes } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { composeAbandon } from '../abandon-and-recover.ts'
import { listCopies, readNamedCopies } from '../abandon-topics-setup.ts'
import {
  type ChangeOfMind,
  type Choice,
  checkChangeOfMind,
  describeFirstRun,
  listRebuildStops,
  openChangeOfMind,
  type Variant,
} from '../change-of-mind.ts'
import { backUpSimulation, openSourceCluster, produceSampleRecords } from '../restore-setup.ts'

/** Presses Ctrl-C once the step has acted. */
const stopAfter = async (step: string, deps: RunDeps<unknown>): Promise<string> => {
  const ctrlC = new AbortController()
  const { run, outcome, why } = await executeRun({
    ...deps,
    interrupt: { signal: ctrlC.signal, cause: () => 'SIGINT' },
    events: (event) => event.type === 'step.acted' && event.step === step && ctrlC.abort(),
  })
  expect([ctrlC.signal.aborted, outcome], why).toEqual([true, 'stopped'])
  return run
}

const openStopped = async (step = 'load-data', variant: Variant = {}, choice: Choice = 'newest') => {
  const lost = await openChangeOfMind(variant)
  return { lost, run: await stopAfter(step, lost.rebuild(choice)) }
}

const finish = async (deps: RunDeps<unknown>, exit = 'ok', resume?: string): Promise<RunResult> => {
  const result = await executeRun(deps, resume)
  expect(result.exit, result.why).toBe(exit)
  return result
}

const expectOrders = async (lost: ChangeOfMind, choice: Choice) =>
  expect((await lost.describe()).topics['orders']).toEqual((await describeFirstRun(choice)).topics['orders'])

const withoutJournal = (deps: RunDeps<unknown>, run: string): RunDeps<unknown> => ({
  ...deps,
  store: { ...deps.store, list: () => deps.store.list().filter((id) => id !== run) },
})

/** kdr 0.5.0 noted no topic ids. */
const asRelease5 = (deps: RunDeps<unknown>): RunDeps<unknown> => {
  const steps = (options: unknown) =>
    deps.scenario
      .steps(options)
      .map((part) =>
        part.kind === 'phase' ? { ...part, parts: part.parts.filter(({ id }) => id !== 'note-topic-ids') } : part,
      )
  return { ...deps, scenario: { ...deps.scenario, steps } }
}

const listToDos = ({ verdict }: RunResult) =>
  (verdict.followUps ?? []).map(({ text, command }) => `${text}: ${command}`).join('\n')

it('restores, refuses another choice and abandons with a login that may not describe every topic', async () => {
  const lost = await openChangeOfMind()
  await finish(lost.rebuild('newest'))
  Object.assign(lost.getSimulation().state.hooks, { hiddenTopics: ['__consumer_offsets'] })
  const { clock } = lost.getSimulation()
  const beganAt = clock.now()

  const run = await stopAfter('load-data', lost.backupRestore('retained', { existing: 'recreate' }))
  expect((await finish(lost.backupRestore('to-time'), 'refused')).why).toContain(run)
  await lost.abandon(run, 'delete')
  await finish(lost.backupRestore('to-time', { existing: 'recreate' }))

  await expectOrders(lost, 'to-time')
  expect(clock.now() - beganAt, 'no run waits for the hidden topics').toBeLessThan(minutes(5))
})

describe('a restore with other choices than an unfinished one', () => {
  it.each([
    ['this release', (deps: RunDeps<unknown>) => deps],
    ['kdr 0.5.0', asRelease5],
  ])('is refused by every command before any change, if %s began the first', async (release, adapt) => {
    const lost = await openChangeOfMind()
    const run = await stopAfter('load-data', adapt(lost.rebuild('newest')))
    const { store } = lost.getSimulation()
    expect(store.find(run).read().lines.join().includes('note-topic-ids')).toBe(release === 'this release')
    const before = await lost.describe()
    const refusal = {
      exit: 'refused',
      why: expect.stringContaining(`the unfinished run ${run} has loaded records into`),
      hint: expect.stringMatching(`kdr runs resume ${run}.*kdr runs abandon ${run} --topics delete`),
    }
    for (const choice of ['older', 'next chain', 'retained', 'to-time'] as const)
      for (const compose of [lost.rebuild, lost.backupRestore, ...(choice === 'to-time' ? [] : [lost.recoverTopic])])
        expect(await executeRun(compose(choice)), `${compose.name} ${choice}`).toMatchObject(refusal)
    const dryRun = lost.rebuild('excluded')
    expect(await rehearse({ ...dryRun, isDryRun: true, history: { runs: dryRun.store, own: null } })).toMatchObject(
      refusal,
    )
    expect(await lost.describe()).toEqual(before)

    await finish(lost.rebuild('newest'), 'ok', run)
    expect(await lost.describe()).toEqual(await describeFirstRun('newest'))
  })

  it('is refused if only the topics of --first are loaded, and leaves them alone after an abandon', async () => {
    const { lost, run } = await openStopped('first-load-data', { first: ['orders'] })
    await finish(lost.rebuild('to-time'), 'refused')
    const second = await stopAfter('load-data', lost.rebuild('newest'))
    expect((await finish(lost.rebuild('to-time'), 'refused')).why).toContain(second)
    await lost.abandon(second, 'delete')
    expect(listToDos(await finish(lost.rebuild('to-time')))).toMatch(
      /all --topic orders --to-time \S+ --restore-purged --existing recreate/,
    )
    await expectOrders(lost, 'newest')
    expect(readRunSummary(lost.getSimulation().store, run).supersededBy).toBeDefined()
    expect(await readAllNotes(lost.store, NO_ABORT)).toMatchObject([{ lacking: ['orders'] }])

    await finish(lost.backupRestore('to-time', { topics: ['orders'], existing: 'recreate' }))
    expect(await lost.describe()).toEqual(await describeFirstRun('to-time'))
  })

  it('is refused if it would keep the new offsets of --offsets mapped', async () => {
    const { lost } = await openStopped('load-data', {}, 'mapped')
    expect((await finish(lost.rebuild('newest'), 'refused')).why).toContain('It had --offsets mapped')
  })

  it('continues with flags that choose the same records, and supersedes the first run', async () => {
    const { lost, run } = await openStopped()
    await finish(lost.backupRestore('older', { topicPrefix: 'trial.' }))
    const second = await finish(lost.rebuild('mapped', { first: ['people'], bytesPerSecond: 1e9 }))
    await expectOrders(lost, 'newest')
    expect(readRunSummary(lost.getSimulation().store, run)).toMatchObject({
      supersededBy: second.run,
      finished: { hint: expect.not.stringContaining('resume') },
    })
  })

  it('runs if the first has loaded nothing, and names a topic that only the first backup has', async () => {
    const { lost, run } = await openStopped('create-topics', { hasAcls: true })
    expect(listToDos(await finish(lost.rebuild('older')))).toContain(`keep or delete later: kdr runs abandon ${run}`)
    await expect(executeRun(lost.rebuild('newest'), run)).rejects.toMatchObject({ code: 'run-superseded' })
    await lost.abandon(run, 'delete')
    expect(await lost.describe()).toEqual(await describeFirstRun('older', { hasAcls: true }))
  })

  it('runs once the topics have other ids, and appends what clients have written to them', async () => {
    const { lost } = await openStopped()
    const { write, clock } = lost.getSimulation()
    await write.restore.deleteTopics(['orders', 'people', 'later'], NO_ABORT)
    await write.restore.createTopics([{ name: 'people', partitions: 1, replicationFactor: 3, configs: {} }], NO_ABORT)
    await clock.sleep(5000)
    await produceSampleRecords(lost.getSimulation(), 'people', 0, 9000, 1, 1)
    await finish(lost.rebuild('older'))
    await expectOrders(lost, 'older')
    expect((await lost.describe()).topics['people']?.records[0]?.at(-1)).toMatch(/^30 \d+ key-9000/)
  })

  it('replaces the topics with --existing recreate, after which the first run cannot be resumed', async () => {
    const { lost, run } = await openStopped()
    expect(listToDos(await finish(lost.backupRestore('older', { existing: 'recreate' })))).toContain(
      `runs abandon ${run}`,
    )
    await expect(executeRun(lost.rebuild('newest'), run)).rejects.toMatchObject({ code: 'run-superseded' })
    await lost.abandon(run, 'delete')
    expect(await lost.describe()).toEqual(await describeFirstRun('older'))
  })

  it('saves and replaces a topic that a client has created, which an abandon must spare', async () => {
    const { lost, run } = await openStopped('apply-deployment')
    const { write, clock } = lost.getSimulation()
    await clock.sleep(120_000)
    await write.restore.createTopics([{ name: 'orders', partitions: 3, replicationFactor: 3, configs: {} }], NO_ABORT)
    await lost.abandon(run, 'delete')
    await lost.abandon(await stopAfter('load-data', lost.rebuild('newest')), 'delete')
    const result = await executeRun(lost.rebuild('retained'))
    await expectOrders(lost, 'retained')
    expect(listToDos(result)).toContain('check the saved copy')
  })

  it('appends nothing from a copy that the first run has saved', async () => {
    const { lost, run } = await openStopped()
    const recovery = await stopAfter('replace-topic', lost.recoverTopic('newest'))
    await lost.abandon(recovery, 'delete')
    await lost.abandon(run, 'delete')
    await executeRun(lost.recoverTopic('retained'))
    expect((await lost.describe()).topics['orders']?.records).toEqual(
      (await describeFirstRun('retained')).topics['orders']?.records,
    )
  })
})

describe('after `kdr runs abandon --topics keep`', () => {
  it.each(['rebuild', 'recoverTopic'] as const)(
    '%s refuses other choices, and completes the topic with the same',
    async (command) => {
      const { lost, run } = await openStopped('preserve-offsets')
      await lost.abandon(run, 'keep')
      await produceSampleRecords(lost.getSimulation(), 'orders', 0, 9000, 1, 1)
      const { hint } = await finish(lost[command]('retained'), 'refused')
      expect(hint).toMatch(/^stop the clients.*--topic orders --existing recreate/)
      await finish(lost[command]('newest'))
      const [records, old] = [await lost.describe(), await describeFirstRun('newest')].map(
        ({ topics }) => topics['orders']?.records[0]?.slice(1) ?? [],
      )
      expect(records).toEqual([...(old ?? []), expect.stringContaining('key-9000')])
    },
  )
})

it.each(['resume', 'new run'])('deletes a kept topic only with a complete copy, which a %s makes', async (next) => {
  const { lost, run } = await openStopped()
  await lost.abandon(run, 'keep')
  await lost.abandon(run, 'delete')
  expect((await finish(lost.rebuild('retained'), 'refused')).hint).not.toContain('backup create')

  const compose = () => lost.backupRestore('retained', { topics: ['orders'], existing: 'recreate' })
  const deps = compose()
  const ask: typeof deps.approver.ask = async (gate, ...rest) => {
    if (gate.effect === 'delete') await produceSampleRecords(lost.getSimulation(), 'orders', 0, 9000, 1, 1)
    await lost.getSimulation().clock.sleep(600_000)
    return deps.approver.ask(gate, ...rest)
  }
  const first = await executeRun({ ...deps, approver: { ...deps.approver, ask } })
  expect(first.why).toContain('orders has 1 unsaved record')
  const toDo = listToDos(await finish(compose(), 'ok', next === 'resume' ? first.run : undefined))
  await expectOrders(lost, 'retained')
  expect(await readNamedCopies({ simulation: lost.getSimulation(), store: lost.store }, toDo, 'orders')).toContain(
    'key-9000',
  )
})

describe('without the journal of the first run', () => {
  it.each([
    ['a rebuild', (lost: ChangeOfMind) => lost.rebuild('retained')],
    ['the recovery of a topic', (lost: ChangeOfMind) => lost.recoverTopic('retained')],
    ['--existing recreate', (lost: ChangeOfMind) => lost.backupRestore('retained', { existing: 'recreate' })],
  ])('%s saves the unexpected records, names the copy, and appends none', async (_, compose) => {
    const { lost, run } = await openStopped()
    const { verdict, why } = await executeRun(withoutJournal(compose(lost), run))
    expect((await lost.describe()).topics['orders']?.records, why).toEqual(
      (await describeFirstRun('retained')).topics['orders']?.records,
    )
    const [, copy = ''] = /saved (?:as|copy) ([\w.-]+)/.exec(JSON.stringify(verdict)) ?? []
    const { partitions } = await openStoredTopic({ store: lost.store, keyring: null }, copy, 'orders', NO_ABORT)
    expect(partitions.map(({ records }) => records)).toEqual([120, 80, 140])
    await finish(lost.backupRestore('newest', { name: copy, topicPrefix: 'saved.' }))
    expect(Object.fromEntries(lost.getSimulation().state.topics.get('saved.orders')?.configs ?? [])).not.toHaveProperty(
      ['delete.retention.ms'],
    )
  })

  it('the same choices continue the load', async () => {
    const { lost, run } = await openStopped()
    await finish(withoutJournal(lost.rebuild('newest'), run))
    await expectOrders(lost, 'newest')
  })
})

it('a rebuild that is abandoned and repeated with another choice ends like a first run with that choice', async () => {
  const variant = { hasAcls: true, first: ['people'] }
  const points = (await listRebuildStops('newest', variant)).filter(
    ({ key, when }) => key === 'load-data' && when === 'after',
  )
  expect(points).toHaveLength(1)
  for (const point of points) await checkChangeOfMind(['newest', 'older'], variant, point, 15)
})

const listLeftKinds = ({ verdict }: RunResult) => verdict.left?.map(({ kind }) => kind)

it.each([
  ['a saved copy', false, ['stopped-applications']],
  ['a backup of one topic', true, ['stopped-applications', 'fence']],
])('the restore of %s does not complete an abandoned rebuild', async (_, hasAcls, left) => {
  const { lost, run } = await openStopped('load-data', { hasAcls })
  await lost.abandon(run, 'delete')
  const [copy] = await listCopies({ simulation: lost.getSimulation(), store: lost.store })
  const name = copy ?? (await backUpSimulation(await openSourceCluster(), lost.store, 'full', ['people']))
  await finish(lost.backupRestore('newest', { name }))
  expect(listLeftKinds(await lost.abandon(run, 'delete'))).toEqual(left)
  const { store, ports, clock } = lost.getSimulation()
  const restores = readPastRestores(store, await ports.platform.identity(NO_ABORT))
  expect(findUnfinishedRebuild(restores, clock.now())?.run).toBe(run)
})

describe('the fence of a rebuild whose topics another run has worked on', () => {
  const FENCED = { hasAcls: true }
  const expectNoFence = async (lost: ChangeOfMind) =>
    expect((await lost.describe()).acls).toEqual((await describeFirstRun('newest', FENCED)).acls)

  it('is lifted by --topics keep once that run has finished', async () => {
    const { lost, run } = await openStopped('load-data', FENCED)
    await lost.abandon(run, 'delete')
    const recovery = await stopAfter('load-data', lost.recoverTopic('newest'))
    await finish(lost.backupRestore('newest', { what: 'metadata', topics: ['people'] }))
    const { verdict } = await lost.abandon(run, 'keep')
    // The recovery has taken over the fence of its topic.
    expect(verdict.left?.find(({ kind }) => kind === 'fence')?.items.map(({ name }) => name)).toEqual(['billing'])
    expect((await lost.describe()).acls.join()).toContain('orders')
    // The group had not read the purged records, which stay out.
    await finish(lost.recoverTopic('newest'), 'backupIncomplete', recovery)
    expect((await lost.describe()).acls.join()).not.toContain('orders')
    await lost.abandon(run, 'keep')
    await expectNoFence(lost)
  })

  it.each(['keep', 'delete'] as const)('stays until the earlier run is abandoned too (%s)', async (topics) => {
    const { lost, run } = await openStopped('preserve-offsets', FENCED)
    const second = await stopAfter('fence-clients', lost.rebuild('newest'))
    const before = await lost.describe()
    const deps = await composeAbandon(lost.rebuild('newest'), second, { sources: lost.sources, options: { topics } })
    expect((await executeRun(deps)).hint).toContain(`kdr runs abandon ${run} --topics ${topics}`)
    expect(await lost.describe()).toEqual(before)

    for (const each of [run, second]) await lost.abandon(each, topics)
    const settings = (await lost.describe()).topics['people']?.settings
    expect(settings).toEqual(topics === 'keep' ? { 'cleanup.policy': 'compact' } : undefined)
    await lost.abandon(second, 'keep')
    await expectNoFence(lost)
  })
})

it.each([
  ['load-data', 'keep', [false, true]],
  ['load-data', 'delete', [false, false]],
  ['start-applications', 'delete', [false, true]],
  ['start-applications', null, [true, true]],
] as const)(
  'at %s, --topics %s starts the applications without and with the flag: %j',
  async (step, topics, expected) => {
    const lost = await openChangeOfMind()
    const deps = lost.rebuild('newest')
    const ctrlC = new AbortController()
    const { run } = await executeRun({
      ...deps,
      interrupt: { signal: ctrlC.signal, cause: () => 'SIGINT' },
      events: (event) => event.type === 'step.started' && event.step === step && ctrlC.abort(),
    })
    const started: boolean[] = []
    for (const startApplications of [false, true]) {
      await lost.abandon(run, topics, { startApplications })
      started.push(lost.getSimulation().state.applications.every(({ replicas }) => replicas > 0))
    }
    expect(started).toEqual(expected)
  },
)

it('says once why an abandon leaves the applications stopped', async () => {
  const { lost, run } = await openStopped()
  const abandoned = await lost.abandon(run, 'delete')
  const { lines } = readRunSummary(lost.getSimulation().store, abandoned.run)
  expect(lines.filter((line) => 'warning' in line && line.warning === true)).toMatchObject([
    { detail: 'kdr does not start the applications: the restore is unfinished. The next rebuild starts them' },
  ])
})
