// The state of a node's volume claims: nodes with a mounted configuration file, as operators create them, and disks
// that may not be mounted.
import type { V1PersistentVolume } from '@kubernetes/client-node'
import { describe, expect, it } from 'vitest'
import { buildPodVolumes, type PodDisk } from '../../../../../src/adapters/kubernetes/disks/volumes.ts'
import { mayBeUnmounted } from '../../../../../src/model/disks.ts'
import { known, unknown } from '../../../../../src/model/known.ts'
import type { NodeRole } from '../../../../../src/model/node.ts'
import { makePod, makeSnapshot, makeVolumeClaim } from '../../../../helpers/kubernetes-objects.ts'

const META = new Map([
  ['cluster.id', 'abc'],
  ['node.id', '7'],
])

const disk = (path: string, parts: Partial<PodDisk> = {}): PodDisk => ({
  path,
  totalBytes: 100,
  usableBytes: 50,
  readable: true,
  meta: META,
  zooKeeper: null,
  zxid: null,
  metadataLog: false,
  myid: null,
  entries: [],
  ...parts,
})

/** Two claims, `/data-0` and `/data-1`. */
const judged = (
  roles: readonly NodeRole[],
  disks: readonly PodDisk[],
  env: readonly { name: string; value: string }[] = [],
  persistent: readonly V1PersistentVolume[] | null = [],
) => {
  const subject = makePod()
  const volumeMounts = disks.map(({ path }, at) => ({ name: `data-${at}`, mountPath: path }))
  const volumes = disks.map((_, at) => ({
    name: `data-${at}`,
    persistentVolumeClaim: { claimName: `data-${at}-kafka-2` },
  }))
  const container = { name: 'kafka', volumeMounts, env: [...env] }
  const entry = {
    name: 'kafka-2',
    roles,
    pod: { ...subject, spec: { containers: [container], volumes } },
    container,
    statefulSet: null,
    deployment: null,
    absent: null,
  }
  const claims = known(
    disks.map((_, at) => makeVolumeClaim(`data-${at}-kafka-2`)),
    'claims',
  )
  return buildPodVolumes(
    entry,
    known(disks, 'disks'),
    makeSnapshot({
      claims,
      volumes: persistent === null ? unknown('not permitted', 'volumes') : known(persistent, 'volumes'),
    }),
    'kafka',
  ).map(({ state, metadata }) => {
    if (state.known) return [state.value, metadata]
    return [mayBeUnmounted(state) ? 'not mounted?' : 'unknown', metadata]
  })
}

describe('the volume claims of a controller with a mounted configuration file', () => {
  const second = [
    disk('/data-0', { entries: ['orders-0'] }),
    disk('/data-1', { metadataLog: true, entries: ['orders-1'] }),
  ]

  it('are intact if the second one has the log (kraftMetadata: shared)', () => {
    expect(judged(['controller'], second)).toEqual([
      ['intact', undefined],
      ['intact', true],
    ])
    expect(judged(['broker', 'controller'], second)).toEqual([
      ['intact', undefined],
      ['intact', true],
    ])
  })

  it('are unknown if one of them could not be listed: it may have the log', () => {
    const unlisted = disk('/data-1', { readable: false, meta: null })
    expect(judged(['controller'], [disk('/data-0'), unlisted]).map(([state]) => state)).toEqual(['unknown', 'unknown'])
  })

  it('are blank if none has the log, or if the first should have it according to the environment', () => {
    expect(judged(['controller'], [disk('/data-0'), disk('/data-1')]).map(([state]) => state)).toEqual([
      'blank',
      'blank',
    ])
    const env = [{ name: 'KAFKA_LOG_DIRS', value: '/data-0/logs,/data-1/logs' }]
    expect(judged(['controller'], second, env).map(([state]) => state)).toEqual(['blank', 'blank'])
  })
})

describe('an empty volume claim on a disk of its Kubernetes node', () => {
  const empty = { meta: null } as const
  const by = (provisioner: string) => ({ annotations: { 'pv.kubernetes.io/provisioned-by': provisioner } })
  const local = { local: { path: '/mnt/disks/vol1' } }
  const folder = { hostPath: { path: '/data/kafka' } }
  const of = (parts: Partial<PodDisk>, volume: Pick<V1PersistentVolume, 'metadata' | 'spec'>) =>
    judged(
      ['broker'],
      [disk('/data-0', parts)],
      [],
      [{ ...volume, metadata: { ...volume.metadata, name: 'pv-of-data-0-kafka-2' } }],
    )[0]?.[0]

  it.each<[string, Partial<PodDisk>, Pick<V1PersistentVolume, 'metadata' | 'spec'>, string]>([
    [
      'local, found by a provisioner',
      empty,
      { spec: local, metadata: by('local-volume-provisioner-node1-0123') },
      'not mounted?',
    ],
    ['local, created for this claim', empty, { spec: local, metadata: by('openebs.io/local') }, 'blank'],
    ['local, and formatted while the real disk was not mounted', {}, { spec: local }, 'unknown'],
    ['local, and new', { ...empty, entries: ['lost+found'] }, { spec: local }, 'blank'],
    ['a folder from a manifest', empty, { spec: folder }, 'not mounted?'],
    ['a folder created for this claim', empty, { spec: folder, metadata: by('kubernetes.io/host-path') }, 'blank'],
    ['on the network', empty, { spec: { csi: { driver: 'ebs.csi.aws.com', volumeHandle: 'vol-1' } } }, 'blank'],
  ])('%s', (_, parts, volume, state) => {
    expect(of(parts, volume)).toBe(state)
  })

  it('does not prove a loss if kdr may not list volumes', () => {
    expect(judged(['broker'], [disk('/data-0', empty)], [], null)).toEqual([['not mounted?', undefined]])
  })

  it('does not prove a loss either if only the myid of a ZooKeeper image is there', () => {
    const claimed = (spec: NonNullable<V1PersistentVolume['spec']>) => [
      { metadata: { name: 'pv-of-data-0-kafka-2' }, spec },
    ]
    const written = disk('/data-0', { ...empty, myid: 2, entries: ['myid'] })
    const state = (volumes: readonly V1PersistentVolume[] | null) =>
      judged(['zookeeper'], [written], [], volumes)[0]?.[0]
    expect(state(claimed(local))).toBe('not mounted?')
    expect(state(null)).toBe('not mounted?')
    expect(state(claimed({ csi: { driver: 'ebs.csi.aws.com', volumeHandle: 'vol-1' } }))).toBe('blank')
  })

  it('proves no loss of a controller, which has no log there and must not start', () => {
    const volume = { metadata: { name: 'pv-of-data-0-kafka-2' }, spec: local }
    expect(judged(['controller'], [disk('/data-0', empty)], [], [volume])).toEqual([['not mounted?', false]])
    expect(judged(['broker', 'controller'], [disk('/data-0', empty)], [], null)).toEqual([['not mounted?', false]])
    const fresh = disk('/data-0', { ...empty, entries: ['lost+found'] })
    expect(judged(['controller'], [fresh], [], [volume])).toEqual([['blank', false]])
  })
})
