// Each rule that keeps the start of broker 1 from deleting acknowledged records.
import { describe, expect, it } from 'vitest'
import {
  checkForeignFolders,
  recordLossAtStartGuard,
  recordLossGuard,
  recordLossOnNodesGuard,
  recordLossOnRestartGuard,
} from '../../../../src/judgement/guards/replicas.ts'
import type { DiskListing, ReplicaFacts } from '../../../../src/judgement/loss/compare-replicas.ts'
import { mapKnown } from '../../../../src/model/known.ts'
import type { LogSignal } from '../../../../src/model/node.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import {
  checking,
  hiding,
  holdingTogether,
  itJudges,
  withBlankDisk,
  withOrders,
  withUnreadDisk,
} from '../../../helpers/refusals.ts'
import { makeRemovedReplica, makeReplicaFacts, makeReplicaLog } from '../../../helpers/replicas.ts'
import {
  asKnown,
  changeBroker,
  changeNode,
  makeHealthySurvey,
  makeVolume,
  UNKNOWN_VALUE,
  withDeadBroker,
} from '../../../helpers/survey.ts'

type Situation = readonly [now: Survey, disks: Parameters<typeof makeReplicaFacts>[0], facts?: Partial<ReplicaFacts>]
const starting =
  (...brokers: number[]) =>
  ([now, disks, facts]: Situation) =>
    recordLossGuard(
      () => makeReplicaFacts(disks, facts),
      () => brokers,
    ).check(now, null)

const healthy = makeHealthySurvey('kraft')
const dead = [1, 2, 3].reduce(withDeadBroker, healthy)
const offlineWith = (...isr: number[]) => withOrders(dead, [{ leader: -1, isr }])
const offline = offlineWith(1)
const blind = hiding(dead, 'partitions')
const led = withOrders(withDeadBroker(healthy, 1), [{ leader: 2, isr: [2] }])

const WHOLE = makeReplicaLog(10, { highWatermark: 10 })
const BEHIND = makeReplicaLog(5, { highWatermark: 5 })
const CUT = makeReplicaLog(5, { highWatermark: 10 })
const FOREIGN = makeReplicaLog(10, { topicId: 'other', highWatermark: 10 })
const REMOVED = makeRemovedReplica(10)
const LOSS = 'UNCLEAN lose-data(orders-0): '
const LOSS_FOR_NOW = 'UNCLEAN waits lose-data(orders-0): '
const UNNAMED = 'UNCLEAN waits lose-data(): *neither the partitions nor its disk'

describe('a broker whose disk is unread', () => {
  itJudges(starting(1), [
    ['if it may lead', [offline, [null, WHOLE, WHOLE]], `${LOSS_FOR_NOW}*(the port timed out)`],
    ['if no disk was listed', [offline, []], `${LOSS_FOR_NOW}*(not read yet)`],
    [
      'if only one segment is unread',
      [offline, [makeReplicaLog(5, { unread: 'I/O error' }), WHOLE, WHOLE]],
      `${LOSS_FOR_NOW}*(I/O error)`,
    ],
    ['if it cannot lead', [offlineWith(2), [null, null, null]]],
    ['if it has the only replica', [withOrders(dead, [{ leader: -1, replicas: [1] }]), [null]]],
    ['if it is not mounted, which blank-disk refuses', [withUnreadDisk(offline, 'kafka1'), [null, WHOLE, WHOLE]]],
    ['if the other disks name the partitions', [blind, [null, WHOLE, WHOLE]], LOSS_FOR_NOW],
    ['if another unread disk may share further partitions', [blind, [null, null, WHOLE]], LOSS_FOR_NOW, UNNAMED],
    ['if no disk names a partition', [blind, [null, null, null]], `${UNNAMED} (the port timed out)`],
    ['if all other brokers are given up', [blind, [null, null, null], { gone: [2, 3] }]],
    [
      'if a node may run a further broker',
      [changeBroker(blind, 2, { member: UNKNOWN_VALUE }), [null], { gone: [2, 3] }],
      UNNAMED,
    ],
    ['the only broker', [hiding(makeHealthySurvey('combined', 1), 'partitions'), [null]]],
    ['if the brokers are unread', [hiding(offline, 'brokers'), []], 'UNCLEAN waits: kdr could not read the brokers'],
  ])
  itJudges(starting(1, 2), [
    [
      'several such brokers at once, without waiting',
      [offlineWith(1, 2), [null, null, WHOLE]],
      `${LOSS}broker 1`,
      `${LOSS}broker 2`,
    ],
  ])
  itJudges(starting(), [['unread brokers if none starts', [hiding(offline, 'brokers'), []]]])
})

