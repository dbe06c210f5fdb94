// No command acts on another cluster than the one that --cluster names, or judges another one.
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { createKdrRunner } from '../helpers/kdr.ts'

const kdr = createKdrRunner()
afterAll(() => kdr.remove())

mkdirSync(join(kdr.home, 'general'))
writeFileSync(
  join(kdr.home, 'kdr.yaml'),
  `default: staging
clusters:
  staging: { platform: { kubernetes: { context: staging, namespace: kafka } } }
  east: { platform: { docker: { project: east } }, backup: { store: east } }
  west: { platform: { docker: { project: west } } }
pairs:
  shop: { clusters: { a: east, b: west }, mirror: { connect: { forward: [there], reverse: [back] } }, fence: { acl: ["User:shop"] } }
backup: { store: general }
`,
)

it.each([
  ['drill single-broker --cluster staging', 'kdr drill single-broker --platform kubernetes --cluster staging'],
  ['drill single-broker --cluster east', 'there is no lab east'],
  ['drill single-broker --simulated --cluster staging', 'remove --cluster'],
  ['drill failover --cluster nowhere', 'there is no lab nowhere'],
  ['lab down --cluster other', '--name other'],
  ['lab break kill-broker --cluster other', '--name other'],
  ['failover shop --cluster staging', 'staging is no cluster of the pair shop'],
  ['failback shop --cluster staging', 'staging is no cluster of the pair shop'],
  ['backup verify latest --cluster eats', 'there is no cluster eats'],
  ['backup prune --keep-full 1 --cluster eats', 'there is no cluster eats'],
])('refuses kdr %s', async (line, text) => {
  expect(await kdr(line.split(' '))).toMatchObject({ code: 2, err: expect.stringContaining(text) })
})

it.each(['help guards --cluster nowhere', 'backup list --cluster west', 'backup list --store general --cluster gone'])(
  'accepts kdr %s',
  async (line) => {
    expect(await kdr(line.split(' '))).toMatchObject({ code: 0 })
  },
)

it('drills in spite of KDR_CLUSTER and a default, and does not show that run for another cluster', async () => {
  expect(await kdr(['drill', 'single-broker', '--simulated'], { KDR_CLUSTER: 'west' })).toMatchObject({ code: 0 })
  expect(await kdr(['runs', 'show'])).toMatchObject({ code: 0 })
  expect(await kdr(['runs', 'show', '--cluster', 'west'])).toMatchObject({
    code: 2,
    err: expect.stringContaining('there is no run on west'),
  })
})
