// What a complete loss does for Kafka Streams and Kafka Connect, and what it tells the owners of all other clients.

import { describe, expect, it } from 'vitest'
import { createDrillApprover } from '../../../src/engine/approval.ts'
import { encodeBatches } from '../../../src/model/batches/records.ts'
import { patchForProduce } from '../../../src/model/batches/rewrite.ts'
import { ALLOW_EVERYONE_KEY } from '../../../src/model/contents.ts'
import { isFenceMarker } from '../../../src/model/fence-acls.ts'
import { mapKnown, unknown } from '../../../src/model/known.ts'
import type { Survey } from '../../../src/model/survey.ts'
import { buildIncidentReport } from '../../../src/report/report.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { KILLS_ALL } from '../../helpers/repetitions.ts'
import { authorizeByAcls, parseAcl } from '../authorizer.ts'
import { onceAt, openLiveLoss } from '../live-clients-setup.ts'
import {
  backUpSimulation,
  dumpPartition,
  openSourceCluster,
  produceSampleRecords,
  SOURCE_TOPICS,
} from '../restore-setup.ts'
import type { Simulation, SimulationOptions } from '../simulation.ts'

const ACLS = ['TOPIC', 'GROUP'].map((type) => parseAcl(`ALLOW User:app ALL ${type} *`))
const FENCED = { rights: { acls: ACLS } }

/** A loss whose backup also has what `prepare` adds to the cluster. */
const openLossAfter = async (prepare: (source: Simulation) => unknown, options: Partial<SimulationOptions> = {}) => {
  const loss = await openLiveLoss(options)
  const source = await openSourceCluster({ mode: 'kraft', ...options })
  await prepare(source)
  loss.store.objects.clear()
  expect(await backUpSimulation(source, loss.store)).toBe(loss.name)
  return loss
}

type Loss = Awaited<ReturnType<typeof openLossAfter>>
type Ending = Awaited<ReturnType<Loss['run']>>

const findNeed = ({ verdict }: Ending, kind: string) => verdict.followUps?.find((each) => each.kind === kind)
const listAcls = ({ simulation }: Loss) => [...(simulation.state.security.acls?.values() ?? [])]

