// Tells the operator which topics of one name a recovery joins, and which it leaves out.
import { formatUtcTime, plural } from '../../units.ts'
import type { JudgedLife, TopicSources } from './recipe.ts'

const LIFE_FATES: Readonly<Record<JudgedLife['fate'], string>> = {
  restored: 'kdr restores it',
  appended: 'kdr appends it',
  accepted: 'kdr leaves it out, because its loss was accepted',
  'deleted-before': 'kdr leaves it out, because it was gone before --deleted-since',
  older: 'kdr leaves it out, because it ended more than a day before the next one',
}

const isLeftOutLife = ({ fate }: JudgedLife): boolean => fate !== 'restored' && fate !== 'appended'

export const describeLife = (topic: string, { records, backup, deletedBy, toTime, fate }: JudgedLife): string => {
  const verdict = `${LIFE_FATES[fate]}${toTime === null ? '' : ', but only its records up to --to-time'}`
  const size = `about ${plural(records, 'record')}`
  if (backup === null) return `the present ${topic} has ${size}: ${verdict}`
  const seenAt = formatUtcTime(backup.at)
  const end =
    deletedBy === null ? `existed at ${seenAt}` : `was deleted between ${seenAt} and ${formatUtcTime(deletedBy)}`
  return `a topic ${topic} with ${size} ${end}: ${verdict}`
}

/** Returns a line for each life of a topic. A single deleted one needs no list. */
export const listLifeLines = ({
  topic,
  sources: { lives = [] },
}: {
  readonly topic: string
  readonly sources: TopicSources
}) =>
  lives.filter(({ backup }) => backup !== null).length < 2
    ? []
    : lives.map((life) => {
        const wayBack = isLeftOutLife(life) ? ` (to begin with it, add --backup ${life.backup?.name})` : ''
        return `${describeLife(topic, life)}${wayBack}`
      })
