// kdr drill complete-loss --backup-of, on the encrypted chain of a real cluster with three replicas, transactions,
// compaction and groups. After the first tests that cluster is dead, and listeners on its ports count connections.
import { type ChildProcess, execFile } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { type AddressInfo, createServer, type Server } from 'node:net'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { identityToRecipient } from 'age-encryption'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { readProcessTable } from '../../src/adapters/process/process-table.ts'
import type { BackupDrillReport } from '../../src/drill/backup/report.ts'
import { errorMessage } from '../../src/errors.ts'
import { withLabKafka } from '../../src/lab/fault-targets.ts'
import type { LabStatus } from '../../src/model/lab.ts'
import { generateX25519Key } from '../helpers/age-key.ts'
import { findClosedAddress } from '../helpers/closed-address.ts'
import { type BackupHarness, openBackupHarness } from '../real/backup-harness.ts'
import { getSandboxLabs, type KdrSandbox, openLabClients } from '../real/harness.ts'
import { expectExit, flattenOutput, parseEvents } from '../real/kdr-run.ts'
import { openTestProducer } from '../real/test-producer.ts'
import { newDeadline, waitForValue, waitUntil } from '../real/waiting.ts'

const DRILL = ['drill', 'complete-loss', '--backup-of', 'prod']
const SOURCE = ['--cluster', 'prod', '--timeout', '1m']

let harness: BackupHarness
let brokers: readonly string[]
let sourceRecords: number
const listeners: Server[] = []
let connections = 0

const inHome = (name: string): string => join(harness.sandbox.home, name)

const kdr: KdrSandbox['kdr'] = (args, options) =>
  harness.sandbox.kdr(args, { ...options, env: { KDR_CONFIG: inHome('kdr.yaml'), ...options?.env } })

