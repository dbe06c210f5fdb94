// `kdr doctor` shows whether the volumes outlast their claims.
import { describe, expect, it } from 'vitest'
import { selectBackupVolumes } from '../../../../../src/adapters/kubernetes/disks/backup-claims.ts'
import { checkVolumesOutlast } from '../../../../../src/cli/commands/doctor/platform.ts'
import type { PlatformKind } from '../../../../../src/model/node.ts'
import type { BackupVolume } from '../../../../../src/model/volume-deletion.ts'
import { NO_ABORT } from '../../../../helpers/no-abort.ts'
import { changeVolume, makeHealthySurvey } from '../../../../helpers/survey.ts'

const check = (
  policies: readonly (string | null)[],
  platform: PlatformKind = 'kubernetes',
  backupVolumes = async (): Promise<readonly BackupVolume[]> => [],
) => {
  const survey = policies.reduce((now, reclaim, at) => {
    const backing = { claim: `data-${at}`, phase: 'Bound', volume: `pv-${at}`, reclaim, node: null }
    return changeVolume(now, `kafka${at + 1}`, { backing })
  }, makeHealthySurvey())
  return checkVolumesOutlast({ backupVolumes }, { ...survey, target: { ...survey.target, platform } }, NO_ABORT)
}

it('names the volumes with the policy Delete in one command on a line of its own, and requires nothing', async () =>
  expect(await check(['Delete', 'Retain', 'Delete'])).toMatchObject([
    {
      id: 'reclaim',
      result: 'FAIL',
      required: false,
      fix: expect.stringMatching(/:\nkubectl .*patch pv pv-0 pv-2 -p /),
    },
  ]))

it('passes only if it has read Retain, and only on Kubernetes', async () => {
  expect(await check(['Retain', 'Retain', 'Retain'])).toMatchObject([{ result: 'PASS' }])
  expect(await check(['Retain', null, 'Retain'])).toMatchObject([{ result: 'UNKNOWN' }])
  expect(await check(['Delete', 'Delete', 'Delete'], 'docker')).toEqual([])
})

it('covers the volume with the backups', async () => {
  const withBackups = (read: Parameters<typeof check>[2]) => check(['Retain', 'Retain', 'Retain'], 'kubernetes', read)
  const listed = (reclaim: string) => async () => [{ claim: 'kdr-backups', volume: 'pv-b', reclaim }]
  expect(await withBackups(listed('Delete'))).toMatchObject([
    {
      result: 'FAIL',
      detail: expect.stringContaining('kdr-backups'),
      fix: expect.stringContaining('patch pv pv-b -p'),
    },
  ])
  expect(await withBackups(listed('Retain'))).toMatchObject([{ result: 'PASS' }])
  expect(await withBackups(() => Promise.reject(new Error('timed out')))).toMatchObject([{ result: 'UNKNOWN' }])
})

describe('a kept volume with backups', () => {
  const CLIENT = { namespace: 'kafka', context: 'test', kubeconfig: null, inCluster: true }
  const toVolume = (name: string, phase: string, day: number) => ({
    metadata: { name, creationTimestamp: new Date(Date.UTC(2026, 0, day)) },
    spec: { persistentVolumeReclaimPolicy: 'Retain', claimRef: { namespace: 'kafka', name: 'kdr-backups' } },
    status: { phase },
  })
  const checkWith = async (...volumes: ReturnType<typeof toVolume>[]) =>
    (await check(['Retain', 'Retain', 'Retain'], 'kubernetes', async () => selectBackupVolumes(CLIENT, volumes, [])))[0]

  it('is named while it is released, with the command that frees it for its claim', async () =>
    expect(await checkWith(toVolume('pv-old', 'Released', 1))).toMatchObject({
      result: 'FAIL',
      detail: 'volume pv-old has the backups of volume claim kdr-backups, but is released',
      fix: expect.stringMatching(/:\nkubectl patch pv pv-old [^&]*"uid":null[^&]*$/),
    }))

  it('gets its claim back only after the new volume of that claim is kept too', async () =>
    expect(await checkWith(toVolume('pv-old', 'Released', 1), toVolume('pv-new', 'Bound', 2))).toMatchObject({
      fix: expect.stringMatching(/patch pv pv-new .*Retain.* && .*patch pv pv-old .* && .*delete pvc kdr-backups/),
    }))

  it('is no finding once the claim has gone back to the older volume', async () =>
    expect(await checkWith(toVolume('pv-old', 'Bound', 1), toVolume('pv-new', 'Released', 2))).toMatchObject({
      result: 'PASS',
    }))
})