describe('a broker that may lead', () => {
  const failure = { name: 'orders-0', from: 2, to: 1, why: 'no space' }
  const failing = (diverged: boolean) => ({
    starting: [2],
    copyFailures: new Map([['orders-0', [{ ...failure, diverged }]]]),
  })
  const LACKS = `${LOSS}Kafka may make broker 1 the leader*`
  const NO_EPOCHS = makeReplicaLog(10, { epoch: null })
  const tiered = withOrders(dead, [{ leader: -1, isr: [1] }], { isTiered: true })
  itJudges(starting(1), [
    ['with every record', [offlineWith(1, 2), [WHOLE, CUT, null]]],
    ['with an undamaged log while the partitions are unread', [blind, [WHOLE, null, null]]],
    [
      'without records of a stopped broker',
      [offline, [BEHIND, WHOLE, BEHIND]],
      `${LACKS}of broker 2 [orders-0] -> *multi-broker`,
    ],
    [
      'without records, even if the state of its volume is unread',
      [withUnreadDisk(offline, 'kafka1'), [BEHIND, WHOLE, BEHIND]],
      LACKS,
    ],
    ['with an empty disk, which blank-disk refuses', [withBlankDisk(offline, 'kafka1'), [[], WHOLE, WHOLE]]],
    ['without records that may never have been acknowledged', [offline, [BEHIND, makeReplicaLog(10), BEHIND]]],
    [
      'without records of a broker that this run starts',
      [offline, [BEHIND, WHOLE, null], { starting: [2] }],
      `${LACKS}-> copy the folder`,
    ],
    [
      'without records of a running broker',
      [withOrders(led, [{ leader: -1, isr: [1] }]), [BEHIND, WHOLE, BEHIND]],
      `${LACKS}-> stop broker 2`,
    ],
    [
      'for now if that broker is about to be elected',
      [withOrders(led, [{ leader: -1, isr: [1, 2] }]), [BEHIND, WHOLE, BEHIND]],
      LOSS_FOR_NOW,
    ],
    ['without waiting if that broker is dead', [offlineWith(1, 2), [BEHIND, WHOLE, BEHIND]], LACKS],
    [
      'after a failed copy',
      [offline, [BEHIND, WHOLE, BEHIND], failing(false)],
      `${LACKS}The copy failed: no space*-> repair`,
    ],
    [
      'if the logs have diverged',
      [offline, [BEHIND, WHOLE, BEHIND], failing(true)],
      `${LACKS}-> no replica has every record`,
    ],
    [
      'once for a log that is both cut and behind',
      [offline, [CUT, WHOLE, null], { starting: [2] }],
      `${LACKS}-> make the disk of broker 3`,
    ],
    [
      'with a cut log while another disk is unread',
      [offline, [CUT, BEHIND, null]],
      `${LOSS}*the disk of broker 3 may have records`,
    ],
    [
      'with a cut log, even if another log is shorter still',
      [withOrders(dead, [{ leader: -1, replicas: [2, 1, 3], isr: [1, 2] }]), [CUT, REMOVED, null]],
      `${LOSS}*the disk of broker 3 may have records`,
    ],
    ['with a cut log if no disk has more', [offline, [CUT, BEHIND, BEHIND]]],
    ['with a contested topic id', [blind, [FOREIGN, WHOLE, []]], `${LOSS}the folder orders-0 has another topic id`],
    [
      'if only the topic ids of other brokers are contested',
      [blind, [makeReplicaLog(0, { topicId: null }), FOREIGN, WHOLE]],
    ],
    ['without a folder that had records', [offline, [REMOVED, [], []]], `${LOSS}*with an empty log*had 10 records`],
    [
      'without a folder if it is not the first replica',
      [withOrders(dead, [{ leader: -1, replicas: [2, 1], isr: [1] }]), [REMOVED, makeReplicaLog(0)]],
      `${LOSS}*with an empty log`,
    ],
    ['without a folder that had no records', [offline, [[], [], []]]],
    [
      'with an empty folder, which cannot have been moved',
      [offline, [makeReplicaLog(0, { highWatermark: 10 }), [], []]],
    ],
    ['without a folder that an unread disk may have', [offline, [REMOVED, [], null]], `${LOSS}*the disk of broker 3`],
    ['without a folder that another disk has in part', [offline, [REMOVED, BEHIND, []]], LACKS],
    ['without the epochs of a tiered partition', [tiered, [NO_EPOCHS, WHOLE, WHOLE]], `${LOSS}*no leader epochs`],
    ['if only another broker lacks those epochs', [tiered, [WHOLE, NO_EPOCHS, WHOLE]]],
  ])
})

