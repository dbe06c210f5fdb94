// The check that follows the last change of a recovery, which is the election of the preferred leaders. It counts the
// old records that any election has taken, be it kdr's or Kafka's own. It also names the running replicas whose
// election would do that later.
import { inspect, nothingUnless, type Task } from '../../engine/task.ts'
import { isBrokerUp } from '../../judgement/brokers/status.ts'
import { findStopRefusal } from '../../judgement/diagnosis/at-risk.ts'
import { joinTruncated, joinTruncatedBy } from '../../judgement/findings.ts'
import { listAllBaselines } from '../../judgement/loss/measure.ts'
import {
  describeTrimmedReplica,
  type TrimmedBroker,
  type TrimmedReplica,
} from '../../judgement/loss/removed-segments.ts'
import { findUnread } from '../../judgement/unread-facts.ts'
import { kdr, type Message } from '../../model/advice.ts'
import { explainUnread, hasFacts, listAllPartitions, type SurveyWith } from '../../model/facts.ts'
import { mapKnown } from '../../model/known.ts'
import { buildLossFinding, type LostRecords } from '../../model/loss.ts'
import { formatPartition } from '../../model/partitions.ts'
import { findBrokerNode, type Survey } from '../../model/survey.ts'
import type { FollowUp } from '../../model/verdict.ts'
import type { PlatformCommands } from '../../ports/platform.ts'
import { isProjected } from '../../survey/projection.ts'
import { minutes, plural, seconds } from '../../units.ts'
import { type BrokerReplica, createLeaderStarts, type LogStartReader } from '../replicas/log-starts.ts'
import { listEarlierBaselines, type ReplicaDisks } from '../replicas/replica-disks.ts'
import { formatReassignCommand } from '../tool-commands.ts'

interface OldRecordsCheck {
  readonly lost: LostRecords
  readonly trimmed: readonly TrimmedReplica[]
  readonly followUps: readonly FollowUp<Message>[]
}

/** Lists the followers on these brokers, and the preferred replicas that Kafka's own balancing will elect. */
const listFollowers = (now: SurveyWith<'partitions'>, brokers: readonly number[]): readonly BrokerReplica[] =>
  listAllPartitions(now).flatMap(({ topic, partition, replicas, isr, leader }) =>
    isr
      .filter((id) => id !== leader && (brokers.includes(id) || id === replicas[0]) && isBrokerUp(now, id))
      .map((broker) => ({ topic, partition, broker })),
  )

const needsManualRestart = (now: Survey, broker: number): boolean => {
  const node = findBrokerNode(now, broker)
  return node?.uid.known === true && node.restartPolicy !== 'always'
}

/**
 * Says how to repair the replicas of one broker. A recovery moves them aside while the broker is stopped. Where the
 * platform starts it again at once, or kdr has no platform, only a reassignment makes it fetch them again.
 */
const adviseBrokerReplicaRepair = (
  now: SurveyWith<'partitions'>,
  commands: PlatformCommands,
  broker: number,
  trimmed: readonly TrimmedReplica[],
): FollowUp<Message> => {
  const text =
    `Repair ${joinTruncatedBy(trimmed, formatPartition, 3)} on broker ${broker} now. If Kafka elects that broker, ` +
    'as its leader balancing does within minutes, every replica deletes the old records that it lacks'
  if (needsManualRestart(now, broker)) return { text, command: kdr('recover', 'single-broker', '--broker', broker) }

  const rows = trimmed.flatMap((at) => now.partitions.value.find(at) ?? [])
  const assign = (isKept: (id: number) => boolean) =>
    formatReassignCommand(
      commands,
      rows.map(({ topic, partition, replicas }) => ({ topic, partition, replicas: replicas.filter(isKept) })),
    )
  // Without the pause, the broker could learn of both changes at once, and keep its folders.
  const command = [assign((id) => id !== broker), 'sleep 30', assign(() => true)].join(' && ')
  return { text: `${text}. Remove these replicas, and assign them again`, command }
}

/**
 * Finds the brokers whose preferred replicas lack old records and do not lead yet, or returns null. It makes no request
 * while every preferred replica leads.
 */
export const findTrimmedBrokers = async (reader: LogStartReader, now: Survey, starts = createLeaderStarts()) => {
  if (!hasFacts(now, 'partitions', 'brokers')) return null
  const found = await starts.findRunning(reader, now, listFollowers(now, []))
  const toBroker = ([broker, replicas]: readonly [number, readonly TrimmedReplica[]]): TrimmedBroker => ({
    broker,
    replicas,
    isRepairable:
      needsManualRestart(now, broker) && replicas.some(({ hasTrace }) => hasTrace) && !findStopRefusal(now, broker),
    repair: adviseBrokerReplicaRepair(now, reader.platform.commands, broker, replicas),
  })
  if (found.known && found.value.length === 0) return null
  return mapKnown(found, (all) => [...Map.groupBy(all, ({ broker }) => broker)].map(toBroker))
}

const summarizeOldRecordLoss = ({ lost, trimmed }: OldRecordsCheck): string =>
  joinTruncated(
    [
      ...Object.entries(lost).map(([name, records]) => `${name} has lost its oldest ${plural(records, 'record')}`),
      ...trimmed.map(describeTrimmedReplica),
    ],
    3,
  ) || 'no leader and no recovered replica lacks old records'

const hasFindings = ({ lost, trimmed }: OldRecordsCheck): boolean => Object.keys(lost).length + trimmed.length > 0

/** `through` returns the brokers that the run has recovered. */
export const checkOldRecords = (disks: ReplicaDisks, through: () => readonly number[]): Task =>
  inspect<OldRecordsCheck>({
    id: 'check-old-records',
    title: 'Check that no replica lacks old records',
    brief: true,
    why: 'A replica without its oldest segments joins the ISR. When it leads, the others delete those records too.',
    budget: { expected: seconds(1), deadline: minutes(10) },
    resolve: async (world) => {
      const now = await world.survey(['members', 'brokers', 'partitions'])
      if (isProjected(now)) return { target: { lost: {}, trimmed: [], followUps: [] } }
      if (!hasFacts(now, 'brokers', 'partitions')) return nothingUnless(explainUnread(now, 'brokers', 'partitions'), '')

      const unread = await disks.leaderStarts.refresh(world, now)
      const baselines = listAllBaselines({ earlier: listEarlierBaselines(world), baselines: disks.baselines() })
      const lost = disks.leaderStarts.countLost(baselines)
      const followers = await disks.leaderStarts.findRunning(world, now, listFollowers(now, through()))
      const trimmed = followers.known ? followers.value : []
      const followUps = [...Map.groupBy(trimmed, ({ broker }) => broker)].map(([broker, onBroker]) =>
        adviseBrokerReplicaRepair(now, world.platform.commands, broker, onBroker),
      )

      // Bad news is not held back for the sake of a partition that kdr could not read.
      const target = { lost, trimmed, followUps }
      const gap =
        unread.length > 0
          ? { unknown: `kdr could not read the log start of ${joinTruncated(unread, 3)}` }
          : findUnread('the log starts', [followers])
      return gap === null || hasFindings(target) ? { target } : { ...gap, mayContinue: true }
    },
    preview: () => 'compare where the logs of leaders and followers begin',
    loss: (_, { lost }) =>
      Object.keys(lost).length === 0 ? undefined : buildLossFinding('leaders', 'the log starts', { partitions: lost }),
    followUps: ({ followUps }) => followUps,
    isRoutine: (target) => !hasFindings(target),
    warning: (target) => hasFindings(target) && 'followed-up',
    summary: summarizeOldRecordLoss,
  })
