// Reads whether the cluster's namespace or its volume claims are being deleted. Every survey that lists the nodes does
// that, because they may all be gone already.

import { isKnownAs, known, mapKnown } from '../model/known.ts'
import type { ClusterNode } from '../model/node.ts'
import type { Survey } from '../model/survey.ts'
import { nameDeletion, type VolumeDeletion } from '../model/volume-deletion.ts'
import { noteIfUnread, readInWave, type SurveyContext } from './requests.ts'

export const readVolumeDeletionAspect = async (context: SurveyContext): Promise<VolumeDeletion | undefined> => {
  const { volumeDeletion: read } = context.ports.platform
  if (read === undefined || !context.wants('members', 'signals', 'volume-deletion')) return context.base?.volumeDeletion
  const deletion = await readInWave(context, 'first', 'platform', read)
  noteIfUnread(context, 'whether volumes are being deleted', deletion)
  return deletion.known ? (deletion.value ?? undefined) : context.base?.volumeDeletion
}

const isScaledDown = ({ waiting }: ClusterNode): boolean => waiting.known && waiting.value?.reason === 'ScaledDown'

/** No pod can be created in a namespace that is being deleted. That is why its nodes that are down stay down. */
export const addDeletionObstacle = (
  nodes: Survey['members'],
  deletion: VolumeDeletion | undefined,
): Survey['members'] => {
  if (deletion?.namespace == null) return nodes
  const waiting = known({ reason: 'NamespaceDeleted', message: nameDeletion(deletion) } as const, nodes.by)
  return mapKnown(nodes, (all) =>
    all.map((node) => (isKnownAs(node.state, 'running') || isScaledDown(node) ? node : { ...node, waiting })),
  )
}
