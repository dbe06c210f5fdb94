// Checks that a broker's disk has enough free space for a start. On a full disk, the broker would die again and repeat
// its log recovery at the next start. If there is no room, the run says which disks are full, which topics fill them,
// and what the operator can do.
//
// A volume claim is `pending` if its volume has grown, but its file system follows only when a pod mounts it again. It
// is `fixed` if kdr cannot grow it; that field has the reason.
import { compact, unique } from '../../collections.ts'
import { inspect, type Task } from '../../engine/task.ts'
import { getDiskSpaceStatus, isServingWithoutLogDir } from '../../judgement/brokers/classify-failure.ts'
import { isBrokerUp } from '../../judgement/brokers/status.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { describeFullDisks, describeLargestTopics } from '../../judgement/full-disks.ts'
import { advise, type Message } from '../../model/advice.ts'
import { sumTopicSizes } from '../../model/disk-usage.ts'
import { shellQuote } from '../../model/escaping.ts'
import type { Survey } from '../../model/survey.ts'
import type { VolumeClaimSize } from '../../ports/platform.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { formatBytes, seconds } from '../../units.ts'
import { type DiskMeasurement, type LeftoverDeletion, type MeasuredDiskInputs, readBoundClaims } from './measure.ts'
import { describeRetentionAdvice } from './retention-advice.ts'

export interface StillFullDisk {
  readonly measured: DiskMeasurement
  readonly claims: readonly VolumeClaimSize[]
}

/**
 * The smallest part of a disk for which kdr suggests releasing the blocks that the file system reserves for root. With
 * less, the disk would be full again too soon.
 */
const MIN_RESERVED_FRACTION = 0.01

/** Names the volume claims that kdr cannot grow, grouped by reason. Returns null if it can grow all of them. */
export const describeFixedSizeClaims = (claims: readonly VolumeClaimSize[]): string | null => {
  const listClaims = (reason: string) => claims.filter(({ fixed }) => fixed === reason).map(({ claim }) => claim)
  const reasons = unique(claims.flatMap(({ fixed }) => fixed ?? []))
  return reasons.length === 0 ? null : reasons.map((each) => `${joinTruncated(listClaims(each))}: ${each}`).join('; ')
}

/**
 * Suggests freeing the space that ext4 reserves for root, which takes effect at once. Returns null if it is too small.
 */
const adviseOnReservedSpace = (all: readonly DiskMeasurement[]): string | null => {
  const worthwhile = all.flatMap(({ reserved, disks }) =>
    reserved.filter(
      ({ path, bytes }) =>
        bytes > MIN_RESERVED_FRACTION * (disks.find((disk) => disk.path === path)?.total ?? Number.POSITIVE_INFINITY),
    ),
  )
  const [first] = worthwhile
  if (first === undefined) return null

  const others = worthwhile.length > 1 ? ', and likewise for each other full disk' : ''
  return (
    `let the broker use most of the ${formatBytes(first.bytes)} that ${first.path} keeps for root${others}: ` +
    `tune2fs -m 1 "$(df --output=source ${shellQuote(first.path)} | tail -n 1)"`
  )
}

const adviseOnForeignFiles = (all: readonly DiskMeasurement[]): string | null => {
  const files = all.flatMap(({ member, others }) =>
    others.map(({ path, bytes }) => `${path} (${formatBytes(bytes)}${all.length > 1 ? ` on ${member}` : ''})`),
  )
  return files.length === 0 ? null : `delete or move what is not Kafka's: ${joinTruncated(files)}`
}

/**
 * Lists the operator's ways to free space, those without a loss first. Deleting topics comes last, because a broker
 * that is down keeps the records of deleted topics on its disk (as -stray folders; see LogManager).
 */
const describeManualOptions = (full: readonly StillFullDisk[]): Message => {
  const all = full.map(({ measured }) => measured)
  const fixed = describeFixedSizeClaims(full.flatMap(({ claims }) => claims))
  const [disk, runs] = full.length === 1 ? ['the disk', 'the broker runs'] : ['each disk', 'the brokers run']
  const ways = compact([
    adviseOnReservedSpace(all),
    adviseOnForeignFiles(all),
    all.some(({ leftovers }) => leftovers === null) &&
      'while the broker does not run, delete files that end in .deleted and partition folders that end in -delete',
    `grow ${disk}${fixed === null ? '' : ` (${fixed})`}, or copy all of its data to a larger one`,
  ])

  const retentionAdvice = all.find((each) => each.expiring !== null)?.expiring ?? null
  const later =
    retentionAdvice === null
      ? '. Their records are lost, so that is your decision'
      : advise`: ${describeRetentionAdvice(retentionAdvice)}`
  return advise`${ways.join('; or ')}. Then run this again. Never delete segments by hand.
    Once ${runs}, make a backup. Then delete topics or lower their retention, else ${disk} fills up again${later}`
}

