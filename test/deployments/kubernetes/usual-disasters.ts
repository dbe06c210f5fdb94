// The disasters that only Kubernetes has. Where a person is needed, kdr must name the cause, and the test runs the
// kubectl command exactly as kdr prints it.
import { rmSync } from 'node:fs'
import path from 'node:path'
import { expect, onTestFinished } from 'vitest'
import { cutPower, kubectl, LAB_STATE_FOLDER, powerUp } from '../../kubernetes/harness.ts'
import { expectExit, grantRecovery } from '../../real/kdr-run.ts'
import { type Disaster, diagnoseUntil, runKdr } from '../corpus.suite.ts'
import { type RunningNamespace, waitForKube } from './namespace.ts'

const STATEFUL_SET = 'kafka-controller'
/** The lowest ordinal: a rolling update would restart the healthy pods before it. */
const POD = `${STATEFUL_SET}-0`
const CLAIM = `data-${POD}`

const getField = (running: RunningNamespace, object: string, field: string): string =>
  running.kubectl('get', ...object.split(' '), '-o', `jsonpath={${field}}`)

const getVolumeName = (running: RunningNamespace): string => getField(running, `pvc ${CLAIM}`, '.spec.volumeName')

const readOtherPods = (running: RunningNamespace): string =>
  getField(running, `pod ${STATEFUL_SET}-1 ${STATEFUL_SET}-2`, '.items[*].status.containerStatuses[0].containerID')

const setPodSpec = (running: RunningNamespace, spec: object): void =>
  void running.kubectl(
    'patch',
    'statefulset',
    STATEFUL_SET,
    '-p',
    JSON.stringify({ spec: { updateStrategy: { type: 'OnDelete', rollingUpdate: null }, template: { spec } } }),
  )

/** The diagnosis names the cause. Returns the result of its `Next:`: multi-broker, if the broker was alone in an ISR. */
const recoverAsAdvised = async (running: RunningNamespace, cause: RegExp, ...effects: readonly 'delete'[]) => {
  const namesCause = ({ out }: { readonly out: string }) =>
    cause.test(out.replaceAll(/\s+/g, ' ')) && /^Next: +kdr recover (single|multi)-broker/m.test(out)
  const diagnosis = await diagnoseUntil(running, [], namesCause)
  expect(namesCause(diagnosis), diagnosis.out + diagnosis.err).toBe(true)
  const next = /^Next: +kdr (.+)$/m.exec(diagnosis.out)?.[1]?.split(' ') ?? []
  return runKdr(running, [...next, ...grantRecovery(running.cluster, ...effects)])
}

const repairAsAdvised = async (running: RunningNamespace, cause: RegExp): Promise<void> => {
  const { out, err } = expectExit(await recoverAsAdvised(running, cause), [5, 6, 7])
  const command = /^Next:[\s\S]*?(kubectl .*)$/m.exec(`${out}\n${err}`)?.[1]
  expect(command, out + err).toBeDefined()
  running.runAsAdmin(command ?? '')
}

const cutPowerOfPod = async (running: RunningNamespace): Promise<string> => {
  const machine = getField(running, `pod ${POD}`, '.spec.nodeName')
  onTestFinished(() => {
    powerUp()
    kubectl('patch', 'node', machine, '-p', '{"spec":{"taints":null}}')
  })
  cutPower(machine)
  await waitForKube('the pod is Terminating', async () => (await running.readPod(POD))?.metadata?.deletionTimestamp)
  return machine
}

const waitForNewPod = (running: RunningNamespace) =>
  waitForKube('there is a new pod', async () => {
    const pod = await running.readPod(POD)
    return pod !== undefined && pod.metadata?.deletionTimestamp === undefined
  })

