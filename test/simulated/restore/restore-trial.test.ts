// The trial before a restore, and the plan that follows it, on a simulated cluster that says what it offers.
import { isDeepStrictEqual } from 'node:util'
import { beforeAll, describe, expect, it } from 'vitest'
import { openBackupChain } from '../../../src/backup/read/chain.ts'
import type { RestoreOptions } from '../../../src/backup/restore/options.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import type { KafkaRestoreReader, KafkaRestoreWriter } from '../../../src/ports/kafka-backup.ts'
import { buildRestoreRunbook } from '../../../src/scenarios/restore/runbook.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { openSimulation } from '../harness.ts'
import { backUpSimulation, composeRestore, findRestoreReport, openSourceCluster } from '../restore-setup.ts'
import type { Simulation } from '../simulation.ts'

const store = createMemoryStore()
let name = ''
beforeAll(async () => {
  name = await backUpSimulation(await openSourceCluster(), store)
})

interface TargetBehaviour {
  readonly isService?: boolean
  readonly reader?: (usual: KafkaRestoreReader) => Partial<KafkaRestoreReader>
  readonly writer?: (usual: KafkaRestoreWriter) => Partial<KafkaRestoreWriter>
}

const compose = (target: Simulation, behaviour: TargetBehaviour = {}, options: Partial<RestoreOptions> = {}) => {
  const { ports, write } = target
  const { isService = false, reader, writer } = behaviour
  const kafka = { ...ports.kafka, capabilities: async () => ({ selfRun: !isService, isService, lacking: {} }) }
  const backup = { ...ports.backup, ...reader?.(ports.backup) }
  const restore = { ...write.restore, ...writer?.(write.restore) }
  const changed = { ...target, ports: { ...ports, kafka, backup }, write: { ...write, restore } }
  return composeRestore(changed, store, { name, ...options })
}

const listTopics = ({ state }: Simulation) => [...state.topics.keys()].filter((one) => one !== '__consumer_offsets')
const isTrial = (topic: string) => topic.startsWith('__kdr_canary_')
const countTrials = ({ world }: Simulation) =>
  world.effects.filter(({ what, target }) => what === 'create-topic' && isTrial(target)).length

const expectUsualRestore = async (target: Simulation, behaviour?: TargetBehaviour) => {
  const { deps, events } = compose(target, behaviour)
  expect((await executeRun(deps)).why).toBe('recovered and verified')
  expect(findRestoreReport(events)).toMatchObject({ records: 350, offsets: 'preserved', notRestored: [] })
  expect(listTopics(target).sort()).toEqual(['empty', 'orders', 'people'])
}

/** Answers the records of the trial with these errors, one after the other; null: the record is stored. */
const failTrialRecords = (...errors: (string | null)[]): TargetBehaviour => ({
  writer: (usual) => ({
    produceRaw: async (rows, signal) => {
      const error = rows.some(({ topic }) => isTrial(topic)) ? errors.shift() : null
      if (error == null) return usual.produceRaw(rows, signal)
      return rows.map(({ topic, partition }) => ({ topic, partition, error, message: null, baseOffset: -1n }))
    },
  }),
})

