// The restores and recoveries of a story, each with the mishap before it and the demands after it.
import { appendToLeader } from '../../../src/adapters/simulated/controller.ts'
import { compact, unique } from '../../../src/collections.ts'
import { hours, minutes, seconds } from '../../../src/units.ts'
import { type CommandResult, GRANTS } from '../typed-story.ts'
import { COPY_PREFIX } from './access.ts'
import { LASTING_TOPIC, listValues, PARTITION_COUNTS, type RestoreStage, TOPICS } from './stage.ts'
import { findOldAcls, forceNewGrants } from './teardowns.ts'

/** Exit 9 is a missed target of time or loss. */
const RECOVERED = [0, 9]
const [REFUSED, INCOMPLETE] = [5, 20]

const toTimeFlag = (flag: string, at: number): string => `${flag} ${new Date(at).toISOString()}`

const drawTopics = ({ cluster }: RestoreStage): readonly string[] => {
  const first = cluster.pick(TOPICS)
  return TOPICS.filter((topic) => topic === first || cluster.isDrawn(0.4))
}

/** Deletes topics, and returns the clients that could read each. */
const deleteTopics = async (stage: RestoreStage, topics: readonly string[]) => {
  const { access } = stage
  const takesAcls = stage.cluster.isDrawn(0.6)
  // kdr cannot know of an ACL that has come and gone since the last backup.
  if (takesAcls && access.acls.some((acl) => !stage.newest.acls.includes(acl))) await stage.backUp('incremental')
  const readers = new Map(topics.map((topic) => [topic, access.listReaders(topic)]))
  for (const topic of topics) {
    stage.deleteTopic(topic)
    if (takesAcls) access.removeAclsOf(topic)
  }
  stage.tell('deletion', topics.join(' '))
  return readers
}

/** The records are then older than a short retention. */
const maybeWaitLong = (stage: RestoreStage): Promise<void> =>
  stage.wait(stage.cluster.isDrawn(0.5) ? hours(2) : minutes(1))

/** Restores the newest backup of these topics, and judges their records. Returns null after one of the `refusals`. */
const restoreNewest = async (
  stage: RestoreStage,
  topics: readonly string[],
  flags: string,
  prefix = '',
  refusals: readonly number[] = [],
) => {
  const { name, at, retained, chained } = stage.newest
  const wantsErased = stage.cluster.isDrawn(0.15)
  const records = wantsErased ? chained : retained
  const line = `backup restore ${name} all${flags}${wantsErased ? ' --restore-purged' : ''} ${GRANTS}`
  const result = await stage.run(line, [...(wantsErased ? RECOVERED : stage.listDueCodes(topics)), ...refusals])
  if (refusals.includes(result.code)) return null
  if (wantsErased) stage.tell('restore of erased records')
  for (const topic of topics) {
    if (!wantsErased) stage.judgeErased(prefix + topic, at)
    // An older chain comes back whole if it has a record that was erased early.
    const present = stage.readValues(prefix + topic)
    const older = stage.listErased([topic]).filter(({ value }) => present.includes(value))
    const expected = unique(
      listValues(wantsErased ? [...records, ...older, ...stage.listErasedEarly([topic])] : records, topic),
    )
    stage.judgeRecords(prefix + topic, expected, 'a restore brings back the records of its backup')
  }
  return result
}

