// What a restore does where something could not be seen: it never takes that for absent, for compared or for done.
import { describe, expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import { KdrError } from '../../../src/errors.ts'
import { unknown } from '../../../src/model/known.ts'
import type { KafkaRestoreReader } from '../../../src/ports/kafka-backup.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { composeRun, openSimulation } from '../harness.ts'
import {
  backUpSimulation,
  composeRestore,
  dumpAllPartitions,
  findRestoreReport,
  openSourceCluster,
  SOURCE_TOPICS,
} from '../restore-setup.ts'
import type { Simulation } from '../simulation.ts'

/** Fetches of orders-0 end in this error, once `begun` says so. */
const failing = (simulation: Simulation, error: string, begun = () => true): KafkaRestoreReader => ({
  ...simulation.ports.backup,
  fetchRaw: async (at, offset, options, until) => {
    const fetched = await simulation.ports.backup.fetchRaw(at, offset, options, until)
    if (at.topic !== 'orders' || at.partition !== 0 || !begun()) return fetched
    fetched.release()
    return { ...fetched, error, batches: Buffer.alloc(0), release: () => {} }
  },
})

describe('a restore that cannot read from the cluster', () => {
  it.each([
    [1, 'backupIncomplete'],
    [Number.POSITIVE_INFINITY, 'unknown'],
  ])('does not overlook a group that has started to read, if %d reads of the groups fail', async (failures, exit) => {
    const [target, store] = [openSimulation({ topics: [] }), createMemoryStore()]
    const { deps } = composeRestore(target, store, { name: await backUpSimulation(await openSourceCluster(), store) })
    let left = 0
    const events: typeof deps.events = (event) => {
      if (event.type !== 'step.started' || event.step !== 'compare-records') return
      left = failures
      target.state.groups.set('audit', {
        state: 'Stable',
        protocolType: 'consumer',
        topics: ['orders'],
        offsets: new Map(),
      })
    }
    const runningGroups: KafkaRestoreReader['runningGroups'] = (signal) =>
      left-- > 0
        ? Promise.reject(new KdrError('the connection was reset', { code: 'broker-unreachable' }))
        : deps.ports.backup.runningGroups(signal)
    const ports = { ...deps.ports, backup: { ...deps.ports.backup, runningGroups } }
    expect(await executeRun({ ...deps, events, ports })).toMatchObject({ exit })
  })

  it('deletes no record of an existing topic that it cannot read, even with --existing recreate', async () => {
    const store = createMemoryStore()
    const first = await openSourceCluster()
    const name = await backUpSimulation(first, store)
    const before = await dumpAllPartitions(first)
    const { deps } = composeRestore(first, store, { name, existing: 'recreate' })
    const ports = { ...deps.ports, backup: failing(first, 'KAFKA_STORAGE_ERROR') }
    const result = await executeRun({ ...deps, ports })
    expect(result).toMatchObject({
      exit: 'unknown',
      why: expect.stringContaining('kdr could not read orders-0 at offset 99: KAFKA_STORAGE_ERROR'),
    })
    expect(await dumpAllPartitions(first)).toEqual(before)
  })

  it('ends as unknown if it cannot read a record that it must compare', async () => {
    const store = createMemoryStore()
    const name = await backUpSimulation(await openSourceCluster(), store)
    const second = openSimulation({ topics: [] })
    const { deps, events } = composeRestore(second, store, { name })
    const begun = () => events.some((event) => event.type === 'step.intent' && event.step === 'compare-records')
    const ports = { ...deps.ports, backup: failing(second, 'KAFKA_STORAGE_ERROR', begun) }
    const result = await executeRun({ ...deps, ports })
    expect(result).toMatchObject({ exit: 'unknown', why: expect.stringContaining('KAFKA_STORAGE_ERROR') })
    expect(result.hint).toContain('run the same command again')
  })

  it('does not treat an empty fetch response as proof that a topic has no records', async () => {
    const store = createMemoryStore()
    const first = await openSourceCluster()
    const name = await backUpSimulation(first, store)
    const { deps } = composeRestore(first, store, { name, existing: 'recreate' })
    const nothing: KafkaRestoreReader['fetchRaw'] = async (at, offset, options, until) => {
      const fetched = await first.ports.backup.fetchRaw(at, offset, options, until)
      fetched.release()
      return { ...fetched, batches: Buffer.alloc(0), release: () => {} }
    }
    const ports = { ...deps.ports, backup: { ...first.ports.backup, fetchRaw: nothing } }
    expect(await executeRun({ ...deps, ports })).toMatchObject({
      exit: 'unknown',
      why: expect.stringContaining('the broker returned no records'),
    })
  })

  it.each(['extents', 'settings'] as const)(
    "compares no records if it cannot read a topic's %s, and names the partitions",
    async (what) => {
      const store = createMemoryStore()
      const name = await backUpSimulation(await openSourceCluster(), store)
      const second = openSimulation({ topics: [] })
      const { deps, events } = composeRestore(second, store, { name })
      const blind = () => events.some((event) => event.type === 'step.intent' && event.step === 'compare-records')
      const { kafka, backup } = second.ports
      const seeing = {
        ...deps.ports,
        kafka: {
          ...kafka,
          offsets: async (...asked: Parameters<typeof kafka.offsets>) =>
            (await kafka.offsets(...asked)).map((row) =>
              what === 'extents' && row.topic === 'orders' && blind()
                ? { ...row, offset: unknown<bigint>('no answer', 'ListOffsets') }
                : row,
            ),
        },
        backup: {
          ...backup,
          topicOverrides: async (...asked: Parameters<typeof backup.topicOverrides>) =>
            new Map(
              [...(await backup.topicOverrides(...asked))].map(([topic, own]) => [
                topic,
                what === 'settings' && topic === 'orders' && blind()
                  ? unknown<never>('no answer', 'DescribeConfigs')
                  : own,
              ]),
            ),
        },
      }
      const { observe } = composeRun({ ...second, ports: seeing }).deps
      const result = await executeRun({ ...deps, ports: seeing, observe })
      expect(result).toMatchObject({
        exit: 'unknown',
        why: expect.stringMatching(/orders-0, .* could not be read: kdr has compared nothing/),
      })
      expect(second.clock.monotonic()).toBeLessThan(3_600_000)
    },
  )

  it.each([
    { who: 'the first broker', says: 'nothing', authorizer: false, created: 0 },
    { who: 'every broker', says: 'no such setting', authorizer: true, created: 1 },
  ])(
    'finds out whether the cluster has an authorizer although $who reports $says for the authorizer setting',
    async ({ who, authorizer, created }) => {
      const acl = {
        resourceType: 'TOPIC',
        resourceName: 'orders',
        patternType: 'LITERAL',
        principal: 'User:a',
        host: '*',
        operation: 'READ',
        permission: 'ALLOW',
      }
      const store = createMemoryStore()
      const name = await backUpSimulation(
        openSimulation({ topics: SOURCE_TOPICS, groups: [], rights: { acls: [acl] } }),
        store,
      )
      const second = openSimulation({ topics: [], rights: { acls: authorizer ? [] : null } })
      const { deps, events } = composeRestore(second, store, { name })
      const { kafka } = second.ports
      const configs: typeof kafka.configs = async (type, names, keys, until) => {
        const hidden = keys.filter((key) => who !== 'every broker' || key !== 'authorizer.class.name')
        const answers = [...(await kafka.configs(type, names, hidden, until))]
        return new Map(
          answers.map(([broker, said]) => [
            broker,
            type === 'broker' && broker === '1' && who !== 'every broker'
              ? unknown<never>('no answer', 'DescribeConfigs')
              : said,
          ]),
        )
      }
      const ports = { ...deps.ports, kafka: { ...kafka, configs } }
      const { observe } = composeRun({ ...second, ports }).deps
      expect((await executeRun({ ...deps, ports, observe })).exit).toBe('ok')
      const acls = await second.ports.backup.acls(NO_ABORT)
      expect(acls.known && acls.value.length).toBe(created)
      expect(findRestoreReport(events)?.notRestored).toEqual(
        created === 1 ? [] : [{ what: '1 ACL', why: 'this cluster has no authorizer' }],
      )
    },
  )
})
