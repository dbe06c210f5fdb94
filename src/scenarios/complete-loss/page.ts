// Holds the instructions that `kdr show complete-loss` prints for doing each step of steps.ts by hand. A person can
// build the cluster, but only kdr can read its backups.
import type { StepIdOf } from '../../engine/outline.ts'
import {
  checkQuorumByHand,
  formatDescribeGroupsCommand,
  formatListBrokersCommand,
  verifyCluster,
} from '../shared/by-hand/shared.ts'
import type { PageSite } from '../shared/by-hand/site.ts'
import { continueRun, kdrLine, nameStep, type PageTexts } from '../shared/by-hand/text.ts'
import { COMPLETE_LOSS_STEPS } from './steps.ts'

const citeStep = (id: StepIdOf<typeof COMPLETE_LOSS_STEPS>): string => nameStep(COMPLETE_LOSS_STEPS, id)

export const writeCompleteLossPage = (site: PageSite): PageTexts<typeof COMPLETE_LOSS_STEPS> => {
  const showBackup = kdrLine('backup', 'show', 'BACKUP')
  const describeTopics = site.kafka('kafka-topics', ['--describe'])
  const listOffsets = site.kafka('kafka-get-offsets', [])

  return {
    'check-loss': {
      why: 'A disk that is left has newer records than any backup. Not reachable and not mounted do not mean lost.',
      actions: [
        {
          text: 'Look for nodes and volumes that are left. A Released volume and a stopped container may still have data:',
          warning:
            'Delete no volume. Never start an old broker disk with a new quorum, and never edit meta.properties.',
          commands: [...site.listNodes(), ...site.cli({ kubernetes: ['get pvc,pv'], docker: ['volume ls'] })],
        },
        { text: 'Let kdr read the disks that it finds:', commands: [kdrLine('diagnose')] },
      ],
      workedIf: 'no disk of a broker has data. Otherwise follow the diagnosis instead of this page.',
    },
    'choose-backup': {
      why: 'A damaged backup must show before anything is built.',
      actions: [
        {
          text: 'Choose the newest complete backup of this cluster, and verify it. BACKUP is its name from here on:',
          commands: [kdrLine('backup', 'list'), kdrLine('backup', 'verify', 'BACKUP')],
        },
      ],
      workedIf: 'the verification exits 0. Otherwise take the backup before it.',
    },
    'accept-loss': {
      why: 'Everything that was written after the backup is lost.',
      actions: [
        { text: 'Read the time of the backup, and which topics it leaves out:', commands: [showBackup] },
        { text: 'If you have a standby cluster, a failover may lose less.', commands: [] },
      ],
      workedIf: 'the incident lead has accepted the loss since that time.',
    },
    'stop-applications': {
      why: 'A client that reaches the empty cluster creates topics and commits offsets that the restore must not overwrite.',
      actions: [
        {
          text: 'If a Schema Registry still runs, export its schemas. Its memory may have the last copy of the newest ones.',
          commands: [kdrLine('schemas', 'export', 'FILE')],
        },
        {
          text:
            'Stop every producer and consumer, the Schema Registry and Kafka Connect, wherever they run. ' +
            'Note how many instances each has, and pause the tools that would start them again.',
          commands: site.cli({
            kubernetes: ['scale deployment APPLICATION --replicas=0'],
            docker: ['stop APPLICATION'],
          }),
        },
      ],
      workedIf: 'no client runs.',
    },
    'deploy-cluster': {
      why: 'The restore needs an empty cluster with as many brokers as the topics have replicas.',
      actions: [
        {
          text: 'Deploy only the quorum and the brokers from your deployment files, on empty disks.',
          warning:
            'Leave out the Schema Registry, Connect and the applications. Under Strimzi, let kdr rebuild instead: ' +
            'its operators create topics and users by themselves.',
          commands: site.cli({
            kubernetes: ['apply -f MANIFESTS'],
            docker: ['compose -f COMPOSE_FILE up -d --no-deps KAFKA_SERVICES'],
          }),
        },
      ],
      workedIf: 'every node of the quorum and every broker runs.',
      check: site.listNodes(),
    },
    'wait-for-cluster': {
      why: 'A node that is ready may not have joined the cluster yet.',
      actions: [
        ...checkQuorumByHand(site),
        {
          text: 'List the brokers and the topics:',
          commands: [formatListBrokersCommand(site), site.kafka('kafka-topics', ['--list'])],
        },
      ],
      workedIf: 'the quorum has a leader, every broker is registered, and no topic of an application exists.',
    },
    'restore-settings': {
      why: 'Users, ACLs and quotas were stored in the quorum. Without them, the applications cannot log in or write.',
      actions: [
        {
          text: "Only kdr reads the backup. This command restores ACLs and quotas, and creates the next step's topics:",
          commands: [kdrLine('backup', 'restore', 'BACKUP', 'metadata')],
        },
        {
          text:
            'Set what it lists as not restored, such as SCRAM users and dynamic settings of brokers. ' +
            'No backup has the passwords: take them from your secret store.',
          commands: [],
        },
      ],
      workedIf: 'the ACLs and users are back. Without an authorizer, the first command fails: there are no ACLs then.',
      check: [
        site.kafka('kafka-acls', ['--list']),
        site.kafka('kafka-configs', ['--describe', '--entity-type', 'users']),
      ],
    },
    'create-topics': {
      why: 'A topic needs its old number of partitions, or keys would go to other partitions than before.',
      actions: [continueRun(citeStep('restore-settings'))],
      workedIf: 'the cluster has the topics of the backup, with the same numbers of partitions.',
      check: [showBackup, describeTopics],
    },
    'restore-first-topics': {
      why: 'A large restore takes hours, and the most important applications need not wait for all of it.',
      actions: [
        {
          text:
            `Skip this step if no topic is urgent. Otherwise run this command instead of that of ${citeStep('restore-records')}. ` +
            'It restores the matching topics first, and then all others:',
          commands: [kdrLine('backup', 'restore', 'BACKUP', 'data', '--first', 'TOPIC_GLOB')],
        },
      ],
      workedIf: 'kdr says that these topics are open.',
    },
    'restore-records': {
      why: 'Each record must get back its partition, offset, timestamp and headers. No tool of Kafka can do that.',
      actions: [
        {
          text: 'Load the records:',
          warning: 'Keep the clients stopped until kdr has finished.',
          commands: [kdrLine('backup', 'restore', 'BACKUP', 'data')],
        },
      ],
      workedIf: 'kdr has compared the restored records with the backup, and the partitions have offsets again.',
      check: [listOffsets],
    },
    'restore-groups': {
      why: 'A consumer group without offsets reads everything again, or skips to the end.',
      actions: [continueRun(citeStep('restore-records'))],
      workedIf: 'every group has offsets, and none is beyond the log end offset.',
      check: [formatDescribeGroupsCommand(site)],
    },
    'open-topics': {
      why: 'During the load, the topics have other settings, so that retention deletes no restored record.',
      actions: [continueRun(citeStep('restore-records'))],
      workedIf: 'the restore has exited 0, and the topics have their old settings. Do what its last lines list.',
      check: [describeTopics],
    },
    'start-services': {
      why: 'A producer that starts before the schemas are back registers new ones under old ids.',
      actions: [
        { text: 'Start the Schema Registry first, if you have one.', commands: [] },
        {
          text: 'If it lacks subjects, restore the schemas with their ids:',
          commands: [kdrLine('recover', 'schema-registry', '--backup', 'BACKUP')],
        },
        {
          text: 'Then start Kafka Connect, the consumers, and at last the producers. Restart every client that has kept running.',
          warning: 'Empty the state.dir of each Kafka Streams instance first: its state is newer than the backup.',
          commands: site.cli({
            kubernetes: ['scale deployment APPLICATION --replicas=COUNT'],
            docker: ['start APPLICATION'],
          }),
        },
      ],
      workedIf: 'the consumer groups have members, and their lag falls.',
      check: [formatDescribeGroupsCommand(site)],
    },
    verify: verifyCluster(site, {
      text: 'The new cluster has a new id, so its next backup must be a full one:',
      commands: [kdrLine('backup', 'create')],
    }),
  }
}
