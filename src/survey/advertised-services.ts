// Checks that the names which the brokers advertise still have their Services. kdr itself reaches a pod without its
// Service, so only this shows that no new client can.
import { compact, unique } from '../collections.ts'
import { isKnownAs, type Known, valueOrSafeChoice } from '../model/known.ts'
import type { ClusterNode } from '../model/node.ts'
import type { Survey } from '../model/survey.ts'
import type { DiscoveryResult } from './discovery.ts'
import { noteIfUnread, readInWave, type SurveyContext } from './requests.ts'

const QUESTION = 'whether the advertised names have their Services'

/** Adds the missing Services to the nodes of the brokers that advertise them. */
export const addMissingServices = async (
  context: SurveyContext,
  { members: nodes, zookeeper }: DiscoveryResult,
  brokers: Survey['brokers'],
): Promise<Known<readonly ClusterNode[]>> => {
  const { findMissingServices } = context.ports.platform
  // Nodes that come from the last survey have their findings already.
  if (findMissingServices === undefined || !nodes.known || !brokers.known || !context.wants('members', 'signals'))
    return nodes

  const registrations = zookeeper === null ? [] : valueOrSafeChoice(zookeeper.registrations, [])
  const addToNode = async (node: ClusterNode): Promise<ClusterNode> => {
    const broker = brokers.value.find(({ member }) => isKnownAs(member, node.name))
    const listeners = registrations.find(({ id }) => id === broker?.id)?.listeners ?? []
    const endpoints = compact([broker?.endpoint, ...listeners.map(({ endpoint }) => endpoint)])
    if (endpoints.length === 0) return node
    const hosts = unique(endpoints.map((endpoint) => endpoint.slice(0, endpoint.lastIndexOf(':'))))
    const read = await readInWave(context, 'last', 'Services', (signal) => findMissingServices(hosts, signal))
    const missing = valueOrSafeChoice(noteIfUnread(context, QUESTION, read), [])
    return missing.length === 0 ? node : { ...node, missingObjects: [...(node.missingObjects ?? []), ...missing] }
  }
  return { ...nodes, value: await Promise.all(nodes.value.map(addToNode)) }
}
