// Judges which broker may lead each partition without a leader. It runs when every broker that can start is back, and again when
// the rest is back, so that no partition without a leader goes unreported.

import { type Decision, decide, look, type Step } from '../../engine/step.ts'
import { few } from '../../judgement/diagnosis/evidence.ts'
import { judgeLeaderless, type Leaderless, type UncleanElection } from '../../judgement/plans/unclean.ts'
import { withEpochsOfDisks } from '../../judgement/replicas/compare.ts'
import { partitionName } from '../../model/partitions.ts'
import type { Aspect, Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected } from '../../survey/project.ts'
import { minutes, plural, seconds } from '../../units.ts'
import type { Outage } from '../brokers/find-outage.ts'
import type { ReplicaDisks } from './replica-disks.ts'
import { electPreferred } from './replicas.ts'
import type { Snapshot } from './snapshot.ts'

export interface Judged {
  readonly elections: readonly UncleanElection[]
  /** Partitions for which no broker may be elected, each with the reason. */
  readonly stuck: readonly string[]
}

/** The facts that a judgement uses: the state when the run began, and the brokers that were given up. */
export interface Grounds {
  readonly snapshot: Decision<Snapshot>
  readonly outage: Decision<Outage>
  readonly disks: ReplicaDisks
}

export const LOOKS: readonly Aspect[] = ['members', 'brokers', 'coordination', 'partitions', 'logs']

export const judgeNow = (now: Survey, { snapshot, outage, disks }: Grounds): readonly Leaderless[] =>
  judgeLeaderless(withEpochsOfDisks(now, disks.facts()), (name) => snapshot.value().ends[name], outage.value().gone)

/** A broker that has just started is asked again until it knows its partitions. */
const seenLogs = async (world: ReadWorld, grounds: Grounds): Promise<Survey> => {
  for (let tries = 0; ; tries += 1) {
    const now = await world.survey(LOOKS)
    await grounds.disks.refresh(world, now, [])
    if (tries >= MANY || isProjected(now) || judgeNow(now, grounds).every(({ can }) => can !== 'nobody')) return now
    await world.clock.sleep(seconds(1))
  }
}

const MANY = 20

export const judgeLost = (grounds: Grounds): Decision<Judged> =>
  decide<Judged>({
    id: 'judge-leaderless',
    title: 'Judge every partition that still has no leader',
    why: 'Brokers of the last known ISR lead without loss. A decision is needed only where all of them have lost their disks.',
    effect: 'read',
    aspects: [],
    budget: { expected: seconds(5), deadline: minutes(20) },
    resolve: async (world) => {
      const now = await seenLogs(world, grounds)
      if (!now.partitions.known && isProjected(now)) return { target: { elections: [], stuck: [] } }
      if (!now.partitions.known) return { unknown: `the partitions could not be read: ${now.partitions.why}` }
      const all = judgeNow(now, grounds)
      return { target: { elections: all.flatMap((each) => (each.can === 'unclean' ? [each.election] : [])), stuck: stuckOf(all) } }
    },
    preview: ({ elections, stuck }) => ({
      sentence:
        elections.length + stuck.length === 0
          ? 'every partition has a leader'
          : elections.length === 0
            ? 'no broker may be elected'
            : `${elections.length} partitions can get a leader only by losing records: ${few(elections.map(({ name }) => name))}`,
      changes: stuck.map((each) => `no broker may be elected for ${each}`),
      commands: [],
    }),
    expect: (now) => now,
    done: (_, { elections, stuck }) => {
      const all = [...elections.map(words), ...stuck.map((each) => `no broker may be elected for ${each}`)]
      return { state: 'done', detail: all.length === 0 ? 'every partition has a leader' : all.join('; ') }
    },
  })

const stuckOf = (all: readonly Leaderless[]): readonly string[] => all.flatMap((each) => (each.can === 'unclean' ? [] : [`${each.name}: ${each.because}`]))

