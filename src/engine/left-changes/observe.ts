// Reads the cluster to see which temporary changes are still there, within a short time. An ending or a diagnosis must
// not wait for a cluster that is down.

import { errorMessage } from '../../errors.ts'
import { type DescribedChange, LEFT_KINDS, listLeftItems, type TemporaryChange } from '../../model/left-changes.ts'
import type { Survey, SurveyAspect } from '../../model/survey.ts'
import { raceAbort } from '../../ports/async.ts'
import type { ReadPorts } from '../../ports/world.ts'
import type { SurveyTaker } from '../../survey/observe.ts'
import { formatDuration, type Millis } from '../../units.ts'
import { checkLeftChanges, listLeftAspects, markUnchecked } from './check.ts'
import { type DescriptionSources, describeLeftChanges } from './describe.ts'

interface LeftChangeSources extends Omit<DescriptionSources, 'commands'> {
  readonly ports: Pick<ReadPorts, 'clock' | 'platform'>
  readonly observe: SurveyTaker
  /** The aspects of `survey` that were read just now. */
  readonly fresh?: readonly SurveyAspect[]
  readonly timeout: Millis
  /** Ends the reading early. */
  readonly signal?: AbortSignal | undefined
}

/** Lists the changes that are, or may be, still there. It never throws. */
export const observeLeftChanges = async (
  changes: readonly TemporaryChange[],
  sources: LeftChangeSources,
): Promise<readonly DescribedChange[]> => {
  if (changes.length === 0) return []
  const { ports, observe, survey, fresh = [], timeout } = sources
  const signal = ports.clock.deadline(timeout, sources.signal)

  const takeSurvey = async (group: readonly TemporaryChange[]): Promise<Survey> => {
    const aspects = listLeftAspects(group)
    if (survey !== null && aspects.every((aspect) => fresh.includes(aspect))) return survey
    const listNames = (kind: TemporaryChange['kind']) => listLeftItems(group, kind).map(({ name }) => name)
    const query = { applications: listNames('stopped-applications'), deployment: [] }
    const topics = (['loading-topics', 'suspended-retention', 'blocked-topics'] as const).flatMap(listNames)
    return raceAbort(observe(aspects, survey, signal, query, topics.length > 0 ? topics : null), signal)
  }
  const describe = async (group: readonly TemporaryChange[]) => {
    const rest = { ...sources, commands: ports.platform.commands }
    try {
      const now = await takeSurvey(group)
      if (survey !== null && now.target.identity !== survey.target.identity)
        throw new Error(`kdr no longer sees ${survey.target.identity}`)
      return describeLeftChanges(checkLeftChanges(group, now), { ...rest, survey: now })
    } catch (error) {
      const why = signal.aborted ? `no answer within ${formatDuration(timeout)}` : errorMessage(error)
      return describeLeftChanges(markUnchecked(group, why), { ...rest, survey: null })
    }
  }

  // Each group gets its own survey, so that brokers which hang do not hide the answer of the platform.
  const groups = Map.groupBy(changes, (change) => listLeftAspects([change]).join())
  const described = await Promise.all([...groups.values()].map(describe))
  return described.flat().sort((a, b) => LEFT_KINDS.indexOf(a.kind) - LEFT_KINDS.indexOf(b.kind))
}
