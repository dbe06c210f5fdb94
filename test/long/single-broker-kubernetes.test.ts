// The single-broker suite from outside Kubernetes, and the faults of pods: kafka-2 crashes in a loop, and is deleted by
// force.
import { beforeAll, describe, expect, it } from 'vitest'
import { filterMutations, type KafkaDeployment, recordApiRequests, runOnMachine } from '../kubernetes/harness.ts'
import { openKubernetesTestLab } from '../kubernetes/kubernetes-lab.ts'
import { testSingleBrokerRecovery } from '../lab/single-broker.suite.ts'
import { expectRecovery, useLab } from '../lab/test-lab.ts'
import { expectExit, expectFullPreview } from '../real/kdr-run.ts'
import { KDR_COMMAND, runInTerminal } from '../real/pseudo-terminal.ts'
import { waitUntil } from '../real/waiting.ts'

/** Until the kubelet waits 20 s and more before the next start. */
const CRASHES = 3

const testCrashLoop = (getDeployment: () => KafkaDeployment): void => {
  const readContainerStatus = (path: string) =>
    getDeployment().kubectl('get', 'pod', 'kafka-2', '-o', `jsonpath={.status.containerStatuses[0].${path}}`)

  const killProcess = (): void => {
    const node = getDeployment().kubectl('get', 'pod', 'kafka-2', '-o', 'jsonpath={.spec.nodeName}')
    runOnMachine(
      node,
      'ctr',
      '-n',
      'k8s.io',
      'tasks',
      'kill',
      '-s',
      'SIGKILL',
      readContainerStatus('containerID').replace('containerd://', ''),
    )
  }

  const causeCrashLoop = async (): Promise<void> => {
    // A pod that crashed before waits longer after each crash: a new one is quicker.
    if (readContainerStatus('restartCount') !== '0') {
      await getDeployment().deletePod('kafka-2')
      getDeployment().deploy()
    }
    for (let crash = 1; crash <= CRASHES; crash += 1) await crashOnce()
  }

  /** It is down for 10 s after the first, and twice as long after each one more. */
  const crashOnce = async (): Promise<void> => {
    await waitUntil('it runs', async () => readContainerStatus('state.running.startedAt') !== '', 200_000)
    const restarts = readContainerStatus('restartCount')
    killProcess()
    await waitUntil(
      'it is gone',
      async () =>
        readContainerStatus('state.running.startedAt') === '' || readContainerStatus('restartCount') !== restarts,
      15_000,
    )
  }

  /** Long enough for a busy machine to ask before the kubelet starts it: 80 s and more. */
  const waitForBackOff = async (crashes: number): Promise<void> => {
    for (let crash = 1; crash <= crashes; crash += 1) await crashOnce()
    // The kubelet says so only at its next sync, 10 s and more after the crash: until then it may start any moment.
    await waitUntil(
      'the kubelet backs off',
      async () => readContainerStatus('state.waiting.reason') === 'CrashLoopBackOff',
      40_000,
    )
  }

  const recoverInTerminal = (answers: Parameters<typeof runInTerminal>[2]) =>
    runInTerminal(
      getDeployment().sandbox.home,
      `${KDR_COMMAND} recover single-broker ${getDeployment().cluster.join(' ')}`,
      answers,
    )

  beforeAll(causeCrashLoop)

  it('kdr diagnoses a single-broker failure, and names the failed broker', async () => {
    expect(await getDeployment().diagnosis()).toMatchObject({
      verdict: 'single-broker',
      brokers: [3],
      next: expect.arrayContaining(['recover', 'single-broker']),
    })
  })

  it('a dry run of the recovery sends no changing request to the Kubernetes API server', async () => {
    const { namespace, recover } = getDeployment()
    const { result, requests } = await recordApiRequests(namespace, () => recover('--dry-run', '--output', 'ndjson'))
    expect(expectFullPreview(result).some(({ type, gate }) => type === 'step.withheld' && gate !== null)).toBe(true)
    expect(requests.map(({ verb }) => verb)).toContain('list')
    expect(filterMutations(requests)).toEqual([])
  })

  it('kdr recovers the broker when the operator answers y at the approval prompts', async () => {
    await waitForBackOff(2)
    const { code, screen } = await recoverInTerminal([
      [/start kafka-2[\s\S]*Do it now\?/, 'y\r'],
      [/elect broker 3[\s\S]*Do it now\?/, 'y\r'],
    ])
    expectExit({ code, screen }, 0)
    expect(screen).toContain('RECOVERED and verified')
    await getDeployment().healthy()
  })
}

// The kubelet behaves the same with either quorum.
describe('kdr on Kubernetes, for Kafka with ZooKeeper', () => {
  const getLab = useLab(() => openKubernetesTestLab('zookeeper'))
  const testPodFaults = (): void => {
    it('leaves the StatefulSet scaled back up after the recovery', () => {
      expect(getLab().deployment.kubectl('get', 'statefulset', 'kafka', '-o', 'jsonpath={.spec.replicas}')).toBe('3')
    })

    describe('the recovery of a broker pod in CrashLoopBackOff', () => testCrashLoop(() => getLab().deployment))

    it('recovers a pod that was deleted by force, and replaces no other pod or volume claim', async () => {
      const { deployment } = getLab()
      const before = deployment.uids()
      await deployment.deletePod('kafka-2', '--force', '--grace-period=0')
      await expectRecovery(getLab(), 'single-broker', '--broker', '3')
      await deployment.healthy()
      expect({ ...deployment.uids(), 'Pod kafka-2': '' }).toEqual({ ...before, 'Pod kafka-2': '' })
    })
  }
  testSingleBrokerRecovery(getLab, { minRecords: 500, testPlatform: testPodFaults })
})
