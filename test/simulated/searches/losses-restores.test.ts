// Random stories of copies, restores and recoveries. Each gives back what the cluster had, to those who had it.
import { playRestoreStory } from '../../losses/restores/story.ts'
import { playStoryFamily } from '../../losses/seeds.ts'

/**
 * kdr 0.11.0 fails these stories. It brings erased records back in story 4, and lets a group skip a record in story 9.
 * One producer stops all topics in story 25. A client reads a copy that it must not in story 26, and gets an ALLOW in
 * story 29. The window of story 27 is wrong, and `kdr readiness` omits the suspended retention of story 67.
 * Story 1155 fails if a recovery joins a topic of a whole restore to its source, whose records were erased since.
 * With kdr 0.12.0, a topic comes back to a new reader after the teardown in stories 4 and 26.
 * The other stories add the remaining kinds of steps.
 * Story 7076 fails if a window lets a reader of a deleted topic read the records of a later one.
 * The window of story 7143 has records that only a saved copy has.
 */
const SAMPLE = [4, 9, 25, 26, 27, 29, 67, 152, 169, 1155, 7076, 7143]

playStoryFamily({
  title: 'gives back what the cluster of story %i had',
  play: playRestoreStory,
  sample: SAMPLE,
  kinds: [
    'ACL deleted before its topic',
    'ACL deleted with its topic',
    'authorizer',
    'copy',
    'copy of a deleted topic',
    'deletion',
    'erasure',
    'full backup',
    'grant',
    'incremental backup',
    'late record',
    'recovery',
    'recreation',
    'refused copy',
    'refused return',
    'restart at latest',
    'restore of erased records',
    'restore of some topics',
    'restore to a time',
    'retention left off',
    'retrying producer',
    'return after a teardown',
    'reused name',
    'revocation',
    'whole restore',
    'window',
  ],
})
