// Describes what goes wrong on brokers that serve: errors that they keep logging, and partitions that they deny.
import { compact, joinTruncated, joinTruncatedBy, unique } from '../../collections.ts'
import type { SurveyWith } from '../../model/facts.ts'
import { stripLogTimestamp } from '../../model/formats/log-lines.ts'
import { findBrokerNode, type Survey } from '../../model/survey.ts'
import { findLoggedCause } from '../brokers/exit-cause.ts'

/** Quotes an error that a serving broker repeats, unless it is in `quoted`, and names the other brokers with one. */
export const describeServingErrors = (survey: SurveyWith<'brokers'>, quoted: string) => {
  const logging = survey.brokers.value.flatMap(({ id }) => {
    const { servingErrors, refusals = [] } = findBrokerNode(survey, id) ?? {}
    // tight-limits.ts reports refused records, with their setting.
    const isRefusal = (text: string) =>
      text.includes('append operation') && refusals.some((each) => 'topic' in each && text.includes(`${each.topic}-`))
    const repeated = (servingErrors?.repeated ?? []).filter((text) => !isRefusal(text))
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

/** Describes the first broker that denies partitions which it leads. `repair` is what to do before its restart. */
export const describeDenyingLeader = (survey: Survey) => {
  const { deniedPartitions: denied = [] } = survey
  const [first] = denied
  if (first === undefined) return null

  const { leader, error } = first
  const own = denied.filter((each) => each.leader === leader)
  const node = findBrokerNode(survey, leader)
  const logged = node?.signals.known ? findLoggedCause(node.signals.value, false) : undefined
  const lastError = node?.servingErrors?.last
  const because = compact([
    `broker ${leader} leads ${joinTruncatedBy(own, ({ partition }) => partition, 3)}, but keeps answering ${error}`,
    logged === undefined
      ? lastError !== undefined && `the last error in its log is "${lastError}"`
      : `its log says "${stripLogTimestamp(logged.line)}"`,
  ]).join('; ')
  const repair = logged?.cause.advice ?? `read the log of broker ${leader} and repair the cause`
  return { leader, brokers: unique(denied.map((each) => each.leader)), because, repair }
}