/** Makes a copy, judges who can read it, and deletes it. `copy` gets the flags, and the exit codes of a due refusal. */
const copyTopic = async (
  stage: RestoreStage,
  copy: (topic: string, flags: string, refusals: readonly number[]) => Promise<CommandResult | null>,
  isWindow = false,
): Promise<void> => {
  const { access, cluster } = stage
  const topic = cluster.pick(TOPICS)
  const target = COPY_PREFIX + topic
  const isGone = cluster.isDrawn(0.2)
  const last = (isGone ? (await deleteTopics(stage, [topic])).get(topic) : access.listReaders(topic)) ?? []
  // Without the original, kdr goes by the backup's ACLs.
  const backedUp = isGone ? access.listReaders(topic, stage.newest.acls) : last
  // kdr cannot count on allow.everyone.if.no.acl.found, so it may refuse the copy of an open topic too.
  const admitted = [last, backedUp, access.listAdmitted(topic, isGone ? stage.newest.acls : access.acls)]
  // kdr cannot tell a revoked ACL from one that was deleted with its topic, so the remaining ACLs count too.
  if (isGone && access.acls.some(({ resourceName }) => resourceName !== '*' && topic.startsWith(resourceName)))
    admitted.push(access.listAdmitted(topic))
  if (isGone) admitted.push(access.listAdmitted(topic, findOldAcls(stage, topic).deciding))
  // A window may have records of each deleted topic of this name, whose last backed-up ACLs count too.
  const lives = new Map(stage.backups.map((backup) => [backup.topicIds.get(topic), backup.acls]))
  lives.delete(undefined)
  const hasFormer = [...lives.keys()].some((id) => id !== stage.state.topics.get(topic)?.id)
  if (isWindow && hasFormer) admitted.push(...Array.from(lives.values(), (acls) => access.listAdmitted(topic, acls)))
  const mayRefuse = access.listAdmitted(target).some((one) => admitted.some((clients) => !clients.includes(one)))

  const flags = ` --topic ${topic} --topic-prefix ${COPY_PREFIX} --no-groups`
  const result = await copy(topic, flags, mayRefuse ? [REFUSED] : [])
  if (result === null) return stage.tell('refused copy', target)
  stage.tell(isGone ? 'copy of a deleted topic' : 'copy', target)
  stage.judgeReaders(target, [...last, ...backedUp])
  await stage.judgeSettings([target], [result])
  stage.deleteTopic(target)
}

export const copyNewest = (stage: RestoreStage): Promise<void> =>
  copyTopic(stage, (topic, flags, refusals) => restoreNewest(stage, [topic], flags, COPY_PREFIX, refusals))

/** A window has every stored record of its time, also the late and the erased ones. */
export const copyWindow = (stage: RestoreStage): Promise<void> =>
  copyTopic(
    stage,
    async (topic, flags, refusals) => {
      const stored = new Map(
        [...stage.backups.flatMap(({ retained }) => retained), ...stage.saved].map((record) => [record.value, record]),
      )
      const records = [...stored.values()].filter((record) => record.topic === topic)
      if (records.length === 0) return null
      // No record has the time of a border.
      const isFree = (at: number) => records.every(({ timestamp }) => timestamp !== at)
      const times = [stage.cluster.pick(records).timestamp, stage.cluster.pick(records).timestamp]
      let [from, to] = [Math.min(...times), Math.max(...times)]
      while (!isFree(from)) from -= 1
      while (!isFree(to)) to += 1

      const window = `${toTimeFlag('--from-time', from)} ${toTimeFlag('--to-time', to)}`
      // `latest` warns of the topics that were recreated or truncated before it.
      const result = await stage.run(`backup restore latest all${flags} ${window} ${GRANTS}`, [
        ...RECOVERED,
        INCOMPLETE,
        ...refusals,
      ])
      if (refusals.includes(result.code)) return null
      const inside = records.filter(({ timestamp }) => timestamp > from && timestamp < to)
      stage.judgeRecords(
        COPY_PREFIX + topic,
        listValues(inside, topic),
        'a window has exactly the stored records of its time',
      )
      stage.tell('window')
      return result
    },
    true,
  )

/** kdr knows of the erasures that the last backup before the time shows. */
export const copyAtTime = (stage: RestoreStage): Promise<void> =>
  copyTopic(stage, async (topic, flags, refusals) => {
    const { at, retained } = stage.cluster.pick(stage.backups)
    const line = `backup restore ${stage.newest.name} all${flags} ${toTimeFlag('--to-time', at + seconds(1))} ${GRANTS}`
    const result = await stage.run(line, [...RECOVERED, INCOMPLETE, ...refusals])
    if (refusals.includes(result.code)) return null
    stage.judgeErased(COPY_PREFIX + topic, at)
    const present = stage.readValues(COPY_PREFIX + topic)
    for (const value of listValues(retained, topic))
      stage.demand(present.includes(value), 'a restore to a time has the records of that time', value)
    stage.tell('restore to a time')
    return result
  })

export const restoreTopics = async (stage: RestoreStage): Promise<void> => {
  const topics = drawTopics(stage)
  const readers = await deleteTopics(stage, topics)
  const force = forceNewGrants(stage, topics)
  await maybeWaitLong(stage)
  const result = await restoreNewest(stage, topics, topics.map((topic) => ` --topic ${topic}`).join('') + force)
  stage.tell('restore of some topics', stage.cluster.describeLogs())
  for (const topic of topics) {
    stage.judgeReaders(topic, readers.get(topic) ?? [])
    stage.consumers.judge(topic)
  }
  await stage.judgeSettings(topics, compact([result]))
}

