// The steps for partitions that still have no leader after every broker that can start is back:
// 1. `judgeLeaderlessPartitions` decides for each partition which broker may lead it.
// 2. `electUncleanLeaders` handles the partitions that no broker can lead without losing records. After the operator
//    has confirmed the loss, it elects the replica with the most records (see elect-replica.ts).
// 3. `requirePartitionLeaders` stops the run if a partition is left without a leader.
// 4. `checkHangingTransactions` looks for transactions that the loss has left open.
//
// The brokers in `gone` are those that the operator has given up.

import { compact } from '../../collections.ts'
import {
  act,
  type Decision,
  decide,
  doneWith,
  type ForEachPart,
  forEach,
  type Guard,
  inspect,
  type Step,
  waitFor,
} from '../../engine/step.ts'
import { adviseManualRepair, classifyFailure } from '../../judgement/brokers/classify-failure.ts'
import { getCure } from '../../judgement/brokers/failure-rules.ts'
import { listHangingTransactions, listProvenHanging } from '../../judgement/diagnosis/hanging-transactions.ts'
import { buildRefusal, buildUnknownRefusal, joinTruncated, joinTruncatedBy } from '../../judgement/findings.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import { hasQuorumGuard } from '../../judgement/guards/start-stop.ts'
import { applyDiskEpochs, isListedAsTrimmed } from '../../judgement/loss/compare-replicas.ts'
import { describeRemoteLoss } from '../../judgement/loss/tiering.ts'
import {
  assessLeaderless,
  formatRecordRange,
  isDataProvenLost,
  type LeaderlessVerdict,
  listLiveReplicas,
  type UncleanElection,
} from '../../judgement/plans/unclean-election.ts'
import { advise, kdr, kdrNext, type Message } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { explainUnread, hasFacts, listAllPartitions, type SurveyWith } from '../../model/facts.ts'
import { BLANK_DISK_GUARD } from '../../model/guards.ts'
import { valueForDisplay } from '../../model/known.ts'
import { formatPartition, listElectableReplicas } from '../../model/partitions.ts'
import type { OpenTransaction, Survey, SurveyAspect } from '../../model/survey.ts'
import type { PlatformCommands } from '../../ports/platform.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected, projectElectedLeaders } from '../../survey/projection.ts'
import { minutes, plural, seconds } from '../../units.ts'
import type { OutageSnapshot } from '../brokers/evidence.ts'
import type { BrokerOutage } from '../brokers/outage.ts'
import { surveyUntil } from '../polling.ts'
import { formatContinuation } from '../resume-advice.ts'
import { electChosenLeaders, findPartitionRow, formatElectionCommands, restoreReplicaOrder } from './elect-replica.ts'
import { electPreferredLeaders } from './preferred-leaders.ts'
import { cancelMovesBeforeElection, noReassignmentGuard } from './reassign.ts'
import type { ReplicaDisks } from './replica-disks.ts'

/** The partitions that have no leader, sorted by what kdr can do for them. */
export interface LeaderlessVerdicts {
  /** The partitions that can get a leader only by losing records. */
  readonly elections: readonly UncleanElection[]
  /** Partitions for which no broker may be elected, each with the reason. */
  readonly stuck: readonly string[]
}

/** The inputs of these steps: the state when the run began, the brokers that are down or given up, and their disks. */
interface LeaderlessInputs {
  readonly snapshot: Decision<OutageSnapshot>
  readonly outage: Decision<BrokerOutage>
  readonly disks: ReplicaDisks
}

const LEADERLESS_ASPECTS: readonly SurveyAspect[] = ['members', 'brokers', 'coordination', 'partitions', 'logs']

/**
 * Returns a verdict for each leaderless partition. Its field `can` says what is possible: to `wait` for a broker, an
 * `unclean` election, or no election for now (`nobody`).
 */
