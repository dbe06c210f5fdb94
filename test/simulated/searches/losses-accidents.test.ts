// Random stories of purges and mistyped retentions that backups have recorded. No restore repeats them in silence.
import { playAccidentStory } from '../../losses/restores/accidents.ts'
import { playStoryFamily } from '../../losses/seeds.ts'

const SAMPLE = [1]

playStoryFamily({
  title: 'does not repeat the accidents of story %i',
  play: playAccidentStory,
  sample: SAMPLE,
  kinds: [],
})
