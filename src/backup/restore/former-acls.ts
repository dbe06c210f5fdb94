// Reads who might read the deleted topics whose records a moment or a window of time brings back.
import { indexAcls } from '../../model/acls.ts'
import type { AclBinding } from '../../model/contents.ts'
import type { RestoreArchive } from './options.ts'

/** Returns `RestoreChain.formerAcls`. Each item of `deleted` has the last archive with such a topic. */
export const readFormerAcls = async (
  deleted: readonly { readonly topic: string; readonly archive: RestoreArchive }[],
  signal: AbortSignal,
): Promise<ReadonlyMap<string, readonly AclBinding[]>> => {
  const acls = new Map<string, readonly AclBinding[]>()
  for (const [archive, own] of Map.groupBy(deleted, (each) => each.archive)) {
    const lookUp = indexAcls((await archive.metadata(signal)).acls)
    for (const { topic } of own) {
      const found = lookUp('TOPIC', topic)
      if (found.length > 0) acls.set(topic, [...(acls.get(topic) ?? []), ...found])
    }
  }
  return acls
}
