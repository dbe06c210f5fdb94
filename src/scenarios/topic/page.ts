// Holds the instructions that `kdr show topic` prints for each step of steps.ts. Only kdr can read its backups, so the
// instructions start one run of kdr, and say how to check each of its steps.
import { formatDescribeGroupsCommand } from '../shared/by-hand/shared.ts'
import type { PageSite } from '../shared/by-hand/site.ts'
import { continueRun, kdrLine, nameStep, type PageTexts } from '../shared/by-hand/text.ts'
import { TOPIC_STEPS } from './steps.ts'

export const writeTopicPage = (site: PageSite): PageTexts<typeof TOPIC_STEPS> => {
  const describeTopic = site.kafka('kafka-topics', ['--describe', '--topic', 'TOPIC'])
  const listOffsets = site.kafka('kafka-get-offsets', ['--topic', 'TOPIC'])
  const sameRun = continueRun(nameStep(TOPIC_STEPS, 'create-topic'))

  return {
    'choose-backup': {
      why: 'A client may have created the topic again. The newest backup then has the new topic, not the lost one.',
      actions: [
        { text: 'See whether the topic exists, and what it holds:', commands: [describeTopic, listOffsets] },
        { text: 'List the backups:', commands: [kdrLine('backup', 'list')] },
      ],
      workedIf: 'there is a backup from before the deletion, or from before the bad records.',
    },
    'save-topic': {
      why: 'The records that were written since the deletion are in no backup. Skip this step if the topic does not exist.',
      actions: [
        {
          text:
            "Stop the topic's producers and consumers. kdr saves the records by itself before it deletes the topic. " +
            'For a copy of your own:',
          commands: [kdrLine('backup', 'create', '--topic', 'TOPIC')],
        },
      ],
      workedIf: 'the offsets no longer change.',
      check: [listOffsets],
    },
    'plan-restore': {
      why: 'A missing permission or a running client must show before the topic is deleted.',
      actions: [
        {
          text:
            'Read the plan. After a purge or a wrong retention, add `--restore-purged`. To undo bad writes, add ' +
            '`--to-time`, which removes every later record. Add the same flag in the next step:',
          commands: [kdrLine('recover', 'topic', 'TOPIC', '--dry-run')],
        },
      ],
      workedIf: 'the dry run exits 0, and names the backup that you expect.',
    },
    'create-topic': {
      why: 'Old records cannot be put before new ones, so the topic is created again with its old partitions.',
      actions: [
        {
          text: 'Only kdr can do this step and the next three. It asks before it deletes the topic:',
          warning: 'Do not delete the topic by hand: its new records would be lost.',
          commands: [kdrLine('recover', 'topic', 'TOPIC')],
        },
      ],
      workedIf: 'the topic has its old number of partitions.',
      check: [describeTopic],
    },
    'restore-records': {
      why: 'The old records get their offsets back, and the saved ones are appended after them.',
      actions: [sameRun],
      workedIf: 'kdr has compared the records, and the offsets are at least those of the backup.',
      check: [listOffsets],
    },
    'restore-groups': {
      why: 'Kafka deletes the offsets of consumer groups with their topic.',
      actions: [sameRun],
      workedIf: 'each group of the topic has offsets, and none is beyond the log end offset.',
      check: [formatDescribeGroupsCommand(site)],
    },
    verify: {
      why: 'The records between the last backup and the deletion stay lost. The end of the run says what is missing.',
      actions: [sameRun, { text: 'Then start the consumers, and after them the producers.', commands: [] }],
      workedIf: 'the run has ended as verified, and the lag of the groups falls.',
      check: [formatDescribeGroupsCommand(site)],
    },
  }
}
