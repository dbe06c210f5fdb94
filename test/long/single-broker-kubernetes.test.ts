// The main job from outside the cluster: pod kafka-2 is lost under load, as a process and as a pod, and the
// binary brings broker 3 back in every mode, through nothing but the API server.
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { filterMutations, GRANT_FLAGS, type KafkaDeployment, openKafkaDeployment, recordApiRequests, runOnMachine } from '../kubernetes/harness.ts'
import { parseEvents, waitUntil } from '../real/harness.ts'
import { KDR_COMMAND, runInTerminal } from '../real/pseudo-terminal.ts'

/** Until the kubelet waits 20 s and more before the next start. */
const CRASHES = 3

describe('single-broker on ZooKeeper in Kubernetes', () => {
  let deployment: KafkaDeployment
  beforeAll(async () => {
    deployment = await openKafkaDeployment('zookeeper')
  })
  afterAll(() => deployment?.close())

  const statusOf = (path: string) => deployment.kubectl('get', 'pod', 'kafka-2', '-o', `jsonpath={.status.containerStatuses[0].${path}}`)

  const killProcess = (): void => {
    const node = deployment.kubectl('get', 'pod', 'kafka-2', '-o', 'jsonpath={.spec.nodeName}')
    runOnMachine(node, 'ctr', '-n', 'k8s.io', 'tasks', 'kill', '-s', 'SIGKILL', statusOf('containerID').replace('containerd://', ''))
  }

  const crashLoop = async (): Promise<void> => {
    // A pod that crashed before waits longer after each crash: a new one is quicker.
    if (statusOf('restartCount') !== '0') {
      await deployment.deletePod('kafka-2')
      deployment.deploy()
    }
    for (let crash = 1; crash <= CRASHES; crash += 1) await crashOnce()
  }

  /** It is down for 10 s after the first, and twice as long after each one more. */
  const crashOnce = async (): Promise<void> => {
    await waitUntil('it runs', async () => statusOf('state.running.startedAt') !== '', 200_000)
    const restarts = statusOf('restartCount')
    killProcess()
    await waitUntil('it is gone', async () => statusOf('state.running.startedAt') === '' || statusOf('restartCount') !== restarts, 15_000)
  }

  /** Long enough for a busy machine to ask before the kubelet starts it: 80 s and more. */
  const heldBack = async (crashes: number): Promise<void> => {
    for (let crash = 1; crash <= crashes; crash += 1) await crashOnce()
    // The kubelet says so only at its next sync, 10 s and more after the crash: until then it may start any moment.
    await waitUntil('its start is held back', async () => statusOf('state.waiting.reason') === 'CrashLoopBackOff', 40_000)
  }

  const recovered = async (run: () => ReturnType<KafkaDeployment['recover']>): Promise<void> => {
    const ran = await run()
    expect(ran.code, ran.out + ran.err).toBe(0)
    expect(parseEvents(ran).at(-1)).toMatchObject({ type: 'run.finished', outcome: 'recovered', exitCode: 0, rpoRecords: 0 })
    await deployment.healthy()
  }

  const namesBroker3 = async (): Promise<void> => {
    expect(await deployment.diagnosis()).toMatchObject({ verdict: 'single-broker', brokers: [3], next: expect.arrayContaining(['recover', 'single-broker']) })
  }

  it('finds the deployment healthy, and nothing to recover in it', async () => {
    await deployment.healthy()
    const ran = await deployment.recover(...GRANT_FLAGS, deployment.namespace)
    expect(ran.code, ran.out + ran.err).toBe(5)
    expect(ran.out).toContain('no broker is down')
  })

  describe('its process killed until it is in CrashLoopBackOff', () => {
    beforeAll(crashLoop)

    it('names broker 3', namesBroker3)

    it('previews the recovery to the last step, and asks the API server for no change', async () => {
      const { result: ran, requests } = await recordApiRequests(deployment.namespace, () => deployment.recover('--dry-run', '--output', 'ndjson'))
      expect(ran.code, ran.out + ran.err).toBe(0)
      expect(
        parseEvents(ran)
          .filter(({ type }) => type === 'step.started')
          .at(-1),
      ).toMatchObject({ step: 'check-stability' })
      expect(parseEvents(ran).some((event) => event.type === 'step.withheld' && event['gate'] !== null)).toBe(true)
      expect(requests.map(({ verb }) => verb)).toContain('list')
      expect(filterMutations(requests)).toEqual([])
    })

    it('asks at a terminal, and Enter changes nothing', async () => {
      await heldBack(2)
      const { result, requests } = await recordApiRequests(deployment.namespace, () =>
        runInTerminal(deployment.sandbox.home, `${KDR_COMMAND} recover single-broker ${deployment.cluster.join(' ')}`, [['Do it now?', '\r']]),
      )
      expect(result.code, result.screen).toBe(3)
      expect(filterMutations(requests).filter(({ objectRef }) => objectRef?.resource !== 'leases')).toEqual([])
    })

    it('recovers it for somebody who says y', async () => {
      await heldBack(1)
      const { code, screen } = await runInTerminal(deployment.sandbox.home, `${KDR_COMMAND} recover single-broker ${deployment.cluster.join(' ')}`, [
        [/start kafka-2[\s\S]*Do it now\?/, 'y\r'],
        [/elect broker 3[\s\S]*Do it now\?/, 'y\r'],
      ])
      expect(code, screen).toBe(0)
      expect(screen).toContain('RECOVERED and verified')
      await deployment.healthy()
    })
  })

  it('recovers its pod, deleted by force, unattended', async () => {
    const before = deployment.uids()
    await deployment.deletePod('kafka-2', '--force', '--grace-period=0')
    await recovered(() => deployment.recover('--broker', '3', ...GRANT_FLAGS, deployment.namespace))
    expect({ ...deployment.uids(), 'Pod kafka-2': '' }).toEqual({ ...before, 'Pod kafka-2': '' })
  })

  it('brings it back from a scale-down by scaling up', async () => {
    deployment.kubectl('scale', 'statefulset', 'kafka', '--replicas=2')
    await waitUntil('its pod is gone', async () => deployment.uids()['Pod kafka-2'] === undefined, 150_000)
    await namesBroker3()
    await recovered(() => deployment.recover(...GRANT_FLAGS, deployment.namespace))
    expect(deployment.kubectl('get', 'statefulset', 'kafka', '-o', 'jsonpath={.spec.replicas}')).toBe('3')
  })

  it('has lost nothing that was acknowledged in all of this', async () => {
    await deployment.ledger.stop()
    const score = await deployment.ledger.score(AbortSignal.timeout(120_000))
    expect(score).toMatchObject({ lost: 0 })
    expect(score.acknowledged).toBeGreaterThan(500)
  })
})
