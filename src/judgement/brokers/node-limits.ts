// Finds the limits of a broker that can lock kdr out as well. They come from its file and its log, because such a broker
// may not answer a request for its settings.
import { advise, kdr, type Message } from '../../model/advice.ts'
import {
  type BrokerSetting,
  findViolatedLimit,
  PER_ADDRESS_LIMIT_KEY,
  PER_ADDRESS_OVERRIDES_KEY,
  stripListenerPrefix,
} from '../../model/client-limits.ts'
import { isKnownTrue, isUnknownBecause, valueForDisplay } from '../../model/known.ts'
import type { ClusterNode } from '../../model/node.ts'
import { findBrokerById, findBrokerNode, type Survey } from '../../model/survey.ts'

/** Kafka's default for max.connections. */
const NO_CONNECTION_LIMIT = 2 ** 31 - 1

/** A dynamic setting takes precedence over the file. */
const listNodeSettings = (survey: Survey, broker: number): readonly BrokerSetting[] => {
  const { configured, dynamicSettings } = findBrokerNode(survey, broker) ?? {}
  const settings = { ...(configured && valueForDisplay(configured, {})), ...dynamicSettings }
  // With overrides, a low limit for all other addresses is an allow list.
  return Object.entries(settings)
    .filter(([key]) => key !== PER_ADDRESS_LIMIT_KEY || !settings[PER_ADDRESS_OVERRIDES_KEY])
    .map(
      ([key, value]) =>
        ({ broker, key, value, source: dynamicSettings?.[key] === undefined ? 'file' : 'dynamic' }) as const,
    )
}

/** Lists the values that lock clients out. */
export const listNodeLimits = (survey: Survey, broker: number): readonly BrokerSetting[] =>
  listNodeSettings(survey, broker).filter((setting) => findViolatedLimit(setting)?.locksOut)

/** Words the value that a default client needs, as in "max.connections to at least 10". */
export const adviseOnLimit = (
  key: string,
  value: string,
  { min, max, advised = min }: { min: number; max: number; advised?: number },
): string => `${key} to ${Number(value) < min ? `at least ${advised}` : `at most ${max}`}`

/** Says where to make a correction. A value from run time wins over the file, also after a restart. */
export const adviseWhereToSet = ({ broker, source }: Pick<BrokerSetting, 'broker' | 'source'>): Message => {
  const inFile = advise`in its file, and restart it: ${kdr('recover', 'single-broker', '--broker', broker)}`
  if (source === 'file') return inFile
  if (source === undefined) return advise`with kafka-configs if it was set at run time, or else ${inFile}`
  if (source === 'dynamic') return 'with kafka-configs, through a listener that still answers'
  const entity = source === 'cluster' ? '--entity-default' : `--entity-name ${broker}`
  return `with kafka-configs (--entity-type brokers ${entity}). It was set at run time, so a restart does not help`
}

const explainTightLimit = (survey: Survey, broker: number) => {
  const [setting] = listNodeLimits(survey, broker)
  const limit = setting && findViolatedLimit(setting)
  if (setting === undefined || limit === undefined) return null
  const { key, value } = setting
  return {
    because: `${key} is ${value}, so ${limit.effect}`,
    advice: advise`set ${adviseOnLimit(key, value, limit)} ${adviseWhereToSet(setting)}`,
  }
}

const explainRejectedAddress = ({ refusals = [] }: ClusterNode) => {
  const refusal = refusals.find((each) => each.kind === 'connection')
  if (refusal?.kind !== 'connection') return null
  return {
    because: `it keeps refusing connections from ${refusal.address}, for which its limit is ${refusal.limit}`,
    advice: `end the client that leaks connections, or raise ${PER_ADDRESS_LIMIT_KEY} or ${PER_ADDRESS_OVERRIDES_KEY}`,
  }
}

/** A broker at this limit logs nothing, and looks like one that hangs. kdr cannot count its connections. */
const explainConnectionLimit = (survey: Survey, broker: number) => {
  const { registered, reachable } = findBrokerById(survey, broker) ?? {}
  const limit = listNodeSettings(survey, broker).find(
    ({ key, value }) => stripListenerPrefix(key) === 'max.connections' && Number(value) < NO_CONNECTION_LIMIT,
  )
  if (!limit || !registered || !reachable || !isKnownTrue(registered) || !isUnknownBecause(reachable, 'timeout'))
    return null
  return {
    because: `it may have reached ${limit.key}, at which new connections get no answer`,
    advice: `compare its connections with ${limit.key}=${limit.value}, and end a client that leaks them`,
  }
}

/** An authorizer refuses the brokers' own requests too, unless they are super users or have ACLs. */
const explainAuthorizer = (survey: Survey, broker: number, { settingKeys = [], repeatedErrors = [] }: ClusterNode) => {
  const isOpen = settingKeys.includes('super.users') || settingKeys.includes('allow.everyone.if.no.acl.found')
  const isRefused =
    findBrokerById(survey, broker)?.uninformed === true || repeatedErrors.some(({ text }) => /Authoriz/i.test(text))
  if (!settingKeys.includes('authorizer.class.name') || isOpen || !isRefused) return null
  return {
    because: 'it has authorizer.class.name without super.users, so requests between the servers need ACLs',
    advice: 'unless they have those, add the principal of the brokers to super.users, and restart it',
  }
}

/** Names the setting that may be why a running broker does not serve, with its cure. Returns null if there is none. */
export const explainLockOut = (survey: Survey, broker: number, node: ClusterNode) =>
  explainTightLimit(survey, broker) ??
  explainRejectedAddress(node) ??
  explainAuthorizer(survey, broker, node) ??
  explainConnectionLimit(survey, broker)