const judgePartitions = (now: Survey, { snapshot, outage, disks }: LeaderlessInputs): readonly LeaderlessVerdict[] =>
  assessLeaderless(
    applyDiskEpochs(now, disks.facts()),
    (name) => snapshot.value().ends[name],
    outage.value().gone,
    (name, broker) => isListedAsTrimmed(now, disks.facts(), name, broker),
  )

/**
 * Repeats the survey until kdr can name a possible leader for every leaderless partition, at most 21 times. A broker
 * that has just started needs some time before it reports its logs.
 */
const surveyUntilLogsKnown = (world: ReadWorld, inputs: LeaderlessInputs): Promise<Survey> => {
  const areLogsKnown = async (now: Survey): Promise<boolean> => {
    await inputs.disks.refresh(world, now, [])
    return judgePartitions(now, inputs).every(({ can }) => can !== 'nobody')
  }
  return surveyUntil(world, areLogsKnown, { aspects: LEADERLESS_ASPECTS, attempts: 21 })
}

const getVerdictName = (verdict: LeaderlessVerdict): string =>
  verdict.can === 'unclean' ? verdict.election.name : verdict.name

const describeStuckPartition = (reason: string): string => `no broker may be elected for ${reason}`

export const judgeLeaderlessPartitions = (inputs: LeaderlessInputs): Decision<LeaderlessVerdicts> =>
  decide<LeaderlessVerdicts>({
    id: 'judge-leaderless',
    title: 'Judge every partition that still has no leader',
    why:
      'Brokers of the last known ISR lead without loss. ' +
      'A decision is needed only where all of them have lost their disks.',
    budget: { expected: seconds(5), deadline: minutes(20) },
    resolve: async (world) => {
      const now = await surveyUntilLogsKnown(world, inputs)
      if (!now.partitions.known && isProjected(now)) return { target: { elections: [], stuck: [] } }
      if (!hasFacts(now, 'partitions', 'members', 'brokers'))
        return explainUnread(now, 'partitions', 'members', 'brokers')
      const verdicts = judgePartitions(now, inputs)
      return {
        target: {
          elections: verdicts.flatMap((each) => (each.can === 'unclean' ? [each.election] : [])),
          stuck: describeUnelectable(verdicts),
        },
      }
    },
    preview: ({ elections, stuck }) => {
      const changes = stuck.map(describeStuckPartition)
      if (elections.length === 0)
        return { sentence: stuck.length === 0 ? 'every partition has a leader' : 'no broker may be elected', changes }
      const names = joinTruncatedBy(elections, ({ name }) => name)
      return {
        sentence: `${plural(elections.length, 'partition')} can get a leader only by losing records: ${names}`,
        changes,
      }
    },
    isRoutine: ({ elections, stuck }) => elections.length + stuck.length === 0,
    summary: ({ elections, stuck }) => {
      const verdicts = [...elections.map(describeUncleanElection), ...stuck.map(describeStuckPartition)]
      return verdicts.join('; ') || 'every partition has a leader'
    },
  })

const describeUnelectable = (verdicts: readonly LeaderlessVerdict[]): readonly string[] =>
  verdicts.flatMap((each) => (each.can === 'unclean' ? [] : [`${each.name}: ${each.because}`]))

const describeCandidateEnd = ({ candidate }: UncleanElection): string =>
  candidate.end === null ? 'its log end offset is read once it is back' : `log end offset ${candidate.end}`

/** Says why Kafka elects no replica by itself. */
const explainNoElection = ({ record, wasLastLeader, candidate }: UncleanElection): string => {
  if (record.length === 0) return 'Kafka has erased its eligible leader replicas'
  if (!wasLastLeader) return `all brokers of the last known ISR (${record.join(', ')}) lost their disks`
  return (
    `broker ${candidate.broker} was the last leader, but Kafka no longer trusts it after its crash; ` +
    `the replicas that Kafka still trusts (${record.join(', ')}) lost their disks`
  )
}