describe('a rebuild with a Kafka Streams application', () => {
  const withTopic = (name: string) => [...SOURCE_TOPICS, { name, partitions: 1, configs: {} }]
  const commitOffset = (metadata: string) => (source: Simulation) =>
    source.write.restore.commitOffsets(
      'counter',
      [{ topic: 'people', partition: 0, offset: 3n, leaderEpoch: -1, metadata }],
      NO_ABORT,
    )

  it.each([
    ['a changelog topic', 'counter-sums-changelog', ''],
    ['only the metadata of its offsets', 'other', 'AgAAAZvQ7sAA'],
  ])(
    "keeps the application's consumer group blocked until the last topic is restored, and recognises the application by %s",
    async (_, topic, metadata) => {
      const loss = await openLossAfter(commitOffset(metadata), { ...FENCED, topics: withTopic(topic) })
      const may = authorizeByAcls(loss.simulation, 'User:app')
      const seen: boolean[] = []
      const client = onceAt('load-data', () =>
        seen.push(may('TOPIC', 'people', 'READ'), may('GROUP', 'counter', 'READ')),
      )

      const { exit, why, opened } = await loss.run({ client, backup: { first: ['people'] } })

      expect([exit, ...seen], why).toEqual(['ok', true, false])
      expect(opened.map((names) => names.split(',').includes('counter'))).toEqual([false, true])
    },
  )

  it('unblocks an ordinary consumer group as soon as its topic is restored', async () => {
    const loss = await openLossAfter(commitOffset('plain'), FENCED)
    expect((await loss.run({ backup: { first: ['people'] } })).opened[0]).toBe('counter,people')
  })

  it("tells the operator to empty the application's local state stores, both before the restore and at the end", async () => {
    const loss = await openLossAfter(commitOffset(''), { topics: withTopic('counter-sums-changelog') })
    const ending = await loss.run()
    const need = { kind: 'empty-streams-state', when: 'before-opening', groups: ['counter'] }
    const settled = ending.lines.filter((line) => line.type === 'step.settled')
    const beforeLoad = settled.slice(
      0,
      settled.findIndex(({ step }) => step === 'create-topics'),
    )
    expect(beforeLoad.flatMap(({ followUps = [] }) => followUps)).toContainEqual(expect.objectContaining(need))
    expect(ending.verdict.followUps?.filter(({ kind }) => kind === need.kind)).toMatchObject([need])
  })

  describe('that kdr stops and starts', () => {
    const openLoss = () =>
      openLossAfter(commitOffset(''), {
        topics: withTopic('counter-sums-changelog'),
        applications: [{ name: 'app1', topic: 'people' }],
      })
    const hasStarted = ({ lines }: Ending) =>
      lines.some((line) => line.type === 'step.intent' && line.step === 'start-applications')

    it('leaves it stopped until a resume confirms that its state is empty', async () => {
      const loss = await openLoss()
      const stopped = await loss.run()
      expect([stopped.exit, hasStarted(stopped)], stopped.why).toEqual(['stopped', false])
      expect(stopped.why).toMatch(/old state: counter.*state\.dir/)
      expect(stopped.hint).toContain('kdr runs resume')
      const resumed = await loss.run({ resume: stopped.run })
      expect([resumed.exit, hasStarted(resumed)], resumed.why).toEqual(['ok', true])
    })

    it.each([
      ['the answer at a terminal', { approver: createDrillApprover(true) }],
      ['--streams-state-empty', { backup: { streamsStateEmpty: true } }],
    ] as const)('starts it in one run after %s', async (_, options) => {
      const ending = await (await openLoss()).run(options)
      expect([ending.exit, hasStarted(ending)], ending.why).toEqual(['ok', true])
      expect(ending.gates.flatMap(({ text }) => text).join()).toContain('you confirm that the state directory')
    })
  })
})

