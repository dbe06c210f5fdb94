// The failover drill as a user types it: the smallest pair, a dedicated MirrorMaker 2, and a killed primary.
import { readdirSync } from 'node:fs'
import { afterAll, expect, it } from 'vitest'
import { createModuleTracer, MODULES_NEEDING_PAIR } from '../bundle/on-demand.ts'
import { runFailoverDrill } from '../lab/failover-drill.ts'
import { createSandbox, getSandboxLabs } from './harness.ts'

const sandbox = createSandbox()
afterAll(() => sandbox.clear())

it('fails over under load, fails back with every record, and leaves no lab behind', { timeout: 600_000 }, async () => {
  const tracer = createModuleTracer(sandbox.home)
  expect(await runFailoverDrill(sandbox, [], tracer.env)).toMatchObject({
    fault: 'kill-primary',
    standby: { missing: 0, duplicated: 0 },
    clientsSeconds: expect.any(Number),
    runs: [
      { scenario: 'failover', outcome: 'recovered' },
      { scenario: 'failback', outcome: 'recovered' },
    ],
  })
  expect(readdirSync(getSandboxLabs(sandbox))).toEqual([])
  expect(tracer.unused(MODULES_NEEDING_PAIR)).toEqual([])
})
