// Consumer groups continue at their next unread record. kdr reports a group that is running, or that has read further
// since the backup, and does not change it.

import type { GroupBackup } from '../../backup/format/manifest.ts'
import { committedIn } from '../../backup/restore/group-offsets.ts'
import type { NotRestored } from '../../backup/restore/options.ts'
import { groupsWithoutPosition } from '../../backup/verify/check-metadata.ts'
import { act, type Decision, decide, type Resolution, type Step } from '../../engine/step.ts'
import { few } from '../../judgement/diagnosis/evidence.ts'
import type { GroupContents } from '../../model/contents.ts'
import { SHARE } from '../../model/groups.ts'
import { known } from '../../model/known.ts'
import { PartitionMap } from '../../model/partition-map.ts'
import { partitionName } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import type { GroupOffset } from '../../ports/kafka-backup.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { withRights } from '../../survey/project.ts'
import { each } from '../../survey/reading.ts'
import { hours, minutes, plural, seconds } from '../../units.ts'
import { resetting } from '../partitions/typed-commands.ts'
import { chainOf, nothingStored, type Restoring, storedIn, withDataOf } from './restoring.ts'

export interface GroupPlan {
  readonly groups: readonly { readonly group: string; readonly offsets: readonly GroupOffset[] }[]
  readonly notRestored: readonly NotRestored[]
  /** Groups that kdr left unchanged and that are behind their offset in the backup. */
  readonly behind: readonly string[]
}

/** Offsets whose next records have expired, with the offset before those records. */
type Expired = ReadonlyMap<GroupOffset, bigint>

const WIDTH = 4
/** Groups whose offsets are committed in parallel. Each waits until the followers have them. */
const COMMITS = 16
const FREE: ReadonlySet<string> = new Set(['Empty', 'Dead'])

interface InTheWay {
  readonly why: string
  /** The group is behind its offset in the backup. */
  readonly behind: boolean
}

const STOP = 'stop its consumers and run the same restore again'

/** Why kdr does not change this group; null: it may. */
const inTheWay = (there: GroupContents | undefined, wanted: readonly GroupOffset[], expired: Expired, made: ReadonlySet<string>): InTheWay | null => {
  if (there === undefined) return null
  const has = (offset: GroupOffset) => there.offsets.get(offset)?.offset
  const misplaced = wanted.filter((offset) => has(offset) !== offset.offset)
  if (misplaced.length === 0) return null
  // Offsets for a topic that this run recreated belong to the old topic.
  const further = (offset: GroupOffset) => !made.has(offset.topic) && (has(offset) ?? -1n) > offset.offset
  const behind = misplaced.some((offset) => !further(offset))
  const [first] = misplaced
  if (!FREE.has(there.state)) {
    const where =
      first === undefined
        ? ''
        : `; for ${partitionName(first)} it has ${has(first) === undefined ? 'no offset' : `offset ${has(first)}`}, the backup ${first.offset}`
    return { why: `it is ${there.state}: Kafka accepts new offsets only for a group without running consumers${where}${behind ? `: ${STOP}` : ''}`, behind }
  }
  const other = misplaced.find((offset) => has(offset) !== undefined && has(offset) !== expired.get(offset) && !made.has(offset.topic))
  if (other === undefined) return null
  const why = `it has committed offset ${has(other)} for ${partitionName(other)}, the backup has ${other.offset}`
  return { why: behind ? `${why}: if the backup is right, set the offset with kafka-consumer-groups --reset-offsets` : why, behind }
}

const pastWhatIsGone = (group: string, at: GroupOffset, expired: Expired): readonly NotRestored[] => {
  const from = expired.get(at)
  if (from === undefined) return []
  return [
    { what: `group ${group}: ${partitionName(at)} ${from} to ${at.offset}`, why: `these records have expired since: the group continues at ${at.offset}` },
  ]
}

const resolveGroups = async (from: Restoring, world: ReadWorld, signal: AbortSignal): Promise<Resolution<GroupPlan>> => {
  if (!withDataOf(from) || !from.options.groups) return { target: { groups: [], notRestored: [], behind: [] } }
  const now = await world.survey(['rights'])
  const there = now.rights.known ? now.rights.value.groups : now.rights
  if (!there.known) return { unknown: `consumer groups could not be read: ${there.why}` }
  const { archives } = await chainOf(from, world, signal)
  const named = archives.at(-1)
  if (named === undefined) return { blocked: 'the chain is empty' }
  const metadata = await named.metadata(signal)
  // A backup of selected topics may contain groups without offsets in those topics.
  const lost = from.options.topics.length === 0 ? groupsWithoutPosition(named.manifest, metadata) : []
  const { topics, partitions } = from.plan.value()
  const stored = storedIn(
    { archives },
    topics.map(({ topic }) => topic),
  )
  const plans = new PartitionMap(partitions.map((plan) => [plan, plan]))
  const expired = new Map<GroupOffset, bigint>()
  const offsetsOf = ({ offsets }: GroupBackup) =>
    each(
      offsets.filter((position) => plans.get(position) !== undefined),
      WIDTH,
      async (position): Promise<GroupOffset> => {
        const plan = plans.get(position)
        if (plan === undefined) throw new Error('no plan for this partition')
        const held = stored.get(position) ?? nothingStored(position.topic, position.partition)
        const { offset, behind } = await committedIn(plan, held, named, position, from.options.toTime, signal)
        const committed = { topic: plan.target, partition: plan.partition, offset, leaderEpoch: -1, metadata: position.metadata }
        if (behind !== null) expired.set(committed, behind)
        return committed
      },
    )
  const made = new Set(topics.filter(({ was }) => was !== 'there').map(({ target }) => target))
  const restored: GroupPlan['groups'][number][] = []
  const notRestored: NotRestored[] = lost.map((group) => ({ what: `group ${group}`, why: 'the backup lists the group without an offset' }))
  const behind: string[] = [...lost]
  for (const group of metadata.groups) {
    if (group.protocolType === SHARE)
      notRestored.push({
        what: `group ${group.group}`,
        why: 'it is a share group: Kafka can set its offsets only by time, or to the start or end',
      })
    const offsets = await offsetsOf(group)
    if (offsets.length === 0) continue
    const held = inTheWay(there.value.get(group.group), offsets, expired, made)
    if (held !== null) {
      notRestored.push({ what: `group ${group.group}`, why: held.why })
      if (held.behind) behind.push(group.group)
      continue
    }
    restored.push({ group: group.group, offsets })
    notRestored.push(...offsets.flatMap((offset) => pastWhatIsGone(group.group, offset, expired)))
  }
  return { target: { groups: restored, notRestored, behind } }
}

