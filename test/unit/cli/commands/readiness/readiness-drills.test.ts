// Which drills kdr readiness knows of: those of this machine, and those in the backup store.
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { readDrillFacts } from '../../../../../src/cli/commands/readiness/readiness.ts'
import type { Invocation } from '../../../../../src/cli/invocation.ts'
import { NO_ABORT } from '../../../../helpers/no-abort.ts'
import { createTestFolder } from '../../../../helpers/temp-folder.ts'

it('kdr readiness distinguishes a backup store that cannot be read from a store that has no drill results', async () => {
  const home = createTestFolder('gather')
  const drills = (options: Invocation['options']) => {
    const env = { HOME: home, XDG_STATE_HOME: home, XDG_CONFIG_HOME: home }
    const interruption = { signal: NO_ABORT }
    return readDrillFacts({
      options,
      globals: {},
      env,
      interruption,
      terminal: { registerSecrets: () => {} },
    } as unknown as Invocation)
  }
  expect((await drills({ store: join(home, 'gone') })).drillsUnseen).toContain('gone')
  expect(await drills({ store: home })).not.toHaveProperty('drillsUnseen')
  expect(await drills({})).not.toHaveProperty('drillsUnseen')
})