export const restoreCluster = async (stage: RestoreStage): Promise<void> => {
  await stage.redeploy()
  stage.access.configureBrokers()
  const result = await restoreNewest(stage, TOPICS, '')
  stage.access.adoptAcls()
  stage.tell('whole restore', stage.cluster.describeLogs())
  for (const topic of TOPICS) stage.consumers.judge(topic)
  await stage.judgeSettings([...TOPICS, LASTING_TOPIC], compact([result]))
}

/** Starts a producer that retries until its topic is back, and then writes every second. Returns what stops it. */
const startProducer = (stage: RestoreStage, topic: string, acknowledged: string[]): (() => void) => {
  const { state } = stage
  const send = () => {
    const partition = state.partition(topic, 0)
    const value = `${topic}#retried-${stage.now}`
    if (partition !== undefined) {
      appendToLeader(state, partition, [{ key: null, value: Buffer.from(value) }])
      acknowledged.push(value)
    }
    cancel = state.time.after(partition === undefined ? 5 : seconds(1), send)
  }
  let cancel = state.time.after(5, send)
  return () => cancel()
}

/** Follows `Next:` after a producer has disturbed the recovery of one topic. The other topics must not wait for that. */
const recoverBesideProducer = async (
  stage: RestoreStage,
  line: string,
  written: string,
  wanted: ReadonlyMap<string, string[]>,
) => {
  const stop = startProducer(stage, written, wanted.get(written) ?? [])
  const first = await stage.kdr(line).finally(stop)
  stage.tell('retrying producer', `${written} ${stage.cluster.describeLogs()}`)
  if (RECOVERED.includes(first.code)) return [first]
  for (const [topic, values] of wanted)
    if (topic !== written) stage.judgeRecords(topic, values, 'a written topic does not stop the others')

  await stage.wait(minutes(1))
  const [, next] = /Next:.*?kdr ((?:recover topic|runs resume) .*?--cluster prod)/.exec(first.text) ?? []
  stage.demand(next !== undefined, 'the ending says how to go on')
  stage.saved.push(...stage.cluster.readAll().filter(({ topic }) => topic === written))
  return [first, await stage.run(`${next} ${GRANTS}`, RECOVERED)]
}

export const recoverTopics = async (stage: RestoreStage): Promise<void> => {
  const { access, cluster, consumers } = stage
  const topics = drawTopics(stage)
  const readers = await deleteTopics(stage, topics)
  const force = forceNewGrants(stage, topics)
  const { at, retained } = stage.newest
  // With an authorizer, the fence would keep the producer out.
  const written = !access.hasAuthorizer && cluster.isDrawn(0.5) ? cluster.pick(topics) : undefined
  const recreated = topics.filter((topic) => topic !== written && cluster.isDrawn(0.6))
  for (const topic of recreated) {
    await cluster.createTopic(topic, PARTITION_COUNTS[topic] ?? 1, stage.configs)
    stage.tell('recreation', topic)
    consumers.restartAtLatest(topic)
  }
  await stage.write(recreated)
  if (cluster.isDrawn(0.2)) await stage.backUp('incremental')
  await maybeWaitLong(stage)

  const wanted = new Map(topics.map((topic) => [topic, [...listValues(retained, topic), ...stage.readValues(topic)]]))
  stage.saved.push(...stage.cluster.readAll().filter(({ topic }) => recreated.includes(topic)))
  const line = `recover topic ${topics.join(' ')}${force} ${GRANTS}`
  const runs = written
    ? await recoverBesideProducer(stage, `${line} --retained-only`, written, wanted)
    : [await stage.run(line, stage.listDueCodes(topics))]
  stage.tell('recovery', cluster.describeLogs())
  for (const [topic, values] of wanted) {
    stage.judgeErased(topic, at)
    stage.judgeRecords(topic, values, 'a recovery brings back the stored and the new records')
    stage.judgeReaders(topic, readers.get(topic) ?? [])
    consumers.judge(topic)
  }
  await stage.judgeSettings(topics, runs)
}
