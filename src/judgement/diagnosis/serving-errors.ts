// Describes what goes wrong on brokers that serve: errors that they keep logging, and partitions that they deny.
import { compact, joinTruncated } from '../../collections.ts'
import type { SurveyWith } from '../../model/facts.ts'
import { findBrokerNode } from '../../model/survey.ts'

/** Quotes an error that a serving broker repeats, unless it is in `quoted`, and names the other brokers with one. */
export const describeServingErrors = (survey: SurveyWith<'brokers'>, quoted: string) => {
  const logging = survey.brokers.value.flatMap(({ id }) => {
    const repeated = findBrokerNode(survey, id)?.servingErrors?.repeated ?? []
    const [error, ...more] = repeated.filter((text) => !quoted.includes(text))
    return error === undefined ? [] : [{ id, error, hasMore: more.length > 0 }]
  })
  const [first, ...others] = logging
  if (first === undefined) return null

  const text = compact([
    `broker ${first.id} keeps logging "${first.error}"${first.hasMore ? ', and other errors' : ''}`,
    others.length > 0 && `Errors also repeat on broker ${joinTruncated(others.map(({ id }) => id))}`,
  ]).join('. ')
  return { brokers: logging.map(({ id }) => id), text }
}
