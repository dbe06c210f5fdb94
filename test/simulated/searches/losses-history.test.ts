// Random stories of topics and clusters that come and go. Every reader of the store must agree with their true history.
import { playHistoryStory } from '../../losses/history/story.ts'
import { playStoryFamily } from '../../losses/seeds.ts'

/**
 * kdr 0.11.0 fails these stories. In story 10, it never expires the backups of a lost cluster. In story 37, it does not
 * find a topic in them, and in story 16 it plans a rehearsal with them. In story 273, it joins an accepted life to a later
 * one, and in story 112 one that was gone before --deleted-since. In story 74, it misses a topic that was renamed back.
 * Story 102 has a list without the full backup, and story 140 a pause after a finished restore.
 * Story 8071 fails if a damaged backup right before --deleted-since hides a deletion.
 * The other stories add the remaining kinds of steps.
 */
const SAMPLE = [10, 16, 19, 37, 41, 52, 74, 102, 112, 140, 273, 290, 8071]

playStoryFamily({
  title: 'reads the true history of story %i from the store',
  play: playHistoryStory,
  sample: SAMPLE,
  kinds: [
    'acceptance',
    'acceptance of a reset',
    'archive taken away',
    'archives put back',
    'choice of latest',
    'creation',
    'days',
    'deletion',
    'diagnosis',
    'empty cluster',
    'empty cluster with the old id',
    'emptying',
    'expiry of a lost cluster',
    'full backup',
    'incremental backup',
    'list',
    'move to the second copy',
    'pause of protect',
    'prune',
    'rebuild',
    'recovery by name',
    'recovery of several lives',
    'recovery since a time',
    'refused recovery by name',
    'refused recovery since a time',
    'rehearsal',
    'renaming',
    'rotation',
    'round of protect',
    'saved state',
    'second copy',
    'whole restore',
  ],
})
