// The API server is away for a run that is about to start a broker, and a colleague may take the lock in that time.
import { readFileSync, writeFileSync } from 'node:fs'
import { connect, createServer, type Socket } from 'node:net'
import path from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { LEASE_DURATION_MS, openKubernetesLock } from '../../src/adapters/kubernetes/lease.ts'
import { openKubernetes } from '../../src/adapters/kubernetes/open-kubernetes.ts'
import { listenDuringTest } from '../helpers/local-server.ts'
import { getKubernetesSettings, KUBECONFIG } from '../kubernetes/harness.ts'
import { type KubernetesTestLab, openKubernetesTestLab } from '../kubernetes/kubernetes-lab.ts'
import { writeKdrConfig } from '../kubernetes/service-accounts.ts'
import { createSandbox } from '../real/harness.ts'
import { expectExit, expectRecovered, grantRecovery } from '../real/kdr-run.ts'
import { newDeadline } from '../real/waiting.ts'

const TIMEOUT = { timeout: 600_000 }
const LONG_OUTAGE_MS = 1.5 * LEASE_DURATION_MS
const RECOVER = ['recover', 'single-broker', '--broker', '3']

let lab: KubernetesTestLab
beforeAll(async () => {
  lab = await openKubernetesTestLab('zookeeper')
  await lab.stopLastNode('broker')
})
afterAll(() => lab?.close())

/** Writes a kubeconfig whose connections to the API server the test can cut. */
const openBreakableLink = async (folder: string) => {
  const config = readFileSync(KUBECONFIG, 'utf8')
  const { host, hostname, port } = new URL(/https:\/\/[\w.:-]+/.exec(config)?.[0] ?? '')
  const sockets = new Set<Socket>()
  let isCut = false
  const server = createServer((client) => {
    if (isCut) return void client.destroy()
    const upstream = connect(Number(port), hostname)
    for (const [from, to] of [
      [client, upstream],
      [upstream, client],
    ] as const)
      sockets.add(from.on('error', () => to.destroy()).pipe(to))
  })
  const kubeconfig = path.join(folder, 'kubeconfig')
  writeFileSync(kubeconfig, config.replace(host, `127.0.0.1:${await listenDuringTest(server)}`))
  const setCut = (value: boolean) => {
    isCut = value
    if (isCut) for (const socket of sockets) socket.destroy()
  }
  return { kubeconfig, setCut }
}

/** Runs a recovery whose link is cut right before the start, until `duration` has passed and `meanwhile` is done. */
const recoverThroughOutage = async (duration: number, meanwhile: (run: string) => Promise<void>) => {
  const sandbox = createSandbox()
  onTestFinished(sandbox.clear)
  const { kubeconfig, setCut } = await openBreakableLink(sandbox.home)
  const flags = [...writeKdrConfig(sandbox.home, lab.name, kubeconfig), ...grantRecovery(lab.name)]
  let run = ''
  let outage: Promise<unknown> | undefined
  const onLine = (line: string) => {
    const event = JSON.parse(line)
    if (event.type === 'run.started') run = event.run
    if (event.type !== 'step.preview' || event.step !== 'start-broker' || outage !== undefined) return
    setCut(true)
    outage = Promise.all([sleep(duration), meanwhile(run)]).finally(() => setCut(false))
  }
  const { result, changes } = await lab.recordChanges!(() =>
    sandbox.kdr([...RECOVER, ...flags, '--output', 'ndjson'], {
      started: ({ stdout }) => createInterface(stdout!).on('line', onLine),
    }),
  )
  expect(outage, result.out + result.err).toBeDefined()
  await outage
  const journal = await sandbox.kdr(['runs', 'show', run, '--output', 'json'])
  // kdr reads the disks of running pods with a command in them.
  return { result, journal: journal.out, changes: changes.filter((change) => !/ (?:leases|pods\/exec)$/.test(change)) }
}

const expectStoppedUnchanged = (
  { result, journal, changes }: Awaited<ReturnType<typeof recoverThroughOutage>>,
  why: string,
) => {
  expect(changes).toEqual([])
  expect(lab.deployment.kubectl('get', 'statefulset/kafka', '-o', 'jsonpath={.spec.replicas}')).toBe('2')
  expect(result.out).not.toContain('"step.intent"')
  expectExit(result, 1)
  expect(journal).toContain(why)
}

it.each([
  ['outlasts the Lease', LONG_OUTAGE_MS],
  ['ends before the Lease expires', 0],
])('changes nothing if a colleague holds the lock after an outage that %s', TIMEOUT, async (_, duration) => {
  const settings = getKubernetesSettings(lab.name)
  const platform = openKubernetes(settings)
  const target = await platform.identity(newDeadline(30_000)).finally(() => platform.close())
  const lock = openKubernetesLock(settings, { user: 'ann', host: 'laptop', pid: 7, processStartOf: () => 'boot/1' })
  const ending = await recoverThroughOutage(duration, async (run) => {
    const held = await lock.acquire(target, 'run-of-ann', run)
    onTestFinished(() => held.release())
  })
  expectStoppedUnchanged(ending, 'run run-of-ann (ann@laptop) took it over')
  expect((await lock.inspect(target))?.holder.run).toBe('run-of-ann')
})

it('changes nothing if a colleague has taken the lock and released it again', TIMEOUT, async () => {
  const ending = await recoverThroughOutage(LONG_OUTAGE_MS, async (run) => {
    // This run lacks its approval, so it leaves the broker down.
    expectExit(await lab.sandbox.kdr([...RECOVER, ...lab.flags, '--non-interactive', '--take-over', run]), 4)
  })
  expectStoppedUnchanged(ending, 'another run took it over, and has ended since')
})

it('finishes the recovery if no colleague has taken the lock', TIMEOUT, async () => {
  const { result, changes } = await recoverThroughOutage(LONG_OUTAGE_MS, async () => {})
  expectRecovered(result)
  // The patch removes kdr from the field managers.
  expect(changes).toEqual(['update statefulsets/scale', 'patch statefulsets'])
})
