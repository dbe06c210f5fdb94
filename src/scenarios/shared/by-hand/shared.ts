// Holds the commands and texts that several scenarios share in `kdr show`. That command prints a page which tells an
// operator how to do a recovery by hand, and each scenario has its page in page.ts. The parameter `site` is the cluster
// that the page is written for, and supplies its names and commands.
import { compact } from '../../../collections.ts'
import { nameCommand } from '../../../model/kdr-command.ts'
import { mayRunOn, type PageSite } from './site.ts'
import { type KdrLine, kdrLine, type PageAction, type StepText } from './text.ts'

type KafkaTools = Pick<PageSite, 'kafka'>

/** Returns a command that prints one line for each registered broker. */
export const formatListBrokersCommand = ({ kafka }: KafkaTools): string =>
  `${kafka('kafka-broker-api-versions', [])} | grep -F ') ->'`

export const formatListPartitionsCommand = (
  { kafka }: KafkaTools,
  which: 'unavailable' | 'under-replicated' | 'under-min-isr' | 'at-min-isr',
): string => kafka('kafka-topics', ['--describe', `--${which}-partitions`])

export const formatDescribeGroupsCommand = ({ kafka }: KafkaTools): string =>
  kafka('kafka-consumer-groups', ['--describe', '--all-groups'])

export const formatFindHangingCommands = ({ kafka, brokerIds }: PageSite): readonly string[] =>
  brokerIds.map((id) => kafka('kafka-transactions', ['find-hanging', '--broker-id', id]))

/**
 * Returns a shell command that asks a ZooKeeper server for its mode. It sends `srvr`, the only command that every
 * server permits, and uses bash's /dev/tcp, because most images have no nc.
 */
const askZooKeeper = (address: string): string =>
  `exec 3<>/dev/tcp/${address.replace(/:(\d+)$/, '/$1')} && echo srvr >&3 && grep -e Mode -e Zxid -e serving <&3`

/** Returns the actions that show whether the ZooKeeper ensemble or the KRaft quorum has a leader. */
export const checkQuorumByHand = (site: PageSite): readonly PageAction[] =>
  compact([
    site.mayHaveZooKeeper && {
      text:
        'With ZooKeeper, ask each server for its mode. One must be the leader, and most others followers. ' +
        'Without a leader, the brokers answer from an old cache, in which dead brokers look alive.',
      commands: site.zooKeepers.flatMap(({ node, address }) => site.exec(node, 'bash', '-c', askZooKeeper(address))),
    },
    site.mayHaveKraft && {
      text: 'With KRaft, list the controllers. One must be the leader. Without a leader, the command times out.',
      commands: [site.kafka('kafka-metadata-quorum', ['describe', '--replication'])],
    },
  ])

/** Returns the first actions of a recovery: look at the nodes and the quorum, and save the leaders and ISRs. */
export const inspectClusterByHand = (site: PageSite): readonly PageAction[] => [
  {
    text: 'List the nodes, and the brokers that are registered:',
    commands: [...site.listNodes(), formatListBrokersCommand(site)],
  },
  ...checkQuorumByHand(site),
  {
    text: 'Save the leaders and in-sync replicas (ISR) as they are now:',
    commands: [`${site.kafka('kafka-topics', ['--describe'])} >> partitions-before.txt`],
  },
]

export const readLogs = (site: PageSite, node: string): readonly string[] => [
  ...site.logs(node),
  ...site.cli({ kubernetes: [`logs ${node} --previous --tail=200`, `describe pod ${node}`] }),
]

/** Returns the sentences to add to the warning above a command that starts or restarts a node. */
export const warnOfPodDeletion = (site: PageSite): string =>
  mayRunOn(site, 'kubernetes')
    ? ' On Kubernetes, the command deletes the pod: a pod without a volume claim loses its data. Never add --force.'
    : ''

export const EMPTY_LEADER_RISK =
  'Kafka elects a broker without checking its disk. If that disk is empty, old or damaged, ' +
  'the other replicas delete the records that it lacks.'

