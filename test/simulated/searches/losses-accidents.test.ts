// Random stories of purges and mistyped retentions that backups have recorded. No restore repeats them in silence.
import { playAccidentStory } from '../../losses/restores/accidents.ts'
import { playStoryFamily } from '../../losses/seeds.ts'

/** kdr 0.12.0 exits 0 without the records in story 7. In story 27, the rescue follows a restore with new offsets. */
const SAMPLE = [5, 7, 17, 21, 27]

playStoryFamily({
  title: 'does not repeat the accidents of story %i',
  play: playAccidentStory,
  sample: SAMPLE,
  kinds: [
    'alarm for an older accident',
    'copy',
    'correction',
    'expiry by size',
    'expiry by time',
    'full backup',
    'incremental backup',
    'load of purged records',
    'mistyped retention of a topic',
    'mistyped retention of the brokers',
    'mistyped size limit',
    'new offsets',
    'no alarm',
    'purge',
    'recovery',
    'rescue',
    'restore of some topics',
    'whole restore',
    'writes before the rescue',
  ],
})
