// The seven ways in which a real MirrorMaker 2 spoils a failover by hand. Each test first sets the trap, and where it can
// shows that MirrorMaker falls for it. The tests of one lab go on from each other.
import type { ChildProcess } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { systemClock } from '../../src/adapters/system/clock.ts'
import { readTopicRecords } from '../../src/drill/ledger.ts'
import { findLabPair } from '../../src/lab/labs.ts'
import { createSandbox, findFreePorts, getSandboxLabs, type LabClients, openLabClients } from '../real/harness.ts'
import { expectExit, flattenOutput, grantRecovery } from '../real/kdr-run.ts'
import { newDeadline, waitForValue, waitUntil } from '../real/waiting.ts'

const ORDERS = { topic: 'orders', partition: 0 }
const GROUP = 'billing'
/** Three sync intervals of the lab's mirror. */
const SYNCS_MS = 15_000

const sharePair = (name: string, mirror: string) => {
  const sandbox = createSandbox()
  const sides = {} as Record<'a' | 'b', LabClients>
  const kdr = async (...words: readonly string[]) => expectExit(await sandbox.kdr(words), 0)
  beforeAll(async () => {
    await kdr('lab', 'up', '--name', name, '--with', 'standby', '--mirror', mirror, '--empty')
    Object.assign(sides, { a: openLabClients(sandbox, name), b: openLabClients(sandbox, `${name}-standby`) })
    const topic = { name: ORDERS.topic, partitions: 1, replicationFactor: 1, configs: {} }
    await sides.a.kafka.createTopics([topic], newDeadline())
  })
  afterAll(async () => {
    await Promise.all(Object.values(sides).map((side) => side.close()))
    await sandbox.clear()
  })
  const grants = [...grantRecovery(name, 'lose-data'), '--accept-loss', 'all']
  return { sandbox, sides, kdr, grants }
}

const listNumbers = (from: number, to: number) => Array.from({ length: to - from }, (_, at) => from + at)

const write = ({ kafka }: LabClients, from: number, to: number) => {
  const records = listNumbers(from, to).map((number) => ({ key: null, value: Buffer.from(`${number}`) }))
  return kafka.append(ORDERS, records, newDeadline())
}

const read = async ({ ports }: LabClients): Promise<readonly number[]> => {
  const numbers: number[] = []
  const add = ({ value }: { value: Buffer | null }) => numbers.push(Number(String(value)))
  expect(await readTopicRecords(ports, ORDERS.topic, 1, add, newDeadline())).toEqual({})
  return numbers.toSorted((one, other) => one - other)
}

const readEnd = async ({ kafka }: LabClients, topic: string): Promise<bigint> => {
  const [end] = await kafka.offsets({ kind: 'high-watermark' }, [{ topic, partition: 0 }], newDeadline())
  return end?.offset.known === true ? end.offset.value : -1n
}

const waitForHeartbeats = async (side: LabClients, topic: string): Promise<void> => {
  const before = await readEnd(side, topic)
  await waitUntil(`${topic} grows`, async () => (await readEnd(side, topic)) > before + 2n, 300_000)
}

