// Decides which systemd services are nodes of the cluster, and which were only installed and are not in use. One
// package of Confluent installs the services of all roles, and a migration to KRaft leaves those of ZooKeeper behind.
// The functions here do no I/O.

import type { NodeRole } from '../../model/node.ts'
import { detectNodeRoles, hasKafkaRole, isLoopbackHost, listNodeDataPaths } from '../nodes/environment.ts'
import { toImageVariables } from '../nodes/properties.ts'
import { getProperty, isInactive, parseUnitProperties, type SystemdUnit } from './units.ts'

export const isMasked = (unit: SystemdUnit): boolean =>
  [getProperty(unit, 'LoadState'), getProperty(unit, 'UnitFileState')].some((state) => state.startsWith('masked'))

/** Returns whether a service neither runs now nor would be started at boot. */
const isUnitSwitchedOff = (unit: SystemdUnit): boolean =>
  unit.process === null && isInactive(unit) && (isMasked(unit) || getProperty(unit, 'UnitFileState') === 'disabled')

const getRoles = (unit: SystemdUnit): readonly NodeRole[] =>
  detectNodeRoles(toImageVariables(parseUnitProperties(unit)))

const listDataPaths = (unit: SystemdUnit): readonly string[] =>
  listNodeDataPaths(toImageVariables(parseUnitProperties(unit)), getRoles(unit)).configured.map((path) =>
    path.replace(/\/+$/, ''),
  )

/**
 * Returns whether the settings name a quorum on other machines. The sample settings of a package name only localhost.
 */
const namesOtherMachines = (unit: SystemdUnit): boolean =>
  [...parseUnitProperties(unit)]
    .filter(([key]) =>
      /^(?:zookeeper\.connect|controller\.quorum\.(?:voters|bootstrap\.servers)|server\.\d+)$/.test(key),
    )
    .flatMap(([, value]) => value.split(','))
    .some((address) => !isLoopbackHost(address.trim().replace(/^\d+@/, '').split(':')[0] ?? ''))

/** Ranks a service by how likely it is to be in use, from 0 (masked) to 3 (running or enabled). */
const rankUse = (unit: SystemdUnit): number => {
  if (!isUnitSwitchedOff(unit)) return 3
  if (isMasked(unit)) return 0
  return unit.hasRun ? 2 : 1
}

/** Returns whether a service is installed but is not a node of the cluster. `units` are all services of its host. */
export const isUnusedUnit = (unit: SystemdUnit, units: readonly SystemdUnit[]): boolean => {
  if (!isUnitSwitchedOff(unit)) return false
  const [roles, paths] = [getRoles(unit), listDataPaths(unit)]

  // A rival is a service that is more likely to be in use. If one has the same data folder, the data is the rival's.
  const rivals = units.filter((other) => rankUse(other) > rankUse(unit))
  if (rivals.some((other) => listDataPaths(other).some((path) => paths.includes(path)))) return true
  if (unit.hasData || (unit.hasRun && !isMasked(unit))) return false

  // A node that is set up for a cluster may only look empty, because its disk is not mounted.
  const isRoleTaken = rivals.some((other) => getRoles(other).some((role) => roles.includes(role)))
  return isRoleTaken || !namesOtherMachines(unit)
}

/**
 * Returns whether a service is a ZooKeeper server that was switched off after all Kafka nodes moved to KRaft. Its old
 * data is then no part of the cluster. `units` are the services in use on all hosts.
 */
export const isRetiredZooKeeper = (unit: SystemdUnit, units: readonly SystemdUnit[]): boolean => {
  if (!isUnitSwitchedOff(unit) || !getRoles(unit).includes('zookeeper')) return false
  const settings = units.filter((other) => hasKafkaRole(getRoles(other))).map(parseUnitProperties)
  const isKRaft = (each: ReadonlyMap<string, string>) =>
    each.has('process.roles') && each.get('zookeeper.metadata.migration.enable') !== 'true'
  return settings.length > 0 && settings.every(isKRaft)
}
