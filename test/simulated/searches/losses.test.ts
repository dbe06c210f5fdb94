// Random stories of losses, backups, restores and prunes, which a ledger judges: see test/losses.
import { expect, it } from 'vitest'
import { unique } from '../../../src/collections.ts'
import { chooseSeeds, isSampled } from '../../helpers/repetitions.ts'
import { playLossStory } from '../../losses/story.ts'

/**
 * These stories have every kind of step. Stories 3 and 59 fail if some returned partitions end the loss of a whole
 * topic. Stories 25 and 86 fail if a recovery or a prune forgets the sources of a recovered topic. Story 1159
 * fails if the return of one partition explains a new loss in another, and story 1791 if it explains a later
 * loss. Story 543 fails if a schedule's `*@former` gives up an open loss. Story 210 fails if the note of a
 * restore hides the deletion of a topic that it has written, and story 220 if a recovery doubles the records of an
 * earlier one.
 */
const SAMPLE = [1, 3, 4, 5, 8, 9, 10, 21, 25, 59, 86, 210, 220, 543, 1159, 1791]
const STORIES = 36
const COUNT = Number(process.env['KDR_SEEDS'] ?? STORIES)
const isChosenByHand = process.env['KDR_SEED'] !== undefined || process.env['KDR_SEEDS'] !== undefined
const SEEDS = isChosenByHand
  ? chooseSeeds(COUNT)
  : unique([...chooseSeeds(COUNT), ...SAMPLE]).filter((seed) => isSampled(SAMPLE.includes(seed)))
const reachedKinds = new Set<string>()

it.each(SEEDS)('reports each loss of story %i, and keeps the backups of its records', async (seed) => {
  const { problems, reached, diary } = await playLossStory(seed)
  for (const kind of reached) reachedKinds.add(kind)
  expect(problems.slice(0, 1), [diary, ...problems.slice(0, 1)].join('\n')).toEqual([])
})

it.runIf(process.env['KDR_SEED'] === undefined && COUNT >= STORIES)('plays every kind of step', () => {
  expect([...reachedKinds].sort()).toEqual([
    'acceptance',
    'backup of a topic',
    'bad writes',
    'creation',
    'cut',
    'deletion',
    'deletion by mistake',
    'deletion of several topics',
    'expiry',
    'full backup',
    'group set back after a loss',
    'group set back by an ending',
    'incremental backup',
    'leader change',
    'lost disks',
    'protect',
    'prune',
    'purge',
    'recovery of a deleted topic',
    'recovery of purged records',
    'recovery to a time',
    'repeated recovery',
    'restore',
    'restore of a topic',
    'return of a disk',
    'return of the last disk',
    'rollback',
    'snapshot',
    'stalled consumer',
    'write',
  ])
})