describe('a rebuild with Kafka Connect workers that kdr does not control', () => {
  const TOPIC = 'shipper-offsets'
  const topics = [...SOURCE_TOPICS, { name: TOPIC, partitions: 1, configs: { 'cleanup.policy': 'compact' } }]

  const storePosition = async ({ state, write, clock }: Simulation, line: number, key = '["lines",{"file":"a"}]') => {
    if (!state.topics.has(TOPIC))
      await write.restore.createTopics([{ name: TOPIC, partitions: 1, replicationFactor: 1, configs: {} }], NO_ABORT)
    const record = {
      offset: 0n,
      timestamp: clock.now(),
      key: Buffer.from(key),
      value: Buffer.from(`${line}`),
      headers: [],
    }
    for (const { batch } of encodeBatches([record], { codec: 0, maxBytes: 1000 })) {
      patchForProduce(batch, await write.restore.producer(NO_ABORT), 0)
      expect((await write.restore.produceRaw([{ topic: TOPIC, partition: 0, batch }], NO_ABORT))[0]?.error).toBeNull()
    }
  }
  const openLoss = (options: Partial<SimulationOptions> = {}) =>
    openLossAfter((source) => storePosition(source, 100), { topics, ...options })
  const readPositions = async ({ simulation }: Loss) =>
    (await dumpPartition(simulation, TOPIC, 0)).slice(1).map((line) => line.split(' ')[3])

  it('keeps the Connect offsets topic read-only until the operator confirms, by resuming, that the workers are stopped', async () => {
    const loss = await openLoss(FENCED)
    const may = authorizeByAcls(loss.simulation, 'User:app')

    const first = await loss.run({ backup: { first: [TOPIC] } })
    expect(first, first.why).toMatchObject({ exit: 'stopped', opened: ['billing,empty,orders,people'] })
    expect(first.why).toContain('Stop every Connect worker')
    expect(findNeed(first, 'stop-connect')?.topics).toEqual([TOPIC])
    expect([may('TOPIC', TOPIC, 'READ'), may('TOPIC', TOPIC, 'WRITE')]).toEqual([true, false])

    const second = await loss.run({ resume: first.run })
    expect([second.exit, second.opened.at(-1)], second.why).toEqual(['ok', TOPIC])
    expect(findNeed(second, 'stop-connect')).toBeUndefined()
    expect([await readPositions(loss), listAcls(loss)]).toEqual([['100'], ACLS])
  })

  it.each(['check-target', 'restore-configs', 'require-topics-open'])(
    'restores the backed-up source offsets although a worker writes a newer one in the step %s',
    async (step) => {
      const loss = await openLoss()
      const first = await loss.run({ client: onceAt(step, () => storePosition(loss.simulation, 200)) })
      if (step === 'require-topics-open') await storePosition(loss.simulation, 200)
      expect(first.exit, first.why).toBe('stopped')
      const stored = loss.store.objects.size

      const second = await loss.run({ resume: first.run })

      expect([second.exit, await readPositions(loss)], second.why).toEqual(['ok', ['100']])
      expect(loss.store.objects.size, 'the newer position is saved').toBeGreaterThan(stored)
      await loss.expectAllRecords()
    },
  )

  it('finishes without a stop if --connect-stopped is given, and discards a source offset that a worker wrote before the restore', async () => {
    const loss = await openLoss()
    const client = onceAt('check-target', () => storePosition(loss.simulation, 200))
    const { exit, why, gates } = await loss.run({ client, backup: { connectStopped: true } })
    expect([exit, await readPositions(loss)], why).toEqual(['ok', ['100']])
    expect(gates.flatMap(({ text }) => text).join()).not.toContain('during the deletion is lost')
  })

  it('asks at a terminal for the confirmation that the workers are stopped, and then needs no resume', async () => {
    const { exit, why, gates } = await (await openLoss(FENCED)).run({ approver: createDrillApprover(true) })
    expect(exit, why).toBe('ok')
    expect(gates.flatMap(({ text }) => text)).toContainEqual(expect.stringContaining('you confirm that every Connect'))
  })

  it('does not treat a resume as confirmation that the workers are stopped if the run was killed before it asked for that', async () => {
    const loss = await openLoss(FENCED)
    await expect(loss.run({ client: onceAt('load-data', () => loss.simulation.kill()) })).rejects.toThrow('killed')
    loss.simulation = loss.simulation.reboot()
    const resume = loss.simulation.store.list()[0] ?? ''
    expect([(await loss.run({ resume })).exit, (await loss.run({ resume })).exit]).toEqual(['stopped', 'ok'])
  })

  /** An unattended run that was killed after this line of its journal. */
  const killAt = async (type: string, step: string) => {
    const { lines } = await (await openLoss(FENCED)).run()
    const loss = await openLoss(FENCED)
    loss.simulation.crashAfterLine(
      lines.findIndex((line) => line.type === type && 'step' in line && line.step === step) + 1,
    )
    await expect(loss.run()).rejects.toThrow('killed')
    loss.simulation = loss.simulation.reboot()
    return { loss, resume: loss.simulation.store.list()[0] ?? '' }
  }

  it.each([
    ['step.nothing', 'confirm-connect-stopped'],
    ['step.failed', 'require-topics-open'],
  ])(
    'does not treat a resume as confirmation that the workers are stopped after a kill at the event %s of the step %s',
    async (type, step) => {
      const { loss, resume } = await killAt(type, step)
      const first = await loss.run({ resume })
      expect([first.exit, first.why]).toEqual(['stopped', expect.stringContaining('By resuming, you confirm')])
      expect((await loss.run({ resume })).exit).toBe('ok')
    },
  )

  it('accepts --connect-stopped on a resume as confirmation that the workers are stopped', async () => {
    const { loss, resume } = await killAt('step.nothing', 'confirm-connect-stopped')
    const { exit, why } = await loss.run({ resume, resumeFlags: ['--connect-stopped'] })
    expect([exit, await readPositions(loss)], why).toEqual(['ok', ['100']])
  })

  it('ends with the backed-up source offsets although the resumed run is killed', { timeout: 3_600_000 }, async () => {
    const begin = async () => {
      const loss = await openLoss()
      const { run, lines } = await loss.run()
      await storePosition(loss.simulation, 200)
      loss.simulation = loss.simulation.reboot()
      return { loss, run, before: lines.length }
    }
    const whole = await begin()
    const lines = (await whole.loss.run({ resume: whole.run })).lines.slice(whole.before, -1)
    for (const [at, line] of lines.entries()) {
      const isUsual = line.type === 'step.acted' && /^(confirm-connect-stopped|written-replace-topics)$/.test(line.step)
      if (!isUsual && !KILLS_ALL) continue
      const { loss, run } = await begin()
      loss.simulation.crashAfterLine(at + 1)
      await expect(loss.run({ resume: run })).rejects.toThrow('killed')
      loss.simulation = loss.simulation.reboot()
      const { exit, why } = await loss.run({ resume: run })
      expect([exit, await readPositions(loss)], `line ${at + 1}: ${why}`).toEqual(['ok', ['100']])
    }
  })

  const asConnectWorkers = (now: Survey): Survey => ({
    ...now,
    applications: mapKnown(now.applications, (all) => all.map((each) => ({ ...each, role: 'connect' as const }))),
  })
  const COMPACTED = { 'cleanup.policy': 'compact' }

  it('needs no confirmation that the workers are stopped if kdr has stopped them itself', async () => {
    const loss = await openLoss({ applications: [{ name: 'worker', topic: 'bills' }] })
    const { exit, why } = await loss.run({ amend: asConnectWorkers })
    expect(exit, why).toBe('ok')
  })

  it('leaves a worker stopped that the operator has stopped, and names it in the ending', async () => {
    const loss = await openLoss({ applications: [{ name: 'worker', topic: 'bills', replicas: 0 }] })
    const { exit, why, verdict } = await loss.run({ amend: asConnectWorkers })
    expect(exit, why).toBe('ok')
    expect(verdict.followUps?.map(({ text }) => text)).toContainEqual(expect.stringMatching(/^start worker if you/))
    expect(loss.simulation.world.effects.filter(({ what }) => what === 'release')).toEqual([])
  })

  it('asks for confirmation that the workers are stopped if there are two Connect offsets topics, even if the platform shows two workers', async () => {
    const loss = await openLoss({
      topics: [...topics, { name: 'connect-offsets', partitions: 1, configs: COMPACTED }],
      applications: ['worker-1', 'worker-2'].map((name) => ({ name, topic: 'bills' })),
    })
    const ending = await loss.run({ amend: asConnectWorkers })
    expect(ending.exit, ending.why).toBe('stopped')
    expect(findNeed(ending, 'stop-connect')?.topics?.toSorted()).toEqual(['connect-offsets', TOPIC])
  })

  it.each([
    ['interconnect.meter.offsets', 'has "connect" only inside a word', COMPACTED, 0],
    ['connect-offsets', 'is not compacted', {}, 0],
    ['connect.meter.offsets', 'has keys that Connect does not write', COMPACTED, 2],
  ])('does not treat %s as a Connect offsets topic, because it %s', async (name, _, configs, records) => {
    const prepare = (source: Simulation) => records > 0 && produceSampleRecords(source, name, 0, 0, records, records)
    const loss = await openLossAfter(prepare, { topics: [...SOURCE_TOPICS, { name, partitions: 1, configs }] })
    const { exit, why } = await loss.run()
    expect(exit, why).toBe('ok')
  })

  it('does not treat a compacted topic as a Connect offsets topic if its keys have another format', async () => {
    const loss = await openLossAfter((source) => storePosition(source, 100, 'truck-7'), { topics })
    expect((await loss.run()).exit).toBe('ok')
  })
})

