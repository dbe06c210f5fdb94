// Describes each node for kdr diagnose: its roles, id, listeners and data folders, and where kdr has learnt them.
import { compact } from '../../../collections.ts'
import { valueForDisplay } from '../../../model/known.ts'
import type { Survey } from '../../../model/survey.ts'

/**
 * Lists the nodes with their facts, and the source of each fact. Nodes whose roles have no source, such as
 * applications, are left out.
 */
export const listIdentifiedNodes = ({ members }: Survey) =>
  valueForDisplay(members, []).flatMap(({ name, roles, id, addresses, volumes, identification }) => {
    if (!identification?.sources.roles && !identification?.doubt) return []
    return {
      name,
      roles,
      id: valueForDisplay(id, null),
      // On Kubernetes, one listener has several DNS names. Show only the first.
      listeners: [...Map.groupBy(addresses, (address) => address.replace(/\..*:/, ':')).values()].flatMap((same) =>
        same.slice(0, 1),
      ),
      folders: volumes.map(({ path }) => path),
      sources: { ...identification.sources, ...(id.known && { id: id.by }) },
      doubt: identification.doubt?.why ?? null,
    }
  })

/** Returns one text for each node. Facts from the same source are listed together, before its name. */
export const describeIdentifiedNodes = (survey: Survey): readonly string[] =>
  listIdentifiedNodes(survey).map(({ name, roles, id, listeners, folders, sources, doubt }) => {
    const facts = compact([
      sources.roles !== undefined && { text: roles.join(' and '), by: sources.roles },
      id !== null && { text: `id ${id}`, by: sources.id },
      listeners.length > 0 && { text: `listens on ${listeners.join(', ')}`, by: sources.listeners ?? 'default' },
      folders.length > 0 && { text: `data in ${folders.join(', ')}`, by: sources.folders ?? 'its mounts' },
    ])
    const parts = Array.from(
      Map.groupBy(facts, ({ by }) => by),
      ([by, same]) => `${same.map(({ text }) => text).join(', ')} [${by}]`,
    )
    return `${name}: ${compact([...parts, doubt]).join('; ')}`
  })
