// Topics and users that a team declares on its platform, and that an operator there enforces. Such an operator undoes
// whatever a restore sets differently.
import type { Millis } from '../units.ts'
import type { AclBinding, ClientQuota } from './contents.ts'
import { shellQuote } from './escaping.ts'

export interface DeclaredTopic {
  /** The objects that declare it. Usually one, which may have another name than the topic. */
  readonly resources: readonly string[]
  /** The operator sets these, and removes all other settings of the topic. */
  readonly configs: Readonly<Record<string, string>>
  /** false: kdr has told the operator to leave the topic alone. */
  readonly isManaged: boolean
  /** The operator has had a turn since `isManaged` changed. */
  readonly isObserved: boolean
  /** Why the operator cannot make the topic as declared; null: it reports nothing. */
  readonly problem: string | null
}

export interface DeclaredTopics {
  /** `the Topic Operator` */
  readonly operator: string
  /** `KafkaTopic` */
  readonly kind: string
  /** `stopped`: it is scaled to 0 or not deployed. `starting`: it should run, and is not ready. */
  readonly state: 'running' | 'starting' | 'stopped'
  /** The time between two turns. */
  readonly interval: Millis
  /** By the topic's name. Without the topics that the team itself has told the operator to leave alone. */
  readonly topics: ReadonlyMap<string, DeclaredTopic>
  /** The words of each command before and after the names of the resources. */
  readonly commands: Readonly<Record<'manage' | 'unmanage', readonly [string, string]>>
}

export const listTopicResources = (declared: DeclaredTopics, topics: readonly string[]): readonly string[] =>
  topics.flatMap((topic) => declared.topics.get(topic)?.resources ?? [])

export const formatManageCommand = (
  declared: DeclaredTopics,
  action: keyof DeclaredTopics['commands'],
  topics: readonly string[],
): string => {
  const [before, after] = declared.commands[action]
  return [before, ...listTopicResources(declared, topics).map(shellQuote), after].join(' ')
}

/** The topics that kdr has taken from the operator, and has not given back. */
export const listUnmanagedTopics = ({ topics }: DeclaredTopics): readonly string[] =>
  [...topics].flatMap(([topic, { isManaged }]) => (isManaged ? [] : [topic]))

export interface ClientAccess {
  readonly acls: readonly AclBinding[]
  /** As in a backup. */
  readonly quotas: readonly ClientQuota[]
  readonly scramUsers: readonly {
    readonly user: string
    readonly mechanisms: readonly { readonly mechanism: string; readonly iterations: number }[]
  }[]
}

/** What the operator removes from one principal at its next turn. */
export interface RemovedAccess extends ClientAccess {
  /** `User:alice` */
  readonly principal: string
  /** `KafkaUser alice keeps this`, or why no object can. */
  readonly remedy: string
  /** The object that keeps it, as YAML; null: there can be none. */
  readonly manifest: string | null
}

export interface AccessForecast {
  /** `the User Operator` */
  readonly operator: string
  readonly removed: readonly RemovedAccess[]
  /** Access of users that nothing declares, and that the operator should leave alone. */
  readonly tolerated: ClientAccess
  /** After this time, the operator has had a turn with what the cluster has now. */
  readonly turn: Millis
  /** The command that applies a file of manifests, without the file. */
  readonly applyCommand: string
}
