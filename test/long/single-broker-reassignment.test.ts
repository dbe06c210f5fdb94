// A broker that others wait for, on real Kafka 4: a reassignment that cannot end without it does not keep it from being
// started, and one that no node runs any more keeps no other from coming back.
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { areAllInSync, createTestTopics, type ProcessLab, startProcessLab, stopProcessLab } from '../real/harness.ts'
import { expectExit, expectRecovered, grantRecovery } from '../real/kdr-run.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

const GRANTS = grantRecovery('waited')

describe('recovery of a broker that has replicas assigned, on Kafka 4', () => {
  let lab: ProcessLab

  beforeAll(async () => {
    lab = await startProcessLab('waited', '4')
    await createTestTopics(lab.clients, { __kdr_moving: { assignments: [[1, 2]], minIsr: 1 } })
  })
  afterAll(() => stopProcessLab(lab))

  const recover = async (...scenario: readonly string[]) => {
    const result = await lab.sandbox.kdr([
      'recover',
      ...scenario,
      '--cluster',
      'waited',
      '--output',
      'ndjson',
      ...GRANTS,
    ])
    expectRecovered(result)
  }
  const injectFault = async (fault: string, broker: number) => {
    const result = await lab.sandbox.kdr(['lab', 'break', fault, '--name', 'waited', '--broker', `${broker}`])
    expectExit(result, 0)
  }
  const moving = async () => (await lab.clients.kafka.reassigning(newDeadline())).length
  const replicas = async () => (await lab.clients.rows()).flatMap((row) => row.replicas)

  it('starts a dead broker while a reassignment waits for it', async () => {
    await injectFault('hang-broker', 3)
    expect(
      (await lab.clients.kafka.reassign([{ topic: '__kdr_moving', partition: 0, replicas: [1, 3] }], newDeadline()))
        .size,
    ).toBe(0)
    await injectFault('kill-broker', 3)
    expect(await moving()).toBe(1)
    await recover('single-broker', '--broker', '3')
    expect(await moving()).toBe(0)
    expect(areAllInSync(await lab.clients.rows())).toBe(true)
  })

  it('starts a stopped broker, and moves the replicas off a broker that --gone declares permanently lost', async () => {
    await injectFault('kill-broker', 3)
    const file = path.join(lab.sandbox.home, 'kdr', 'labs', 'waited', 'lab.json')
    const state = JSON.parse(readFileSync(file, 'utf8')) as { nodes: { name: string }[] }
    writeFileSync(file, JSON.stringify({ ...state, nodes: state.nodes.filter(({ name }) => name !== 'kafka3') }))
    await injectFault('kill-broker', 2)
    await waitUntil(
      'both are known to be gone',
      async () => (await lab.clients.kafka.metadata(newDeadline())).brokers.length === 1,
    )
    await recover('multi-broker')
    expect((await lab.clients.uids())['kafka2']).not.toBeNull()
    await recover('multi-broker', '--gone', '3')
    expect(await replicas()).not.toContain(3)
    expect(areAllInSync(await lab.clients.rows())).toBe(true)
  })
})
