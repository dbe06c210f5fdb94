// The episode in which a topic is purged, deleted or filled with bad records, and `kdr recover topic` repairs it. That
// happens up to three times in a row, so that the later recoveries find a topic which no backup has yet.
import { deleteSimTopic } from '../../src/adapters/simulated/controller.ts'
import type { DataRecoveryOptions } from '../../src/steps/data-context.ts'
import { minutes } from '../../src/units.ts'
import type { EpisodeStage } from './cluster.ts'
import type { StoryGroups } from './groups.ts'
import type { LedgerRecord } from './ledger.ts'

export type RecoveryFlags = Partial<Pick<DataRecoveryOptions, 'toTime' | 'restorePurged'>>

export interface RecoveryStage extends EpisodeStage {
  readonly groups: StoryGroups
  /**
   * Runs `kdr recover topic`, and the commands of its ending. Returns why it has refused or failed, or null if it has
   * loaded the topic.
   */
  recover(topic: string, flags: RecoveryFlags): Promise<string | null>
  /** Returns the topics that the diagnosis names as deleted. */
  listDeleted(): Promise<readonly string[]>
}

/** How to repair a mishap, and the records that the topic must have, and must not have, afterwards. */
interface Repair {
  readonly kind: string
  readonly flags: RecoveryFlags
  readonly wanted: readonly LedgerRecord[]
  readonly unwanted?: readonly LedgerRecord[]
}

const writeTo = async ({ cluster }: EpisodeStage, topic: string): Promise<void> => {
  for (const partition of cluster.listPartitions(topic)) await cluster.append(partition, cluster.random.between(1, 2))
}

/** Returns null if no backup has a purged record. */
const purge = async (stage: RecoveryStage, topic: string): Promise<Repair | null> => {
  const { cluster, ledger } = stage
  const before = ledger.selectRecoverable(cluster.readAll(topic))
  const purged: LedgerRecord[] = []
  for (const partition of cluster.listPartitions(topic)) {
    const { start, end } = cluster.getLog(partition)
    const newStart = cluster.isDrawn(0.6) ? end : cluster.random.between(start, end)
    purged.push(...cluster.read(partition, start, newStart))
    await cluster.deleteRecords(partition, newStart)
  }
  ledger.purge(purged)
  if (cluster.isDrawn(0.7)) await writeTo(stage, topic)
  stage.tell('purge', cluster.describeLogs())
  const recoverable = ledger.selectRecoverable(purged)
  stage.groups.forgo(purged.filter((record) => !recoverable.includes(record)))
  stage.groups.consume()
  if (recoverable.length === 0) return null

  if (cluster.isDrawn(0.2)) await stage.backUp(cluster.pick(['full', 'incremental']))
  const wanted = [...before, ...cluster.readAll(topic)]
  return { kind: 'recovery of purged records', flags: { restorePurged: true }, wanted }
}

/** Deletes a topic, which its producers may recreate. Returns its records that a backup has. */
const deleteByMistake = async (stage: RecoveryStage, topic: string, chanceOfRecreation: number) => {
  const { cluster, ledger, groups } = stage
  const [before, partitions] = [cluster.readAll(topic), cluster.listPartitions(topic).length]
  const [recoverable, stall] = [ledger.selectRecoverable(before), groups.keepPositions(topic)]
  deleteSimTopic(cluster.simulation.state, topic)
  if (cluster.isDrawn(chanceOfRecreation)) await cluster.createTopic(topic, cluster.pick([1, partitions]))
  stage.tell('deletion by mistake', cluster.describeLogs())
  stall()
  groups.consume()
  return recoverable
}

/** Scheduled backups and prunes may run before the operator notices the deletion. */
const remove = async (stage: RecoveryStage, topic: string): Promise<Repair> => {
  const { cluster } = stage
  const recoverable = await deleteByMistake(stage, topic, 0.4)
  if (cluster.isDrawn(0.4)) {
    await stage.backUp('full')
    await stage.prune()
  }
  return { kind: 'recovery of a deleted topic', flags: {}, wanted: [...recoverable, ...cluster.readAll(topic)] }
}

/** `toTime` is an earlier time to go back to. Without it, only the records that this function writes are bad. */
const writeBadRecords = async (stage: RecoveryStage, topic: string, toTime?: number): Promise<Repair> => {
  const { cluster } = stage
  const time = toTime ?? cluster.simulation.clock.now()
  await writeTo(stage, topic)
  stage.tell('bad writes', cluster.describeLogs())
  stage.groups.consume()
  const all = cluster.readAll(topic)
  return {
    kind: 'recovery to a time',
    flags: { toTime: time },
    wanted: all.filter(({ timestamp }) => timestamp <= time),
    unwanted: all.filter(({ timestamp }) => timestamp > time),
  }
}

