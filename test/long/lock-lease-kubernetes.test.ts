// One run at a time on a cluster, wherever kdr runs: the lock's contract on a real Lease, and two kdr on two
// kubeconfigs that know the cluster by different names.
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest'
import type { KubeClient } from '../../src/adapters/kubernetes/client.ts'
import { buildLeaseName, openKubernetesLock } from '../../src/adapters/kubernetes/lease.ts'
import { type KubernetesSettings, openKubernetes } from '../../src/adapters/kubernetes/open-kubernetes.ts'
import { getLocalActor, readProcessStart } from '../../src/adapters/system/actor.ts'
import type { TargetIdentity } from '../../src/model/node.ts'
import { describeLockContract, LOCK_TARGET } from '../contract/run-store.contract.ts'
import { getSourceUrl, spawnFromSource } from '../helpers/from-source.ts'
import { deployKafka, KUBECONFIG } from '../kubernetes/harness.ts'
import {
  applyYaml,
  deleteYaml,
  openAdminClient,
  readShippedManifest,
  writeAccountKubeconfig,
  writeKdrConfig,
} from '../kubernetes/service-accounts.ts'
import { createSandbox, type KdrSandbox } from '../real/harness.ts'
import { expectExit, grantRecovery } from '../real/kdr-run.ts'

const KILL_PRELOAD = path.join(import.meta.dirname, '..', 'real', 'kill-at.mjs')
const NAMESPACE = 'kdr-test-kraft'

const makeSettings = (namespace: string, kubeconfig = KUBECONFIG): KubernetesSettings => ({
  cluster: namespace,
  kubeconfig,
  context: null,
  namespace,
  selectors: {},
  env: process.env,
})

const localActor = { ...getLocalActor(), processStartOf: readProcessStart }

describe('a cluster lock in a Kubernetes Lease', () => {
  const namespace = 'kdr-lease'
  let turn = 0
  beforeAll(async () => {
    const all = openAdminClient(namespace)
    await applyYaml(
      all,
      JSON.stringify({
        apiVersion: 'v1',
        kind: 'Namespace',
        metadata: { name: namespace, labels: { 'kdr.dev/disposable': 'true' } },
      }),
    )
    all.close()
  })
  afterAll(async () => {
    const all = openAdminClient(namespace)
    await all.core.deleteNamespace({ name: namespace })
    all.close()
  })

  /** Each test has targets of its own, so that what an earlier one left held is none of its business. */
  const apart = (target: TargetIdentity): TargetIdentity => ({
    ...target,
    identity: `${process.pid}-${turn}-${target.identity}`,
  })

  const holding = (run: string): string => `
    const [{ openKubernetesLock }, { getLocalActor, readProcessStart }] = await Promise.all([
      import(${JSON.stringify(getSourceUrl('adapters/kubernetes/lease.ts'))}),
      import(${JSON.stringify(getSourceUrl('adapters/system/actor.ts'))}),
    ])
    const settings = { ...${JSON.stringify({ ...makeSettings(namespace), env: {} })}, env: process.env }
    await openKubernetesLock(settings, { ...getLocalActor(), processStartOf: readProcessStart }).acquire(${JSON.stringify(apart(LOCK_TARGET))}, ${JSON.stringify(run)}, null)
    console.log('held')
    setInterval(() => {}, 60_000)
  `

  describeLockContract('kubernetes', () => {
    turn += 1
    const lock = openKubernetesLock(makeSettings(namespace), localActor)
    return {
      lock: {
        covers: lock.covers,
        acquire: (target, run, takeOver) => lock.acquire(apart(target), run, takeOver),
        inspect: (target) => lock.inspect(apart(target)),
      },
      lockInOtherProcess: (run) => spawnFromSource(holding(run)),
    }
  })

  it('is kept if the Lease is deleted, and lost to another holder that has since released it', async () => {
    const target = { ...LOCK_TARGET, identity: `${process.pid}-deleted` }
    const lock = openKubernetesLock(makeSettings(namespace), localActor)
    const first = await lock.acquire(target, 'run-1', null)
    const admin = openAdminClient(namespace)
    await admin.leases.deleteNamespacedLease({ name: buildLeaseName(target), namespace })
    admin.close()
    await expect
      .poll(async () => (await lock.inspect(target))?.holder.run, { timeout: 40_000, interval: 500 })
      .toBe('run-1')
    expect(() => first.check()).not.toThrow()

    await (await lock.acquire(target, 'run-2', 'run-1')).release()
    await vi.waitFor(() => expect(() => first.check()).toThrow('took it over'), { timeout: 40_000, interval: 500 })
  })

  it('stays reserved for the same recovery run after its holder dies, and that run can acquire it from another machine once the Lease expires', async () => {
    const elsewhere = { user: 'ann', host: 'laptop', pid: 7, processStartOf: () => 'another-boot/1' }
    const target = { ...LOCK_TARGET, identity: `${process.pid}-expired` }
    const dead = await spawnFromSource(
      holding('run-1').replace(JSON.stringify(apart(LOCK_TARGET)), JSON.stringify(target)),
    )
    await dead.die()
    const lock = openKubernetesLock(makeSettings(namespace), elsewhere)
    const codeOf = (run: string) =>
      lock.acquire(target, run, null).then(
        () => 'acquired',
        (error: { readonly code: string }) => error.code,
      )
    expect(await lock.inspect(target)).toMatchObject({ holder: { run: 'run-1' }, alive: true })
    expect(await codeOf('run-1')).toBe('locked')
    await expect
      .poll(async () => (await lock.inspect(target))?.alive, { timeout: 40_000, interval: 1000 })
      .toBe('unknown')
    await expect(lock.acquire(target, 'run-2', null)).rejects.toMatchObject({
      code: 'locked',
      exit: 'locked',
      message: expect.stringContaining('has not renewed its lease for'),
    })
    expect(await codeOf('run-1')).toBe('acquired')
  })
})