describe('a broker that has died of a damaged segment', () => {
  const logging = (now: Survey, folder = 'orders-0', last: LogSignal['kind'] = 'fatal') => {
    const line = `org.apache.kafka.common.errors.CorruptRecordException: Found record size 0 smaller than minimum record overhead (14) in file /data/${folder}/00000000000000000000.log.`
    return changeNode(now, 'kafka1', {
      signals: asKnown([
        { kind: 'corrupt-data', line },
        { kind: last, line: '' },
      ]),
    })
  }
  const ALL = [WHOLE, WHOLE, WHOLE]
  itJudges(starting(1), [
    ['if it may lead', [logging(offline), ALL], `${LOSS}broker 1 has a damaged segment`],
    [
      'if it has the only whole copy',
      [logging(offlineWith(2)), [WHOLE, BEHIND, BEHIND]],
      `${LOSS}broker 1 has a damaged segment`,
    ],
    ['if it will follow a whole copy', [logging(offlineWith(2)), ALL]],
    ['if the segment is of another partition', [logging(offline, 'bills-0'), ALL]],
    ['if it is no replica any more', [logging(withOrders(dead, [{ leader: -1, replicas: [2] }])), [WHOLE, null]]],
    ['if it has started since', [logging(offline, 'orders-0', 'started'), ALL]],
    ['if the platform offers no log', [changeNode(offline, 'kafka1', { signals: UNKNOWN_VALUE }), ALL]],
  ])
})

describe('a broker that will follow', () => {
  const leaderAt = (end: number, name = 'orders-0') => ({ leaderEnds: new Map([[1, new Map([[name, end]])]]) })
  const DELETES = `${LOSS}broker 1 has acknowledged records that the running leaders lack*-> stop broker`
  const halfBlank = changeNode(led, 'kafka1', {
    volumes: [makeVolume('first'), makeVolume('second', { state: asKnown('blank') })],
  })
  const blindlyLed = hiding(led, 'partitions')
  itJudges(starting(1), [
    ['a leader that has every record', [led, [WHOLE, CUT], leaderAt(10)]],
    ['a leader that lacks a record', [led, [WHOLE], leaderAt(9)], `${DELETES} 2`],
    [
      'such a leader with id 0',
      [withOrders(led, [{ replicas: [0, 1], isr: [0] }]), [WHOLE], leaderAt(9)],
      `${DELETES} 0`,
    ],
    ['such a leader, even if another disk of the broker is empty', [halfBlank, [WHOLE], leaderAt(9)], DELETES],
    [
      'such a leader if the topic allows unclean election',
      [led, [WHOLE], { ...leaderAt(9), uncleanTopics: new Set(['orders']) }],
    ],
    ['if that leader has stopped since', [offlineWith(2), [WHOLE], leaderAt(9)]],
    ['without a folder of the partition', [led, [[]], leaderAt(9)]],
    ['with a disk that was not listed', [led, [], leaderAt(9)]],
    ['a silent leader whose disk lacks records', [led, [WHOLE, CUT, WHOLE], leaderAt(0, 'bills-0')], `${DELETES} 2`],
    ['if only another follower lacks records', [withOrders(led, [{ leader: 2, isr: [2, 3] }]), [WHOLE, WHOLE, CUT]]],
    ['if the broker lacks those records too', [led, [BEHIND, CUT, WHOLE]]],
    [
      'if only a stopped broker lacks them',
      [withOrders(withDeadBroker(led, 2), [{ leader: -1, isr: [2] }]), [WHOLE, CUT, WHOLE]],
    ],
    ['a leader with a folder of another topic', [led, [WHOLE, FOREIGN, WHOLE]], DELETES],
    [
      'a running broker with a cut log while the partitions are unread',
      [blindlyLed, [WHOLE, CUT, WHOLE], leaderAt(9)],
      DELETES,
    ],
    ['a running broker that may only be stale', [blindlyLed, [WHOLE, BEHIND, WHOLE]]],
    [
      'a running broker whose topic id kdr can only guess',
      [blindlyLed, [WHOLE, makeReplicaLog(10, { topicId: null }), WHOLE]],
    ],
  ])
})

