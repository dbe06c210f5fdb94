// The real binary on real hosts: Kafka under systemd, reached with ssh alone. This machine does not even resolve the brokers' names.
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { createKdrRunner } from '../helpers/kdr.ts'
import { KAFKA_HOSTS, removeKafkaFromHosts, runOnHost, startKafkaOnHosts } from './kafka-hosts.ts'

const kdr = createKdrRunner()
const GRANTS = ['--non-interactive', '--confirm', 'prod', '--allow', 'restart,change,stop']

interface Diagnosed {
  readonly verdict: string
  readonly next: readonly string[]
}

/** Looks until kdr knows: on a busy machine, a look through ssh may take longer than a diagnosis waits. */
const diagnose = async (wanted: (seen: Diagnosed) => boolean = ({ verdict }) => verdict !== 'unknown'): Promise<Diagnosed> => {
  for (;;) {
    const seen: Diagnosed = JSON.parse((await kdr(['diagnose', '--output', 'json'])).out)
    if (wanted(seen)) return seen
    await new Promise((resolve) => setTimeout(resolve, 1000))
  }
}

beforeAll(async () => {
  writeFileSync(
    path.join(kdr.home, 'kdr.yaml'),
    `clusters: { prod: { platform: { hosts: { ssh: [${KAFKA_HOSTS.join(', ')}] } }, stability: { interval: 5s } } }\n`,
  )
  await startKafkaOnHosts()
  await diagnose(({ verdict }) => verdict === 'healthy')
})

afterAll(async () => {
  await removeKafkaFromHosts()
  kdr.remove()
})

describe('a cluster under systemd', () => {
  it('is found by the names of its services', async () => {
    const { out } = await kdr(['show', 'single-broker', '--broker', '2'])
    expect(out).toContain("ssh kafka-2 'sudo systemctl start kafka")
  })

  it('gets a killed broker back', async () => {
    await runOnHost('kafka-2', 'systemctl kill -s KILL kafka')
    const { verdict, next } = await diagnose()
    expect(verdict).toBe('single-broker')
    expect(next.join(' ')).toContain('recover single-broker')
    const { code, err } = await kdr(['recover', 'single-broker', ...GRANTS])
    expect(err).toContain('kafka-2/kafka was killed (SIGKILL)')
    expect(code, err).toBe(0)
    const { out } = await kdr(['runs', 'show', '--output', 'json'])
    expect(out).not.toContain('kafka-2/kafka.log (empty)')
    expect((await runOnHost('kafka-2', 'systemctl is-active kafka')).trim()).toBe('active')
  })

  it('gets a frozen broker back, which never wakes up before it is killed', async () => {
    const before = await runOnHost('kafka-3', 'systemctl show kafka -p InvocationID; kill -STOP $(systemctl show kafka -p MainPID --value)')
    const { code, err, out } = await kdr(['recover', 'single-broker', ...GRANTS])
    expect(code, err + out).toBe(0)
    expect(await runOnHost('kafka-3', 'systemctl show kafka -p InvocationID')).not.toBe(before)
    expect(await runOnHost('kafka-3', 'journalctl -u kafka -o cat --no-pager')).toMatch(/status=9\/KILL/)
    // The limit that kdr set for its own stop is gone.
    expect((await runOnHost('kafka-3', 'systemctl show kafka -p TimeoutStopUSec; ls /run/systemd/system')).trim()).toBe('TimeoutStopUSec=10s')
  })

  it('can be backed up through ssh', async () => {
    const { code, err, out } = await kdr(['backup', 'create', '--store', path.join(kdr.home, 'backups')])
    expect(code, err + out).toBe(0)
  })
})
