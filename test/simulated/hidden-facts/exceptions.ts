// The only cases in which kdr may go ahead with less knowledge. Nearly all exist because a refusal would block a safe
// recovery: the fact is unknown in every such outage, or for every such login.
import type { Finding } from './search.ts'

interface Exception {
  readonly reason: string
  /** The kinds of facts that may be hidden, by subject. */
  readonly allows: Readonly<Record<string, readonly string[]>>
  /** Limits the exception to this bad news. */
  readonly before?: RegExp
}

/** The facts that show that brokers may take a following controller for the leader. */
const SIGNS_OF_A_SWAP = [
  'brokers.member',
  'coordination.leaderId',
  'coordination.quorum',
  'coordination.voters',
  'members.id',
  'members.startedAt',
  'members.state',
]

export const EXCEPTIONS: readonly Exception[] = [
  {
    reason: 'A stopped pod shows no disk. A minority of the quorum cannot elect itself, and must start to heal.',
    allows: {
      'guard blank-disk': ['members.volumes.state'],
      'blocked start-member': ['members.volumes.state'],
    },
    before:
      /no running node with data to follow|no majority has the committed log|nodes with data start first|must be formatted first/,
  },
  {
    reason: 'A quorum node with data must start to heal. Only a majority that is proven empty forbids that.',
    allows: { 'guard blank-disk': ['members.volumes.state'] },
    before: /run without data and are a majority/,
  },
  {
    reason:
      'A broker that is gone shows no node or disk. Only data that kdr sees outweighs the --gone of the operator.',
    allows: { 'guard blank-disk': ['brokers.member', 'members.volumes.state'] },
    before: /^they have had a leader since, or have a disk again/,
  },
  {
    reason: 'Ids are unread while their servers are down or unmounted. kdr compares the ids that it has.',
    allows: { 'guard other-cluster': ['clusterId', 'members.volumes.clusterId'], 'guard right-pair': ['clusterId'] },
  },
  {
    reason: 'The same comparison of ids is made for each broker that starts with another node.',
    allows: { 'guard blank-disk': ['clusterId', 'members.volumes.clusterId'] },
    before: /belongs to cluster/,
  },
  {
    reason: 'A login for one namespace never reads Kubernetes nodes.',
    allows: { 'guard pod-return': ['members.nodeTrouble'] },
  },
  {
    reason:
      'Without a serving broker, kdr can neither read unclean election nor switch it off. Each partition is still judged.',
    allows: {
      'guard unclean-election': [
        'partitions.uncleanElection',
        'brokers.member',
        'brokers.registered',
        'brokers.reachable',
      ],
    },
    before: /^unclean election is on/,
  },
  {
    reason: 'A node that Kafka or the quorum shows in sync runs on its data, unless kdr sees the opposite.',
    allows: {
      'guard unclean-election': ['members.state', 'brokers.member', 'brokers.registered'],
      'guard blank-disk': ['members.volumes.state'],
    },
    before: /could not read them on its disk|there is no quorum without/,
  },
  {
    reason: 'A disk that may not be mounted is judged as an empty one, by the guard blank-disk.',
    allows: { 'guard unclean-election': ['members.volumes.state'] },
    before: /could not read them on its disk/,
  },
  {
    reason: 'The only replica of a partition may start unread, because no other copy can be truncated.',
    allows: { 'guard unclean-election': ['platform.replicas()'], 'question start-broker': ['platform.replicas()'] },
    before: /no other disk has their records|will be lost/,
  },
  {
    reason: 'Many containers never show their settings or disk. The guards of the start still judge the disk.',
    allows: { 'blocked classify-failure': ['members.configured', 'members.volumes.state', 'coordination'] },
    before: /without its generated id/,
  },
  {
    reason: 'Voters are unread in every election. kdr stops none of them, and its later wait for the quorum decides.',
    allows: {
      'work stop-member': ['coordination.quorum', 'coordination.voters', 'members.id', 'members.startedAt'],
      'done start-member': ['members.state', 'members.volumes.state'],
    },
  },
  {
    reason: 'kdr restarts no controller on a guess. Its later wait for the brokers to follow the leader decides.',
    allows: {
      'work find-swapped-controllers': ['members', 'brokers', 'coordination', ...SIGNS_OF_A_SWAP],
      'work stop-follower': SIGNS_OF_A_SWAP,
    },
  },
  {
    reason: 'A broker with an unread disk starts alone, and that start has already waited for it.',
    allows: { 'work await-rejoin': ['platform.replicas()'] },
  },
  {
    reason: 'kdr recreates no StatefulSet on a guess. The same task runs again before the start of each broker.',
    allows: { 'work free-ordinals': ['partitions.elr', 'members.workload'] },
  },
  {
    reason: 'A probe changes nothing of the users, and the verification reports one that has failed or has not run.',
    allows: {
      'blocked canary': ['brokers.advertised'],
      'work canary': ['brokers', 'brokers.reachable', 'brokers.advertised'],
      'work probe-registry': ['registry', 'registry.instances.reads'],
    },
  },
  {
    reason: 'The result only names the files of evidence. The file itself says that a server did not answer.',
    allows: { 'notice capture-evidence': ['coordination.fourLetterWord()'] },
  },
  {
    reason: 'Unread groups become a follow-up only if a log may have lost records. Otherwise none can be affected.',
    allows: { 'notice find-affected-groups': ['backup.topics()', 'backup.groupOffsets()'] },
  },
]

export const listAllowed = ({ allows }: Exception): readonly string[] =>
  Object.entries(allows).flatMap(([subject, kinds]) => kinds.map((kind) => `${subject} without ${kind}`))

export const isExcused = ({ subject, fact, before }: Finding): boolean =>
  EXCEPTIONS.some((each) => each.allows[subject]?.includes(fact.kind) && (each.before?.test(before) ?? true))