export const mapGroups = (from: Restoring): Decision<GroupPlan> =>
  decide<GroupPlan>({
    id: 'map-groups',
    title: 'Find the offset where each consumer group continues',
    why: 'Each group continues at its next unread record, even if that record has a new offset.',
    effect: 'read',
    aspects: [],
    budget: { expected: seconds(10), deadline: hours(12) },
    resolve: async (world) => resolveGroups(from, world, world.clock.deadline(hours(12))),
    preview: ({ groups }, commands) => ({
      sentence: `${plural(groups.length, 'group')}: continue at the next unread record`,
      changes: [],
      commands: [commands.kafka('kafka-consumer-groups', ['--describe', '--all-groups'])],
    }),
    expect: (now) => now,
    done: (_, { groups, notRestored }) => ({
      state: 'done',
      detail: `${plural(groups.length, 'group')}${
        notRestored.length === 0
          ? ''
          : `; differs from the backup: ${few(
              notRestored.map(({ what, why }) => `${what}, ${why}`),
              3,
            )}`
      }`,
    }),
  })

interface Groups {
  readonly groups: readonly string[]
}

const missingIn = (now: Survey, { groups }: GroupPlan): readonly string[] | null => {
  const there = now.rights.known ? now.rights.value.groups : now.rights
  if (!there.known) return null
  const lacks = ({ group, offsets }: GroupPlan['groups'][number]) =>
    offsets.some((offset) => there.value.get(group)?.offsets.get(offset)?.offset !== offset.offset)
  return groups.filter(lacks).map(({ group }) => group)
}

const plannedOf = ({ groups }: GroupPlan, names: readonly string[]): GroupPlan['groups'] => {
  const wanted = new Set(names)
  return groups.filter(({ group }) => wanted.has(group))
}

const NOT_SEEN = 'consumer groups could not be read'

export const commitGroups = (mapped: Decision<GroupPlan>): Step =>
  act<Groups>({
    id: 'commit-groups',
    title: 'Commit the offsets of the consumer groups',
    why: 'Consumers then continue where they stopped. kdr also commits the metadata that Kafka Streams stores with an offset.',
    effect: 'change',
    aspects: ['rights'],
    guards: [],
    budget: { expected: minutes(1), deadline: minutes(30) },
    resolve: async (world) => {
      if (mapped.value().groups.length === 0) return { nothing: 'no groups to restore' }
      const missing = missingIn(await world.survey(['rights']), mapped.value())
      if (missing === null) return { unknown: NOT_SEEN }
      return missing.length === 0 ? { nothing: 'every group already has its offsets' } : { target: { groups: missing } }
    },
    preview: ({ groups }, commands) => ({
      sentence: `commit offsets of ${plural(groups.length, 'group')}: ${few(groups, 10)}`,
      changes: ['their consumers continue at the next unread record'],
      commands: plannedOf(mapped.value(), groups)
        .slice(0, 5)
        .map((each) => resetting(commands, each)),
    }),
    act: async (world, { groups }, signal) => {
      await each(plannedOf(mapped.value(), groups), COMMITS, ({ group, offsets }) => world.change.restore.commitOffsets(group, offsets, signal))
      return undefined
    },
    expect: (now) =>
      withRights(now, (rights) => {
        if (!rights.groups.known) return rights
        const all = new Map(rights.groups.value)
        for (const { group, offsets } of mapped.value().groups) {
          const before = all.get(group)
          const laid = new PartitionMap(before?.offsets)
          for (const offset of offsets) laid.set(offset, { offset: offset.offset, metadata: offset.metadata })
          all.set(group, { state: before?.state ?? 'Empty', offsets: laid })
        }
        return { ...rights, groups: known(all, 'projected') }
      }),
    done: (now) => {
      const missing = missingIn(now, mapped.value())
      if (missing === null) return { state: 'unknown', detail: NOT_SEEN }
      return missing.length === 0
        ? { state: 'done', detail: `${plural(mapped.value().groups.length, 'group')} at the next unread record` }
        : { state: 'not-started', detail: `${few(missing, 3)} do not have their offsets yet` }
    },
  })
