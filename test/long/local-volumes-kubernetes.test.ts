// Brokers on local ReadWriteOncePod volumes, in a StatefulSet with minReadySeconds.
import { execFileSync } from 'node:child_process'
import { afterAll, expect, it } from 'vitest'
import { AUTOSCALER_ANNOTATIONS } from '../../src/model/local-volumes.ts'
import { KUBECTL, kubectl } from '../kubernetes/harness.ts'
import { openKubernetesTestLab } from '../kubernetes/kubernetes-lab.ts'
import { createLocalClaim, deleteLocalVolumes } from '../kubernetes/local-volumes.ts'
import { openTestNamespace } from '../kubernetes/test-namespace.ts'
import { DAMAGE_TIMEOUT_MS, listMovedFiles, waitForVerdict } from '../lab/damaged-files.suite.ts'
import { expectNoRecordLost, expectRecovery, useLab, waitForFullIsr } from '../lab/test-lab.ts'
import { waitUntil } from '../real/waiting.ts'

const NAMESPACE = 'kdr-local-volumes'
const MACHINES = ['node1', 'node2', 'node3']

afterAll(() => {
  kubectl('annotate', 'node', ...MACHINES, ...Object.values(AUTOSCALER_ANNOTATIONS).map((key) => `${key}-`))
  kubectl('delete', 'namespace', NAMESPACE, '--wait=false')
  deleteLocalVolumes(NAMESPACE)
})

const getLab = useLab(async () => {
  const namespace = await openTestNamespace(NAMESPACE, {})
  for (const [ordinal, machine] of MACHINES.entries())
    await createLocalClaim(namespace, `data-kafka-${ordinal}`, machine)
  namespace.client.close()
  return openKubernetesTestLab('kraft', [], NAMESPACE)
})

it(
  'moves the damaged files of a crashing broker aside, although no second pod may mount its claim',
  async () => {
    const lab = getLab()
    await lab.injectFault('damage-broker-files', 3)
    await waitForVerdict(lab, 'single-broker')
    const moves = listMovedFiles(await expectRecovery(lab, 'single-broker', '--broker', '3'))
    expect(moves).toEqual([expect.arrayContaining([expect.stringMatching(/partition\.metadata$/)])])
    await waitForFullIsr(lab)
  },
  DAMAGE_TIMEOUT_MS,
)

it('prints in kdr readiness a command that protects the machines from node autoscalers', async () => {
  const { sandbox, flags } = getLab()
  const readCheck = async () => {
    const { checks } = (await sandbox.json(['readiness', ...flags])) as {
      checks: { id: string; result: string; commands: string[] }[]
    }
    return checks.find(({ id }) => id === 'local-volumes')
  }
  const before = await readCheck()
  expect(before).toMatchObject({ result: 'FAIL', commands: [expect.stringContaining(MACHINES.join(' '))] })
  execFileSync('sh', ['-c', before!.commands[0]!.replace(/^kubectl/, KUBECTL)])
  expect(await readCheck()).toMatchObject({ result: 'PASS' })
})

it(
  'waits for minReadySeconds before it checks and starts the next broker, and keeps the StatefulSet',
  async () => {
    const lab = getLab()
    const { deployment } = lab
    const readUid = () => deployment.kubectl('get', 'statefulset', 'kafka', '-o', 'jsonpath={.metadata.uid}')
    const uid = readUid()
    deployment.kubectl('patch', 'statefulset', 'kafka', '-p', '{"spec":{"minReadySeconds":45,"replicas":1}}')
    await waitUntil('two pods are gone', () => deployment.uids()['Pod kafka-1'] === undefined, 300_000)

    const events = await expectRecovery(lab, 'multi-broker')

    const waits = events.filter(({ step }) => step === 'await-lower-pods')
    expect(JSON.stringify(waits)).toContain('kafka-1 is ready, but not for minReadySeconds yet')
    expect(readUid()).toBe(uid)
    await waitForFullIsr(lab)
  },
  DAMAGE_TIMEOUT_MS,
)

it('loses no acknowledged record', () => expectNoRecordLost(getLab().ledger, 100))
