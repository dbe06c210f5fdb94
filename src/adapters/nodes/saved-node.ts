// What kdr has to remember of a node, so that it knows the node from its deployment files alone.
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

const summarize = ({ roles, env }: NodeFacts): string =>
  JSON.stringify([roles.toSorted(), findConfiguredNodeId(env, roles)?.id, listNodeAddresses(env, roles, '')])

/** Whether its variables give the same roles, id, listeners and data folders. */
const isKnownByVariables = (node: NodeFacts, variables: NodeEnvironment): boolean => {
  const { configured, defaults } = listNodeDataPaths(variables, node.roles)
  const folders = configured.length > 0 ? configured : defaults
  return (
    summarize(node) === summarize({ roles: detectNodeRoles(variables), env: variables }) &&
    listNodeDataPaths(node.env, node.roles).configured.every((folder) => folders.includes(folder))
  )
}

/** Without the settings that its variables have: a later change of those must count. null: nothing is needed. */
export const toSavedNode = (name: string, node: NodeFacts, variables: NodeEnvironment): SavedNode | null => {
  if (!isDataNode(node.roles) || isKnownByVariables(node, variables)) return null
  const declared = pickNodeSettings(variables)
  const own = [...node.env].filter(
    ([key, value]) => toSettingName(key) === key && value !== declared.get(key) && value !== variables.get(key),
  )
  return { name, roles: node.roles, settings: Object.fromEntries(own.sort()) }
}