const describeCandidate = ({ record, wasLastLeader, candidate: { broker } }: UncleanElection): string => {
  if (wasLastLeader) return `broker ${broker}, which led it until its crash,`
  return record.length === 0 ? `broker ${broker}` : `broker ${broker}, which is not in the last known ISR,`
}

const describeUncleanElection = (election: UncleanElection): string =>
  `${election.name}: ${explainNoElection(election)}; ` +
  `broker ${election.candidate.broker} has the most records (${describeCandidateEnd(election)})`

const REQUIRE_LEADER_TEXTS = {
  'demand-led': {
    title: 'Check that every partition has a leader',
    why: 'This step lists partitions for which no broker may be elected. All others have a leader.',
    hint: 'bring back the named brokers with their disks; no other broker may be elected',
  },
  'demand-lost': {
    title: 'Check that no partition was lost with the brokers',
    why: 'A partition that had replicas only on lost brokers has no leader, and no replica to copy from.',
    hint:
      'bring back the broker with its disk. ' +
      'If the disk is lost for good, delete the topic and create it again, or restore it from a backup',
  },
} as const

/** Returns the leaderless partitions whose replicas were all on brokers that will not come back. */
const findPartitionsLostWith = (
  now: SurveyWith<'partitions'>,
  { gone, unrun: withoutNode }: BrokerOutage,
): ReadonlySet<string> => {
  // Brokers without a node cannot come back in this run either.
  const lostBrokers = gone.length === 0 ? [] : [...gone, ...withoutNode]
  return new Set(
    listAllPartitions(now).flatMap((row) =>
      row.leader < 0 && row.replicas.every((each) => lostBrokers.includes(each)) ? [formatPartition(row)] : [],
    ),
  )
}

/**
 * Builds a step that elects the preferred leaders early if some partition is lost for good. Such a run stops before it
 * reaches the usual election after the verification.
 */
export const electPreferredIfAnyLost = (
  judged: Decision<LeaderlessVerdicts>,
  { outage, disks }: LeaderlessInputs,
): Step =>
  electPreferredLeaders({
    leaderStarts: disks.leaderStarts,
    id: 'elect-beside-lost',
    title: 'Elect preferred leaders now if a partition is lost',
    getBroker: () => null,
    skipReason: async (world) => {
      const later = 'kdr elects them after the verification'
      if (judged.value().stuck.length === 0) return later
      const now = await world.survey(['partitions'])
      return hasFacts(now, 'partitions') && findPartitionsLostWith(now, outage.value()).size === 0 ? later : null
    },
  })

/** Returns the advice for the first of these brokers that needs a repair before it can start. */
const adviseOnFailedBroker = (now: Survey, brokers: readonly number[]): Message | undefined =>
  brokers.flatMap((broker) => {
    const failure = classifyFailure(now, broker)
    const cure = getCure(failure)
    return cure === null ? [] : [advise`broker ${broker} is down: ${failure.because}. To repair it: ${cure}`]
  })[0]

/**
 * Builds a step that stops the run while a partition has no leader. It runs after all possible brokers are back. The
 * step `demand-lost` checks the partitions whose replicas were all on lost brokers, and `demand-led` the others.
 */
