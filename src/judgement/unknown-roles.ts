// Finds the containers and pods whose role (broker, controller and so on) kdr could not tell, and builds the lines of
// configuration with which the operator can name it.
import { joinTruncated, unique } from '../collections.ts'
import type { SurveyWith } from '../model/facts.ts'
import type { ClusterNode, PlatformKind } from '../model/node.ts'
import type { Survey } from '../model/survey.ts'

interface UnknownRoles {
  readonly why: string
  /** The sentence that introduces `lines`. */
  readonly advice: string
  /** The lines of YAML to add to the configuration. */
  readonly lines: readonly string[]
}

const CONFIG_KEYS = { docker: 'roles', kubernetes: 'selectors' } as const

/**
 * Describes the unknown roles among these nodes. Returns null if all are known, or the platform has no such setting.
 */
export const findUnknownNodeRoles = (platform: PlatformKind, nodes: readonly ClusterNode[]): UnknownRoles | null => {
  if (platform !== 'docker' && platform !== 'kubernetes') return null

  // The `subject` of a doubt is the name by which the configuration can settle the role.
  const doubts = nodes.flatMap(({ name, identification }) =>
    identification?.doubt ? { name, ...identification.doubt } : [],
  )
  const [first] = doubts
  if (first === undefined && nodes.some(({ roles }) => roles.includes('broker'))) return null

  const subjects = unique(doubts.map(({ subject }) => subject))
  const value = platform === 'docker' ? `[${subjects.join(', ') || 'SERVICE'}]` : `"${subjects[0] ?? 'LABEL=VALUE'}"`
  return {
    why:
      first === undefined
        ? `kdr knows no ${platform === 'docker' ? 'container' : 'pod'} as a broker`
        : `kdr cannot tell the role of ${joinTruncated(doubts.map(({ name }) => name))}: ${first.why}`,
    advice: `name the roles that apply (broker, controller, zookeeper or service) below platform.${platform} in the configuration`,
    lines: [`${CONFIG_KEYS[platform]}:`, `  broker: ${value}`, `  controller: ${value}`],
  }
}

/** Describes the unknown roles of the cluster, including the case that no node is known as a broker. */
export const findUnknownRoles = ({ target, members, brokers }: Survey): UnknownRoles | null => {
  // A namespace without brokers may simply have lost them.
  const hasCluster = members.known && (target.platform === 'docker' || (brokers.known && brokers.value.length > 0))
  return hasCluster ? findUnknownNodeRoles(target.platform, members.value) : null
}

/**
 * Describes the nodes that look like part of the cluster, but whose role kdr cannot tell. Returns null if there are
 * none. Nodes for which `isSettled` is true are skipped, for example because the operator has declared them lost.
 */
export const findDoubtfulRoles = (
  { target, members }: SurveyWith<'members'>,
  isSettled: (node: ClusterNode) => boolean = () => false,
): UnknownRoles | null => {
  const nodes = members.value.filter((node) => node.identification?.doubt && !isSettled(node))
  return nodes.length === 0 ? null : findUnknownNodeRoles(target.platform, nodes)
}

/** Formats the advice and its YAML on one line. */
export const formatRolesHint = ({ advice, lines: [key, ...roles] }: UnknownRoles): string =>
  `${advice}: ${key} { ${roles.map((line) => line.trim()).join(', ')} }`