describe('the DENY ACLs that keep clients out during a rebuild', () => {
  const findFenceQuestion = ({ gates }: Ending) => gates.find(({ text }) => text[0]?.startsWith('deny clients'))

  it('lead to a warning that producers may have dropped refused records between the start of the brokers and the removal of these ACLs', async () => {
    const ending = await (await openLiveLoss(FENCED)).run()
    const timeOf = (type: string, key: string) =>
      ending.lines.find((line) => line.type === type && 'key' in line && line.key === key)?.at ?? ''

    expect(ending.exit, ending.why).toBe('ok')
    expect(findFenceQuestion(ending)?.text.join()).toContain('some producers drop the record')
    const { text, period } = findNeed(ending, 'check-dropped-records') ?? {}
    expect(text).toContain('kdr cannot count')
    expect(period?.until).toBe(timeOf('step.settled', 'open-topics'))
    expect(period?.from).toSatisfy(
      (from: string) =>
        from >= timeOf('step.intent', 'apply-deployment') && from < timeOf('step.settled', 'await-built-brokers'),
    )
  })

  it('lead to a warning of dropped records only for the time in which they existed, if the brokers allow everyone while no ACL exists', async () => {
    const ending = await (await openLiveLoss({ ...FENCED, faults: { files: { [ALLOW_EVERYONE_KEY]: 'true' } } })).run()
    const planned = ending.lines.find((line) => line.type === 'step.settled' && line.key === 'plan-fence')
    expect(findNeed(ending, 'check-dropped-records')?.period?.from).toSatisfy(
      (from: string) => from > (planned?.at ?? 'z'),
    )
  })

  it('are not created with --no-fence, and the summary still names the period in which clients were refused for lack of ACLs', async () => {
    const loss = await openLiveLoss(FENCED)
    const client = () => expect(listAcls(loss).filter(isFenceMarker)).toEqual([])
    const ending = await loss.run({ client, backup: { fence: false } })
    expect([ending.exit, findFenceQuestion(ending)], ending.why).toEqual(['ok', undefined])
    expect(findNeed(ending, 'check-dropped-records')?.text).toMatch(/refused clients from .* until its ACLs were back/)
  })

  it('are not mentioned for a cluster without an authorizer', async () => {
    const { verdict } = await (await openLiveLoss()).run()
    expect(verdict.followUps).toMatchObject([
      { text: expect.stringContaining('compacts') },
      { kind: 'restart-clients' },
    ])
  })

  it('are named in the summary of a run that is interrupted while they exist', async () => {
    const loss = await openLiveLoss(FENCED)
    const interruption = new AbortController()
    const ending = await loss.run({
      backup: { first: ['people'] },
      client: onceAt('load-data', () => interruption.abort()),
      interrupt: { signal: interruption.signal, cause: () => 'SIGINT' },
    })
    expect(ending.verdict.cause).toBe('SIGINT')
    expect(findNeed(ending, 'lift-fence')).toMatchObject({ topics: ['empty', 'orders'], groups: ['billing'] })
  })

  it('are not trusted under an authorizer that may ignore them, so the rebuild stops if a topic has new records', async () => {
    const files = { [ALLOW_EVERYONE_KEY]: 'true', 'authorizer.class.name': 'example.KeycloakAuthorizer' }
    const loss = await openLiveLoss({ ...FENCED, faults: { files } })
    const { exit, why } = await loss.run({ client: onceAt('plan-fence', () => loss.write('orders')) })
    expect([exit, why]).toEqual(['stopped', expect.stringContaining('KeycloakAuthorizer may ignore DENY ACLs')])
  })

  it("still let a broker describe the topics although that broker's ACLs are not restored yet", async () => {
    const acls = [
      ...ACLS,
      ...['CLUSTER_ACTION CLUSTER', 'DESCRIBE TOPIC *'].map((grant) => parseAcl(`ALLOW User:broker ${grant}`)),
    ]
    const loss = await openLiveLoss({ rights: { acls } })
    const [broker, app] = ['User:broker', 'User:app'].map((principal) => authorizeByAcls(loss.simulation, principal))
    const seen: unknown[] = []
    const client = onceAt('load-data', () =>
      seen.push(broker?.('TOPIC', 'orders', 'DESCRIBE'), app?.('TOPIC', 'orders', 'WRITE')),
    )
    await loss.run({ client })
    expect(seen).toEqual([true, false])
  })
})