describe('the brokers that are checked', () => {
  const facts = () => makeReplicaFacts([WHOLE, CUT, WHOLE])
  const now = offlineWith(2)
  itJudges(checking(recordLossAtStartGuard(facts), { broker: 1 }), [
    ['a whole copy that starts alone', now],
    ['a broker on an unknown node, which blank-disk judges', changeBroker(now, 1, { member: UNKNOWN_VALUE })],
    ['a cut log that starts with it', holdingTogether(now, 'kafka1', 'kafka2'), LOSS],
  ])
  const startingNode = (name: string) =>
    checking(
      recordLossOnNodesGuard(facts, () => [name]),
      null,
    )
  itJudges(startingNode('kafka2'), [
    ['the node of a cut log', now, LOSS],
    ['that node if the brokers are unread', hiding(now, 'brokers'), 'UNCLEAN waits: *[kafka2]'],
  ])
  itJudges(startingNode('ctl1'), [['a controller if the brokers are unread', hiding(now, 'brokers')]])
  itJudges(checking(recordLossOnRestartGuard(facts), { broker: 2 }), [
    ['the stop of a cut log that stays stopped', now],
    ['that stop if the platform starts the broker again', changeNode(now, 'kafka2', { restartPolicy: 'always' }), LOSS],
  ])
})

it('blocks a folder of another topic only with ZooKeeper, which would never replicate it', () => {
  const check = (now: Survey, disk: typeof WHOLE | null) => checkForeignFolders(now, makeReplicaFacts([disk]), 1)
  const now = makeHealthySurvey('zookeeper')
  expect(check(now, FOREIGN)).toMatchObject({ blocked: expect.stringContaining('the folder orders-0 has') })
  for (const disk of [WHOLE, makeReplicaLog(10, { topicId: null }), null]) expect(check(now, disk)).toBeNull()
  for (const other of [healthy, hiding(now, 'partitions'), hiding(now, 'coordination')])
    expect(check(other, FOREIGN)).toBeNull()
})

it('refuses a rebooted leader only while a running replica has an unread disk', () => {
  const judge = (now: Survey, machineSince: number, isListed = true) => {
    const facts = makeReplicaFacts([WHOLE.map((each) => ({ ...each, machineSince })), null, WHOLE])
    const disks = new Map(
      [...facts.disks].map(([id, listing]) => [
        id,
        mapKnown(listing, (each): DiskListing => ({ ...each, lastWriteAt: 100 })),
      ]),
    )
    if (!isListed) disks.delete(2)
    return starting(1)([now, [], { disks }]).map(({ force }) => force?.partitions)
  }
  const running = withOrders([1, 3].reduce(withDeadBroker, healthy), [{ leader: -1, isr: [1] }])
  expect(judge(running, 200)).toEqual([['orders-0']])
  expect(judge(running, 50)).toEqual([])
  expect(judge(running, 200, false)).toEqual([])
  expect(judge(offline, 200)).toEqual([])
})
