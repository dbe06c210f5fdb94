// If the diagnosis needs a repair or a decision, no command reports health. seeds.test.ts checks the same after random
// incidents.
import { describe, expect, it } from 'vitest'
import { PARTITION_FAULTS } from '../../../src/ports/faults.ts'
import { SCENARIOS } from '../../../src/scenarios/index.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { useCommandLine } from '../command-line.ts'
import { checkHealthClaims } from '../false-claims.ts'
import { openSimulation } from '../harness.ts'
import { stageCluster } from '../lost-data-setup.ts'
import { trimPreferredReplica } from '../trimmed-replica.ts'

const FAULTS = new Set([...PARTITION_FAULTS, ...SCENARIOS.map(({ drill }) => drill.usual)])

it.each([...FAULTS])('no command reports health after %s', async (fault) => {
  const simulation = openSimulation({ mode: 'zookeeper', registries: 1, partitions: 1 })
  await simulation.faults.inject(fault, {}, NO_ABORT)
  await simulation.clock.sleep(seconds(40))
  expect(await checkHealthClaims(simulation)).toEqual([])
})

describe('the command line', () => {
  const open = useCommandLine()
  const stage = async () => {
    const staged = await stageCluster(open(), { mode: 'kraft' })
    const readHealth = async () =>
      JSON.parse((await staged.kdr('readiness -o json')).out).checks.find(({ id }: { id: string }) => id === 'health')
    return { ...staged, readHealth }
  }

  it('names a trimmed replica in every command, and warns of its election', async () => {
    const { cluster, run, readHealth } = await stage()
    await trimPreferredReplica(cluster)
    const lack = 'broker 2 lacks the oldest 90 records of pay-0'
    for (const command of ['diagnose --check', 'verify system']) {
      const { text } = await run(1, command)
      expect(text).toContain(lack)
      expect(text).toMatch(/not:? elect preferred leaders/)
    }
    expect(await readHealth()).toMatchObject({ result: 'FAIL', evidence: expect.stringContaining(lack) })
    expect((await run(5, 'recover multi-broker --dry-run')).text).not.toContain('nothing is broken')
    await run(0, 'recover --allow restart,change,stop --confirm prod')
    await run(0, 'diagnose --check')
    expect((await run(5, 'recover multi-broker --dry-run')).text).toContain('nothing is broken')
  })

  it('advises --assume-failure after a named dry run on a healthy cluster', async () => {
    const { backUp, run } = await stage()
    await backUp()
    for (const name of ['single-broker', 'multi-broker', 'quorum', 'complete-loss'])
      expect((await run(5, `recover ${name} --dry-run`)).text).toContain(
        `Next: kdr recover ${name} --dry-run --assume-failure`,
      )
  })

  it('does not pass the health of a cluster that has lost its data', async () => {
    const { backUp, deploy, run, readHealth } = await stage()
    await backUp()
    deploy({ seed: 2 })
    await run(7, 'diagnose')
    expect(await readHealth()).toMatchObject({ result: 'UNKNOWN' })
  })

  it('samples no clients for kdr readiness', async () => {
    const { cluster, run, readHealth } = await stage()
    let samples = 0
    const { coordinatorGroups } = cluster.ports.kafka
    cluster.ports.kafka.coordinatorGroups = (...request) => {
      samples += 1
      return coordinatorGroups(...request)
    }
    expect([(await readHealth()).result, samples]).toEqual(['PASS', 0])
    await run(0, 'diagnose')
    expect(samples).toBeGreaterThan(0)
  })
})
