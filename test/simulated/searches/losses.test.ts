// Random stories of losses, backups, restores and prunes, which a ledger judges: see test/losses.
import { expect, it } from 'vitest'
import { chooseSeeds } from '../../helpers/repetitions.ts'
import { playLossStory } from '../../losses/story.ts'

const SAMPLE = 36
const SEEDS = chooseSeeds(Number(process.env['KDR_SEEDS'] ?? SAMPLE))
const reachedKinds = new Set<string>()

it.each(SEEDS)('reports each loss of story %i, and keeps the backups of its records', async (seed) => {
  const { problems, reached, diary } = await playLossStory(seed)
  for (const kind of reached) reachedKinds.add(kind)
  expect(problems.slice(0, 1), diary).toEqual([])
})

it.runIf(process.env['KDR_SEED'] === undefined && SEEDS.length >= SAMPLE)('plays every kind of step', () => {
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
