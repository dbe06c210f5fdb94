// With only the shipped read-only role, kdr diagnoses and previews. It begins no recovery that it may not finish,
// and prints the missing permissions as a Role.
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import type { KubeClient } from '../../src/adapters/kubernetes/client.ts'
import { checkKubePermissions } from '../../src/adapters/kubernetes/permissions.ts'
import { listMissingPermissions } from '../../src/judgement/kubernetes.ts'
import type { PermissionScope } from '../../src/ports/platform.ts'
import { createSandbox, type KdrSandbox } from '../real/harness.ts'
import { expectExit, grantRecovery } from '../real/kdr-run.ts'
import { deployKafka } from './harness.ts'
import {
  applyYaml,
  deleteYaml,
  openAdminClient,
  openClientAs,
  readShippedManifest,
  snapshotPods,
  writeAccountKubeconfig,
  writeKdrConfig,
} from './service-accounts.ts'

const NAMESPACE = 'kdr-test-kraft'
const RBAC = 'rbac.authorization.k8s.io'

/** Gives the account what doctor said it lacks. */
const GRANT = JSON.stringify({
  apiVersion: `${RBAC}/v1`,
  kind: 'RoleBinding',
  metadata: { name: 'kdr-missing', namespace: NAMESPACE },
  roleRef: { apiGroup: RBAC, kind: 'Role', name: 'kdr-missing' },
  subjects: [{ kind: 'ServiceAccount', name: 'kdr-read-only', namespace: NAMESPACE }],
})

describe('a service account with only deploy/rbac-read-only.yaml', () => {
  let all: KubeClient
  let sandbox: KdrSandbox
  let kubeconfig = ''
  let cluster: readonly string[] = []

  beforeAll(async () => {
    deployKafka('kraft', NAMESPACE)
    all = openAdminClient(NAMESPACE)
    sandbox = createSandbox()
    await deleteYaml(all, GRANT)
    await applyYaml(all, readShippedManifest('rbac-read-only.yaml', NAMESPACE))
    kubeconfig = await writeAccountKubeconfig(all, 'kdr-read-only', sandbox.home)
    cluster = writeKdrConfig(sandbox.home, NAMESPACE, kubeconfig)
  })
  afterAll(async () => {
    await deleteYaml(all, GRANT)
    await deleteYaml(all, readShippedManifest('rbac-read-only.yaml', NAMESPACE))
    all.close()
    await sandbox.clear()
  })

  const missing = async (account: KubeClient, need: PermissionScope) =>
    listMissingPermissions(await checkKubePermissions(account, need, AbortSignal.timeout(20_000))).map(
      ({ verb, resource }) => `${verb} ${resource}`,
    )

  it('can diagnose the cluster', async () => {
    expect(await sandbox.json(['diagnose', ...cluster])).toMatchObject({ verdict: 'healthy' })
  })

  it('can print a runbook with the commands for this cluster', async () => {
    const page = await sandbox.kdr(['show', 'single-broker', '--broker', '3', ...cluster])
    expectExit(page, 0)
    expect(page.out).toContain(`kubectl -n ${NAMESPACE}`)
  })

  it('can run a complete dry run of a recovery', async () => {
    const dry = await sandbox.kdr(['recover', 'single-broker', '--broker', '3', '--dry-run', ...cluster])
    expectExit(dry, 0)
    expect(dry.out).toContain('kafka-2')
  })

  it('is refused a real recovery before the first approval prompt, and is told which permissions are missing', async () => {
    const before = await snapshotPods(all)
    const result = await sandbox.kdr([
      'recover',
      'single-broker',
      '--broker',
      '3',
      ...cluster,
      ...grantRecovery(NAMESPACE),
      '--output',
      'ndjson',
    ])
    expectExit(result, 5)
    for (const verb of [
      'delete pods',
      'get+create pods/exec',
      'update statefulsets.apps/scale',
      'get+create+update leases.coordination.k8s.io',
    ])
      expect(result.out + result.err).toContain(verb)
    expect(await snapshotPods(all)).toEqual(before)
    expect(await sandbox.json(['runs', 'list'])).toMatchObject({ runs: [] })
  })

  it('has every read permission, and lacks only the permissions for a recovery', async () => {
    const reader = openClientAs(kubeconfig, NAMESPACE)
    expect(await missing(reader, 'look')).toEqual([])
    expect(await missing(reader, 'recover')).toHaveLength(7)
    expect(await missing(reader, 'recreate')).toEqual(
      expect.arrayContaining(['create statefulsets.apps', 'delete statefulsets.apps', 'create pods']),
    )
    expect(await missing(reader, 'roll')).toEqual(expect.arrayContaining(['update deployments.apps/scale']))
    reader.close()
  })

  it('gets a Role from kdr doctor that supplies all missing permissions', async () => {
    const { findings } = (await sandbox.json(['doctor', ...cluster])) as { findings: { id: string; fix?: string }[] }
    const fix = findings.find(({ id }) => id === 'platform-permission')?.fix ?? ''
    await applyYaml(all, fix.slice(fix.indexOf('apiVersion:')))
    await applyYaml(all, GRANT)
    const reader = openClientAs(kubeconfig, NAMESPACE)
    await expect.poll(() => missing(reader, 'everything'), { timeout: 10_000 }).toEqual([])
    reader.close()
  })
})

describe('deploy/rbac-recovery.yaml', () => {
  it('grants everything that a recovery needs', async () => {
    const all = openAdminClient(NAMESPACE)
    const sandbox = createSandbox()
    await applyYaml(all, readShippedManifest('rbac-recovery.yaml', NAMESPACE))
    const account = openClientAs(await writeAccountKubeconfig(all, 'kdr-recovery', sandbox.home), NAMESPACE)
    await expect
      .poll(
        async () =>
          listMissingPermissions(await checkKubePermissions(account, 'everything', AbortSignal.timeout(20_000))),
        { timeout: 10_000 },
      )
      .toEqual([])
    account.close()
    await deleteYaml(all, readShippedManifest('rbac-recovery.yaml', NAMESPACE))
    all.close()
    await sandbox.clear()
  })
})
