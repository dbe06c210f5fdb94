// kdr config show: the settings of the file and the defaults of the others. bench/growth.mjs measures how its time
// grows.
import fs from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { run } from '../../../../../src/cli/commands/config/show.ts'
import type { Invocation } from '../../../../../src/cli/invocation.ts'
import { createSuiteFolder } from '../../../../helpers/temp-folder.ts'

const home = createSuiteFolder('config-show')

it('kdr config show lists each setting once, and says whether it comes from the file or is a default', async () => {
  const file = join(home, 'kdr.yaml')
  fs.writeFileSync(
    file,
    'clusters:\n  a: { platform: { docker: { project: kafka } }, stability: { interval: 5s } }\n  b: { platform: { docker: { project: kafka } } }\n' +
      'pairs:\n  shop: { clusters: { east: a, west: b }, mirror: manual }\n',
  )
  const shown: { settings: { path: string; value: unknown; origin: string }[] }[] = []
  const terminal = { format: 'json', registerSecrets: () => {}, json: (value: never) => shown.push(value) }
  const invocation = {
    args: [],
    env: { HOME: home, XDG_STATE_HOME: home },
    globals: { config: file },
    options: {},
    terminal,
  } as unknown as Invocation
  expect(await run(invocation)).toBe('ok')
  const settings = shown[0]?.settings ?? []
  expect(settings.filter(({ path }) => path.endsWith('stability.interval'))).toEqual([
    { path: 'clusters.a.stability.interval', value: 5000, origin: file },
    { path: 'clusters.b.stability.interval', value: 60_000, origin: 'default' },
  ])
  expect(settings).toContainEqual({ path: 'pairs.shop.clusters.west', value: 'b', origin: file })
  expect(new Set(settings.map(({ path }) => path)).size).toBe(settings.length)
})