export const stopBroker = (site: PageSite): StepText => {
  const [{ id, node }] = site.failedBrokers
  return {
    why: 'A hung process keeps its registration. A broker that starts while its old registration exists exits again.',
    actions: [
      {
        text: `If broker ${id} is still registered, check that the partitions can spare it:`,
        commands: [formatListPartitionsCommand(site, 'at-min-isr'), formatListPartitionsCommand(site, 'under-min-isr')],
      },
      site.platform !== 'kubernetes' && {
        text: 'If its process still runs, stop it:',
        warning:
          `Do not stop it while broker ${id} is in the Isr of a partition that these commands list: writes to that ` +
          'partition would fail. Do not stop it while it recovers its logs, or while the quorum needs its vote.',
        commands: site.stop(node),
      },
      mayRunOn(site, 'kubernetes') && {
        text:
          'On Kubernetes, stop nothing: a deleted pod starts again at once, before you have checked its disk. ' +
          'If the broker is in the Isr of a listed partition, wait until it is not. Then go to the next step.',
        commands: [],
      },
    ],
    workedIf: `broker ${id} is not in the list of brokers. Its session ends up to 20 s after its process.`,
    check: [formatListBrokersCommand(site)],
  }
}

/** Returns the text of the step that checks a broker's disk. `recover` is the command that recovers this broker. */
export const checkBrokerDisks = (site: PageSite, recover: KdrLine): StepText => ({
  why: EMPTY_LEADER_RISK,
  actions: [
    { text: 'List the partitions that have no leader:', commands: [formatListPartitionsCommand(site, 'unavailable')] },
    {
      text:
        'If the list is not empty, this broker may have the last copy of these partitions. ' +
        'Only kdr compares the disks before a start, so let it do this step and the rest:',
      warning: 'Do not start the broker by hand then, and do not delete, format or replace its disk.',
      commands: [recover],
    },
  ],
  workedIf: 'the list is empty while this broker is not registered. Other brokers then lead all partitions.',
})

export const startBroker = (site: PageSite, recover: KdrLine): StepText => {
  const [{ id, node }] = site.failedBrokers
  return {
    why: 'The broker keeps its id and its replicas, so it copies only the records that it has missed.',
    actions: [
      {
        text: `Start broker ${id}, and read its log:`,
        warning: `Start it only if it is not registered, and the step before has listed no partition.${warnOfPodDeletion(site)}`,
        commands: [...site.start(node), ...site.logs(node)],
      },
      {
        text: 'If it exits because of a damaged file or an unformatted disk, let kdr repair that:',
        warning: 'Do not delete files or edit meta.properties by hand.',
        commands: [recover],
      },
    ],
    workedIf: `broker ${id} is in the list of brokers again. After a crash, it first recovers its logs.`,
    check: [formatListBrokersCommand(site)],
  }
}

export const waitForReplicas = (site: PageSite): StepText => ({
  why: 'Until its replicas are in sync, a second failure can stop writes or lose records. Restart no other broker.',
  actions: [
    { text: 'Repeat this command every minute:', commands: [formatListPartitionsCommand(site, 'under-replicated')] },
  ],
  workedIf: `it prints nothing. If the list stops shrinking, \`${nameCommand('diagnose')}\` names the cause.`,
})

const TEST_TOPIC = ['--topic', 'kdr-test-by-hand']

export const sendTestRecord = ({ kafka }: KafkaTools, replicationFactor = 3): PageAction => ({
  text: 'Send a record through a test topic, read it back, and delete that topic. Lower the replication factor if you have fewer brokers:',
  commands: [
    kafka('kafka-topics', [
      '--create',
      ...TEST_TOPIC,
      '--partitions',
      '1',
      '--replication-factor',
      `${replicationFactor}`,
    ]),
    kafka('kafka-console-producer', [...TEST_TOPIC, '--request-required-acks', 'all'], ['hello']),
    kafka('kafka-console-consumer', [
      ...TEST_TOPIC,
      '--from-beginning',
      '--max-messages',
      '1',
      '--timeout-ms',
      '60000',
    ]),
    kafka('kafka-topics', ['--delete', ...TEST_TOPIC]),
  ],
})

export const electPreferredLeadersByHand = ({ kafka }: KafkaTools): PageAction => ({
  text: 'Elect the preferred leaders. Kafka elects only replicas that are in sync:',
  commands: [kafka('kafka-leader-election', ['--election-type', 'preferred', '--all-topic-partitions'])],
})

/** Returns the text of the last step of a recovery. `extraActions` come after the test record. */
export const verifyCluster = (site: PageSite, ...extraActions: readonly PageAction[]): StepText => ({
  why: 'A node that runs proves little. Only a record that is written and read back shows that clients can work.',
  actions: [
    sendTestRecord(site, site.platform === null ? 3 : Math.min(3, site.brokerIds.length)),
    ...extraActions,
    { text: 'Let kdr check the rest, such as disks, consumer groups and services:', commands: [kdrLine('verify')] },
  ],
  workedIf: 'the consumer prints `hello`, and no partition is under-replicated, now and a minute later.',
  check: [formatListPartitionsCommand(site, 'under-replicated')],
})
