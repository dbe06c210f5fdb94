// Shows once, below the heading of a recovery, what the failure means for Kafka's clients. It takes that from the run's
// own first survey of the partitions, so it costs no request.
import type { EventSink } from '../../engine/events.ts'
import { computeClientImpact } from '../../judgement/diagnosis/impact.ts'
import { STANDARD_ASPECTS, type Survey, type SurveyAspect } from '../../model/survey.ts'
import { diagnoseCluster } from '../../scenarios/shared/diagnose.ts'

export const watchClientImpact = (show: (text: string) => void) => {
  let first: Survey | null = null
  let state: 'before-heading' | 'due' | 'shown' = 'before-heading'

  const showIfDue = (): void => {
    if (first === null || state !== 'due') return
    state = 'shown'
    const { level, text } = computeClientImpact(first, diagnoseCluster(first))
    // A run does not examine the clients themselves, as `kdr diagnose` does. So it gives no good news about them.
    if (level === 'affected' || level === 'unknown') show(text)
    first = null
  }
  const sink: EventSink = ({ type }) => {
    if (type === 'step.started' && state === 'before-heading') state = 'due'
    showIfDue()
  }
  const learn = (survey: Survey, aspects: readonly SurveyAspect[]): void => {
    if (state !== 'shown' && STANDARD_ASPECTS.every((aspect) => aspects.includes(aspect))) first ??= survey
    showIfDue()
  }
  return { sink, learn }
}