const judgeRepair = (present: readonly LedgerRecord[], { wanted, unwanted = [] }: Repair): readonly string[] => {
  const values = new Set(present.map(({ value }) => value))
  return [
    ...wanted.flatMap(({ value }) => (values.has(value) ? [] : `the recovery has not brought back ${value}`)),
    ...unwanted.flatMap(({ value }) => (values.has(value) ? `the recovery has kept the bad record ${value}` : [])),
    ...(values.size < present.length ? ['the recovery has doubled a record'] : []),
  ]
}

export const damageAndRecoverTopic = async (stage: RecoveryStage, topic: string): Promise<void> => {
  const { cluster, ledger, problems } = stage
  const { clock } = cluster.simulation
  /** The time between the last purge and its recovery. */
  let purgedAt: number | undefined
  /** The bad records that a recovery has removed. No later one may bring them back. */
  const removed: LedgerRecord[] = []
  const rounds = cluster.pick([1, 2, 2, 3])
  for (let round = 1; round <= rounds && problems.length === 0; round += 1) {
    const mishaps = [purge, purge, remove, remove, writeBadRecords]
    const mishap = cluster.pick(mishaps)
    const repair = await (mishap === writeBadRecords && cluster.isDrawn(0.5)
      ? writeBadRecords(stage, topic, purgedAt)
      : mishap(stage, topic))
    if (repair === null) return
    purgedAt = mishap === purge ? clock.now() : undefined
    await clock.sleep(minutes(1))

    const failure = await stage.recover(topic, repair.flags)
    stage.tell(repair.kind, `${topic} ${cluster.describeLogs()}`)
    if (round > 1) stage.tell('repeated recovery')
    if (failure !== null) return void problems.push(`the recovery has failed: ${failure}`)
    removed.push(...(repair.unwanted ?? []))
    problems.push(...judgeRepair(cluster.readAll(topic), { ...repair, unwanted: removed }))
    ledger.remove(removed)
    ledger.addRecovery(cluster.readAll(topic))
    await clock.sleep(minutes(1))
    if (cluster.isDrawn(0.3)) await writeTo(stage, topic)
    if (cluster.isDrawn(0.2)) await stage.prune()
  }
  if (problems.length > 0 || cluster.isDrawn(0.5)) return
  await stage.backUp(cluster.pick(['full', 'incremental']))
  await stage.prune(cluster.isDrawn(0.5) ? ['*@former'] : [])
}

/** Deletes several topics at once. The new logs may pass the offsets of stalled consumers before the operator looks. */
export const deleteAndRecoverTopics = async (stage: RecoveryStage, topics: readonly string[]): Promise<void> => {
  const { cluster, ledger, problems } = stage
  const recoverable = new Map<string, readonly LedgerRecord[]>()
  for (const topic of topics) recoverable.set(topic, await deleteByMistake(stage, topic, 0.7))
  stage.tell('deletion of several topics')
  for (let round = cluster.random.between(0, 3); round > 0; round -= 1) {
    for (const topic of topics)
      for (const partition of cluster.listPartitions(topic)) await cluster.append(partition, 4)
    stage.groups.consume()
    if (cluster.isDrawn(0.5)) await stage.backUp(cluster.pick(['full', 'incremental']))
  }
  await cluster.simulation.clock.sleep(minutes(1))

  const named = await stage.listDeleted()
  for (const topic of topics) {
    if (!named.includes(topic)) problems.push(`the diagnosis does not name the deleted topic ${topic}`)
    const wanted = [...(recoverable.get(topic) ?? []), ...cluster.readAll(topic)]
    const failure = await stage.recover(topic, {})
    if (failure !== null) return void problems.push(`the recovery has failed: ${failure}`)
    problems.push(...judgeRepair(cluster.readAll(topic), { kind: 'recovery', flags: {}, wanted }))
    ledger.addRecovery(cluster.readAll(topic))
  }
  stage.groups.judge()
  const left = (await stage.listDeleted()).filter((topic) => topics.includes(topic))
  if (left.length > 0) problems.push(`the diagnosis still names the recovered ${left.join(', ')}`)
}