describe('two kdr processes with different kubeconfigs', () => {
  let all: KubeClient
  let sandbox: KdrSandbox
  let first: readonly string[] = []
  let second: readonly string[] = []
  let target: TargetIdentity

  beforeAll(async () => {
    deployKafka('kraft', NAMESPACE)
    all = openAdminClient(NAMESPACE)
    sandbox = createSandbox()
    await applyYaml(all, readShippedManifest('rbac-recovery.yaml', NAMESPACE))
    first = writeKdrConfig(sandbox.home, NAMESPACE, KUBECONFIG)
    second = writeKdrConfig(sandbox.home, NAMESPACE, await writeAccountKubeconfig(all, 'kdr-recovery', sandbox.home))
    const platform = openKubernetes(makeSettings(NAMESPACE))
    target = await platform.identity(AbortSignal.timeout(10_000))
    await platform.close()
  })
  afterAll(async () => {
    await deleteYaml(all, readShippedManifest('rbac-recovery.yaml', NAMESPACE))
    all.close()
    await sandbox.clear()
  })

  const recover = (cluster: readonly string[], ...args: readonly string[]) =>
    sandbox.kdr(['recover', 'single-broker', ...cluster, ...grantRecovery(NAMESPACE), '--output', 'ndjson', ...args])

  it('refuse a second recovery while another run holds the cluster lock', async () => {
    const held = await openKubernetesLock(makeSettings(NAMESPACE), localActor).acquire(target, 'run-at-work', null)
    try {
      const result = await recover(second)
      expectExit(result, 8)
      expect(result.err + result.out).toContain('run-at-work')
      expect(result.err + result.out).toContain('it is running')
    } finally {
      await held.release()
    }
  })

  it('take over the cluster lock of a dead run only if --take-over names that run', async () => {
    // Killed with its intent on record and nothing done yet.
    const killed = await sandbox.kdr(
      ['recover', 'single-broker', '--broker', '3', ...first, ...grantRecovery(NAMESPACE), '--output', 'ndjson'],
      {
        env: { KDR_KILL_TYPE: 'run.started' },
        preload: KILL_PRELOAD,
      },
    )
    expectExit(killed, 'SIGKILL')
    const lock = openKubernetesLock(makeSettings(NAMESPACE), localActor)
    const run = (await lock.inspect(target))?.holder.run ?? ''
    expect(run).toContain('single-broker')
    for (const args of [[], ['--take-over', 'another-run']]) {
      const result = await recover(second, ...args)
      expectExit(result, 8)
      expect(result.err + result.out).toContain(run)
    }
    // Nothing is down: having the lock, the run ends by saying so, and gives it back.
    const taken = await recover(second, '--take-over', run)
    expectExit(taken, 5)
    expect(taken.out + taken.err).toContain('no broker is down')
    expect(await lock.inspect(target)).toBeNull()
  })
})
