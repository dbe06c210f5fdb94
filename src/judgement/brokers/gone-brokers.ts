// Checks the operator's `--gone` against the cluster as it is now. A broker can return at any time, such as during a
// question or before a resume. It then counts like any other broker: it keeps its replicas, and may lead.

import { compact } from '../../collections.ts'
import type { Guard, TaskResolution } from '../../engine/task.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { explainUnread, hasFacts, listAllPartitions } from '../../model/facts.ts'
import { isKnownAs } from '../../model/known.ts'
import { listRecoveryArguments } from '../../model/recovery.ts'
import { type Diagnosis, findBrokerById, findBrokerNode, type Survey } from '../../model/survey.ts'
import { buildRefusal, buildUnknownRefusal, joinTruncated, listNames } from '../findings.ts'
import { defineGuard } from '../guards/define.ts'
import { findUnknownStatus, getBrokerStatus, isBrokerUp, isBrokerWithoutNode, isHungWhileRegistered } from './status.ts'

/** The brokers of `--gone`, and the incarnations of the dead brokers when the run began. */
export interface GoneBrokers {
  readonly gone: readonly number[]
  readonly dead: readonly { readonly broker: number; readonly uid: string | null }[]
}

export const listReturnedBrokers = (now: Survey, gone: readonly number[]): readonly number[] =>
  gone.filter((id) => isBrokerUp(now, id))

export const listStillGone = (now: Survey, gone: readonly number[]): readonly number[] =>
  gone.filter((id) => !isBrokerUp(now, id))

export const describeReturnedBrokers = (returned: readonly number[]): string =>
  nameBrokers(returned, 'is back, and keeps its replicas', 'are back, and keep their replicas')

/** Refuses hung brokers: no replica can move away from a hung leader, and a reassignment would prevent its stop. */
export const refuseRegisteredBrokers = (now: Survey, gone: readonly number[]) => {
  const hung = gone.filter((id) => isHungWhileRegistered(now, id))
  if (hung.length === 0) return null
  const subject = nameBrokers(hung, 'hangs, but is', 'hang, but are')
  return {
    blocked: `${subject} still registered: --gone is only for brokers that have stopped`,
    hint: kdr('diagnose'),
  }
}

/**
 * Names a broker of `ids` that may be on its way back. A start that was under way when the run began does not count,
 * because the operator has given the broker up in that state.
 */
const findPossibleReturn = (now: Survey, ids: readonly number[], { dead }: GoneBrokers) => {
  const isSameStart = (id: number) => {
    const uid = findBrokerNode(now, id)?.uid
    return dead.some((each) => each.broker === id && uid !== undefined && isKnownAs(uid, each.uid))
  }
  const startsAgain = (id: number) => getBrokerStatus(now, id).status === 'starting' && !isSameStart(id)
  const starting = ids.find(startsAgain)
  if (starting !== undefined)
    return {
      unknown: `${getBrokerStatus(now, starting).because}, although --gone names it; kdr waits until it is up or down`,
    }
  return findUnknownStatus(
    now,
    // A broker without a node drops out of the survey with its last replica.
    ids.filter((id) => findBrokerById(now, id) !== undefined && !isBrokerWithoutNode(now, id)),
  )
}

/** Resolves to the brokers of `--gone` that are still gone, which may be none. */
export const resolveStillGone = (now: Survey, declared: GoneBrokers): TaskResolution<readonly number[]> => {
  if (!hasFacts(now, 'members', 'brokers')) return explainUnread(now, 'members', 'brokers')
  const gone = listStillGone(now, declared.gone)
  return refuseRegisteredBrokers(now, gone) ?? findPossibleReturn(now, gone, declared) ?? { target: gone }
}

/**
 * Returns the guard for a change that relies on `--gone`. `listAbsent` names the brokers that the change does without.
 * The guard refuses unless those of them that `--gone` names are still gone.
 */
export const stillGoneGuard = <T>(
  getDeclared: () => GoneBrokers,
  listAbsent: (target: T, now: Survey) => readonly number[],
): Guard<T> =>
  defineGuard({
    name: 'still-gone',
    needs: ['members', 'brokers'],
    appliesTo: () => getDeclared().gone.length > 0,
    check: (now, target) => {
      const absent = new Set(listAbsent(target, now))
      const gone = getDeclared().gone.filter((id) => absent.has(id))
      const returned = listReturnedBrokers(now, gone)
      // Without advice of its own, the run advises a resume, in which the step plans without these brokers.
      if (returned.length > 0) return buildRefusal('still-gone', describeReturnedBrokers(returned), [])
      const hung = refuseRegisteredBrokers(now, gone)
      if (hung !== null) return buildRefusal('still-gone', hung.blocked, [], hung.hint)
      const doubt = findPossibleReturn(now, gone, getDeclared())
      return doubt && buildUnknownRefusal('still-gone', doubt.unknown, [])
    },
  })

/**
 * Advises removing the nodes, if the diagnosis would only start brokers that the operator has given up, and that have no
 * replica left. Otherwise returns null. `wereGivenUp` is asked last, because it may have to read journals.
 */
export const adviseOnGivenUpNodes = (
  now: Survey,
  { brokers, verdict, recovery }: Diagnosis,
  wereGivenUp: (brokers: readonly number[]) => boolean,
): Message | null => {
  const startsBrokers = (verdict === 'single-broker' || verdict === 'multi-broker') && recovery?.scenario === verdict
  if (!startsBrokers || !hasFacts(now, 'partitions')) return null
  const nodes = compact(brokers.map((id) => findBrokerNode(now, id)))
  const hasReplicas = listAllPartitions(now).some(({ replicas }) => replicas.some((id) => brokers.includes(id)))
  if (nodes.length === 0 || hasReplicas || !wereGivenUp(brokers)) return null

  const voters = listNames(nodes.filter(({ roles }) => roles.includes('controller')))
  const first = voters.length === 0 ? '' : `replace ${joinTruncated(voters)} in the quorum of controllers, then `
  const undo = kdr('recover', ...listRecoveryArguments({ ...recovery, ifNeeded: false }))
  return advise`${first}remove ${joinTruncated(listNames(nodes))} from the deployment:
    ${nameBrokers(brokers, 'was given up, and has', 'were given up, and have')} no replica left. To use ${nodes.length === 1 ? 'it' : 'them'} again instead: ${undo}`
}
