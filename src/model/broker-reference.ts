// Finds the broker that an operator has named. kdr prints `broker 2 (kafka-2)`, so its flags take either of the two.
// The number in a name need not be the broker's id, so only what kdr has observed counts.
import { joinTruncated, unique } from '../collections.ts'
import { KdrError, usageError } from '../errors.ts'
import { valueOrSafeChoice } from './known.ts'
import type { Survey } from './survey.ts'

/** A broker's id, or the name of its node. */
export type BrokerReference = number | string

export interface NamedBroker {
  readonly name: string
  /** Null if kdr has not seen the id. */
  readonly id: number | null
}

const unreadIdError = (flag: string, name: string, why: string): KdrError =>
  new KdrError(`kdr cannot tell which broker ${name} is: ${why}`, {
    code: 'nothing-seen',
    exit: 'unknown',
    hint: `write ${flag} with the broker's id`,
  })

/** Returns the id of the broker with this name. Throws if there is none, or if its id would also mean another node. */
export const findBrokerIdByName = (brokers: readonly NamedBroker[], flag: string, name: string): number => {
  const named = brokers.filter((each) => each.name === name)
  if (named.length === 0) {
    const all = brokers.map((each) => (each.id === null ? each.name : `${each.id} (${each.name})`))
    throw usageError(
      `${flag} ${name} names no broker of this cluster`,
      all.length === 0
        ? `write ${flag} with the broker's id`
        : `write its id or name; kdr sees ${joinTruncated(all, 12)}`,
    )
  }
  const [id, otherId] = unique(named.flatMap((each) => each.id ?? []))
  if (id === undefined) throw unreadIdError(flag, name, 'it has not seen the id of that node')
  if (otherId !== undefined) throw unreadIdError(flag, name, `it has had the ids ${id} and ${otherId}`)
  const twin = brokers.find((each) => each.id === id && each.name !== name)
  if (twin !== undefined) throw unreadIdError(flag, name, `${twin.name} has the same id, ${id}`)
  return id
}

/** Returns the id for the value of `flag`. Throws as `findBrokerIdByName` does, and if the nodes are unread. */
export const resolveBrokerReference = ({ members, brokers }: Survey, flag: string, given: BrokerReference): number => {
  if (typeof given === 'number') return given
  if (!members.known) throw unreadIdError(flag, given, members.why)
  const matched = valueOrSafeChoice(brokers, []).flatMap(({ id, member }) =>
    member.known ? [{ name: member.value, id }] : [],
  )
  const others = members.value
    .filter(({ name, roles }) => roles.includes('broker') && !matched.some((each) => each.name === name))
    .map(({ name, id }) => ({ name, id: id.known ? id.value : null }))
  return findBrokerIdByName([...matched, ...others], flag, given)
}
