// Real controllers lose their disks under load, and kdr rebuilds their quorum: fixed and dynamic voters, from a log and
// from a snapshot, and nodes that are brokers too.
import { execFileSync } from 'node:child_process'
import { copyFileSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { openLabFaults } from '../../src/lab/faults.ts'
import { startLab } from '../../src/lab/lifecycle.ts'
import { METADATA_LOG_DIR } from '../../src/model/disks.ts'
import { testLostControllerDrills } from '../lab/drills.suite.ts'
import { KDR_CACHE_FOLDER } from '../lab/real-lab.ts'
import {
  expectNoRecordLost,
  NODE_IDS,
  openTestLedger,
  runRecover,
  useLab,
  waitForHealthyLab,
  waitForWrites,
} from '../lab/test-lab.ts'
import {
  createSandbox,
  getSandboxLabs,
  type LabClients,
  openLabClients,
  startProcessLab,
  stopProcessLab,
} from '../real/harness.ts'
import { expectExit, expectRecovered, flattenOutput, grantRecovery } from '../real/kdr-run.ts'
import { openProcessTestLab, type ProcessTestLab } from '../real/process-lab.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

// Kafka 4: drills-docker.
describe('rebuilding a static KRaft quorum on Kafka 3.9', () => {
  const kafka = '3.9'
  const name = `rebuild-${kafka.replace('.', '')}`
  let lab: Awaited<ReturnType<typeof startProcessLab>>
  beforeAll(async () => {
    lab = await startProcessLab(name, kafka)
  })
  afterAll(() => stopProcessLab(lab))
  testLostControllerDrills(() => ({ sandbox: lab.sandbox, flags: ['--cluster', name] }))
})

describe('rebuilding a KRaft quorum of combined brokers and controllers', { timeout: 900_000 }, () => {
  const name = 'rebuild-combined'
  const sandbox = createSandbox()
  let clients: LabClients
  beforeAll(async () => {
    const home = getSandboxLabs(sandbox)
    const options = {
      name,
      platform: 'process',
      kafka: '4',
      controllers: 'combined',
      home,
      cache: KDR_CACHE_FOLDER,
    } as const
    await startLab({ ...options, kafkaHome: null, progress: () => {}, signal: new AbortController().signal })
    clients = openLabClients(sandbox, name)
  })
  afterAll(async () => {
    await clients?.close()
    await sandbox.clear()
  })

  it('lets no wiped node lead a partition, although the surviving metadata lists that node in the ISR', async () => {
    const ledger = await openTestLedger(clients)
    try {
      await waitUntil('the ledger has records', () => ledger.acknowledged() > 50)
      const faults = openLabFaults(join(getSandboxLabs(sandbox), name, 'lab.json'))
      await Promise.all([2, 3].map((broker) => faults.inject('wipe-broker', { broker }, newDeadline())))
      const grants = [...grantRecovery(name, 'lose-data'), '--accept-loss', 'all']
      const result = await sandbox.kdr(['recover', 'quorum', '--cluster', name, ...grants])
      expect(flattenOutput(expectExit(result, 0))).toMatch(
        /RECOVERED and verified.*replicas that lack records leave the ISR/,
      )
      await expectNoRecordLost(ledger, 50)
    } finally {
      await ledger.stop()
    }
  })
})

describe('rebuilding a dynamic KRaft quorum', { timeout: 900_000 }, () => {
  const getLab = useLab(() => openProcessTestLab('rebuild-dynamic', '4'))
  const read = (lab: ProcessTestLab, node: string, ...path: readonly string[]) =>
    readFileSync(lab.nodePath(node, ...path), 'utf8')
  const readDirectoryIds = (lab: ProcessTestLab) =>
    NODE_IDS.map((id) => /directory\.id=(.*)/.exec(read(lab, `ctl${id}`, 'data', 'meta.properties'))?.[1])

  /** The new settings count from the next start of a node on. */
  const makeDynamic = (lab: ProcessTestLab): void => {
    const tool = read(lab, 'bin', 'kafka-storage').replace(
      'kafka.tools.StorageTool',
      'org.apache.kafka.tools.FeatureCommand',
    )
    const broker = /advertised\.listeners=PLAINTEXT:..(.*)/.exec(read(lab, 'kafka1', 'node.properties'))?.[1] ?? ''
    execFileSync('sh', ['-c', tool, 'sh', '--bootstrap-server', broker, 'upgrade', '--feature', 'kraft.version=1'])
    for (const id of NODE_IDS) {
      const settings = read(lab, `ctl${id}`, 'node.properties').replace('quorum.voters', 'quorum.bootstrap.servers')
      const snapshots = 'metadata.log.max.snapshot.interval.ms=3000\n'
      writeFileSync(lab.nodePath(`ctl${id}`, 'node.properties'), settings.replaceAll(/\d+@/g, '') + snapshots)
    }
  }

  /** Returns the names of the evidence. */
  const expectRebuilt = async (lab: ProcessTestLab, lose: () => Promise<unknown>): Promise<string> => {
    const votes = readDirectoryIds(lab)
    await lose()
    const grants = [...grantRecovery(lab.name, 'lose-data'), '--accept-loss', 'all']
    const events = expectRecovered(await runRecover(lab, 'quorum', ...grants, '--output', 'ndjson'))
    expect(readDirectoryIds(lab)).toEqual(votes)
    return events.flatMap(({ type, file }) => (type === 'evidence.kept' ? [file] : [])).join(' ')
  }

  it('formats each new controller disk with the directory id that its voter had before', async () => {
    const lab = getLab()
    makeDynamic(lab)
    await waitForWrites(lab, 50)
    expect(await expectRebuilt(lab, () => lab.injectFault('lose-controllers'))).toMatch(/metadata-log-kafka\d-0+\.log/)
  })

  it('reads the voters from a metadata snapshot, and replaces the directory id of a controller disk that is already formatted', async () => {
    const lab = getLab()
    const folder = lab.nodePath('ctl1', 'data', METADATA_LOG_DIR)
    await waitUntil('ctl1 has a snapshot', () => readdirSync(folder).some((name) => name.endsWith('.checkpoint')))
    const lose = async () => {
      await lab.injectFault('wipe-controller-majority')
      const meta = read(lab, 'ctl1', 'data', 'meta.properties').replace('node.id=101', 'node.id=102')
      writeFileSync(lab.nodePath('ctl2', 'data', 'meta.properties'), meta)
      // The brokers have written no snapshot. With that of ctl1, every copy has one.
      const snapshots = readdirSync(folder).filter((name) => name.endsWith('.checkpoint'))
      for (const id of NODE_IDS)
        for (const name of snapshots)
          copyFileSync(join(folder, name), lab.nodePath(`kafka${id}`, 'data', METADATA_LOG_DIR, name))
    }
    expect(await expectRebuilt(lab, lose)).toMatch(/metadata-log-\w+-[\d-]+\.checkpoint/)
  })

  it('loses no acknowledged record in any of these rebuilds', async () => {
    await waitForHealthyLab(getLab())
    await expectNoRecordLost(getLab().ledger, 300)
  })
})
