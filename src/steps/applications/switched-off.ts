// Handles the applications and instances that a person has stopped before a rebuild. kdr leaves them stopped, does not
// wait for them, and names them in the ending.

import { isKnownAs, isKnownFalse, mapKnown, valueOrSafeChoice } from '../../model/known.ts'
import { CLEAN_EXIT_CODES, type ClusterNode } from '../../model/node.ts'
import { isSwitchedOff, type KafkaApplication } from '../../model/rebuild.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import type { FollowUp } from '../../model/verdict.ts'
import type { PlatformCommands } from '../../ports/platform.ts'

const wasStoppedCleanly = ({ roles, state, lastExit }: ClusterNode): boolean =>
  (roles.includes('schema-registry') || roles.includes('connect')) &&
  isKnownAs(state, 'stopped') &&
  lastExit.known &&
  lastExit.value !== null &&
  CLEAN_EXIT_CODES.includes(lastExit.value.code)

/**
 * Returns the survey without the instances of the Schema Registry and of Connect that were stopped on purpose. Use it
 * only after kdr has started the instances that it had stopped itself.
 */
export const omitSwitchedOffInstances = (now: Survey): Survey => {
  // If the nodes are unread, every instance counts.
  const stopped = valueOrSafeChoice(now.members, []).filter(wasStoppedCleanly)
  if (stopped.length === 0) return now
  const isStopped = (node: string) => stopped.some(({ name }) => name === node)
  const hasStoppedRegistry = stopped.some(({ roles }) => roles.includes('schema-registry'))
  return {
    ...now,
    members: mapKnown(now.members, (nodes) => nodes.filter(({ name }) => !isStopped(name))),
    connect: mapKnown(now.connect, (workers) => workers?.filter(({ member }) => !isStopped(member)) ?? null),
    registry: mapKnown(
      now.registry,
      (view) =>
        view && {
          ...view,
          // A stopped container has no address, so kdr cannot tell which of the configured URLs is its own.
          instances: view.instances.filter(({ member, reads }) =>
            member === null ? !(hasStoppedRegistry && isKnownFalse(reads)) : !isStopped(member),
          ),
        },
    ),
  }
}

/** Whether a person has stopped the whole Schema Registry. An application that needs it cannot become ready then. */
export const isRegistrySwitchedOff = (applications: readonly KafkaApplication[]): boolean => {
  const registries = applications.filter(({ role }) => role === 'schema-registry')
  return registries.length > 0 && registries.every(isSwitchedOff)
}

export const STOPPED_REGISTRY_ADVICE = 'the Schema Registry is stopped: start it if an application needs it'

/** Returns a follow-up for each of these stopped applications. `reportRegistryState` covers the Schema Registry. */
export const adviseOnSwitchedOff = (
  applications: readonly KafkaApplication[],
  now: Survey,
  commands: PlatformCommands,
): readonly FollowUp[] =>
  applications
    .filter((each) => each.role !== 'schema-registry')
    .map(({ name }) => ({
      text: `start ${name} if you need it. It was already stopped, so kdr has neither started nor checked it`,
      command: findNodeByName(now, name) === undefined ? null : commands.start(name),
    }))
