// Variants of the failover drill on processes: faults of the mirror, Connect, three brokers, Kafka 3.9, the
// default naming policy, and the planned switchover.
import { afterAll, expect, it } from 'vitest'
import { runFailoverDrill } from '../lab/failover-drill.ts'
import { createSandbox } from '../real/harness.ts'
import { expectExit, flattenOutput, grantRecovery } from '../real/kdr-run.ts'

const sandbox = createSandbox()
afterAll(() => sandbox.clear())

// The frozen link: failover-docker.
it.each([
  '--fault kill-mirror --brokers 3',
  '--fault fail-mirror-task --kafka 3.9',
  '--fault fail-mirror-task --mirror connect',
])(
  'a failover drill recovers the records that MirrorMaker had not copied to the standby cluster: %s',
  async (flags) => {
    const report = await runFailoverDrill(sandbox, flags.split(' '))
    expect(report).toMatchObject({ standby: { missing: 0, duplicated: 0 } })
    expect(report.stranded).toBeGreaterThan(1000)
  },
)

it('lets no consumer read a record twice in a planned failover and the failback', async () => {
  expect(await runFailoverDrill(sandbox, ['--planned'])).toMatchObject({
    stranded: 0,
    groups: [{ reread: 0 }, { reread: 0 }],
    runs: [{ scenario: 'failover-planned' }, { scenario: 'failback' }],
  })
})

it("fails over under MirrorMaker's default replication policy, and refuses to fail back", async () => {
  const { runs } = await runFailoverDrill(sandbox, ['--policy', 'default', '--keep'])
  expect(runs.map(({ scenario }) => scenario)).toEqual(['failover'])
  const name = 'drill-process-4-pair'
  const refused = expectExit(await sandbox.kdr(['failback', name, ...grantRecovery(name)]), 5)
  expect(flattenOutput(refused)).toContain('only under the identity policy')
})
