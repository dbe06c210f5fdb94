// Tells the nodes of a cluster from services that a package has only installed. One package of Confluent has the units
// of all roles, and a migration to KRaft leaves those of ZooKeeper. Pure.

import type { NodeRole } from '../../model/node.ts'
import { detectNodeRoles, hasKafkaRole, isLoopbackHost, listNodeDataPaths } from '../nodes/environment.ts'
import { toImageVariables } from '../nodes/properties.ts'
import { getProperty, isInactive, parseUnitProperties, type SystemdUnit } from './units.ts'

export const isMasked = (unit: SystemdUnit): boolean =>
  [getProperty(unit, 'LoadState'), getProperty(unit, 'UnitFileState')].some((state) => state.startsWith('masked'))

/** It does not run, and systemd would not start it at boot. */
const isSwitchedOff = (unit: SystemdUnit): boolean =>
  unit.process === null && isInactive(unit) && (isMasked(unit) || getProperty(unit, 'UnitFileState') === 'disabled')

const getRoles = (unit: SystemdUnit): readonly NodeRole[] =>
  detectNodeRoles(toImageVariables(parseUnitProperties(unit)))

const listDataPaths = (unit: SystemdUnit): readonly string[] =>
  listNodeDataPaths(toImageVariables(parseUnitProperties(unit)), getRoles(unit)).configured.map((path) =>
    path.replace(/\/+$/, ''),
  )

/** The sample settings of a package name only localhost. */
const namesOtherMachines = (unit: SystemdUnit): boolean =>
  [...parseUnitProperties(unit)]
    .filter(([key]) =>
      /^(?:zookeeper\.connect|controller\.quorum\.(?:voters|bootstrap\.servers)|server\.\d+)$/.test(key),
    )
    .flatMap(([, value]) => value.split(','))
    .some((address) => !isLoopbackHost(address.trim().replace(/^\d+@/, '').split(':')[0] ?? ''))

/** Of two services that are switched off, the one that is more likely in use has the higher rank. */
const rankUse = (unit: SystemdUnit): number => {
  if (!isSwitchedOff(unit)) return 3
  if (isMasked(unit)) return 0
  return unit.hasRun ? 2 : 1
}

/** `units`: all of its host. */
export const isUnusedUnit = (unit: SystemdUnit, units: readonly SystemdUnit[]): boolean => {
  if (!isSwitchedOff(unit)) return false
  const [roles, paths] = [getRoles(unit), listDataPaths(unit)]
  const rivals = units.filter((other) => rankUse(other) > rankUse(unit))
  if (rivals.some((other) => listDataPaths(other).some((path) => paths.includes(path)))) return true
  if (unit.hasData || (unit.hasRun && !isMasked(unit))) return false
  // A node that is set up for a cluster may only look empty, because its disk is not mounted.
  const isRoleTaken = rivals.some((other) => getRoles(other).some((role) => roles.includes(role)))
  return isRoleTaken || !namesOtherMachines(unit)
}

/** Its old data is no part of a cluster whose nodes all run without ZooKeeper. `units`: those in use, of all hosts. */
export const isRetiredZooKeeper = (unit: SystemdUnit, units: readonly SystemdUnit[]): boolean => {
  if (!isSwitchedOff(unit) || !getRoles(unit).includes('zookeeper')) return false
  const settings = units.filter((other) => hasKafkaRole(getRoles(other))).map(parseUnitProperties)
  const isKRaft = (each: ReadonlyMap<string, string>) =>
    each.has('process.roles') && each.get('zookeeper.metadata.migration.enable') !== 'true'
  return settings.length > 0 && settings.every(isKRaft)
}
