// A frozen broker under systemd. test/hosts has the killed one.
import { expect, it } from 'vitest'
import { useHostsCluster } from '../hosts/hosts-cluster.ts'
import { runOnHost } from '../hosts/kafka-hosts.ts'
import { expectExit, grantRecovery } from '../real/kdr-run.ts'

const { kdr } = useHostsCluster()

it('recovers a frozen broker under systemd by killing its process with SIGKILL and starting a new one', async () => {
  const before = await runOnHost(
    'kafka-3',
    'systemctl show kafka -p InvocationID; kill -STOP $(systemctl show kafka -p MainPID --value)',
  )
  expectExit(await kdr(['recover', 'single-broker', ...grantRecovery('prod')]), 0)
  expect(await runOnHost('kafka-3', 'systemctl show kafka -p InvocationID')).not.toBe(before)
  expect(await runOnHost('kafka-3', 'journalctl -u kafka -o cat --no-pager')).toMatch(/status=9\/KILL/)
  // The limit that kdr set for its own stop is gone.
  expect((await runOnHost('kafka-3', 'systemctl show kafka -p TimeoutStopUSec; ls /run/systemd/system')).trim()).toBe(
    'TimeoutStopUSec=10s',
  )
})
