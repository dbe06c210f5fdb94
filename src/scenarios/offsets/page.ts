// Holds the instructions that `kdr show offsets` prints for doing each step of steps.ts by hand.
import type { PageSite } from '../shared/by-hand/site.ts'
import { kdrLine, type PageTexts } from '../shared/by-hand/text.ts'
import type { OFFSETS_STEPS } from './steps.ts'

const GROUP = ['--group', 'GROUP']

export const writeOffsetsPage = ({ kafka }: PageSite): PageTexts<typeof OFFSETS_STEPS> => {
  const describeGroup = kafka('kafka-consumer-groups', ['--describe', ...GROUP])
  const reset = (mode: string) =>
    kafka('kafka-consumer-groups', [
      '--reset-offsets',
      ...GROUP,
      '--topic',
      'TOPIC:PARTITION',
      '--to-offset',
      'OFFSET',
      mode,
    ])

  return {
    'choose-offsets': {
      why: 'The newest backup may already have the wrong offsets.',
      actions: [
        {
          text: "Stop the group's consumers, and save the offsets that it has now:",
          commands: [`${describeGroup} >> offsets-before.txt`],
        },
        {
          text: 'Choose a backup from before the reset, and print its offsets:',
          commands: [kdrLine('backup', 'list'), kdrLine('backup', 'show', 'BACKUP', ...GROUP)],
        },
      ],
      workedIf: 'you have an offset from before the reset for each partition of the group.',
    },
    'set-offsets': {
      why: 'The group continues at these offsets. It reads the records since that backup again.',
      actions: [
        {
          text: 'For each partition, try its offset, then set it:',
          warning:
            'The group must have no members. Do not set offsets of a topic that was recreated or truncated ' +
            'since the backup: the group would skip records.',
          commands: [reset('--dry-run'), reset('--execute')],
        },
        {
          text: 'Or let kdr check the topics and set all offsets:',
          commands: [kdrLine('recover', 'offsets', ...GROUP, '--backup', 'BACKUP')],
        },
      ],
      workedIf: 'the new offsets are those of the backup. Kafka moves an offset that is outside the log, and warns.',
    },
    verify: {
      why: 'A consumer that still runs overwrites the offsets with its next commit.',
      actions: [{ text: 'Read the offsets back, then start the consumers:', commands: [describeGroup] }],
      workedIf: 'CURRENT-OFFSET is what you have set, and rises once the consumers run.',
    },
  }
}