const end = ({ candidate }: UncleanElection): string =>
  candidate.end === null ? 'its log end offset is read once it is back' : `log end offset ${candidate.end}`

export const words = (election: UncleanElection): string =>
  `${election.name}: all brokers of the last known ISR (${election.record.join(', ')}) lost their disks; broker ${election.candidate.broker} has the most records (${end(election)})`

const END = {
  'demand-led': {
    title: 'Check that every partition has a leader',
    why: 'This step names partitions for which no broker may be elected. All others have a leader.',
    hint: 'bring back the named brokers with their disks, then resume; no other broker may be elected',
  },
  'demand-lost': {
    title: 'Check that no partition was lost with the brokers',
    why: 'A partition that had replicas only on lost brokers has no leader, and no replica to copy from.',
    hint: 'bring back the broker with its disk. If the disk is lost for good, delete the topic and create it again, or restore it from a backup. Then resume',
  },
} as const

/** Partitions without a leader that have no replica on any other broker. */
const lostWith = ({ partitions }: Survey, gone: readonly number[]): ReadonlySet<string> =>
  new Set(
    partitions.known
      ? [...partitions.value.rows()].filter((row) => row.leader < 0 && row.replicas.every((each) => gone.includes(each))).map(partitionName)
      : [],
  )

/** A run with lost partitions stops before its verification, and so before the election that follows it. */
export const electBesideLost = (judged: Decision<Judged>, { outage }: Grounds): Step =>
  electPreferred({
    id: 'elect-beside-lost',
    title: 'Elect preferred leaders now if a partition is lost',
    of: () => null,
    unless: async (world) =>
      judged.value().stuck.length > 0 && lostWith(await world.survey(['partitions']), outage.value().gone).size > 0
        ? null
        : 'kdr elects them after the verification',
  })

/** Runs when every broker that may come back is back. The recovery does not end while a partition has no leader. */
export const demandLed = (judged: Decision<Judged>, grounds: Grounds, id: keyof typeof END): Step =>
  look<{ readonly stuck: readonly string[] }>({
    id,
    title: END[id].title,
    why: END[id].why,
    effect: 'read',
    aspects: LOOKS,
    budget: { expected: seconds(2), deadline: minutes(1) },
    resolve: async (world) => {
      if (judged.value().stuck.length === 0) return { nothing: 'every partition has a leader' }
      const now = await world.survey(LOOKS)
      if (!now.partitions.known && isProjected(now)) return { nothing: 'kdr reads the leaders once the brokers answer' }
      if (!now.partitions.known) return { unknown: `the partitions could not be read: ${now.partitions.why}` }
      const lost = lostWith(now, grounds.outage.value().gone)
      const all = judgeNow(now, grounds).filter((each) => lost.has(each.can === 'unclean' ? each.election.name : each.name) === (id === 'demand-lost'))
      const stuck = stuckOf(all)
      const open = all.flatMap((each) => (each.can === 'unclean' ? [each.election.name] : []))
      if (stuck.length === 0 && open.length === 0) return { nothing: 'all of them have a leader now' }
      if (isProjected(now)) return { target: { stuck } }
      if (stuck.length === 0)
        return { blocked: `${few(open)} can get a leader only by losing records: decide that in a separate run`, hint: 'kdr recover multi-broker' }
      return {
        blocked: `${stuck.length} partitions have no leader: ${few(stuck, 3)}`,
        hint: END[id].hint,
      }
    },
    preview: ({ stuck }) => ({ sentence: `these need attention first: ${few(stuck, 3)}`, changes: [], commands: [] }),
    expect: (now) => now,
    done: (now) => {
      const left = now.partitions.known ? [...now.partitions.value.rows()].filter(({ leader }) => leader < 0).length : null
      return {
        state: left === 0 ? 'done' : 'under-way',
        detail: left === null ? 'the partitions could not be read' : `${plural(left, 'partition')} without a leader`,
      }
    },
  })