it('names the consumer groups that had members at the time of the backup and have none after the rebuild', async () => {
  const loss = await openLossAfter(({ state }) => Object.assign(state.groups.get('billing') ?? {}, { state: 'Stable' }))
  expect(findNeed(await loss.run(), 'start-consumers')?.groups).toEqual(['billing'])
})

it("lists the services that are still down among the operator's remaining tasks", async () => {
  const stoppedServices = { names: ['proxy'], advice: 'start it' }
  const amend = (now: Survey) => ({
    ...now,
    deployment: mapKnown(now.deployment, (plan) => ({ ...plan, stoppedServices })),
  })
  const { verdict } = await (await openLiveLoss()).run({ amend })
  expect(verdict.followUps?.at(-1)?.text).toBe('start the services that are still down: proxy; start it')
})

it('names every restored topic in the report, although the screen shows only some', async () => {
  const more = Array.from({ length: 105 }, (_, at) => ({ name: `topic-${at}`, partitions: 1, configs: {} }))
  const { lines, run, verdict } = await (await openLiveLoss({ ...FENCED, topics: [...SOURCE_TOPICS, ...more] })).run()
  const finished = lines.findLast((line) => line.type === 'run.finished') ?? null
  const request = {
    lines,
    run,
    finished,
    broken: null,
    torn: false,
    unreadable: null,
    detected: null,
    earlier: null,
    next: null,
  }

  const restart = buildIncidentReport(request).actions.immediate.find((text) => text.startsWith('Restart every client'))

  expect(restart?.match(/topic-\d+/g)).toHaveLength(105)
  expect(verdict.followUps?.find(({ kind }) => kind === 'restart-clients')?.topics).toHaveLength(108)
})