export const requirePartitionLeaders = (
  judged: Decision<LeaderlessVerdicts>,
  inputs: LeaderlessInputs,
  id: keyof typeof REQUIRE_LEADER_TEXTS,
): Step =>
  waitFor<{ readonly stuck: readonly string[] }>({
    id,
    title: REQUIRE_LEADER_TEXTS[id].title,
    why: REQUIRE_LEADER_TEXTS[id].why,
    aspects: LEADERLESS_ASPECTS,
    budget: { expected: seconds(2) },
    resolve: async (world) => {
      if (judged.value().stuck.length === 0) return { nothing: 'every partition has a leader' }
      const now = await world.survey(LEADERLESS_ASPECTS)
      if (!now.partitions.known && isProjected(now)) return { nothing: 'kdr reads the leaders once the brokers answer' }
      if (!hasFacts(now, 'partitions', 'members', 'brokers'))
        return explainUnread(now, 'partitions', 'members', 'brokers')

      const lost = findPartitionsLostWith(now, inputs.outage.value())
      const verdicts = judgePartitions(now, inputs).filter(
        (each) => lost.has(getVerdictName(each)) === (id === 'demand-lost'),
      )
      if (verdicts.length === 0) return { nothing: 'all of them have a leader now' }

      const stuck = describeUnelectable(verdicts)
      // A dry run must not refuse because of a prediction, so it only shows these partitions.
      if (isProjected(now)) return { target: { stuck } }

      const { dead, gone } = inputs.outage.value()
      const awaitedBrokers = dead.map(({ broker }) => broker).filter((broker) => !gone.includes(broker))
      const repair = adviseOnFailedBroker(now, awaitedBrokers) ?? REQUIRE_LEADER_TEXTS[id].hint
      if (stuck.length > 0)
        return {
          blocked: `${plural(stuck.length, 'partition has', 'partitions have')} no leader: ${joinTruncated(stuck, 3)}`,
          hint: adviseManualRepair(now, awaitedBrokers) ?? advise`${repair}. To continue: ${formatContinuation(world)}`,
        }

      const names = joinTruncatedBy(verdicts, getVerdictName)
      return {
        blocked: `${names} can get a leader only by losing records: decide that in a separate run`,
        hint: advise`start a new run: ${kdrNext('recover', 'multi-broker')}`,
      }
    },
    preview: ({ stuck }) => `these need attention first: ${joinTruncated(stuck, 3)}`,
    done: doneWith(['partitions'], (now) => {
      const left = listAllPartitions(now).filter(({ leader }) => leader < 0).length
      return { state: left === 0 ? 'done' : 'under-way', detail: `${plural(left, 'partition')} without a leader` }
    }),
  })

/**
 * Refuses an unclean election unless its reasons still hold: the partition has no leader, the disks of its last known
 * ISR are lost, and the controller would elect the chosen broker. The refusal cannot be overridden with --force.
 */
const stillLostGuard = (inputs: LeaderlessInputs): Guard<UncleanElection> =>
  defineGuard({
    name: BLANK_DISK_GUARD,
    needs: ['partitions', 'brokers'],
    check: (now, target) => {
      const refuse = (because: string, instead: Message) =>
        buildRefusal(BLANK_DISK_GUARD, because, [target.name], instead)
      const row = findPartitionRow(now, target)
      if (row === undefined)
        return buildUnknownRefusal(BLANK_DISK_GUARD, 'the partition could not be read', [target.name])
      if (row.leader >= 0) return refuse('it has a leader', kdr('diagnose'))

      const lastKnownIsr = listElectableReplicas(row)
      if (lastKnownIsr === null)
        return buildUnknownRefusal(BLANK_DISK_GUARD, 'its last known ISR could not be read', [target.name])

      const withDisk = lastKnownIsr.filter((id) => !isDataProvenLost(now, id, inputs.outage.value().gone))
      if (withDisk.length > 0)
        return refuse(
          `broker ${joinTruncated(withDisk)} may lead the partition without loss, and its disk may still exist`,
          `start broker ${joinTruncated(withDisk)}, or, if it will never come back, name it with --gone`,
        )

      const live = listLiveReplicas(now, row)
      // The controller elects the first live replica. If kdr reorders the replicas, the candidate only has to be live.
      const [first] = target.reordered === null ? live : live.filter((id) => id === target.candidate.broker)
      if (first === target.candidate.broker) return null

      const elected = live[0] === undefined ? 'no broker' : `broker ${live[0]}`
      return refuse(
        `the controller would now elect ${elected}, not broker ${target.candidate.broker}`,
        'start the recovery again: kdr then judges the partition again',
      )
    },
  })

