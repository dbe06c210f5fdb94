// Partitions that no broker can lead without loss. For each one, the operator types the loss, and kdr elects the replica with the
// most records (KIP-460: a one-time election; the topic's setting stays off).

import { act, type Decision, type ForEach, forEach, type Guard, type Step } from '../../engine/step.ts'
import { few } from '../../judgement/diagnosis/evidence.ts'
import { governed } from '../../judgement/guards/guards.ts'
import { blind, refusal } from '../../judgement/guards/refusals.ts'
import { liveReplicas, provenGone, rangeWords, type UncleanElection } from '../../judgement/plans/unclean.ts'
import { mayLead } from '../../model/may-lead.ts'
import { withElected } from '../../survey/project-partitions.ts'
import { minutes, seconds } from '../../units.ts'
import { electChosen, electionCommands, restoreOrders, rowOf } from './elect-chosen.ts'
import { type Grounds, type Judged, judgeNow, LOOKS, words } from './judge-lost.ts'
import { nobodyMoves } from './reassign.ts'

/** The judgement still holds: the partition has no leader, the disks of its last known ISR are gone, and the candidate is alive. Cannot be forced. */
const stillLost = (grounds: Grounds): Guard<UncleanElection> => ({
  name: 'G2',
  check: (now, target) => {
    const refuse = (because: string, instead: string) => refusal('G2', because, [target.name], instead)
    const row = rowOf(now, target)
    if (row === undefined) return blind('G2', 'the partition could not be read', [target.name])
    if (row.leader >= 0) return refuse('it has a leader', 'kdr diagnose')
    const record = mayLead(row)
    if (record === null) return blind('G2', 'its last known ISR could not be read', [target.name])
    const back = record.filter((id) => !provenGone(now, id, grounds.outage.value().gone))
    if (back.length > 0)
      return refuse(
        `broker ${few(back)} may lead the partition without loss, and its disk may still exist`,
        `start broker ${few(back)}, or, if it will never come back, name it with --gone`,
      )
    const live = liveReplicas(now, row)
    const [first] = target.reordered === null ? live : live.filter((id) => id === target.candidate.broker)
    if (first === target.candidate.broker) return null
    return refuse(
      `the controller would now elect ${live[0] === undefined ? 'no broker' : `broker ${live[0]}`}, not broker ${target.candidate.broker}`,
      'start the recovery again: kdr then judges the partition again',
    )
  },
})

/** Only a leader knows where an epoch ends. A follower tells only the epoch of its record with the latest timestamp. */
const epochWords = (name: string, candidate: number, longer: readonly number[]): string => {
  const words = `${name}: where kdr cannot read a disk, it finds the last epoch of a log by its latest timestamp. If the clocks of producers disagree, the real epoch may be later`
  return longer.length === 0
    ? words
    : `${words}: broker ${few(longer)} has a longer log, which seems to end in an earlier epoch than the log of broker ${candidate}. If that is wrong, its extra records are lost`
}

const electLost = (election: () => UncleanElection, grounds: Grounds): Step =>
  act<UncleanElection>({
    id: 'elect-unclean',
    title: 'Elect a leader outside the last known ISR and lose the records it lacks',
    why: 'Every broker that could lead without loss has lost its data. The partition has no leader until another broker is elected.',
    effect: 'lose-data',
    aspects: ['partitions'],
    budget: { expected: seconds(5), deadline: minutes(20) },
    guards: [governed(), stillLost(grounds), nobodyMoves(({ name, reordered }) => (reordered === null ? [] : [name]))],
    losses: ({ name, acknowledged, unacknowledged, candidate, record, others, longer }) => ({
      partitions: [name],
      statement: [
        `${name}: lost records that were acknowledged with acks=all: ${rangeWords(acknowledged)}`,
        ...(acknowledged.atMost === null ? [`${name}: records that were only on the lost disks of broker ${few(record)} cannot be counted`] : []),
        ...(others.length === 0 ? [] : [epochWords(name, candidate.broker, longer)]),
        `${name}: other lost records: ${rangeWords(unacknowledged)}, possibly with transaction markers`,
        `${name}: ${candidate.end === null ? 'counted once broker' : 'counted from the end of the log of broker'} ${candidate.broker}${candidate.end === null ? ' is back' : `: ${candidate.end}`}. This assumes that no replica lost unflushed records and that min.insync.replicas was never lower`,
      ],
      figure: acknowledged.atMost === null ? 'unknown' : `${acknowledged.atMost}`,
    }),
    resolve: async (world) => {
      const wanted = election()
      const now = await world.survey(LOOKS)
      if (!now.partitions.known) return { unknown: `the partitions could not be read: ${now.partitions.why}` }
      await grounds.disks.refresh(world, now, [])
      const found = judgeNow(now, grounds).find((each) => (each.can === 'unclean' ? each.election.name : each.name) === wanted.name)
      if (found === undefined) return { nothing: `${wanted.name} has a leader` }
      if (found.can !== 'unclean') return { blocked: `${found.name}: ${found.because}`, hint: 'kdr diagnose' }
      return { target: found.election }
    },
    preview: (target, commands) => ({
      sentence: `elect broker ${target.candidate.broker}, which is not in the last known ISR, as leader of ${target.name}`,
      changes: [
        words(target),
        ...target.others.map(({ broker, end: last }) => `broker ${broker} (log end offset ${last ?? 'not known'}) follows the new leader`),
        ...(target.reordered === null
          ? []
          : [
              `kdr first changes the replica order to [${target.reordered.join(',')}]: otherwise the controller would elect broker ${target.assigned.find((id) => target.others.some(({ broker }) => broker === id))}, which has fewer records`,
            ]),
      ],
      commands: electionCommands(commands, [target]),
    }),
    act: (world, target, signal) => electChosen(world, [target], signal),
    expect: (now, target) => withElected(now, [{ ...target, leader: target.candidate.broker }]),
    done: (now, target) => {
      if (!now.partitions.known) return { state: 'unknown', detail: `the partitions could not be read: ${now.partitions.why}` }
      const row = rowOf(now, target)
      if (row === undefined) return { state: 'unknown', detail: `${target.name} could not be read` }
      if (row.leader < 0 || row.leaderEpoch <= target.leaderEpoch) return { state: 'not-started', detail: `${target.name} has no leader` }
      return { state: 'done', detail: `broker ${row.leader} leads ${target.name}; acknowledged records lost: ${rangeWords(target.acknowledged)}` }
    },
  })

export const electEachLost = (judged: Decision<Judged>, grounds: Grounds): ForEach =>
  forEach({
    id: 'lost',
    title: 'For each partition that no broker can lead without loss',
    items: () =>
      (judged.taken()?.elections ?? []).map((election) => ({
        key: election.name,
        title: election.name,
        parts: [electLost(() => election, grounds), restoreOrders([election])],
      })),
  })
