// Holds the instructions that `kdr show zookeeper` prints for doing each step of steps.ts by hand.
import {
  checkQuorumByHand,
  formatListBrokersCommand,
  formatListPartitionsCommand,
  readLogs,
  verifyCluster,
  warnOfPodDeletion,
} from '../shared/by-hand/shared.ts'
import type { PageSite } from '../shared/by-hand/site.ts'
import { kdrLine, type PageTexts } from '../shared/by-hand/text.ts'
import type { QUORUM_STEPS } from './steps.ts'

export const writeQuorumPage = (site: PageSite): PageTexts<typeof QUORUM_STEPS> => {
  const recover = kdrLine('recover', 'quorum')
  const listTopics = site.kafka('kafka-topics', ['--list'])

  return {
    'check-quorum': {
      why: 'Brokers that run keep serving without the quorum, but a broker that stops cannot start again. Restart no broker.',
      actions: [
        { text: 'List the nodes:', commands: site.listNodes() },
        ...checkQuorumByHand(site),
        {
          text: 'Read the log of each node of the quorum that fails, and repair the cause:',
          commands: site.failedVoters.flatMap((node) => readLogs(site, node)),
        },
      ],
      workedIf: 'you know which nodes of the quorum are down, and why.',
    },
    'prepare-repair': {
      why: 'Nodes with empty disks can elect each other. The nodes that have the metadata then delete it.',
      actions: [
        {
          text: 'Find out which nodes still have their data. The dry run reads the disks, and changes nothing:',
          commands: [kdrLine('recover', 'quorum', '--dry-run')],
        },
        {
          text: 'After a power cut, or if brokers are down too, let kdr do this step and the rest:',
          warning:
            'Start no node by hand then. With a quorum, the first broker that starts leads, ' +
            'and the others delete the records that it lacks.',
          commands: [recover],
        },
      ],
      workedIf: 'the brokers run, and most nodes of the quorum have their data.',
    },
    'repair-quorum': {
      why: 'The quorum is back as soon as most of its nodes run with their data.',
      actions: [
        {
          text: 'Start the nodes that are down and have their data, one at a time.',
          warning: `Leave the nodes alone that serve. Start none with an empty disk, and format none.${warnOfPodDeletion(site)}`,
          commands: [],
        },
        ...site.failedVoters.map((node) => ({ text: `Node ${node}:`, commands: site.start(node) })),
        {
          text: 'Only kdr adds nodes with empty disks in a safe order, or rebuilds the metadata from a copy:',
          commands: [recover],
        },
        site.mayHaveZooKeeper && {
          text: "If every ZooKeeper disk is empty, it needs a copy of one server's data:",
          commands: [kdrLine('recover', 'quorum', '--snapshot', 'COPY')],
        },
      ],
      workedIf: 'every node of the quorum runs.',
      check: site.listNodes(),
    },
    'wait-for-quorum': {
      why: 'A node that runs may not have joined. Until all have, one more failure ends the quorum again.',
      actions: checkQuorumByHand(site),
      workedIf: 'one node is the leader, and all others follow it. KRaft controllers also show a lag near 0.',
    },
    'reconnect-brokers': {
      why: 'Brokers reconnect by themselves. A quorum that has lost the metadata looks healthy, but knows no topic.',
      actions: [
        {
          text: 'Wait a minute. Then list the brokers and the topics:',
          warning: 'If topics are missing, restart no broker: it would discard its copy of the metadata.',
          commands: [formatListBrokersCommand(site), listTopics],
        },
        {
          text: 'Only kdr also compares the metadata with what the brokers have, and finds a stalled controller:',
          commands: [kdrLine('diagnose')],
        },
      ],
      workedIf:
        'every broker that runs is registered, no topic is missing, and the diagnosis finds no fault of the quorum.',
    },
    'start-brokers': {
      why: 'A broker that has exited during the outage can start now. Skip this step if every broker is registered.',
      actions: [
        {
          text: 'Follow the page for one broker, or that for several:',
          commands: [kdrLine('show', 'single-broker'), kdrLine('show', 'multi-broker')],
        },
      ],
      workedIf: 'every broker is registered, and no partition is under-replicated.',
      check: [formatListBrokersCommand(site), formatListPartitionsCommand(site, 'under-replicated')],
    },
    verify: verifyCluster(site),
  }
}
