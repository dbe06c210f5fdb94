// The real binary on real hosts: Kafka under systemd, reached with ssh alone. This machine does not even resolve the
// brokers' names.
import { execFileSync } from 'node:child_process'
import path from 'node:path'
import { buffer } from 'node:stream/consumers'
import { describe, expect, it, onTestFinished } from 'vitest'
import { openHosts } from '../../src/adapters/hosts/open-hosts.ts'
import { shellQuote } from '../../src/model/escaping.ts'
import { expectExit, grantRecovery } from '../real/kdr-run.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'
import { useHostsCluster } from './hosts-cluster.ts'
import { runOnHost } from './kafka-hosts.ts'

const { kdr, diagnose } = useHostsCluster()
const GRANTS = grantRecovery('prod')

describe('a cluster under systemd', () => {
  it('finds the brokers by the names of their systemd units', async () => {
    const { out } = await kdr(['show', 'single-broker', '--broker', '2'])
    expect(out).toContain("ssh kafka-2 'sudo systemctl start kafka")
  })

  it('passes the checks of kdr doctor for stopping, starting and reading settings on every host', async () => {
    const { out } = await kdr(['doctor'])
    expect(out).toMatch(/^PASS +Stopping and starting nodes: checked on 3 nodes$/m)
    expect(out).toMatch(/^PASS +Settings of stopped nodes: checked on 3 nodes$/m)
  })

  it('recovers a killed broker', async () => {
    await runOnHost('kafka-2', 'systemctl kill -s KILL kafka')
    const { verdict, because, next } = await diagnose()
    expect(verdict, because).toBe('single-broker')
    expect(next.join(' ')).toContain('recover single-broker')
    const { err } = expectExit(await kdr(['recover', 'single-broker', ...GRANTS]), 0)
    expect(err).toContain('kafka-2/kafka was killed (SIGKILL)')
    const { out } = await kdr(['runs', 'show', '--output', 'json'])
    expect(out).not.toContain('kafka-2/kafka.log (empty)')
    expect((await runOnHost('kafka-2', 'systemctl is-active kafka')).trim()).toBe('active')
  })

  it('runs kdr protect from the printed systemd unit, which restarts it after a kill', async () => {
    const node = (...args: readonly string[]) => [process.execPath, ...args].map(shellQuote).join(' ')
    const install = 'readiness install protect --for systemd --bootstrap kafka-1:9092 --store /var/kafka-backups'
    // The host runs kdr from this checkout. Each host has its own /tmp, so the checkout must be somewhere else.
    const printed = await runOnHost(
      'kafka-1',
      node(path.join(import.meta.dirname, '..', '..', 'bin', 'kdr.js'), ...install.split(' ')),
    )
    onTestFinished(async () => {
      await runOnHost(
        'kafka-1',
        'systemctl disable --now kdr-protect kdr-metrics.timer; rm -f /etc/systemd/system/kdr-*',
      )
    })
    await runOnHost('kafka-1', `set -e\n${printed}`)
    const ask = node(
      '-e',
      "fetch('http://127.0.0.1:9465/metrics').then(async (answer) => console.log(await answer.text()))",
    )
    const hasBackedUp = async () => /^kdr_protect_backups_total\{.*\} [1-9]/m.test(await runOnHost('kafka-1', ask))
    await waitUntil('the service has made a backup', hasBackedUp)
    await runOnHost('kafka-1', 'systemctl kill -s KILL kdr-protect')
    await waitUntil('the next process has made a backup', hasBackedUp)
    const ended = await runOnHost(
      'kafka-1',
      'systemctl show kdr-protect -p NRestarts; systemctl stop kdr-protect; systemctl show kdr-protect -p Result',
    )
    expect(ended.trim().split('\n')).toEqual(['NRestarts=1', 'Result=success'])
  })

  it('archives the data of a running node over SSH', async () => {
    const platform = openHosts({ cluster: 'prod', ssh: ['kafka-1'], units: [], settings: {} })
    const node = (await platform.members(newDeadline())).find(({ roles }) => roles.includes('broker'))
    const copies = await platform.archiveDataDirs(node?.name ?? '', newDeadline())
    expect(copies).not.toEqual([])
    for (const { tar } of copies)
      expect(execFileSync('tar', ['-tz'], { input: await buffer(tar) }).toString()).toContain('meta.properties')
  })

  it('can be backed up over SSH', async () => {
    expectExit(await kdr(['backup', 'create', '--store', path.join(kdr.home, 'backups')]), 0)
  })
})
