// The built kdr against one real broker, behind a proxy that imitates a managed service. The test sets up and checks
// everything directly at the broker.
import type { ChildProcess } from 'node:child_process'
import { mkdtempSync } from 'node:fs'
import { connect } from 'node:net'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { openKafka } from '../../src/adapters/kafka/open-kafka.ts'
import { valueOr } from '../helpers/facts.ts'
import { type SecuredNode, startSecuredNode } from '../lab/secured-node.ts'
import type { ServiceProfile } from '../lab/service-profiles.ts'
import { startServiceProxy } from '../lab/service-proxy.ts'
import { findFreePorts, type KdrSandbox } from './harness.ts'
import { expectExit, flattenOutput, RESTORE_GRANTS } from './kdr-run.ts'
import { newDeadline, waitForValue } from './waiting.ts'

const GROUP = 'billing'
const numbered = (from: number, to: number) => Array.from({ length: to - from }, (_, at) => `v${from + at}`)

const openBroker = (node: SecuredNode) => {
  const kafka = openKafka({
    bootstrap: [node.address('ADMIN')],
    clientId: 'kdr-test',
    tls: null,
    sasl: null,
    dial: (_, port) => connect(port, '127.0.0.1'),
    requestTimeout: 30_000,
  })
  const listTopics = async () =>
    [...new Set([...(await kafka.metadata(newDeadline())).partitions.rows()].map(({ topic }) => topic))]
      .filter((topic) => topic !== '__consumer_offsets')
      .sort()
  const readSettings = async (topic: string) => {
    const own = (await kafka.topicOverrides([topic], newDeadline())).get(topic)
    return Object.fromEntries(own === undefined ? [] : valueOr(own, new Map<string, string | null>()))
  }
  const readStart = async (topic: string) => {
    const [start] = await kafka.offsets({ kind: 'log-start' }, [{ topic, partition: 0 }], newDeadline())
    return start === undefined ? -1n : valueOr(start.offset, -1n)
  }
  const readValues = async (topic: string, from?: bigint): Promise<readonly string[]> => {
    const at = from ?? (await readStart(topic))
    const limits = { maxBytes: 1 << 20, maxWait: 0 }
    const { records, next } = await kafka.fetch({ topic, partition: 0 }, at, limits, newDeadline())
    return next === at ? [] : [...records.map(({ value }) => String(value)), ...(await readValues(topic, next))]
  }
  const append = (topic: string, values: readonly string[]) =>
    kafka.append(
      { topic, partition: 0 },
      values.map((value) => ({ key: Buffer.from(value), value: Buffer.from(value) })),
      newDeadline(),
    )
  const createTopic = async (name: string, configs: Readonly<Record<string, string>>, values: readonly string[]) => {
    const topic = { name, partitions: 1, replicationFactor: 1, configs }
    expect(await kafka.createTopics([topic], newDeadline())).toEqual(new Map())
    await append(name, values)
  }
  const commit = (offset: bigint) =>
    kafka.commitOffsets(
      GROUP,
      [{ topic: 'orders', partition: 0, offset, leaderEpoch: -1, metadata: '' }],
      newDeadline(),
    )
  return {
    kafka,
    listTopics,
    readSettings,
    readStart,
    readValues,
    append,
    createTopic,
    commit,
    deleteTopics: async () => kafka.deleteTopics(await listTopics(), newDeadline()),
    listUnread: async () => {
      const [{ offsets = [] } = {}] = await kafka.groupOffsets([GROUP], newDeadline())
      expect(offsets).toHaveLength(1)
      return readValues('orders', offsets[0]?.offset)
    },
    /** `orders` has v10 to v29 at the same offsets, and the group has read up to v24. `prices` is compacted. */
    seed: async (settings: Readonly<Record<string, string>> = {}) => {
      await createTopic('orders', { 'retention.ms': '-1', ...settings }, numbered(0, 30))
      await kafka.deleteRecords([{ topic: 'orders', partition: 0, before: 10n }], newDeadline())
      await createTopic('prices', { 'cleanup.policy': 'compact' }, numbered(0, 5))
      await commit(25n)
    },
  }
}

/** Starts the one broker of a test file. */
export const useServiceBroker = () => {
  let node: SecuredNode
  let broker: ReturnType<typeof openBroker>
  beforeAll(async () => {
    node = await startSecuredNode()
    broker = openBroker(node)
  }, 600_000)
  afterAll(async () => {
    await broker?.kafka.close()
    await node?.stop()
  })
  /** The broker without topics behind a proxy, and an empty store. */
  const imitate = async (profile: ServiceProfile) => {
    await broker.deleteTopics()
    const proxy = await startServiceProxy(profile, {
      port: Number(node.address('ADMIN').split(':')[1]),
      readPolicy: async (topic) => (await broker.readSettings(topic))['cleanup.policy'] ?? 'delete',
    })
    const store = mkdtempSync(path.join(node.sandbox.home, 'store-'))
    const run = (bootstrap: string, line: string, options?: Parameters<KdrSandbox['kdr']>[1]) => {
      const stored = /^(diagnose(?! --check)|verify|doctor)/.test(line) ? [] : ['--store', store]
      return node.sandbox.kdr([...line.split(' '), '--bootstrap', bootstrap, ...stored], options)
    }
    return {
      ...broker,
      proxy,
      kdr: (line: string, options?: Parameters<KdrSandbox['kdr']>[1]) => run(proxy.address, line, options),
      /** On Apache Kafka, with the same store. */
      kdrDirectly: (line: string) => run(node.address('ADMIN'), line),
    }
  }
  return { imitate, getNode: () => node }
}

