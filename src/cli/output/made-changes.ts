// Tells how far each change of a run has got. The ending of an interrupted run needs that, because a change gets its
// line on the screen only once kdr has seen it work.
import type { EventSink } from '../../engine/events.ts'
import { isHarmlessEffect } from '../../engine/task.ts'
import { plural } from '../../units.ts'

/** The label of a change, by the last event about it. */
const LABELS = {
  'step.settled': 'Done',
  'step.acted': 'Done, but not verified',
  'step.intent': 'Begun, but not finished',
  'step.failed': 'Tried, but failed',
} as const
const MAX_NAMED_CHANGES = 2

export const trackMadeChanges = () => {
  const changes = new Map<string, { readonly sentence: string; last: string }>()
  const sink: EventSink = (event) => {
    if (event.type === 'step.intent' && !isHarmlessEffect(event.effect))
      changes.set(event.key, { sentence: event.preview.sentence, last: event.type })
    const change = 'key' in event && event.type in LABELS ? changes.get(event.key) : undefined
    if (change !== undefined) change.last = event.type
  }

  const describe = (): readonly string[] =>
    Object.entries(LABELS).flatMap(([type, label]) => {
      const sentences = [...changes.values()].filter(({ last }) => last === type).map(({ sentence }) => sentence)
      const unnamed = sentences.length - MAX_NAMED_CHANGES
      const earlier = unnamed > 0 ? `${plural(unnamed, 'earlier change')}; ` : ''
      return sentences.length === 0 ? [] : [`${label}: ${earlier}${sentences.slice(-MAX_NAMED_CHANGES).join('; ')}`]
    })
  return { sink, describe }
}
