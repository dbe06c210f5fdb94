// Gathers the ACLs of the deleted topics whose records a restore brings back. The backup has them at first sight, and
// the history of the store corrects that for the topics of this cluster (see backup/history/last-acls.ts).

import { findLastAcls, type LastAcls, lacksAcls } from '../../backup/history/last-acls.ts'
import type { RestoreArchive, RestoreChain } from '../../backup/restore/options.ts'
import { indexAcls } from '../../model/acls.ts'
import type { AclBinding } from '../../model/contents.ts'
import { listVisibleTopics } from '../../model/facts.ts'
import type { Survey } from '../../model/survey.ts'
import { parseInstant } from '../../units.ts'
import type { RecoveryStoreOpener } from '../data-context.ts'

type Acls = readonly AclBinding[]

/** One of the topics that have had a name. */
export interface OriginalLife extends LastAcls {
  readonly topic: string
  /** Whether this cluster, or one that it has replaced, has had the topic. */
  readonly isOwn: boolean
  /** Whether no backup could read its ACLs. */
  readonly isUnread: boolean
}

interface LifeRequest {
  readonly chain: RestoreChain
  readonly now: Survey
  readonly topics: ReadonlySet<string>
  readonly omitOwn: (acls: Acls) => Acls
  /** Without it, the backups of the chain decide. */
  readonly openStore: RecoveryStoreOpener | undefined
}

const readLives = async (
  lives: NonNullable<RestoreChain['formerLives']>,
  request: LifeRequest,
  signal: AbortSignal,
) => {
  const read = []
  for (const [archive, own] of Map.groupBy(lives, (each) => each.archive)) {
    const [{ topics, acls }, { manifest }] = [await archive.metadata(signal), archive]
    const [lookUp, ids] = [indexAcls(request.omitOwn(acls)), new Map(topics.map(({ name, id }) => [name, id]))]
    // An archive that has borrowed its ACLs has some.
    const isLacking = lacksAcls(manifest.incomplete) || request.chain.borrowed?.some(({ part }) => part === 'acls')
    for (const { topic: name } of own)
      read.push({
        name,
        id: ids.get(name) ?? null,
        seenAt: parseInstant(manifest.backup_date),
        clusterId: manifest.cluster_id,
        acls: lookUp('TOPIC', name),
        isUnread: isLacking === true && acls.length === 0,
      })
  }
  return read
}

/** Lists the lives of these topics that the chain has, except those of a name that still has its only one. */
export const listOriginalLives = async (
  request: LifeRequest,
  signal: AbortSignal,
): Promise<readonly OriginalLife[]> => {
  const { chain, now, topics, omitOwn, openStore } = request
  const present = new Map(listVisibleTopics(now).map(({ name, id }) => [name, id]))
  const former = (chain.formerLives ?? []).filter(({ topic }) => topics.has(topic))
  const formerNames = new Set(former.map(({ topic }) => topic))
  const newest = chain.archives.at(-1) as RestoreArchive
  // Without topic ids, a topic that exists is taken for the one in the backup.
  const isGone = ({ name, id }: { readonly name: string; readonly id: string | null }) =>
    !present.has(name) || (id !== null && present.get(name) !== id)
  const others = (await newest.metadata(signal)).topics.flatMap((topic) =>
    topics.has(topic.name) && !formerNames.has(topic.name) && isGone(topic)
      ? { topic: topic.name, archive: newest }
      : [],
  )
  const lives = await readLives([...former, ...others], request, signal)

  const deleted = lives.filter((life) => life.id === null || isGone(life))
  const clusterId = now.clusterId.known ? now.clusterId.value : (lives[0]?.clusterId ?? null)
  const history =
    openStore === undefined || deleted.length === 0
      ? null
      : await findLastAcls(await openStore(), { clusterId, lives: deleted, omitOwn }, signal)
  return lives.map((life) => {
    const found = history?.found.get(life)
    return {
      topic: life.name,
      isOwn: chain.lossy === null && (history?.clusterIds ?? [clusterId]).includes(life.clusterId),
      isUnread: found === undefined && life.isUnread,
      ...(found ?? { deciding: life.acls, all: life.acls, areEarlier: false }),
    }
  })
}