describe('failover with a dedicated MirrorMaker', () => {
  const { sandbox, sides, kdr, grants } = sharePair('own', 'dedicated')
  const store = ['--store', path.join(sandbox.home, 'backups')]
  const commit = (offset: bigint) =>
    sides.a.kafka.commitOffsets(GROUP, [{ ...ORDERS, offset, leaderEpoch: -1, metadata: '' }], newDeadline())
  const readOffset = async ({ kafka }: LabClients) =>
    (await kafka.groupOffsets([GROUP], newDeadline()))[0]?.offsets[0]?.offset ?? -1n
  let protect: ChildProcess | undefined
  afterAll(() => protect?.kill('SIGKILL'))

  it('gives a consumer group that was rewound on the primary its rewound offset, although MirrorMaker never lowers an offset on the standby', async () => {
    const [port] = await findFreePorts(1)
    const started = (child: ChildProcess) => {
      protect = child
    }
    void sandbox.kdr(['protect', '--cluster', 'own', ...store, '--listen', `${port}`], { started })
    await write(sides.a, 0, 3000)
    await waitUntil('the records are mirrored', async () => (await readEnd(sides.b, ORDERS.topic)) === 3000n)
    await commit(3000n)
    await waitUntil('the group is mirrored', async () => (await readOffset(sides.b)) > 2000n, 300_000)
    await commit(1000n)
    const rounds = await readEnd(sides.b, '__kdr_bookmarks_a')
    await systemClock.sleep(SYNCS_MS)
    await waitUntil('new bookmarks', async () => (await readEnd(sides.b, '__kdr_bookmarks_a')) > rounds + 2n)
    expect(await readOffset(sides.b)).toBeGreaterThan(2000n)
    await kdr('lab', 'break', 'kill-mirror')
    await write(sides.a, 3000, 3030)
    await kdr('lab', 'break', 'kill-primary')
    await kdr('failover', ...store, ...grants)
    expect(await readOffset(sides.b)).toBe(1000n)
  })

  it('lets MirrorMaker copy no old record and change no group offset if it starts again after the failover, when the old primary is back', async () => {
    await write(sides.b, 3030, 3040)
    await kdr('lab', 'break', 'return-primary')
    await sides.b.platform.start({ name: 'mirror', uid: null }, newDeadline())
    await waitForHeartbeats(sides.b, 'heartbeats')
    await systemClock.sleep(SYNCS_MS)
    expect(await read(sides.b)).toEqual([...listNumbers(0, 3000), ...listNumbers(3030, 3040)])
    expect(await readOffset(sides.b)).toBe(1000n)
  })

  it('does not revive the forward mirror or duplicate records in a failback, although both mirror directions share their stored configuration', async () => {
    // As by default, the reverse mirror shares the stored configuration of the forward one.
    const file = path.join(getSandboxLabs(sandbox), 'own', 'mirror-back', 'node.properties')
    writeFileSync(file, readFileSync(file, 'utf8').replaceAll(/^b\.(group\.id|\w+\.storage\.topic)=.*\n/gm, ''))
    await kdr('failback', ...store, ...grants)
    await write(sides.a, 3040, 3050)
    await waitForHeartbeats(sides.b, 'a.heartbeats')
    await systemClock.sleep(SYNCS_MS)
    for (const side of [sides.a, sides.b]) expect(await read(side)).toEqual(listNumbers(0, 3050))
    expect(await readOffset(sides.a)).toBe(1000n)
    // The reverse mirror is stopped on purpose: kdr must not advise to restart it.
    expect(await sandbox.json(['diagnose', '--cluster', 'own'])).toMatchObject({ verdict: 'healthy' })
  })
})

describe('failover with MirrorMaker on Connect', () => {
  const { sandbox, sides, kdr, grants } = sharePair('rest', 'connect')
  const ask = async (method: string, name: string, body?: object) => {
    const url = `${findLabPair('rest', getSandboxLabs(sandbox))?.connect}/connectors/${name}`
    const headers = { 'content-type': 'application/json' }
    const answer = await fetch(url, { method, headers, ...(body && { body: JSON.stringify(body) }) })
    const text = await answer.text()
    expect(answer.ok, text).toBe(true)
    return text
  }
  const waitForFinding = (id: string, status: string) =>
    waitForValue(
      `readiness says ${status} of ${id}`,
      async () => {
        const report = (await sandbox.json(['readiness', '--cluster', 'rest-standby'])) as {
          checks: { id: string; result: string; evidence: string }[]
        }
        return report.checks.find((each) => each.id === id && each.result === status)?.evidence
      },
      { timeout: 300_000, every: 10_000 },
    )

  it('refuses a failover if both mirror directions share one offset-syncs topic', async () => {
    await waitForFinding('mirror-syncs', 'PASS')
    await ask('PATCH', 'b-to-a-source/config', { 'offset-syncs.topic.location': 'target' })
    await waitForFinding('mirror-syncs', 'FAIL')
    const refused = expectExit(await sandbox.kdr(['failover', '--planned', ...grants]), 5)
    expect(flattenOutput(refused)).toContain('share one topic of offset syncs')
    await ask('PATCH', 'b-to-a-source/config', { 'offset-syncs.topic.location': 'source' })
  })

  it('reports in kdr readiness that records loop if both mirror directions run', async () => {
    await waitForFinding('mirror-loop', 'PASS')
    await write(sides.a, 0, 1)
    await ask('PUT', 'b-to-a-source/resume')
    await waitUntil('the record multiplies', async () => (await readEnd(sides.a, ORDERS.topic)) > 5n, 300_000)
    expect(await waitForFinding('mirror-loop', 'FAIL')).toContain('orders')
    await ask('PUT', 'b-to-a-source/stop')
  })

  it("reports the mirror's lag when the primary is dead, although the connector stays RUNNING with fresh heartbeats", async () => {
    await waitForFinding('mirror-lag', 'PASS')
    await kdr('lab', 'break', 'kill-primary')
    await waitForFinding('mirror-lag', 'FAIL')
    await waitForHeartbeats(sides.b, 'heartbeats')
    expect(JSON.parse(await ask('GET', 'a-to-b-source/status'))).toMatchObject({ tasks: [{ state: 'RUNNING' }] })
  })
})
