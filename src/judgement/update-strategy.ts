// Names the StatefulSets whose update strategy a repair by hand has left at OnDelete.
import { valueForDisplay } from '../model/known.ts'
import type { Survey } from '../model/survey.ts'

export const listLeftUpdateStrategies = ({ members }: Survey) => {
  const left = valueForDisplay(members, []).flatMap(({ leftOnDelete }) => leftOnDelete ?? [])
  return Array.from(new Map(left.map(({ statefulSet, command }) => [statefulSet, command])), ([name, command]) => ({
    name,
    text: `StatefulSet ${name} still has updateStrategy OnDelete, so no change of it reaches its pods`,
    advice:
      command === null
        ? 'Set it back as a planned rollout, because Kubernetes then restarts the outdated pods'
        : 'Set it back; no pod is outdated, so none restarts',
    command,
  }))
}
