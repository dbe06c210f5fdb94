// `kdr doctor` shows whether the volumes outlast their claims.
import { expect, it } from 'vitest'
import { checkVolumesOutlast } from '../../../../../src/cli/commands/doctor/platform.ts'
import type { PlatformKind } from '../../../../../src/model/node.ts'
import type { ClaimedVolume } from '../../../../../src/model/volume-deletion.ts'
import { NO_ABORT } from '../../../../helpers/no-abort.ts'
import { changeVolume, makeHealthySurvey } from '../../../../helpers/survey.ts'

const check = (
  policies: readonly (string | null)[],
  platform: PlatformKind = 'kubernetes',
  backupVolumes = async (): Promise<readonly ClaimedVolume[]> => [],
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