const repairCrashLoop = async (running: RunningNamespace, change: object, cause: RegExp): Promise<void> => {
  const others = readOtherPods(running)
  setPodSpec(running, { containers: [{ name: 'kafka', ...change }] })
  await running.deletePods([POD])
  await waitForKube(
    'it was killed again and again',
    async () => ((await running.readPod(POD))?.status?.containerStatuses?.[0]?.restartCount ?? 0) > 2,
  )
  await repairAsAdvised(running, cause)
  await running.waitForBrokers([POD])
  expect(readOtherPods(running)).toBe(others)
}

/** Like a probe of the client port with too little time, but at any speed of the machine. */
const FAILS_DURING_LOG_RECOVERY = {
  exec: { command: ['sh', '-c', '! grep -qs log-recovery /proc/1/task/*/comm'] },
  periodSeconds: 1,
  failureThreshold: 2,
  terminationGracePeriodSeconds: 1,
}

type Cause = (running: RunningNamespace) => Promise<void>

const REPAIRED_BY_HAND: Readonly<Record<string, Cause>> = {
  'unschedulable pod': async (running) => {
    setPodSpec(running, { nodeSelector: { disk: 'gone' } })
    await running.deletePods([POD])
    expectExit(await recoverAsAdvised(running, /node affinity\/selector/), 5)
    setPodSpec(running, { nodeSelector: null })
    await running.deletePods([POD])
    await running.waitForBrokers([POD])
  },
  'out of memory': (running) => repairCrashLoop(running, { resources: { limits: { memory: '48Mi' } } }, /OOMKilled/),
  'dead machine': async (running) => {
    const volume = getVolumeName(running)
    await repairAsAdvised(running, new RegExp(`is on ${await cutPowerOfPod(running)}: unreachable`))
    await waitForNewPod(running)
    await running.waitForBrokers([POD])
    expect(getVolumeName(running)).toBe(volume)
  },
  'local volume on a lost machine': async (running) => {
    // After the disaster before, two pods share a machine.
    await running.deletePods([POD])
    await running.waitForBrokers([POD])
    const [volume, machine] = [getVolumeName(running), await cutPowerOfPod(running)]
    const matchExpressions = [{ key: 'kubernetes.io/hostname', operator: 'In', values: [machine] }]
    kubectl(
      'patch',
      'pv',
      volume,
      '-p',
      JSON.stringify({ spec: { nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions }] } } } }),
    )
    await repairAsAdvised(running, /unreachable/)
    await waitForNewPod(running)
    expectExit(await recoverAsAdvised(running, /which no longer exists/), 4)
    expect(getVolumeName(running)).toBe(volume)
    expectExit(await recoverAsAdvised(running, /which no longer exists/, 'delete'), 0)
    expect(getVolumeName(running)).not.toBe(volume)
  },
  'probe that kills log recovery': async (running) => {
    // A segment for each record, and no recovery point: the broker has to recover them all.
    await running.createTopic('segments', '--partitions 1 --config segment.ms=1 --config segment.index.bytes=1024')
    running.kcat(
      '-P -t segments -X batch.num.messages=1 -X acks=1',
      'for n in $(seq 2000); do printf "%01100d\\n" $n; sleep 0.003; done',
    )
    await running.freeze(POD)
    const folder = path.basename(getField(running, `pv ${getVolumeName(running)}`, '.spec.hostPath.path'))
    rmSync(path.join(LAB_STATE_FOLDER, 'volumes', folder, 'data', 'recovery-point-offset-checkpoint'))
    await repairCrashLoop(running, { livenessProbe: FAILS_DURING_LOG_RECOVERY }, /the liveness probe kills/)
  },
}

/** For the chart with combined nodes. */
export const USUAL_DISASTERS: readonly Disaster<RunningNamespace>[] = [
  {
    name: 'release scaled to 0',
    cause: async (running, { brokers }) => {
      running.kubectl('scale', 'statefulset', STATEFUL_SET, '--replicas=0')
      for (const name of brokers) await waitForKube(`${name} is gone`, async () => !(await running.readPod(name)))
    },
  },
  ...Object.entries(REPAIRED_BY_HAND).map(([name, cause]) => ({ name, cause, includesRepair: true })),
]
