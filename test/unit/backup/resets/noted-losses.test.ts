// Which restores release the backup of a noted loss to the prune.
import { expect, it } from 'vitest'
import { judgeNotedLoss } from '../../../../src/backup/resets/noted-losses.ts'
import type { ResetNote } from '../../../../src/backup/resets/notes.ts'

const IDS = { by: 'test', formerClusterId: 'old', clusterId: 'new', topics: [] }
const LOSS: ResetNote = { ...IDS, kind: 'noticed', at: 20, lastSeenAt: 10 }
const RESTORE: ResetNote = {
  ...IDS,
  kind: 'restored',
  at: 30,
  lastSeenAt: 30,
  restore: { backedUpAt: 10, pending: [] },
}

it.each<[string, Partial<ResetNote>, string]>([
  ['of everything', {}, 'restored'],
  ['that lacks records', { lacking: ['orders'] }, 'explained'],
  ['that leaves a topic for later', { restore: { backedUpAt: 10, pending: ['orders'] } }, 'explained'],
  ['of a backup from after the loss', { restore: { backedUpAt: 25, pending: [] } }, 'open'],
  ['into another cluster', { clusterId: 'staging' }, 'open'],
  ['from before the loss', { at: 15, lastSeenAt: 15 }, 'open'],
])('judges a restore %s', (_, change, state) => {
  expect(judgeNotedLoss(LOSS, [LOSS, { ...RESTORE, ...change }])).toBe(state)
})