/**
 * Returns a warning that the choice of the new leader relies on timestamps. If kdr cannot read a follower's disk, it
 * can only ask for the epoch of the record with the latest timestamp, which may not be the follower's last epoch.
 */
const describeEpochRisk = (name: string, candidate: number, longer: readonly number[]): string => {
  const text =
    `${name}: where kdr cannot read a disk, it finds the last epoch of a log by its latest timestamp. ` +
    'If the clocks of producers disagree, the real epoch may be later'
  return longer.length === 0
    ? text
    : `${text}: broker ${joinTruncated(longer)} has a longer log, which seems to end in an earlier epoch than the ` +
        `log of broker ${candidate}. If that is wrong, its extra records are lost`
}

const describeCountingBasis = ({ name, candidate: { broker, end } }: UncleanElection): string => {
  const basis = end === null ? `once broker ${broker} is back` : `from the end of the log of broker ${broker}: ${end}`
  return (
    `${name}: counted ${basis}. ` +
    'This assumes that no replica lost unflushed records and that min.insync.replicas was never lower'
  )
}

const summarizeElectionLoss = ({ name, acknowledged: { atLeast, atMost } }: UncleanElection): string => {
  if (atMost === 0) return `Records of ${name} that were not acknowledged with acks=all may be lost.`
  if (atMost === null && atLeast === 0) return `An unknown number of acknowledged records of ${name} may be lost.`
  if (atMost === null) return `At least ${plural(atLeast, 'acknowledged record')} of ${name} will be lost.`
  return `${atLeast === atMost ? '' : 'Up to '}${plural(atMost, 'acknowledged record')} of ${name} will be lost.`
}

const describeElectionLoss = (election: UncleanElection): readonly string[] => {
  const { name, acknowledged, unacknowledged, candidate, record: lastKnownIsr, others, longer } = election
  const lostDisks = lastKnownIsr.length === 0 ? 'lost disks' : `the lost disks of ${nameBrokers(lastKnownIsr)}`
  return compact([
    `${name}: lost records that were acknowledged with acks=all: ${formatRecordRange(acknowledged)}`,
    acknowledged.atMost === null && `${name}: records that were only on ${lostDisks} cannot be counted`,
    others.length > 0 && describeEpochRisk(name, candidate.broker, longer),
    `${name}: other lost records: ${formatRecordRange(unacknowledged)}, possibly with transaction markers`,
    describeCountingBasis(election),
  ])
}

/** Describes the change of the replica order, or returns null if the order stays. */
const describeReordering = ({ reordered, assigned, others }: UncleanElection): string | null => {
  if (reordered === null) return null
  const firstLive = assigned.find((id) => others.some(({ broker }) => broker === id))
  return (
    `kdr first changes the replica order to [${reordered.join(',')}]: ` +
    `otherwise the controller would elect broker ${firstLive}, which has fewer records`
  )
}

const previewUncleanElection = (election: UncleanElection, commands: PlatformCommands) => {
  const { name, others } = election
  const followers = others.map(
    ({ broker, end }) => `broker ${broker} (log end offset ${end ?? 'not known'}) follows the new leader`,
  )
  return {
    sentence: `elect ${describeCandidate(election)} as leader of ${name}`,
    changes: compact([describeUncleanElection(election), ...followers, describeReordering(election)]),
    commands: formatElectionCommands(commands, [election]),
  }
}

/**
 * Builds the step that makes one unclean election. It judges the partition again, and uses only the name and the topic
 * of `planned`. In its target, `remoteLoss` says what the election means for the topic's tiered storage.
 */