/** Returns the refusal for disks that stay full. `detail` says what was measured, if there is a single disk. */
export const explainNoRoom = (full: readonly StillFullDisk[], detail?: string) => {
  const brokers = full.map(({ measured }) => measured.broker)
  const disks = compact([describeFullDisks(brokers), detail]).join(': ')
  const topics = describeLargestTopics({
    brokers,
    topics: sumTopicSizes(full.flatMap(({ measured }) => measured.topics)),
  })
  return {
    blocked: `kdr found no safe way to make enough room: ${disks}; ${topics}`,
    hint: describeManualOptions(full),
  }
}

interface FreeSpaceCheck {
  readonly step: Task
  /**
   * Whether a running broker still needs a restart, to use its failed log directory again or to get its grown volume.
   */
  readonly needsRestart: (now: Survey, world: ReadWorld) => Promise<boolean>
}

/** Returns the names of the volume claims that are larger now than when the run began. */
export const listGrownClaims = ({ claims }: DiskMeasurement, current: readonly VolumeClaimSize[]): readonly string[] =>
  current
    .filter(({ claim, bytes }) => claims.some((before) => before.claim === claim && before.bytes < bytes))
    .map(({ claim }) => claim)

type ClearedDiskInputs = MeasuredDiskInputs & { readonly clearing: LeftoverDeletion }

const needsRestart = (now: Survey, broker: number, claims: readonly VolumeClaimSize[]): boolean =>
  isServingWithoutLogDir(now, broker) || claims.some(({ pending }) => pending)

/**
 * Decides whether the broker's disk has enough room. Returns a sentence that says why the broker may start or keep
 * running, or an object whose field `full` says how kdr knows that the disk is still full.
 */
export const judgeSpaceToStart = (
  now: Survey,
  { from: owner, measured, clearing }: ClearedDiskInputs,
  claims: readonly VolumeClaimSize[],
): string | { readonly full: string } => {
  const { broker, member } = owner.value()
  if (isBrokerUp(now, broker) && !needsRestart(now, broker, claims)) return `${member} serves, and needs no restart`
  const grown = listGrownClaims(measured.value(), claims)
  const { freeSpace, because } = getDiskSpaceStatus(now, broker)
  // A file system that grows only when its pod starts still looks full.
  const growing = claims.filter(({ pending }) => pending).map(({ claim }) => claim)
  if (freeSpace === 'none' && growing.length > 0)
    return `the file system of ${joinTruncated(growing)} grows when ${member} starts`
  if (freeSpace === 'none') return { full: because }
  if (freeSpace === 'enough') return `${member} has room to start`
  // kdr cannot measure the disk now, so it goes by what the earlier tasks have done.
  if (grown.length > 0) return `${joinTruncated(grown)} has been grown`
  if (clearing.freedEnough() === false) return { full: because }

  // Let the run continue. Before the start, kdr shows why the broker exited, and asks the operator whether there is
  // room now.
  return `kdr cannot see whether the disk of ${member} has room now: ${because}`
}

/** Builds the task that stops the run if the broker's disk is still full. */
export const checkSpaceToStart = (inputs: ClearedDiskInputs): FreeSpaceCheck => {
  const { from: owner, measured } = inputs
  const step = inspect<{ readonly summary: string }>({
    id: 'check-room',
    title: 'Check that there is room to start',
    brief: true,
    why: 'A broker writes when it starts. On a full disk it exits again.',
    aspects: ['members'],
    budget: { expected: seconds(3) },
    resolve: async (world) => {
      const now = await world.survey()
      const claims = await readBoundClaims(world, now, owner.value().member)
      const verdict = judgeSpaceToStart(now, inputs, claims)
      if (typeof verdict === 'string') return { target: { summary: verdict } }
      return explainNoRoom([{ measured: measured.value(), claims }], verdict.full)
    },
    summary: ({ summary }) => summary,
  })
  return {
    step,
    needsRestart: async (now, world) =>
      needsRestart(now, owner.value().broker, await readBoundClaims(world, now, owner.value().member)),
  }
}
