// Builds advice for Kubernetes: the Role that grants kdr's missing permissions, and warnings about operators that
// manage topics.
import { compact, unique } from '../collections.ts'
import { STRIMZI_OPERATOR_TOPICS } from '../model/contents.ts'
import { isKnownTrue } from '../model/known.ts'
import { formatKubectlAt } from '../model/location.ts'
import type { ManagingTool } from '../model/node.ts'
import type { Survey } from '../model/survey.ts'
import type { PlatformPermission } from '../ports/platform.ts'

/** Lists the permissions that kdr lacks or could not check. The advised Role then grants both kinds. */
export const listMissingPermissions = (permissions: readonly PlatformPermission[]): readonly PlatformPermission[] =>
  permissions.filter(({ allowed }) => !isKnownTrue(allowed))

/** `statefulsets.apps/scale` → API group `apps`, resource `statefulsets/scale`. */
const parseRbacResource = (text: string): { readonly group: string; readonly resource: string } => {
  const [nameAndGroup = '', subresource] = text.split('/')
  const [name = '', ...group] = nameAndGroup.split('.')
  return { group: group.join('.'), resource: subresource === undefined ? name : `${name}/${subresource}` }
}

const formatYamlList = (values: Iterable<string>): string =>
  `[${[...values].map((value) => JSON.stringify(value)).join(', ')}]`

type KubeGrant = Pick<PlatformPermission, 'verb' | 'resource' | 'name'>

/** Builds the rules of a Role: one for each resource, and another for its objects that are granted by name. */
export const buildRoleRules = (permissions: readonly KubeGrant[]) =>
  [...Map.groupBy(permissions, ({ resource, name }) => `${resource} ${name === undefined}`).values()].map((needed) => {
    const { group, resource } = parseRbacResource(needed[0]?.resource ?? '')
    const resourceNames = unique(needed.flatMap(({ name }) => name ?? []))
    return {
      apiGroups: [group],
      resources: [resource],
      ...(resourceNames.length > 0 && { resourceNames }),
      verbs: unique(needed.map(({ verb }) => verb)),
    }
  })

const renderRules = (permissions: readonly KubeGrant[]): readonly string[] =>
  buildRoleRules(permissions).flatMap((rule) =>
    Object.entries(rule).map(([key, values], at) => `  ${at === 0 ? '-' : ' '} ${key}: ${formatYamlList(values)}`),
  )

/** Renders a Role with these permissions as YAML, or a ClusterRole if `namespace` is null. */
export const renderRole = (name: string, namespace: string | null, permissions: readonly KubeGrant[]): string =>
  compact([
    'apiVersion: rbac.authorization.k8s.io/v1',
    `kind: ${namespace === null ? 'ClusterRole' : 'Role'}`,
    'metadata:',
    `  name: ${name}`,
    namespace !== null && `  namespace: ${namespace}`,
    'rules:',
    ...renderRules(permissions),
  ]).join('\n')

/**
 * Renders the missing permissions as YAML, with a Role for each namespace and a ClusterRole for cluster-wide ones. The
 * text is empty if none is missing.
 */
export const renderMissingRoles = (permissions: readonly PlatformPermission[]): string => {
  const byNamespace = [...Map.groupBy(listMissingPermissions(permissions), ({ namespace }) => namespace)].sort(
    ([a], [b]) => (b ?? '').localeCompare(a ?? ''),
  )
  const documents = byNamespace.map(([namespace, missing]) => renderRole('kdr-missing', namespace, missing))
  return documents.length === 0 ? '' : `${documents.join('\n---\n')}\n`
}

// The rest of this file warns of Kubernetes operators that would undo a restore by changing its topics. It concerns
// those that kdr cannot tell to leave a topic alone: Confluent for Kubernetes, and Strimzi's bidirectional Topic
// Operator before 0.41 (strimzi-kafka-operator#2775).

const MATCH_RESOURCES_NOTE = 'its KafkaTopic resources must match the restored topics before the operator runs again'

const describeOperatorRisk = ({ name, freeTopics }: ManagingTool): string =>
  `${name} runs these brokers. During a restore it may recreate, ` +
  `reset or delete topics to match its KafkaTopic resources. First: ${freeTopics}; ${MATCH_RESOURCES_NOTE}`

/** Warns of the tools that run the brokers and also manage topics. A tool's `freeTopics` says how to stop that. */
const listOwnerWarnings = ({ members: nodes, target }: Survey): readonly string[] => {
  if (target.platform !== 'kubernetes') return []

  const prefix = 'kdr cannot tell whether an operator manages the topics'
  const advice = `if one does (${formatKubectlAt(target, 'get kafkatopics')}), pause it first`
  if (!nodes.known) return [`${prefix}: ${nodes.why}; ${advice}`]

  const brokers = nodes.value.filter(({ roles }) => roles.includes('broker'))
  const owners = new Map<string, ManagingTool>()
  for (const { owner } of brokers)
    if (owner.known && owner.value?.freeTopics !== undefined) owners.set(owner.value.freeTopics, owner.value)

  const unreadable = brokers.find(({ owner }) => !owner.known)
  if (owners.size === 0 && unreadable !== undefined && !unreadable.owner.known)
    return [`${prefix}: ${unreadable.owner.why}; ${advice}`]
  return [...owners.values()].map(describeOperatorRisk)
}

const filterOperatorTopics = (topics: Iterable<string>): readonly string[] =>
  [...topics].filter((name) => STRIMZI_OPERATOR_TOPICS.has(name))

/**
 * Lists the warnings to show before topics are created. `source` are all topics of the cluster that was backed up. An
 * operator's own topics show that it is, or was, in use. Those in the backup cause no warning if kdr can read this
 * cluster's declared topics (`declarations`).
 */
export const listTopicOperatorWarnings = (now: Survey, source: readonly string[]): readonly string[] => {
  const inCluster = now.contents.known ? filterOperatorTopics(now.contents.value.topics.keys()) : []
  const inBackup = filterOperatorTopics(source)
  const stop = "stop Strimzi's Topic Operator (the entity operator) until the restore is over"

  return compact([
    ...listOwnerWarnings(now),
    inCluster.length > 0 &&
      `this cluster has ${inCluster.join(' and ')}: ` +
        `its Topic Operator deletes topics that have no KafkaTopic resource; ${stop}`,
    inCluster.length === 0 &&
      !(now.declarations?.known === true && now.declarations.value !== null) &&
      inBackup.length > 0 &&
      `the backup's cluster had ${inBackup.join(' and ')}: if a Topic Operator also manages this cluster, ${stop}, ` +
        'and create its KafkaTopic resources before it runs again',
  ])
}
