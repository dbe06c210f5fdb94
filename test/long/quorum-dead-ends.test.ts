// Outages of real processes that no start ends. kdr names what to change, and recovers once that is done.
import { execFileSync } from 'node:child_process'
import { cpSync, existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { startNodeProcess } from '../../src/adapters/process/control.ts'
import { type ProcessNode, readProcessState } from '../../src/adapters/process/state-file.ts'
import { emptyLabFolder } from '../../src/lab/disk-faults.ts'
import { MIB, minutes, seconds } from '../../src/units.ts'
import { getStateFile, stopNode } from '../chaos/process-cluster.ts'
import { findFreePorts, type ProcessLab, startProcessLab, stopProcessLab } from '../real/harness.ts'
import { expectExit, flattenOutput, grantRecovery } from '../real/kdr-run.ts'
import { newDeadline } from '../real/waiting.ts'

const NAME = 'ends'
const CLUSTER = ['--cluster', NAME, '--timeout', '30s']

let lab: ProcessLab

const listNodes = (pattern: RegExp) =>
  readProcessState(getStateFile(lab)).nodes.filter(({ name }) => pattern.test(name))
const getDataDir = ({ dataDirs: [dir = ''] }: ProcessNode) => dir
const kill = (nodes: readonly ProcessNode[]) => Promise.all(nodes.map((node) => stopNode(node, 0)))
const start = (nodes: readonly ProcessNode[]) =>
  Promise.all(nodes.map((node) => startNodeProcess(node, { name: node.name, uid: null }, newDeadline())))
/** Each start rotates the log of its node. */
const countStarts = ({ home }: ProcessNode) =>
  ['out.log', 'out.1.log', 'out.2.log', 'out.3.log'].filter((name) => existsSync(path.join(home, name))).length

/** Changes the settings of these nodes, and returns the function that puts them back. */
const changeSettings = (nodes: readonly ProcessNode[], change: (text: string) => string): (() => void) => {
  const files = nodes.map(({ file }) => ({ file, text: readFileSync(file, 'utf8') }))
  for (const { file, text } of files) writeFileSync(file, change(text))
  return () => {
    for (const { file, text } of files) writeFileSync(file, text)
  }
}

/**
 * A controller that has lost the last election still has its vote for itself. Without a list of voters it then exits at
 * its start, which is another outage.
 */
const forgetVote = (controller: ProcessNode): void => {
  const file = path.join(getDataDir(controller), '__cluster_metadata-0', 'quorum-state')
  writeFileSync(file, JSON.stringify({ ...JSON.parse(readFileSync(file, 'utf8')), votedId: -1 }))
}

const run = async (args: readonly string[], exit: number | readonly number[]): Promise<string> =>
  flattenOutput(expectExit(await lab.sandbox.kdr([...args, ...CLUSTER, ...grantRecovery(NAME)]), exit))

interface DiagnosisJson {
  readonly verdict: string
  readonly because: string
  readonly next: readonly string[]
  readonly instead: string | null
}

const waitForDiagnosis = async (reason: RegExp): Promise<DiagnosisJson> => {
  let diagnosis: DiagnosisJson | undefined
  const readReason = async () => {
    diagnosis = (await lab.sandbox.json(['diagnose', ...CLUSTER])) as DiagnosisJson
    return diagnosis.because
  }
  await expect.poll(readReason, { interval: seconds(5), timeout: minutes(4) }).toMatch(reason)
  return diagnosis as DiagnosisJson
}

describe('controllers that run but elect no leader', () => {
  beforeAll(async () => {
    lab = await startProcessLab(NAME, '4')
  })
  afterAll(() => stopProcessLab(lab))

  it('get their own diagnosis, and no recovery waits for them', async () => {
    const [controllers, broker] = [listNodes(/^ctl/), listNodes(/^kafka1/)]
    await kill(listNodes(/./))
    for (const controller of controllers) forgetVote(controller)
    const restoreSettings = changeSettings([...controllers, ...broker], (text) =>
      text.replace(
        /^controller\.quorum\.voters=(.*)/m,
        (_, voters: string) =>
          `controller.quorum.bootstrap.servers=${voters.replaceAll(/\d+@/g, '')}\n` +
          'initial.broker.registration.timeout.ms=5000',
      ),
    )
    await start([...controllers, ...broker])

    const diagnosis = await waitForDiagnosis(
      /^all 3 controllers run, but elect no leader; kafka1 exited: .*to register/,
    )
    expect(diagnosis).toMatchObject({ verdict: 'zookeeper', next: [] })
    expect(diagnosis.instead).toContain('ctl1, ctl2, ctl3 have no controller.quorum.voters, but controller.quorum.boot')
    for (const scenario of [[], ['multi-broker'], ['quorum']])
      expect(await run(['recover', ...scenario], 5)).toContain('set it again on every node')

    await kill(controllers)
    restoreSettings()
    await start(controllers)
    // A recovery that begins before the election cannot read the partitions, and so cannot count its loss.
    await waitForDiagnosis(/3 of 3 brokers are not up(?!.*sees no quorum)/)
    expect(await run(['recover'], 0)).toContain('RECOVERED and verified')
  })
})

describe('with ZooKeeper', () => {
  beforeAll(async () => {
    lab = await startProcessLab(NAME, '3.5')
  })
  afterAll(() => stopProcessLab(lab))

  it('kdr starts no server that has lost its myid, and prints the command that writes it', async () => {
    const servers = listNodes(/^zk3/)
    await kill(servers)
    for (const server of servers) emptyLabFolder(getDataDir(server), [])

    // If zk3 was the leader, the verdict is unknown until the others have elected a new one.
    const { instead } = await waitForDiagnosis(/^there is a quorum.*zk3\/data\/myid is missing/)
    expect(await run(['recover', 'zookeeper'], 5)).toContain('echo 3 >')
    expect(servers.map(countStarts)).toEqual([1])

    execFileSync('sh', ['-c', instead?.slice(instead.indexOf('mkdir -p')) ?? 'false'])
    expect(await run(['recover'], 0)).toContain('RECOVERED and verified')
  })

  it('kdr starts brokers with an outdated zookeeper.connect once, and shows it beside the real addresses', async () => {
    const [brokers, [port]] = [listNodes(/^kafka[23]/), await findFreePorts(1)]
    await kill(brokers)
    const setting = `zookeeper.connect=127.0.0.1:${port}`
    const restoreSettings = changeSettings(brokers, (text) =>
      text.replace(/^zookeeper\.connect=.*/m, setting).concat('\nzookeeper.connection.timeout.ms=2000\n'),
    )
    await waitForDiagnosis(/2 of 3 brokers are not up/)

    const screen = await run(['recover'], 6)
    expect(brokers.map(countStarts)).toEqual([2, 2])
    expect(screen.slice(screen.lastIndexOf('Next:'))).toContain(`${setting}, but ZooKeeper has a quorum at 127.0.0.1:`)
    expect(screen.slice(screen.lastIndexOf('STOPPED'))).toContain('ZooKeeperClientTimeoutException')

    restoreSettings()
    expect(await run(['recover'], 0)).toContain('RECOVERED and verified')
  })

  it.skipIf(process.getuid?.() !== 0)('kdr starts no server on a full disk, and names the disks', async () => {
    const servers = listNodes(/^zk/)
    await kill(servers)
    const startsBefore = servers.map(countStarts)
    onTestFinished(async () => void (await kill(servers)))
    for (const dir of servers.map(getDataDir)) {
      cpSync(dir, `${dir}.copy`, { recursive: true })
      execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=400m', 'tmpfs', dir])
      onTestFinished(() => void execFileSync('umount', ['--lazy', dir]))
      execFileSync('cp', ['-a', '--sparse=always', `${dir}.copy/.`, dir])
      execFileSync('mount', ['-o', 'remount,size=2m', dir])
      expect(() => writeFileSync(path.join(dir, 'filler'), Buffer.alloc(2 * MIB))).toThrow('ENOSPC')
    }

    expect(await waitForDiagnosis(/zk1\/data has 0 B left/)).toMatchObject({
      verdict: 'zookeeper',
      next: [],
      instead: expect.stringMatching(/^on zk1, zk2, zk3: add disk space.*autopurge/),
    })
    expect(await run(['recover', 'zookeeper'], 5)).toContain('zk3/data has 0 B left')
    expect(servers.map(countStarts)).toEqual(startsBefore)

    for (const dir of servers.map(getDataDir)) {
      rmSync(path.join(dir, 'filler'))
      execFileSync('mount', ['-o', 'remount,size=400m', dir])
    }
    expect(await run(['recover'], 0)).toContain('RECOVERED and verified')
  })
})
