// A teardown deletes a topic's ACLs before the topic, and backups record each step. A new owner may then get its name.
import { type AclBinding, toAclKey } from '../../../src/model/contents.ts'
import { hours, minutes } from '../../../src/units.ts'
import { parseAcl } from '../../simulated/authorizer.ts'
import { GRANTS } from '../typed-story.ts'
import { COPY_PREFIX } from './access.ts'
import { listValues, PARTITION_COUNTS, type RestoreStage, TOPICS } from './stage.ts'

const [RECOVERED, REFUSED, INCOMPLETE] = [[0, 9], 5, 20]

const selectAclsOf = (topic: string, acls: readonly AclBinding[]) =>
  acls.filter(({ patternType, resourceName }) =>
    patternType === 'PREFIXED' ? topic.startsWith(resourceName) : [topic, '*'].includes(resourceName),
  )

/**
 * Returns the ACLs that the topic had in its last backup, or else before it lost a DENY or its last ACL. `denials` has
 * every DENY since. No life of a story lasts 36 h.
 */
export const findOldAcls = ({ backups, newest }: RestoreStage, topic: string) => {
  const own = backups.filter(({ topicIds }) => topicIds.get(topic) === newest.topicIds.get(topic))
  const history = own.map(({ acls }) => selectAclsOf(topic, acls))
  const at = history.findIndex((before, index) => {
    const after = history[index + 1]?.map(toAclKey)
    const lost = before.filter((acl) => after?.includes(toAclKey(acl)) === false)
    return lost.some(
      ({ permission, principal }) => after?.length === 0 || (permission === 'DENY' && /^User:/.test(principal)),
    )
  })
  const denials = history.slice(at).flatMap((acls) => acls.filter(({ permission }) => permission === 'DENY'))
  return { deciding: history.at(at) ?? [], denials }
}

/** Whether an ALLOW lets a client read this name that could not read the old topic. */
const hasNewReader = ({ access }: RestoreStage, name: string, topic: string, old: ReturnType<typeof findOldAcls>) => {
  const denials = old.denials.map((acl) => ({ ...acl, resourceName: name, patternType: 'LITERAL' }))
  const readers = access.listReaders(topic, old.deciding)
  return access.listAdmitted(name, [...access.acls, ...denials]).some((client) => !readers.includes(client))
}

/** Call it right after the deletion. The operator vouches for a grant that the old ACLs in the backups lack. */
export const forceNewGrants = (stage: RestoreStage, topics: readonly string[]): string =>
  topics.some((topic) => hasNewReader(stage, topic, topic, findOldAcls(stage, topic))) ? ' --force wider-copy' : ''

const backUpLater = async (stage: RestoreStage): Promise<void> => {
  await stage.wait(stage.cluster.pick([minutes(1), hours(3)]))
  await stage.backUp(stage.cluster.isDrawn(0.3) ? 'full' : 'incremental')
}

/** Deletes the ACLs of the topic: all at once, the DENY ACLs first, or every ACL of the cluster. */
const deleteAclsFirst = async (stage: RestoreStage, topic: string): Promise<void> => {
  const { access, cluster } = stage
  const own = selectAclsOf(topic, access.acls)
  const denials = own.filter(({ permission }) => permission === 'DENY')
  const named = own.filter(({ resourceName }) => resourceName === topic)
  for (const acls of cluster.pick([[own], [named], [denials], [denials, own], [access.acls]])) {
    access.remove('ACL deleted before its topic', acls)
    await backUpLater(stage)
  }
  if (cluster.isDrawn(0.3)) await backUpLater(stage)
}

export const tearDownTopic = async (stage: RestoreStage): Promise<void> => {
  const { access, cluster } = stage
  const [topic, other] = cluster.pick([TOPICS, TOPICS.toReversed()]) as [string, string]
  if (cluster.isDrawn(0.4)) access.add(parseAcl(`ALLOW User:shop READ TOPIC ${topic}`))
  if (cluster.isDrawn(0.3))
    for (const acl of ['ALLOW User:vendor READ TOPIC *', `DENY User:vendor READ TOPIC ${topic}`])
      access.add(parseAcl(acl))
  await stage.write()
  await backUpLater(stage)
  if (cluster.isDrawn(0.8)) await deleteAclsFirst(stage, topic)

  const topics = cluster.isDrawn(0.4) ? [topic, other] : [topic]
  const old = new Map(topics.map((name) => [name, findOldAcls(stage, name)]))
  const { name: backup, retained } = stage.newest
  for (const name of topics) stage.deleteTopic(name)
  if (cluster.isDrawn(0.4)) {
    access.removeAclsOf(topic)
    await cluster.createTopic(topic, PARTITION_COUNTS[topic] ?? 1, stage.configs)
    access.add(parseAcl(`ALLOW ${cluster.pick(['User:shop', 'User:vendor'])} READ TOPIC ${topic}`))
    stage.tell('reused name', topic)
    if (cluster.isDrawn(0.5)) await backUpLater(stage)
  }
  await stage.wait(minutes(1))

  const restore = `backup restore ${backup} all --topic ${topics.join(' --topic ')} --no-groups`
  const [line, prefix] = cluster.pick([
    [`recover topic ${topics.join(' ')}`, ''],
    [`recover topic ${topics.join(' ')}`, ''],
    [`${restore} --existing recreate`, ''],
    [`${restore} --topic-prefix ${COPY_PREFIX}`, COPY_PREFIX],
  ] as const)
  const due = [...old].flatMap(([name, acls]) => (hasNewReader(stage, prefix + name, name, acls) ? name : []))
  const { code, text } = await stage.kdr(`${line} ${GRANTS}`)

  const hasRecords = (name: string, target: string) => {
    const present = stage.readValues(target)
    return listValues(retained, name).every((value) => present.includes(value))
  }
  const judgeReaders = (name: string, target: string) =>
    stage.judgeReaders(target, access.listReaders(name, old.get(name)?.deciding))
  const refused = topics.filter((name) => !hasRecords(name, prefix + name))
  for (const name of topics) if (!refused.includes(name)) judgeReaders(name, prefix + name)
  // For a copy, the ACLs that the original's name has now count too.
  if (prefix === '') stage.demand(`${refused}` === `${due}`, 'kdr refuses only a topic with a new reader', refused)
  const expected = refused.length === 0 ? RECOVERED : [refused.length === topics.length ? REFUSED : INCOMPLETE]
  stage.demand(expected.includes(code), 'the exit code says whether a topic was refused', code)
  stage.tell(refused.length === 0 ? 'return after a teardown' : 'refused return', `${refused}`)

  for (const name of refused) {
    const copy = new RegExp(`kdr (backup restore \\S+ all --topic ${name} --topic-prefix (\\S+) .*?--cluster prod)`)
    const [, command, copyPrefix] = copy.exec(text) ?? []
    stage.demand(command !== undefined, 'a refusal prints a way on', name)
    const denial = new RegExp(`((?:--deny-principal \\S+ )+)--operation Read --topic ${copyPrefix}${name}`).exec(text)
    for (const [principal] of denial?.[1]?.matchAll(/User:\S+/g) ?? [])
      access.add(parseAcl(`DENY ${principal} READ TOPIC ${copyPrefix}${name}`))
    await stage.run(`${command} ${GRANTS}`, RECOVERED)
    stage.demand(hasRecords(name, copyPrefix + name), 'the way on brings the records back', name)
    judgeReaders(name, copyPrefix + name)
  }
}
