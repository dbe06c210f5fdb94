// Turns a backup into a saved survey. Topics that the backup left out may have lost records.
import { expect, it } from 'vitest'
import type { ArchiveManifest } from '../../../src/backup/format/manifest.ts'
import { manifestToSavedSurvey } from '../../../src/backup/store/saved-surveys.ts'
import { makeEmptyManifest } from '../../helpers/sample-archive.ts'

const surveyOf = (more: Partial<ArchiveManifest>) =>
  manifestToSavedSurvey(
    {
      ...makeEmptyManifest('full_backup_20261123_031500', { id: 'chain', sequence: 0, parent: null }),
      status: 'complete',
      ...more,
    },
    'prod',
  )

it('the cluster state that kdr derives from a backup counts as complete if the backup omitted only internal topics', () => {
  const left_out = ['__consumer_offsets', '__kdr_canary_1'].map((topic) => ({ topic, why: 'not replayed' }))
  expect(surveyOf({ left_out })).toMatchObject({ complete: true, missing: [] })
})

it('the cluster state that kdr derives from a backup counts as incomplete if the backup omitted user topics or is itself incomplete', () => {
  const left_out = ['orders', 'people'].map((topic) => ({ topic, why: 'no pattern matches it' }))
  expect(surveyOf({ left_out })).toMatchObject({
    complete: false,
    missing: ['the backup left out 2 topics, orders first'],
  })
  expect(surveyOf({ status: 'incomplete', incomplete: ['orders could not be described'] })).toMatchObject({
    complete: false,
    missing: ['orders could not be described'],
  })
})
