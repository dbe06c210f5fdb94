// A real broker comes back on an empty disk. No command calls it healthy until a restore has finished.
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { listenDuringTest } from '../helpers/local-server.ts'
import { expectExit, flattenOutput } from '../real/kdr-run.ts'
import { startLosableNode } from '../real/live-clients/losable-node.ts'
import { RECOVER, RESUME } from '../real/live-clients/outage.ts'
import { newDeadline } from '../real/waiting.ts'

it('reports an empty cluster with a new id, and then its unfinished restore', async () => {
  const node = await startLosableNode([])
  const settings = JSON.parse(readFileSync(node.config, 'utf8'))
  settings.clusters.prod.thresholds.uptime = '1s'
  settings.backup.shareRuns = false
  writeFileSync(node.config, JSON.stringify(settings))
  const run = async (code: number, ...args: readonly string[]) => flattenOutput(expectExit(await node.kdr(args), code))

  await node.kafka.createTopics([{ name: 'orders', partitions: 1, replicationFactor: 1, configs: {} }], newDeadline())
  await node.fill('orders', 'seq 300')
  const [backup = ''] = /full_backup_\w+/.exec(await run(0, 'backup', 'create')) ?? []
  await run(0, 'diagnose')

  await node.lose()
  await node.redeploy()
  expect(await run(0, 'backup', 'create')).toContain('the cluster had another id')
  expect(await run(7, 'recover')).toContain(`kdr recover complete-loss --backup ${backup}`)
  expect(await run(7, 'verify', 'system')).toContain('may have lost its data')

  const killed = await node.kdr([...RECOVER, '--backup', backup, '--output', 'ndjson'], {
    started: (child) =>
      child.stdout?.on('data', (chunk) => /"step.started".*"load-data"/.test(String(chunk)) && child.kill('SIGKILL')),
  })
  expectExit(killed, 'SIGKILL')
  expect(await run(1, 'verify', 'system')).toContain('a restore has not finished')

  await run(0, ...RESUME)
  expect(await node.readNumbers('orders')).toHaveLength(300)
  await run(0, 'verify', 'system')

  // An earlier release on another machine leaves neither a note nor a journal.
  rmSync(join(settings.backup.store, 'resets'), { recursive: true })
  expectExit(await node.kdr(['diagnose'], { env: { XDG_STATE_HOME: join(node.folder, 'other') } }), 0)

  // A bucket that never answers gets the whole timeout.
  const endpoint = `http://127.0.0.1:${await listenDuringTest(createServer((socket) => socket.resume().on('error', () => {})))}`
  writeFileSync(
    node.config,
    JSON.stringify({ ...settings, backup: { store: 's3://backups', s3: { endpoint, region: 'us-east-1' } } }),
  )
  const env = { AWS_ACCESS_KEY_ID: 'test-key', AWS_SECRET_ACCESS_KEY: 'test-secret', AWS_EC2_METADATA_DISABLED: 'true' }
  const { out, seconds } = expectExit(await node.kdr(['diagnose'], { env }), 0)
  expect(out).toMatch(/^Warning: kdr could not compare/)
  expect(seconds).toBeGreaterThan(59)
})
