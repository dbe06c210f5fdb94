// Random stories of losses, backups, restores and prunes, which a ledger judges: see test/losses.
import { expect, it } from 'vitest'
import { chooseSeeds, isSampled } from '../../helpers/repetitions.ts'
import { playLossStory } from '../../losses/story.ts'

/** Story 1 fails without the holds of the prune. The first to restore a topic is 21, and the first to delete one 36. */
const SAMPLE = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 21, 36]
/** So many stories have every kind of step. */
const STORIES = 36
const COUNT = Number(process.env['KDR_SEEDS'] ?? STORIES)
const isChosenByHand = process.env['KDR_SEED'] !== undefined || process.env['KDR_SEEDS'] !== undefined
const SEEDS = chooseSeeds(COUNT).filter((seed) => isChosenByHand || isSampled(SAMPLE.includes(seed)))
const reachedKinds = new Set<string>()

it.each(SEEDS)('reports each loss of story %i, and keeps the backups of its records', async (seed) => {
  const { problems, reached, diary } = await playLossStory(seed)
  for (const kind of reached) reachedKinds.add(kind)
  expect(problems.slice(0, 1), diary).toEqual([])
})

it.runIf(process.env['KDR_SEED'] === undefined && COUNT >= STORIES)('plays every kind of step', () => {
  expect([...reachedKinds].sort()).toEqual([
    'acceptance',
    'backup of a topic',
    'creation',
    'cut',
    'deletion',
    'expiry',
    'full backup',
    'incremental backup',
    'leader change',
    'protect',
    'prune',
    'restore',
    'restore of a topic',
    'rollback',
    'snapshot',
    'write',
  ])
})
