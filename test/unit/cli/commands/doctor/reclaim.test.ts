// `kdr doctor` shows whether the volumes outlast their claims.
import { expect, it } from 'vitest'
import { checkVolumesOutlast } from '../../../../../src/cli/commands/doctor/platform.ts'
import type { PlatformKind } from '../../../../../src/model/node.ts'
import { changeVolume, makeHealthySurvey } from '../../../../helpers/survey.ts'

const check = (policies: readonly (string | null)[], platform: PlatformKind = 'kubernetes') => {
  const survey = policies.reduce((now, reclaim, at) => {
    const backing = { claim: `data-${at}`, phase: 'Bound', volume: `pv-${at}`, reclaim, node: null }
    return changeVolume(now, `kafka${at + 1}`, { backing })
  }, makeHealthySurvey())
  return checkVolumesOutlast({ ...survey, target: { ...survey.target, platform } })
}

it('names the volumes with the policy Delete in one command on a line of its own, and requires nothing', () =>
  expect(check(['Delete', 'Retain', 'Delete'])).toMatchObject([
    {
      id: 'reclaim',
      result: 'FAIL',
      required: false,
      fix: expect.stringMatching(/:\nkubectl .*patch pv pv-0 pv-2 -p /),
    },
  ]))

it('passes only if it has read Retain, and only on Kubernetes', () => {
  expect(check(['Retain', 'Retain', 'Retain'])).toMatchObject([{ result: 'PASS' }])
  expect(check(['Retain', null, 'Retain'])).toMatchObject([{ result: 'UNKNOWN' }])
  expect(check(['Delete', 'Delete', 'Delete'], 'docker')).toEqual([])
})