const electWithLoss = (planned: UncleanElection, inputs: LeaderlessInputs): Step =>
  act<UncleanElection & { readonly remoteLoss: string | null }>({
    id: 'elect-unclean',
    title: 'Elect a leader outside the last known ISR and lose the records it lacks',
    brief: true,
    why:
      'Every broker that could lead without loss has lost its data. ' +
      'The partition has no leader until another broker is elected.',
    effect: 'lose-data',
    aspects: ['partitions'],
    budget: { expected: seconds(5), deadline: minutes(20) },
    guards: [
      hasQuorumGuard(),
      stillLostGuard(inputs),
      noReassignmentGuard(({ name, reordered }) => (reordered === null ? [] : [name])),
    ],
    losses: (target) => ({
      headline: summarizeElectionLoss(target),
      partitions: [target.name],
      statement: compact([...describeElectionLoss(target), 'remoteLoss' in target && target.remoteLoss]),
      challenge: target.acknowledged.atMost === null ? 'unknown' : `${target.acknowledged.atMost}`,
      logEnds: { [target.name]: target.candidate.end },
    }),
    resolve: async (world) => {
      const now = await world.survey(LEADERLESS_ASPECTS)
      if (!hasFacts(now, 'partitions', 'members', 'brokers'))
        return explainUnread(now, 'partitions', 'members', 'brokers')
      await inputs.disks.refresh(world, now, [])
      const verdict = judgePartitions(now, inputs).find((each) => getVerdictName(each) === planned.name)
      if (verdict === undefined) return { nothing: `${planned.name} has a leader` }
      if (verdict.can !== 'unclean') return { blocked: `${verdict.name}: ${verdict.because}`, hint: kdr('diagnose') }
      const remote = describeRemoteLoss(now, planned.topic)
      return { target: { ...verdict.election, remoteLoss: remote && `${planned.name}: ${remote}` } }
    },
    preview: previewUncleanElection,
    act: (world, target, signal) => electChosenLeaders(world, [target], signal),
    expect: (now, target) => projectElectedLeaders(now, [{ ...target, leader: target.candidate.broker }]),
    done: (now, target) => {
      if (!now.partitions.known)
        return { state: 'unknown', detail: `the partitions could not be read: ${now.partitions.why}` }
      const row = findPartitionRow(now, target)
      if (row === undefined) return { state: 'unknown', detail: `${target.name} could not be read` }
      if (row.leader < 0 || row.leaderEpoch <= target.leaderEpoch)
        return { state: 'not-started', detail: `${target.name} has no leader` }
      const lost = formatRecordRange(target.acknowledged)
      return { state: 'done', detail: `broker ${row.leader} leads ${target.name}; acknowledged records lost: ${lost}` }
    },
  })

/** Builds the step that cancels the partition's reassignment, if that would prevent its election. */
const cancelMoveOf = ({ name }: UncleanElection, inputs: LeaderlessInputs): Step =>
  cancelMovesBeforeElection(async (world) => {
    const now = await world.survey(LEADERLESS_ASPECTS)
    await inputs.disks.refresh(world, now, [])
    const verdict = judgePartitions(now, inputs).find((each) => getVerdictName(each) === name)
    // Cancel nothing if another replica has a longer log. Cancelling a reassignment deletes the added replicas, and
    // could delete that log before the operator has accepted its loss.
    return verdict?.can === 'unclean' && verdict.election.longer.length === 0
      ? [{ ...verdict.election, leader: verdict.election.candidate.broker }]
      : []
  })

export const electUncleanLeaders = (judged: Decision<LeaderlessVerdicts>, inputs: LeaderlessInputs): ForEachPart =>
  forEach({
    id: 'lost',
    title: 'For each partition that no broker can lead without loss',
    // These steps never run. kdr reads only their ids, so they need no real election.
    sample: () => [
      cancelMoveOf({} as UncleanElection, inputs),
      electWithLoss({} as UncleanElection, inputs),
      restoreReplicaOrder([]),
    ],
    items: () =>
      (judged.valueOrNull()?.elections ?? []).map((election) => ({
        key: election.name,
        title: election.name,
        parts: [cancelMoveOf(election, inputs), electWithLoss(election, inputs), restoreReplicaOrder([election])],
      })),
  })