const countConnectionsAt = async (port: number): Promise<string> => {
  const server = createServer((socket) => {
    connections += 1
    socket.destroy()
  })
  await once(server.listen(port, '127.0.0.1'), 'listening')
  listeners.push(server)
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

/** The size of every file, by its name. */
const listStoreFiles = (): Record<string, number> =>
  Object.fromEntries(
    readdirSync(harness.store, { recursive: true, encoding: 'utf8' })
      .map((name) => [name, statSync(join(harness.store, name))] as const)
      .flatMap(([name, stat]) => (stat.isFile() ? [[name, stat.size]] : [])),
  )

const listLabRemains = async (): Promise<readonly string[]> => {
  const labs = getSandboxLabs(harness.sandbox)
  const processes = (await readProcessTable()).filter(({ command }) => command.includes(`${labs}/.temporary-`))
  return [...readdirSync(labs).filter((name) => name !== 'source'), ...processes.map(({ command }) => command)]
}

/** Runs a drill, and calls `act` once its lab has real records. */
const interruptDrill = (act: (child: ChildProcess) => void) =>
  kdr([...DRILL, '--output', 'ndjson'], {
    started: (child) => {
      const onOutput = (text: unknown): void => {
        if (!/"step\.acted".*"load-data"/.test(String(text))) return
        child.stdout?.off('data', onOutput)
        act(child)
      }
      child.stdout?.on('data', onOutput)
    },
  })

const readReadinessCheck = async () => {
  const { checks } = JSON.parse((await kdr(['readiness', ...SOURCE, '--output', 'json'])).out)
  return checks.find(({ id }: { readonly id: string }) => id === 'backup-drill')
}

/** Adds what the lab would refuse or suffer from: a tiny quota, and schemas that records use but the registry lacks. */
const addHostileContents = async (): Promise<void> => {
  const clients = openLabClients(harness.sandbox, 'source')
  const producer = await openTestProducer(clients.kafka)
  await producer.createTopic('_schemas', { 'cleanup.policy': 'compact' })
  await producer.createTopic('payments')
  await producer.writeValues('_schemas', ['{}'])
  await producer.writeValues('payments', [Buffer.from([0, 0, 0, 0, 7, 2, 65])], Date.parse('2001-01-01'))
  const quota = { entity: [{ type: 'client-id', name: null }], values: { producer_byte_rate: 1 } }
  await clients.kafka.alterQuotas([quota], newDeadline())
  await clients.close()
}

beforeAll(async () => {
  harness = await openBackupHarness('4')
  await harness.upWithCorpus('source')
  brokers = ((await harness.sandbox.json(['lab', 'status', '--name', 'source'])) as LabStatus).bootstrap.split(',')

  const identity = await generateX25519Key()
  writeFileSync(inHome('key.txt'), identity, { mode: 0o600 })
  const pager = await countConnectionsAt(0)
  const step = { effect: 'notify', labs: true, command: ['touch', inHome('own-step')] }
  const config = {
    steps: [
      { ...step, title: 'Before', before: 'run' },
      { ...step, title: 'After', after: 'run', when: 'always' },
    ],
    escalation: { levels: [{ role: 'on call', contacts: ['desk'], notify: [{ webhook: pager }] }] },
    clusters: {
      prod: {
        kafka: { bootstrap: brokers },
        backup: {
          store: harness.store,
          encryption: { recipients: [await identityToRecipient(identity)], identity: { file: 'key.txt' } },
        },
      },
    },
  }
  writeFileSync(inHome('kdr.yaml'), JSON.stringify(config))

  const shards = await Promise.all(
    ['1/2', '2/2'].map((shard) => kdr(['backup', 'create', ...SOURCE, '--shard', shard, '--output', 'json'])),
  )
  const [{ name }] = shards.map((result) => JSON.parse(expectExit(result, 0).out))
  expectExit(await kdr(['backup', 'seal', name]), 0)

  await harness.write('more', 'source')
  await addHostileContents()
  expectExit(await kdr(['backup', 'create', '--incremental', ...SOURCE]), 0)
  sourceRecords = (await harness.snapshot('source')).records.length
}, 1_200_000)

afterAll(async () => {
  for (const server of listeners) server.close()
  await harness?.clear()
})

describe('a drill of a real backup while the production cluster runs', () => {
  it('is recommended by kdr readiness if no drill has run yet', async () => {
    expect(await readReadinessCheck()).toMatchObject({
      result: 'FAIL',
      severity: 'low',
      commands: expect.arrayContaining([expect.stringContaining(`kdr ${DRILL.join(' ')}`)]),
    })
  })

  it('passes for chosen topics while kdr protect prunes the store, and holds a lease against the deletion of the backups that it reads', async () => {
    const stop = new AbortController()
    const grants = ['--keep-full', '1', '--non-interactive', '--allow', 'delete', '--confirm', harness.store]
    const protecting = kdr(['protect', ...SOURCE, '--every', '5s', '--listen', await findClosedAddress(), ...grants], {
      started: (child) => stop.signal.addEventListener('abort', () => child.kill('SIGTERM')),
    })
    const listLeases = () => Object.keys(listStoreFiles()).filter((name) => name.startsWith('reading/'))

    try {
      await waitUntil(
        'kdr protect has made a backup',
        () => readdirSync(harness.store).some((name) => /_\d{9}\.manifest\.json$/.test(name)),
        300_000,
      )
      const drilling = kdr([...DRILL, '--topic', 'corpus.codec.*', '--output', 'json'])
      await waitUntil('the drill holds a lease', () => listLeases().length > 0, 120_000)
      const report: BackupDrillReport = JSON.parse(expectExit(await drilling, 0).out)
      expect(report).toMatchObject({ result: 'PASS', scope: 'some', topics: 6 })
    } finally {
      stop.abort()
      await protecting
    }

    expect(await readReadinessCheck()).toMatchObject({ result: 'PASS', evidence: expect.stringContaining('chosen') })
  })
})

describe('a drill of a real backup while the production cluster is down', () => {
  beforeAll(async () => {
    const { members } = (await harness.sandbox.json(['lab', 'status', '--name', 'source'])) as LabStatus
    for (const { pid } of members) if (pid !== null) process.kill(pid, 'SIGKILL')
    for (const broker of brokers)
      await waitUntil('the port is free', () => countConnectionsAt(Number(broker.split(':')[1])))
  })

  it('compares every restored record with the backup, and leaves only its result in the store', async () => {
    const before = listStoreFiles()
    const result = expectExit(await kdr([...DRILL, '--output', 'ndjson']), 0)

    const events = parseEvents(result)
    // The snapshot of the corpus lacks the records of _schemas and payments.
    expect(events.at(-1)).toMatchObject({
      schema: 'kdr/drill-backup/1',
      result: 'PASS',
      scope: 'all',
      compared: { records: sourceRecords + 2, groups: expect.toSatisfy((count: number) => count >= 18) },
      problems: [],
    })
    expect(flattenOutput(result)).toContain('real records of prod will be on this machine')

    const after = listStoreFiles()
    expect(after).toMatchObject(before)
    expect(Object.keys(after).filter((name) => !(name in before))).toEqual([
      expect.stringMatching(/^drilled\/backup\..+\.all\.passed\.json$/),
    ])
    expect(await listLabRemains()).toEqual([])
    expect((await kdr(['runs', 'list'])).out).not.toContain('restore-backup')
  })

  it('removes its temporary cluster after Ctrl-C, and leaves the backup store unchanged', async () => {
    const before = listStoreFiles()
    const result = expectExit(await interruptDrill((child) => child.kill('SIGINT')), 130)

    expect(result.err).not.toContain('resume')
    expect(await listLabRemains()).toEqual([])
    expect(listStoreFiles()).toEqual(before)
  })

  it('lets no client use the temporary broker without its login', async () => {
    let probed: Promise<unknown> | undefined
    const probe = async () => {
      const labs = getSandboxLabs(harness.sandbox)
      const folder = readdirSync(labs).find((name) => name.startsWith('.temporary-')) ?? ''
      const properties = readFileSync(join(labs, folder, 'drill', 'kafka1', 'node.properties'), 'utf8')
      expect(properties).toContain('CONTROLLER:SASL_PLAINTEXT')
      const bootstrap = [/^listeners=PLAINTEXT:\/\/([^,]+)/m.exec(properties)?.[1] ?? '']
      return withLabKafka({ bootstrap }, (kafka) => kafka.partialMetadata([], newDeadline()))
    }
    await interruptDrill((child) => {
      child.kill('SIGSTOP')
      probed = probe()
        .catch(errorMessage)
        .finally(() => child.kill('SIGCONT') && child.kill('SIGINT'))
    })
    expect(await probed).toContain('requires a login by PLAIN')
  })

  it('removes its temporary cluster even if kdr is killed', async () => {
    expectExit(await interruptDrill((child) => child.kill('SIGKILL')), 'SIGKILL')
    await waitForValue('the watchdog has removed the lab', async () => (await listLabRemains()).length === 0)
  })

  it('fails if a backed-up record is damaged, saves that result, and removes its temporary cluster', async () => {
    const copy = inHome('damaged')
    cpSync(harness.store, copy, { recursive: true })
    const archives = readdirSync(copy).filter((name) => name.endsWith('.tar.gz'))
    for (const file of archives.map((name) => join(copy, name)).filter((each) => statSync(each).size > 1_000_000)) {
      const bytes = readFileSync(file)
      bytes.fill(0, bytes.length >> 1, (bytes.length >> 1) + 100)
      writeFileSync(file, bytes)
    }

    const result = expectExit(await kdr([...DRILL, '--store', copy]), 21)
    expect(result.out).toContain('DRILL FAILED')
    expect(result.err).toContain('lab: removed')
    expect(readdirSync(join(copy, 'drilled'))).toContainEqual(expect.stringMatching(/\.all\.failed\.json$/))
    expect(await listLabRemains()).toEqual([])
  })

  it('runs from the crontab line that kdr prints, and saves its result locally if it cannot write the result to the backup store', async () => {
    const flags = ['--for', 'cron', '--drill-backup', '--drill-topic', 'pay*']
    const crontab = expectExit(await kdr(['readiness', 'install', 'schedule', '--cluster', 'prod', ...flags]), 0).out
    const line = crontab.split('\n').find((each) => each.includes('--backup-of')) ?? ''
    // Permissions do not stop root, so a file takes the place of the folder.
    rmSync(join(harness.store, 'drilled'), { recursive: true })
    writeFileSync(join(harness.store, 'drilled'), '')

    const env = { HOME: harness.sandbox.home, PATH: '/usr/bin:/bin' }
    const { stdout, stderr } = await promisify(execFile)('/bin/sh', ['-c', line.split(' ').slice(5).join(' ')], { env })

    expect(stdout).toContain('DRILL PASSED')
    expect(flattenOutput({ out: '', err: stderr })).toContain('will know of this drill only on this machine')
    expect(readdirSync(inHome('.local/state/kdr/backup-drills/drilled'))).toHaveLength(1)
  })

  it('never contacts the production cluster, pages anyone or runs a user-defined step', () => {
    expect(connections).toBe(0)
    expect(existsSync(inHome('own-step'))).toBe(false)
  })
})