describe('a rebuild whose restored partitions get their leaders slowly', () => {
  /** Hides the offsets of each partition of orders for `delay` longer than those of the one before it. */
  const runWithDelay = async (delay: number) => {
    const loss = await openLiveLoss()
    const { clock } = loss.simulation
    let createdAt: number | undefined
    const amend = (now: Survey): Survey => ({
      ...now,
      contents: mapKnown(now.contents, (contents) => {
        const orders = contents.topics.get('orders')
        if (orders === undefined || !loss.simulation.state.topics.has('orders')) return contents
        createdAt ??= clock.now()
        const age = clock.now() - createdAt
        const partitions = orders.partitions.map((each, at) =>
          age < (at + 1) * delay ? unknown('no leader yet', 'test') : each,
        )
        return { ...contents, topics: new Map([...contents.topics, ['orders', { ...orders, partitions }]]) }
      }),
    })
    return loss.run({ amend })
  }

  it('keeps waiting as long as the number of ready partitions grows', async () => {
    const { exit, why } = await runWithDelay(45_000)
    expect(exit, why).toBe('ok')
  })

  it('ends with the outcome unknown once the number of ready partitions stops growing', async () => {
    const { exit, why } = await runWithDelay(3_600_000)
    expect([exit, why]).toEqual(['unknown', expect.stringContaining('could not be read')])
  })
})
