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

describe('the volume claims of a KRaft controller whose settings are in a mounted file', () => {
  const second = [
    disk('/data-0', { entries: ['orders-0'] }),
    disk('/data-1', { metadataLog: true, entries: ['orders-1'] }),
  ]

  it('counts both volumes as intact if the second has the metadata log (kraftMetadata: shared)', () => {
    expect(judged(['controller'], second)).toEqual([
      ['intact', undefined],
      ['intact', true],
    ])
    expect(judged(['broker', 'controller'], second)).toEqual([
      ['intact', undefined],
      ['intact', true],
    ])
  })

  it('reports both volumes as unknown if one cannot be listed, because it may hold the metadata log', () => {
    const unlisted = disk('/data-1', { readable: false, meta: null })
    expect(judged(['controller'], [disk('/data-0'), unlisted]).map(([state]) => state)).toEqual(['unknown', 'unknown'])
  })

  it('counts the volumes as blank if none has the metadata log, or if the log is not in the directory that KAFKA_LOG_DIRS implies', () => {
    expect(judged(['controller'], [disk('/data-0'), disk('/data-1')]).map(([state]) => state)).toEqual([
      'blank',
      'blank',
    ])
    const env = [{ name: 'KAFKA_LOG_DIRS', value: '/data-0/logs,/data-1/logs' }]
    expect(judged(['controller'], second, env).map(([state]) => state)).toEqual(['blank', 'blank'])
  })
})

describe('deciding whether an empty volume is really blank, or its disk is just not mounted', () => {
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
      'suspects an unmounted disk for a local volume from the static provisioner',
      empty,
      { spec: local, metadata: by('local-volume-provisioner-node1-0123') },
      'not mounted?',
    ],
    [
      'counts a local volume that was created for this claim as blank',
      empty,
      { spec: local, metadata: by('openebs.io/local') },
      'blank',
    ],
    [
      'reports a formatted but unused local volume as unknown, because the real disk may be unmounted',
      {},
      { spec: local },
      'unknown',
    ],
    [
      'counts a local volume with only lost+found as blank',
      { ...empty, entries: ['lost+found'] },
      { spec: local },
      'blank',
    ],
    ['suspects an unmounted disk for a hostPath volume from a manifest', empty, { spec: folder }, 'not mounted?'],
    [
      'counts a hostPath volume that was created for this claim as blank',
      empty,
      { spec: folder, metadata: by('kubernetes.io/host-path') },
      'blank',
    ],
    [
      'counts an empty network volume as blank',
      empty,
      { spec: { csi: { driver: 'ebs.csi.aws.com', volumeHandle: 'vol-1' } } },
      'blank',
    ],
  ])('%s', (_, parts, volume, state) => {
    expect(of(parts, volume)).toBe(state)
  })

  it('suspects an unmounted disk if kdr may not list PersistentVolumes', () => {
    expect(judged(['broker'], [disk('/data-0', empty)], [], null)).toEqual([['not mounted?', undefined]])
  })

  it('suspects an unmounted disk if a local volume has only the myid file that a ZooKeeper image writes', () => {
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

  it("suspects an unmounted disk for a controller's empty local volume, and reports its metadata log as missing", () => {
    const volume = { metadata: { name: 'pv-of-data-0-kafka-2' }, spec: local }
    expect(judged(['controller'], [disk('/data-0', empty)], [], [volume])).toEqual([['not mounted?', false]])
    expect(judged(['broker', 'controller'], [disk('/data-0', empty)], [], null)).toEqual([['not mounted?', false]])
    const fresh = disk('/data-0', { ...empty, entries: ['lost+found'] })
    expect(judged(['controller'], [fresh], [], [volume])).toEqual([['blank', false]])
  })
})