export const RESTORE_ALL = `backup restore latest all ${RESTORE_GRANTS.join(' ')}`

interface JsonCheck {
  readonly id: string
  readonly result: string
}

const listIds = (checks: readonly JsonCheck[], result: string) =>
  checks.filter((check) => check.result === result).map(({ id }) => id)

export const describeService = ({ imitate }: ReturnType<typeof useServiceBroker>, profile: ServiceProfile): void => {
  describe(`an imitation of ${profile.name}`, { timeout: 300_000 }, () => {
    let service: Awaited<ReturnType<typeof imitate>>
    const readJson = async (line: string, exits: readonly number[] = [0]) =>
      JSON.parse(expectExit(await service.kdr(`${line} --output json`), exits, line).out)
    const recover = async (line: string) => {
      const grants = `--non-interactive --allow change,delete --confirm ${service.proxy.address}`
      return expectExit(await service.kdr(`recover ${line} ${grants}`), 0)
    }
    beforeAll(async () => {
      service = await imitate(profile)
      await service.seed()
    }, 120_000)
    afterAll(() => service?.proxy.close())

    it('is diagnosed as healthy, and diagnose and verify say what they have not checked', async () => {
      const diagnosis = await readJson('diagnose')
      expect(diagnosis).toMatchObject({ verdict: 'healthy', notSeen: [] })
      expect(diagnosis.notChecked.join()).toContain('quorum')
      expect(flattenOutput(expectExit(await service.kdr('verify system'), 0))).toMatch(/not checked/i)
      expect(await service.listTopics()).toEqual(['orders', 'prices'])
    })

    it('can be backed up completely', async () => {
      expectExit(await service.kdr('backup create'), 0)
    })

    it('gets no warning from kdr doctor or kdr readiness about permissions that the service grants to no client', async () => {
      const doctor = await readJson('doctor')
      expect(listIds(doctor.findings, 'NOT_CHECKED')).toContain('quorum')
      expect(listIds(doctor.findings, 'PASS')).toContain('capabilities')
      expect(JSON.stringify(doctor)).not.toContain('DESCRIBE')
      // One broker is never ready for a disaster.
      const { checks } = await readJson('readiness', [0, 1])
      expect(listIds(checks, 'NOT_CHECKED')).toContain('disks')
      expect(listIds(checks, 'UNKNOWN')).toEqual([])
    })

    it('accepts a restore of records, a compacted topic and the offsets of a group', async () => {
      await service.deleteTopics()
      const output = flattenOutput(expectExit(await service.kdr(RESTORE_ALL), 0))
      expect(await service.listTopics()).toEqual(['orders', 'prices'])
      expect(await service.readValues('orders')).toEqual(numbered(10, 30))
      expect(await service.readValues('prices')).toEqual(numbered(0, 5))
      expect(await service.listUnread()).toEqual(numbered(25, 30))
      expect(await service.readSettings('orders')).toEqual({ 'retention.ms': '-1' })
      expect(await service.readSettings('prices')).toEqual({ 'cleanup.policy': 'compact' })
      const keepsOffsets = !profile.absent.includes('DeleteRecords')
      expect(await service.readStart('orders')).toBe(keepsOffsets ? 10n : 0n)
      if (!keepsOffsets) expect(output).toContain('DeleteRecords')
    })

    it('lets kdr recover the offsets of a group and the records of a recreated topic', async () => {
      expectExit(await service.kdr('backup create'), 0)
      await service.commit((await service.readStart('orders')) + 20n)
      expectExit(await service.kdr('backup create --incremental'), 0)
      await recover(`offsets --group ${GROUP}`)
      expect(await service.listUnread()).toEqual(numbered(25, 30))
      await service.kafka.deleteTopics(['prices'], newDeadline())
      await service.createTopic('prices', { 'cleanup.policy': 'compact' }, numbered(5, 8))
      await recover('topic prices')
      expect(await service.readValues('prices')).toEqual(numbered(0, 8))
      expect(await service.readSettings('prices')).toEqual({ 'cleanup.policy': 'compact' })
    })

    it('can be backed up continuously by kdr protect', async () => {
      const address = `127.0.0.1:${(await findFreePorts(1))[0]}`
      let child: ChildProcess | undefined
      let events = ''
      const started = (own: ChildProcess) => {
        child = own
        own.stdout?.on('data', (text) => {
          events += text
        })
      }
      const ended = service.kdr(`protect --every 1s --listen ${address} --output ndjson`, { started })
      try {
        await waitForValue('a backup', () => events.includes('protect.backup'), { timeout: 60_000 })
        expect(await (await fetch(`http://${address}/healthz`)).json()).toMatchObject({ status: 'healthy' })
      } finally {
        child?.kill('SIGTERM')
      }
      expectExit(await ended, 0)
    })

    it('receives no request from kdr for an API that it does not offer', () =>
      expect(service.proxy.unoffered).toEqual([]))
  })
}