// The rest of this file finds transactions that will never end, because an election has lost their markers. Consumers
// with read_committed wait for them forever, without an error.

interface HangingTransactionsTarget {
  readonly hanging: readonly string[]
  /** Why the transactions could not be checked, or null if they could. */
  readonly blind: string | null
}

export const TRANSACTION_RECHECK_DELAY_MS = seconds(2)

const surveyTransactions = (world: ReadWorld): Promise<Survey> => world.survey(['partitions', 'transactions'])

const describeTransaction = ({ partition, producerId, openSince }: OpenTransaction): string =>
  `${partition} since offset ${openSince} (producer ${producerId})`

/** Describes the transactions that are proven to hang. */
const listHanging = (open: readonly OpenTransaction[]): readonly string[] =>
  listProvenHanging(open).map(describeTransaction)

/**
 * Returns a warning about open transactions of which kdr cannot tell whether they hang, or null if there are none. They
 * are not reported as hanging, because aborting a transaction that is still running would discard its records.
 */
const describeUnclearTransactions = (open: readonly OpenTransaction[]): string | null => {
  const [first, ...more] = listHangingTransactions(open).filter(({ hangs }) => hangs === 'unclear')
  if (first === undefined) return null
  const subject = describeTransaction(first)
  const predicate = more.length > 0 ? `and ${more.length} more hang` : 'hangs'
  return `kdr cannot tell whether the transaction on ${subject} ${predicate}: no coordinator reports it`
}

export const checkHangingTransactions = (): Step => {
  let brokers: readonly number[] = []
  return inspect<HangingTransactionsTarget>({
    id: 'look-for-hanging',
    title: 'Look for hanging transactions',
    why: 'If a transaction marker is lost, read_committed readers cannot read past that transaction (KAFKA-20716).',
    budget: { expected: seconds(5) },
    resolve: async (world) => {
      const first = await surveyTransactions(world)
      brokers = valueForDisplay(first.brokers, []).map(({ id }) => id)
      if (isProjected(first)) return { nothing: 'kdr looks for hanging transactions once the brokers are back' }
      if (!first.transactions.known) return { target: { hanging: [], blind: first.transactions.why } }

      const suspects = listHanging(first.transactions.value)
      if (suspects.length === 0)
        return { target: { hanging: [], blind: describeUnclearTransactions(first.transactions.value) } }
      // Check twice. Partitions and coordinators answer at slightly different moments, so a transaction that ends in
      // between looks like a hanging one.
      await world.clock.sleep(TRANSACTION_RECHECK_DELAY_MS)
      const again = await surveyTransactions(world)
      if (!again.transactions.known) return { target: { hanging: [], blind: again.transactions.why } }

      const stillHanging = new Set(listHanging(again.transactions.value))
      const hanging = suspects.filter((each) => stillHanging.has(each))
      return {
        target: { hanging, blind: hanging.length > 0 ? null : describeUnclearTransactions(again.transactions.value) },
      }
    },
    preview: (_, commands) => ({
      sentence: 'look for transactions that no coordinator will end',
      commands: brokers
        .slice(0, 5)
        .map((id) => commands.kafka('kafka-transactions', ['find-hanging', '--broker-id', `${id}`])),
    }),
    isRoutine: ({ hanging, blind }) => hanging.length === 0 && blind === null,
    warning: ({ hanging }) => hanging.length > 0 && { toDo: 'unblock the consumers that wait for a transaction' },
    summary: ({ hanging, blind: unreadable }) => {
      if (unreadable !== null) return `NOT KNOWN: ${unreadable}; check with kafka-transactions find-hanging`
      return hanging.length === 0
        ? 'no transaction hangs'
        : advise`${hanging.length} hanging: ${joinTruncated(hanging)}; end them with ${kdr('recover', 'partitions')}`
    },
  })
}
