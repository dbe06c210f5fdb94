// Works out what kdr must remember about a node in order to recognise it later, when its container is gone and only the
// deployment files are left.
//
// `variables` are the container's environment variables, which the deployment files will still show. `node.env` has
// those variables too, overridden by the settings that kdr has found elsewhere, for example in a properties file.
import type { SavedNode } from '../../model/node.ts'
import {
  detectNodeRoles,
  findConfiguredNodeId,
  listNodeAddresses,
  listNodeDataPaths,
  type NodeEnvironment,
} from './environment.ts'
import { isDataNode, type NodeIdentity } from './identify.ts'
import { pickNodeSettings, toSettingName } from './properties.ts'

type NodeFacts = Pick<NodeIdentity, 'roles' | 'env'>

const toNodeFingerprint = ({ roles, env }: NodeFacts): string =>
  JSON.stringify([roles.toSorted(), findConfiguredNodeId(env, roles)?.id, listNodeAddresses(env, roles, '')])

/** Returns whether the container's variables alone give the node's roles, id, listeners and data folders. */
const isKnownByVariables = (node: NodeFacts, variables: NodeEnvironment): boolean => {
  const { configured, defaults } = listNodeDataPaths(variables, node.roles)
  const folders = configured.length > 0 ? configured : defaults
  return (
    toNodeFingerprint(node) === toNodeFingerprint({ roles: detectNodeRoles(variables), env: variables }) &&
    listNodeDataPaths(node.env, node.roles).configured.every((folder) => folders.includes(folder))
  )
}

/**
 * Returns the roles and settings to remember, or null if the container's variables are enough. Settings that come from
 * the variables are left out, so that a later change of a variable takes effect.
 */
export const toSavedNode = (name: string, node: NodeFacts, variables: NodeEnvironment): SavedNode | null => {
  if (!isDataNode(node.roles) || isKnownByVariables(node, variables)) return null
  const declared = pickNodeSettings(variables)
  // Keep a setting if it identifies the node, is under its standard name, and has a value that no variable gives.
  const notFromVariables = [...node.env].filter(
    ([key, value]) => toSettingName(key) === key && value !== declared.get(key) && value !== variables.get(key),
  )
  return { name, roles: node.roles, settings: Object.fromEntries(notFromVariables.sort()) }
}