describe('the trial write to a temporary topic before a restore', { timeout: 60_000 }, () => {
  it('is skipped in a dry run, which says so', async () => {
    const target = openSimulation({ topics: [] })
    const { deps, events } = compose(target, { isService: true })
    expect((await rehearse(deps)).exit).toBe('ok')
    const plan = events.find((event) => event.type === 'step.settled' && event.step === 'check-target')
    expect(plan).toMatchObject({ detail: expect.stringContaining('not tried yet') })
    expect(countTrials(target)).toBe(0)
  })

  it('is skipped if kdr may use only the restored topics', async () => {
    const target = openSimulation({ topics: [], rights: { acls: [], may: (...asked) => !asked.some(isTrial) } })
    await expectUsualRestore(target)
    expect(countTrials(target)).toBe(0)
  })

  it('is skipped if its topic could not be deleted afterwards', async () => {
    const target = openSimulation({ topics: [] })
    target.state.hooks.files = { 'delete.topic.enable': 'false' }
    await expectUsualRestore(target)
    expect(countTrials(target)).toBe(0)
  })

  it('does not mistake a transient error for a refusal', async () => {
    const target = openSimulation({ topics: [] })
    await expectUsualRestore(target, failTrialRecords(null, 'UNKNOWN_SERVER_ERROR'))
    expect(countTrials(target)).toBe(1)
  })

  it('does not mistake the stale settings of a lagging broker for settings that the cluster ignores', async () => {
    const answers: Awaited<ReturnType<KafkaRestoreReader['topicOverrides']>>[] = []
    await expectUsualRestore(openSimulation({ topics: [] }), {
      reader: (usual) => ({
        topicOverrides: async (topics, signal) => {
          const fresh = await usual.topicOverrides(topics, signal)
          if (!topics.every(isTrial)) return fresh
          // The first answer after each change is two changes behind.
          if (isDeepStrictEqual(fresh, answers.at(-1))) return fresh
          answers.push(fresh)
          return answers.at(-3) ?? fresh
        },
      }),
    })
  })

  it('leaves no temporary topic if kdr is killed meanwhile and resumed', async () => {
    const first = openSimulation({ topics: [] })
    const killing = (usual: KafkaRestoreWriter): Partial<KafkaRestoreWriter> => ({
      produceRaw: (rows, signal) => {
        first.kill()
        return usual.produceRaw(rows, signal)
      },
    })
    await executeRun(compose(first, { writer: killing }).deps).catch(() => {})
    const second = first.reboot()
    expect(listTopics(second).map(isTrial)).toEqual([true])
    const [run = ''] = second.store.list()
    expect((await executeRun({ ...compose(second).deps, takeOver: run }, run)).why).toBe('recovered and verified')
    expect(listTopics(second).sort()).toEqual(['empty', 'orders', 'people'])
  })

  it('is skipped on resume if the run has already begun to load records, and the run keeps the backup archives that it had chosen', async () => {
    const first = openSimulation({ topics: [] })
    const { deps } = composeRestore(first, store, { name })
    const events: typeof deps.events = (event) => {
      if (event.type === 'step.intent' && event.step === 'load-data') first.kill()
    }
    await executeRun({ ...deps, events }).catch(() => {})
    const second = first.reboot()
    const [run = ''] = second.store.list()
    expect(second.store.find(run).read().lines.join()).not.toContain('run.finished')
    const resumed = compose(second, failTrialRecords('INVALID_RECORD', 'INVALID_RECORD'))
    const routes: unknown[] = []
    const scenario = buildRestoreRunbook({
      open: async (backup, _, signal, route) => {
        routes.push(route)
        return { archives: await openBackupChain(store, backup, null, signal), lossy: null }
      },
    })
    expect((await executeRun({ ...resumed.deps, scenario, takeOver: run }, run)).why).toBe('recovered and verified')
    expect(routes).toMatchObject([[{ name }]])
    expect(findRestoreReport(resumed.events)).toMatchObject({ records: 350, offsets: 'preserved' })
  })

  it('refuses a parallel restore if the cluster accepts only the producer ids that it assigns', async () => {
    const target = openSimulation({ topics: [] })
    const behaviour = { ...failTrialRecords('UNKNOWN_PRODUCER_ID'), isService: true }
    const result = await executeRun(compose(target, behaviour, { shards: 2 }).deps)
    expect(result).toMatchObject({ exit: 'refused', hint: 'restore without --shard and --in-cluster' })
    expect(listTopics(target)).toEqual([])
  })
})

describe('a restore into a cluster that accepts only the replication factor 3', { timeout: 60_000 }, () => {
  const onlyThree: TargetBehaviour = {
    isService: true,
    reader: (usual) => ({
      validateTopics: async (topics, signal) => {
        const others = topics.filter(({ replicationFactor }) => replicationFactor !== 3)
        const refused = others.map((topic) => [topic.name, 'POLICY_VIOLATION: it must be 3'] as const)
        return new Map([...refused, ...(await usual.validateTopics(topics, signal))])
      },
    }),
  }
  const restore = async (minIsr: number, options: Partial<RestoreOptions> = {}) => {
    const topics = [
      { name: 'wide', partitions: 1, replicationFactor: 4, configs: { 'min.insync.replicas': `${minIsr}` } },
    ]
    const wide = await backUpSimulation(openSimulation({ seed: minIsr, brokers: 4, topics }), store)
    const target = openSimulation({ brokers: 4, topics: [] })
    const { deps, events } = compose(target, onlyThree, { name: wide, ...options })
    return { target, exit: (await executeRun(deps)).exit, report: findRestoreReport(events) }
  }

  it('creates topics with 3 replicas, and says so in the report', async () => {
    const { target, exit, report } = await restore(2)
    expect(exit).toBe('ok')
    expect(target.state.topics.get('wide')?.partitions[0]?.replicas).toHaveLength(3)
    expect(report?.notRestored).toEqual([
      { what: 'topic wide: replication factor 4', why: 'the cluster refuses it, so kdr uses 3' },
    ])
  })

  it.each([
    ['the operator has chosen another replication factor', 1, { replicationFactor: 2 }],
    ['3 is below the min ISR', 4, {}],
  ])('is refused if %s', async (_, minIsr, options) => {
    const { target, exit } = await restore(minIsr, options)
    expect(exit).toBe('refused')
    expect(listTopics(target)).toEqual([])
  })
})
