// The guards before a broker stops, and those before it starts. A stop takes replicas and votes away. A start can let a broker lead that
// lacks records. Missing information also refuses.
// G3 (freshness) belongs to the engine: it runs these guards again on a fresh survey right before it acts.
import type { Guard, Refusal } from '../../engine/step.ts'
import { companyOf } from '../../model/stateful-sets.ts'
import { memberOf, memberOfBroker, type Survey } from '../../model/survey.ts'
import { blankDisk, blankIfRevived, checkStart } from './disk-guards.ts'
import { ableToReturn, notManaged, withinBudget } from './platform-guards.ts'
import { type BrokerTarget, blind } from './refusals.ts'
import { notServing, restartSafe, survivorsStay } from './restart-guards.ts'
import { checkUnsure, knownClean, uncleanOff } from './unclean-guards.ts'
import { checkJoin, checkVotersKept, withoutQuorum } from './voter-guards.ts'

/** G5 for requests to the controller: kdr sends none unless it knows that there is a quorum. */
export const governed = <T>(): Guard<T> => ({ name: 'G5', check: (now) => withoutQuorum(now, []) })

/** G5 before a stop: it must leave a majority of the voters. Cannot be forced. */
export const quorumKept = <T extends BrokerTarget>(): Guard<T> => ({ name: 'G5', check: checkVotersKept })

const quorumJoined = <T extends BrokerTarget>(): Guard<T> => ({ name: 'G5', check: checkJoin })

const uncleanIfRevived = <T extends BrokerTarget>(): Guard<T> => ({
  name: 'UNCLEAN',
  check: (now, target) => (memberOfBroker(now, target.broker)?.revives === 'always' ? checkUnsure(now, target) : null),
})

const beforeStop = <T extends BrokerTarget>(restart: Guard<T>): readonly Guard<T>[] => [
  notManaged(),
  withinBudget(),
  ableToReturn(),
  restart,
  uncleanIfRevived(),
  blankIfRevived(),
  quorumKept(),
]

/** Before a broker, or the remains of one, stops. */
export const stopGuards = <T extends BrokerTarget>(): readonly Guard<T>[] => beforeStop(restartSafe())

/** Before the remains of one of several dead brokers stop. */
export const remainsGuards = <T extends BrokerTarget>(): readonly Guard<T>[] => beforeStop(survivorsStay())

/** G2 and UNCLEAN for the broker on this node. */
export const startOf = (now: Survey, name: string): Refusal | null => {
  const broker = now.brokers.known ? now.brokers.value.find(({ member }) => member.known && member.value === name)?.id : undefined
  return broker === undefined
    ? blind('G2', `kdr cannot see which broker runs in ${name}`, [name])
    : (checkStart(now, { broker }) ?? checkUnsure(now, { broker }))
}

/** Before a node of the quorum starts: a combined node must also be fit as a broker. */
export const brokerFit = <T extends { readonly member: string }>(): Guard<T> => ({
  name: 'G2',
  check: (now, { member }) => (memberOf(now, member)?.roles.includes('broker') === true ? startOf(now, member) : null),
})

/** Scaling a StatefulSet up may also start other brokers: G2 applies to them too. */
const checkCompany = (now: Survey, target: BrokerTarget): Refusal | null => {
  const member = memberOfBroker(now, target.broker)
  if (member === undefined || !now.members.known) return null
  for (const { name } of companyOf(member, now.members.value)) {
    const found = startOf(now, name)
    if (found !== null) return { ...found, because: `${member.name} can start only together with ${name}: ${found.because}` }
  }
  return null
}

const companyFit = <T extends BrokerTarget>(): Guard<T> => ({ name: 'G2', check: checkCompany })

const beforeStart = <T extends BrokerTarget>(unclean: Guard<T>): readonly Guard<T>[] => [
  notManaged(),
  notServing(),
  unclean,
  blankDisk(),
  companyFit(),
  quorumJoined(),
]

/** Before a stopped broker starts. */
export const startGuards = <T extends BrokerTarget>(): readonly Guard<T>[] => beforeStart(knownClean())

/** Before one of several dead brokers starts, in a run that first switches unclean election off. */
export const reviveGuards = <T extends BrokerTarget>(): readonly Guard<T>[] => beforeStart(uncleanOff())
