// Reads who might read the deleted topics whose records a moment or a window of time brings back.
import { indexAcls } from '../../model/acls.ts'
import type { AclBinding } from '../../model/contents.ts'
import type { RestoreArchive } from './options.ts'

/** Returns `RestoreChain.formerAcls`. Each item of `lives` has the last archive with that life. */
export const readFormerAcls = async (
  lives: readonly { readonly topic: string; readonly archive: RestoreArchive }[],
  signal: AbortSignal,
): Promise<ReadonlyMap<string, readonly (readonly AclBinding[])[]>> => {
  const acls = new Map<string, (readonly AclBinding[])[]>()
  for (const [archive, own] of Map.groupBy(lives, (each) => each.archive)) {
    const lookUp = indexAcls((await archive.metadata(signal)).acls)
    for (const { topic } of own) acls.getOrInsert(topic, []).push(lookUp('TOPIC', topic))
  }
  return new Map([...acls].filter(([, lists]) => lists.flat().length > 0))
}
