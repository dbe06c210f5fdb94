// Follows docs/getting-started.md with the packed file. Then the cluster and the user's machine are destroyed, and
// another user recovers with the kit alone, without a package registry. The test stands in for systemd and Slack.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { copyFileSync, readFileSync, renameSync } from 'node:fs'
import { createServer } from 'node:http'
import path from 'node:path'
import { text } from 'node:stream/consumers'
import { expect, it, onTestFinished } from 'vitest'
import { minutes } from '../../src/units.ts'
import { CONFLUENT } from '../deployments/docker/rows.ts'
import { packKdr } from '../helpers/npm-install.ts'
import { S3_ENVIRONMENT, startS3Server } from '../lab/s3.ts'
import { listRunnableBlocks } from '../manual/pages.ts'
import { createOfflineShell, createUserShell, type UserShell } from '../manual/shell.ts'
import { findFreePorts } from '../real/harness.ts'
import { grantRecovery } from '../real/kdr-run.ts'
import { waitForValue } from '../real/waiting.ts'

const ANSWERS = [...grantRecovery('prod', 'delete', 'lose-data'), '--accept-loss', 'all'].join(' ')
const RECORDS = Array.from({ length: 600 }, (_, at) => `record-${at}`)

/** The blocks of the page, with the user's own values in place of the examples. */
const fillInBlocks = (values: Readonly<Record<string, string>>): readonly string[] =>
  Object.entries(values).reduce((blocks, [example, value]) => {
    expect(blocks.join()).toContain(example)
    return blocks.map((block) => block.replaceAll(example, value))
  }, listRunnableBlocks('docs/getting-started.md'))

const openShells = async (): Promise<readonly [online: UserShell, offline: UserShell]> => {
  const { DOCKER_HOST, KDR_DOCKER_COMPOSE } = process.env
  const docker = { DOCKER_HOST, KDR_DOCKER_COMPOSE }
  const shells = [createUserShell(docker), await createOfflineShell(docker)] as const
  for (const { remove } of shells) onTestFinished(remove)
  return shells
}

const startWebhook = (port: number): readonly string[] => {
  const messages: string[] = []
  const server = createServer((request, response) => {
    void text(request).then((message) => {
      messages.push(message)
      response.end('ok')
    })
  }).listen(port, '127.0.0.1')
  onTestFinished(() => void server.close())
  return messages
}

/** Starts the printed unit as systemd does: in the root folder, with its environment file. Returns how to kill it. */
const startService = ({ home, env }: UserShell): (() => Promise<void>) => {
  const [, command] = /^ExecStart=(.+)$/m.exec(readFileSync(path.join(home, 'install-protect.sh'), 'utf8')) ?? []
  const child = spawn('sh', ['-ac', `. ~/prod.env; exec ${command}`], { cwd: '/', env, stdio: 'inherit' })
  const exited = once(child, 'exit')
  const kill = async (): Promise<void> => {
    child.kill('SIGKILL')
    await exited
  }
  onTestFinished(kill)
  return kill
}

const waitUntilRestorable = async (port: number, moment: number): Promise<void> => {
  const isRestorable = async (): Promise<boolean> => {
    const metrics = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text()
    return Number(/^kdr_protect_restorable_timestamp_seconds\S* (.+)$/m.exec(metrics)?.[1]) * 1000 > moment + 1000
  }
  await waitForValue('a backup has the last records', isRestorable, { timeout: minutes(3), every: 2000 })
}

it('the commands of the getting-started guide protect a cluster, and then recover it from a new home folder', async () => {
  const [first, second] = await openShells()
  packKdr(first.home)
  const s3 = await startS3Server()
  onTestFinished(s3.stop)
  await s3.bucket('kafka-backups', { versioned: true })
  const cluster = await CONFLUENT.start()
  onTestFinished(cluster.remove)
  await cluster.produce(RECORDS.slice(0, 300))
  const isHealthy = async () => /^Verdict: +healthy$/m.test((await cluster.kdr(['diagnose', ...cluster.flags])).out)
  await waitForValue('all services have started', isHealthy, { timeout: minutes(5), every: 5000 })

  const project = path.dirname(cluster.rebuildFlags[1] ?? '')
  const [webhookPort = 0, protectPort = 0] = await findFreePorts(2)
  const messages = startWebhook(webhookPort)
  const blocks = fillInBlocks({
    YOUR_KEY_ID: S3_ENVIRONMENT.AWS_ACCESS_KEY_ID,
    YOUR_SECRET: S3_ENVIRONMENT.AWS_SECRET_ACCESS_KEY,
    YOUR_WEBHOOK: `http://127.0.0.1:${webhookPort}`,
    ':9465': `:${protectPort}`,
    '/srv/kafka': project,
    'project: kafka': `project: ${cluster.cluster}`,
    '# s3: { endpoint: "https://s3.example.com"': `s3: { endpoint: "${s3.endpoint}"`,
    'kdr recover complete-loss': `kdr recover complete-loss ${ANSWERS}`,
  })

  let killService = async (): Promise<void> => {}
  for (const block of blocks.slice(0, -1)) {
    await first.run(block)
    if (block.includes('install-protect.sh')) killService = startService(first)
  }
  expect(messages.join()).toMatch(/\btest\b/i)
  await first.run('promtool check rules kdr.rules.yml')
  // The page lets the user delete the trial topic, which the backups have by then.
  await waitUntilRestorable(protectPort, Date.now())
  await cluster.deleteTopic('trial.orders')
  await cluster.produce(RECORDS.slice(300))
  await waitUntilRestorable(protectPort, Date.now())

  copyFileSync(path.join(first.home, 'kdr-kit.tgz'), path.join(second.home, 'kdr-kit.tgz'))
  await cluster.destroy()
  await killService()
  first.remove()
  // The test's own client needs the compose file again afterwards.
  renameSync(project, `${project}.lost`)
  await second.run(blocks.at(-1) ?? '').finally(() => renameSync(`${project}.lost`, project))
  expect([...(await cluster.consume())].sort()).toEqual([...RECORDS].sort())
})
