// When an obstacle ends a Job, and when kdr only tells of it.
import type { V1JobStatus, V1Pod, V1PodStatus } from '@kubernetes/client-node'
import { afterEach, beforeEach, expect, it, onTestFinished, vi } from 'vitest'
import { type KubeClient, openKubeClient } from '../../../../src/adapters/kubernetes/client.ts'
import { KubeJobFollower } from '../../../../src/adapters/kubernetes/jobs.ts'
import { KdrError } from '../../../../src/errors.ts'
import type { WorkerEvent } from '../../../../src/ports/workers.ts'
import { minutes } from '../../../../src/units.ts'
import { startFakeApiServer } from '../../../helpers/api-server.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'

const silent = { call: async () => '' } as unknown as KubeClient

const podOf = (index: number, state: NonNullable<V1PodStatus['containerStatuses']>[number]['state']): V1Pod => ({
  metadata: { name: `job-${index}`, annotations: { 'batch.kubernetes.io/job-completion-index': String(index) } },
  spec: { containers: [{ name: 'kdr', image: 'kdr:1' }] },
  status: {
    phase: 'Pending',
    containerStatuses: [
      { name: 'kdr', image: '', imageID: '', ready: false, restartCount: 0, ...(state && { state }) },
    ],
  },
})
const unpulled = podOf(1, { waiting: { reason: 'ImagePullBackOff', message: 'toomanyrequests' } })

beforeEach(() => void vi.useFakeTimers({ toFake: ['performance'] }))
afterEach(() => void vi.useRealTimers())

const lookedTwice = async (
  pods: readonly V1Pod[],
  client = silent,
  status: V1JobStatus = {},
): Promise<readonly WorkerEvent[]> => {
  const news: WorkerEvent[] = []
  const following = new KubeJobFollower(
    client,
    (command) => command,
    'job',
    (each) => void news.push(each),
  )
  const look = () =>
    following.update({ job: { spec: { completions: pods.length, template: {} }, status }, pods, events: [] }, NO_ABORT)
  await look()
  vi.advanceTimersByTime(minutes(11))
  await look()
  return news
}

it('fails a Job if no worker can pull the image', async () => {
  await expect(lookedTwice([unpulled])).rejects.toMatchObject({ code: 'image-missing', exit: 'refused' })
})

it('kdr keeps a Job running if one of its worker pods cannot start but another has started', async () => {
  expect(await lookedTwice([podOf(0, { running: {} }), unpulled])).toMatchObject([
    { type: 'note', text: expect.stringContaining('worker 2 waits: ') },
  ])
})

it('kdr names the worker pod whose log cannot be read, instead of blaming the API server', async () => {
  const unreachable = new KdrError('dial tcp 10.0.0.3:10250: i/o timeout', { code: 'kubernetes-unreachable' })
  const dead = { call: () => Promise.reject(unreachable) } as unknown as KubeClient
  const words = 'kdr cannot read the log of worker 1: dial tcp 10.0.0.3:10250: i/o timeout'
  expect(await lookedTwice([podOf(0, { running: {} })], dead)).toEqual([
    { type: 'note', text: `${words}; its Kubernetes node may be down` },
  ])
  const ended = { conditions: [{ type: 'Complete', status: 'True' }] }
  await expect(lookedTwice([podOf(0, { running: {} })], dead, ended)).rejects.toMatchObject({
    code: 'outcome-unknown',
    message: `Job job has ended, but ${words}`,
  })
})

it.each([
  [{ running: {} }, null],
  [{ terminated: { exitCode: 0 } }, { complete: true, why: null }],
  [{ terminated: { exitCode: 137 } }, { complete: false, why: expect.stringContaining('its sidecar istio-proxy') }],
])(
  "takes a Job's result from kdr's container in state %j, and ignores a sidecar that never exits",
  async (state, end) => {
    const server = await startFakeApiServer({})
    const client = openKubeClient({ kubeconfig: server.kubeconfig, context: null, namespace: 'kafka', env: {} })
    onTestFinished(() => server.close().then(client.close))
    const pod = podOf(0, state)
    const sidecar = {
      name: 'istio-proxy',
      image: '',
      imageID: '',
      ready: true,
      restartCount: 0,
      state: { running: {} },
    }
    pod.status?.containerStatuses?.unshift(sidecar)
    const lines: WorkerEvent[] = []
    const follower = new KubeJobFollower(client, String, 'job', (line) => void lines.push(line))
    expect(await follower.update({ job: {}, pods: [pod], events: [] }, NO_ABORT)).toEqual(end)
    expect(lines).toMatchObject([{ type: 'line', text: 'of kdr' }])
  },
)
