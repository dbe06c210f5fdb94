// A rebuild whose deployment has roles that kdr may not grant, with small pods instead of Kafka.
import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { assert, expect, it, onTestFinished } from 'vitest'
import { openKubernetes } from '../../src/adapters/kubernetes/open-kubernetes.ts'
import { buildBackupRole } from '../../src/cli/commands/readiness/install/permissions.ts'
import { createSandbox } from '../real/harness.ts'
import { newDeadline } from '../real/waiting.ts'
import { KUBECONFIG, KUBECTL, kubectl } from './harness.ts'
import { applyYaml, deleteYaml, readShippedManifest, writeAccountKubeconfig } from './service-accounts.ts'
import { makeBusyboxStatefulSet, openTestNamespace } from './test-namespace.ts'

const RBAC = 'rbac.authorization.k8s.io'

/** A Role that reads Secrets, which kdr's own Role cannot, and its binding. */
const makeSecretsRole = (name: string, subject: object, namespace?: string) => [
  {
    apiVersion: `${RBAC}/v1`,
    kind: 'Role',
    metadata: { name, namespace },
    rules: [{ apiGroups: [''], resources: ['secrets'], verbs: ['get'] }],
  },
  {
    apiVersion: `${RBAC}/v1`,
    kind: 'RoleBinding',
    metadata: { name, namespace },
    roleRef: { apiGroup: RBAC, kind: 'Role', name },
    subjects: [{ kind: 'ServiceAccount', ...subject }],
  },
]

it.each([
  ['may not touch roles', 'kdr-test-protect-denied', false, ['kdr-backup-from-kdr', 'own']],
  ['may create roles, but not escalate', 'kdr-test-protect-escalation', true, ['own']],
])(
  'rebuilds without the roles of kdr protect if kdr %s, and prints their command',
  async (_, namespace, mayCreate, refused) => {
    const sandbox = createSandbox()
    const { settings, client, remove } = await openTestNamespace(namespace, {})
    const recovery = readShippedManifest('rbac-recovery.yaml', namespace)
    await applyYaml(client, recovery)
    if (mayCreate) {
      kubectl('-n', namespace, 'create', 'role', 'roles', '--verb=get,create,patch', '--resource=roles,rolebindings')
      kubectl(
        '-n',
        namespace,
        'create',
        'rolebinding',
        'roles',
        '--role=roles',
        `--serviceaccount=${namespace}:kdr-recovery`,
      )
    }
    const kubeconfig = await writeAccountKubeconfig({ ...client, namespace }, 'kdr-recovery', sandbox.home)
    const { rebuild, builder, close } = openKubernetes({ ...settings, kubeconfig })
    onTestFinished(async () => {
      await deleteYaml(client, recovery)
      await Promise.all([close(), remove(), sandbox.clear()])
    })
    assert(rebuild !== null && builder !== null)
    const write = (name: string, items: readonly object[]) => {
      writeFileSync(join(sandbox.home, name), JSON.stringify({ apiVersion: 'v1', kind: 'List', items }))
      return join(sandbox.home, name)
    }
    const broker = makeBusyboxStatefulSet(namespace, 'kafka', 'trap exit TERM; sleep 999 & wait')
    const account = { name: 'kdr-backup', namespace: 'kdr' }

    const ofBrokers = write('brokers.json', [broker, ...makeSecretsRole('rack', { name: 'default', namespace })])
    await expect(rebuild.plan([ofBrokers], newDeadline())).rejects.toMatchObject({ code: 'forbidden' })

    const files = [
      write('kafka.json', [
        broker,
        ...buildBackupRole(account, namespace),
        ...makeSecretsRole('own', account, mayCreate ? namespace : undefined),
      ]),
    ]
    await builder.deploy(files, await rebuild.plan(files, newDeadline()), newDeadline(240_000))
    const { changes, unapplied = [] } = await rebuild.plan(files, newDeadline())
    expect(changes).toEqual([])
    expect(unapplied.map(({ text }) => text.slice(0, text.indexOf('.')))).toEqual(
      refused.map((name) => `kdr may not apply Role ${name}, RoleBinding ${name}`),
    )

    kubectl('-n', namespace, 'scale', 'statefulset/kafka', '--replicas=0')
    for (const { command } of unapplied) {
      const asAdministrator = command?.replace(/ --context \S+ --kubeconfig \S+/, '').replace('kubectl', KUBECTL) ?? ''
      const { stderr } = spawnSync('sh', ['-c', asAdministrator], {
        env: { ...process.env, KUBECONFIG },
        encoding: 'utf8',
      })
      expect(stderr.split('\n').filter((line) => /^error/i.test(line) && !line.includes('(AlreadyExists)'))).toEqual([])
    }
    for (const action of ['list pods', 'get secrets'])
      expect(
        kubectl('-n', namespace, 'auth', 'can-i', ...action.split(' '), '--as=system:serviceaccount:kdr:kdr-backup'),
      ).toBe('yes')
    expect(kubectl('-n', namespace, 'get', 'statefulset/kafka', '-o', 'jsonpath={.spec.replicas}')).toBe('0')
  },
)
