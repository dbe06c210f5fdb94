// Holds the instructions that `kdr show multi-broker` prints for doing each step of steps.ts by hand.
import { formatAlterConfigCommand } from '../../model/kafka-tools.ts'
import {
  EMPTY_LEADER_RISK,
  electPreferredLeadersByHand,
  formatFindHangingCommands,
  formatListBrokersCommand,
  formatListPartitionsCommand,
  inspectClusterByHand,
  readLogs,
  verifyCluster,
  warnOfPodDeletion,
} from '../shared/by-hand/shared.ts'
import { mayRunOn, type PageSite } from '../shared/by-hand/site.ts'
import { kdrLine, nameStep, type PageTexts } from '../shared/by-hand/text.ts'
import { MULTI_BROKER_STEPS } from './steps.ts'

const UNCLEAN_ELECTION = 'unclean.leader.election.enable'

export const writeMultiBrokerPage = (site: PageSite): PageTexts<typeof MULTI_BROKER_STEPS> => {
  const recover = kdrLine('recover', 'multi-broker')
  const leaderless = formatListPartitionsCommand(site, 'unavailable')
  const findUnclean = `${site.kafka('kafka-topics', ['--describe'])} | grep -F ${UNCLEAN_ELECTION}=true`
  const startEach = site.failedBrokers.map(({ id, node }) => ({ text: `Broker ${id}:`, commands: site.start(node) }))

  return {
    'check-cluster': {
      why: 'The brokers that still run may have the last in-sync replicas. Never stop them, and never scale them to 0.',
      actions: [
        ...inspectClusterByHand(site),
        {
          text: 'Read the log of each broker that is down, and repair the cause of its failure:',
          commands: site.failedBrokers.flatMap(({ node }) => readLogs(site, node)),
        },
        {
          text: "If no broker answers, Kafka's tools show nothing. The dry run reads the disks, and prints the order of the starts:",
          commands: [kdrLine('recover', 'multi-broker', '--dry-run')],
        },
      ],
      workedIf:
        'the quorum has a leader, and you know which brokers are down and which of them still have their disks.',
    },
    'prepare-starts': {
      why: 'With unclean leader election, the first broker that starts becomes the leader, even if it lacks records.',
      actions: [
        { text: 'List the topics that have unclean leader election on:', commands: [findUnclean] },
        {
          text: 'Turn it off for each of them, and note their names:',
          commands: [formatAlterConfigCommand(site, { type: 'topic', name: 'TOPIC' }, { [UNCLEAN_ELECTION]: 'false' })],
        },
        {
          text:
            'Let kdr do this step and the rest if no broker answers, after a power cut, or if a disk comes from a snapshot.' +
            (mayRunOn(site, 'kubernetes') ? ' Do the same if a broken pod keeps the pods after it from starting.' : ''),
          warning: 'Start no broker by hand in these cases. Only kdr compares the records on the disks first.',
          commands: [recover],
        },
      ],
      workedIf: 'the first command prints nothing.',
    },
    'start-brokers': {
      why: 'A partition gets a leader again when a broker of its last known ISR is back.',
      actions: [
        {
          text:
            'List the partitions without a leader. First start the brokers that their lines name under Isr, Elr or ' +
            'LastKnownElr. Start one at a time, and wait until it is registered.',
          warning: `Start only a broker that is down and has its own, intact disk. ${EMPTY_LEADER_RISK}${warnOfPodDeletion(site)}`,
          commands: [leaderless],
        },
        ...startEach,
      ],
      workedIf: 'each broker that you have started is in the list of brokers.',
      check: [formatListBrokersCommand(site)],
    },
    'elect-leaders': {
      why: 'If every in-sync replica of a partition is lost, any other leader lacks records. That loss is your decision.',
      actions: [
        { text: 'List the partitions that still have no leader:', commands: [leaderless] },
        {
          text: 'If there are any, let kdr compare their replicas. It counts the loss, and asks before it elects:',
          warning:
            'Do not run an unclean election by hand. Kafka elects the first replica that runs, ' +
            'not the one with the most records, and the others delete what it lacks.',
          commands: [recover],
        },
      ],
      workedIf: 'the list is empty.',
    },
    'start-other-brokers': {
      why: 'Once every partition has a leader, a broker with an empty disk can do no harm. It copies from the leaders.',
      actions: [
        {
          text: `Start the brokers that are still down, with the commands of ${nameStep(MULTI_BROKER_STEPS, 'start-brokers')}. Then repeat this every minute:`,
          warning: 'Start them only if every partition has a leader. Leave an unformatted KRaft disk to kdr.',
          commands: [formatListBrokersCommand(site), formatListPartitionsCommand(site, 'under-replicated')],
        },
      ],
      workedIf: 'every broker that will come back is registered, and no partition lacks a replica of such a broker.',
    },
    'move-replicas': {
      why: 'Kafka never replaces the replicas of a lost broker by itself. Skip this step if every broker is back.',
      actions: [
        {
          text:
            'Only kdr plans and throttles these moves, and offers to start a partition empty that has no other replica. ' +
            'Name the broker that will never come back:',
          warning:
            'A broker that is only unreachable is not gone. Delete no topic: its other partitions still have their records.',
          commands: [kdrLine('recover', 'multi-broker', '--gone', 'GONE_ID')],
        },
      ],
      workedIf: 'no reassignment is running, and no partition is under-replicated.',
      check: [
        site.kafka('kafka-reassign-partitions', ['--list']),
        formatListPartitionsCommand(site, 'under-replicated'),
      ],
    },
    'clean-up': {
      why: 'A lost transaction marker stops consumers with `read_committed`, although every broker looks healthy.',
      actions: [
        { text: 'Ask each broker for hanging transactions:', commands: formatFindHangingCommands(site) },
        { text: 'If there are any, end them:', commands: [kdrLine('recover', 'partitions')] },
        {
          text: 'Resume the operators or GitOps tools that you have paused. Turn unclean leader election on again only if you want it.',
          commands: [],
        },
      ],
      workedIf: 'each broker prints only the header of the table.',
    },
    verify: verifyCluster(site, electPreferredLeadersByHand(site), {
      text: 'Count the lost records. This needs a saved state of the cluster or a backup from before the failure:',
      commands: [kdrLine('assess')],
    }),
  }
}
