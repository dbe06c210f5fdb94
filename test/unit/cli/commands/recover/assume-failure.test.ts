// Dry runs on a day when nothing is broken, and on a machine without a cluster.
import { afterAll, expect, it } from 'vitest'
import { createKdrRunner } from '../../../../helpers/kdr.ts'

const kdr = createKdrRunner()
afterAll(kdr.remove)

it.each([
  ['single-broker --broker 2', /\[5\] start kafka2 .*\(restart\)/],
  ['multi-broker', /start kafka2.*start kafka3|start kafka3.*start kafka2/s],
  ['zookeeper', /start zk1.*start zk3/s],
  ['schema-registry', /start registry1/],
  ['complete-loss', /restore .*\(lose-data\).*stop app1 \(stop\).*apply.*load.*start app1/s],
  ['disk-full', /no safe way to make enough room/],
  ['partitions', /remove the replication throttle/],
  ['topic invoices', /create 1 topic: invoices/],
  ['offsets --group audit', /set 1 offset of group audit/],
])('prints a plan for kdr recover %s --dry-run --assume-failure on a simulated cluster', async (words, plan) => {
  const { code, out, err } = await kdr(['recover', ...words.split(' '), '--dry-run', '--assume-failure'])
  // On the simulated cluster, nothing but a person can make room on the full disk.
  expect(code, out + err).toBe(words === 'disk-full' ? 5 : 0)
  expect(out).toMatch(/^SIMULATED CLUSTER.*ASSUMED FAILURE/s)
  expect(out.split('\nPlan: ')[1]?.split('\n\n')[0]).toMatch(plan)
  expect(out).toMatch(/^ +assumed: /m)
  expect(out).not.toMatch(/^ +now: /m)
  expect(out.includes('cannot plan further'), out).toBe(words === 'disk-full')
})

it('rejects --assume-failure without --dry-run, or with an unknown cluster name', async () => {
  for (const more of [[], ['--dry-run', '--cluster', 'prdo']])
    expect(await kdr(['recover', 'single-broker', '--assume-failure', ...more])).toMatchObject({ code: 2, out: '' })
})
