// Describes the settings that refuse a client with default settings. The clients may be set up for them, so this changes
// no verdict.
import { compact, joinTruncated, omitUndefined } from '../../collections.ts'
import { kdr } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { CLIENT_LIMITS, type ClientLimit, TOPIC_BATCH_LIMIT } from '../../model/client-limits.ts'
import type { ClientView } from '../../model/client-view.ts'
import { valueForDisplay } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'

type NumericLimit = ClientLimit & { readonly max?: number }

const isTight = ({ min = 0, max = Number.POSITIVE_INFINITY }: NumericLimit, value: number): boolean =>
  value < min || value > max

const adviseOnLimit = ({ key, min, max }: NumericLimit): string =>
  `Unless that is intended, set ${key} to ${min === undefined ? `at most ${max}` : `at least ${min}`}`

const describeBrokerLimit = (limit: NumericLimit, { brokerLimits }: ClientView) => {
  const tight = brokerLimits.filter(({ key, value }) => key === limit.key && isTight(limit, value))
  const brokers = tight.map(({ broker }) => broker)
  return (
    tight[0] && {
      names: brokers.map(String),
      text: `${limit.key} is ${tight[0].value} on ${nameBrokers(brokers)}, so ${limit.effect}`,
      advice: `${adviseOnLimit(limit)}. A change in the file of a broker needs its restart:`,
      command: kdr('recover', 'single-broker', '--broker', tight[0].broker),
    }
  )
}

const describeTopicLimit = ({ partitions }: Survey) => {
  const limit = TOPIC_BATCH_LIMIT
  const tight = (valueForDisplay(partitions, null)?.topics ?? []).filter(
    ({ maxMessageBytes }) => maxMessageBytes !== undefined && isTight(limit, maxMessageBytes),
  )
  const names = tight.map(({ name }) => name)
  return (
    tight[0] && {
      names,
      text: `${limit.key} is ${tight[0].maxMessageBytes} for ${joinTruncated(names)}, so ${limit.effect}`,
      advice: `${adviseOnLimit(limit)}. A topic without that setting has message.max.bytes of the brokers.`,
      command: null,
    }
  )
}

export const describeTightLimits = (survey: Survey, view: ClientView) => {
  const brokerCount = valueForDisplay(survey.brokers, null)?.length ?? Number.POSITIVE_INFINITY
  const limits = CLIENT_LIMITS.map(({ max, ...rest }) => ({
    ...rest,
    ...omitUndefined({ max: max === 'brokers' ? brokerCount : max }),
  }))
  return compact([...limits.map((limit) => describeBrokerLimit(limit, view)), describeTopicLimit(survey)])
}
