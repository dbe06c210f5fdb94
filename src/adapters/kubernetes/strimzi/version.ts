// Finds out which version of Strimzi runs a Kafka, and what kdr cannot do with that version. The version numbers come
// from Strimzi's changelog.
import type { V1Deployment } from '@kubernetes/client-node'
import { compact } from '../../../collections.ts'
import { onCode } from '../../../errors.ts'
import { nameCommand } from '../../../model/kdr-command.ts'
import { type Known, known, unknown } from '../../../model/known.ts'
import type { OperatorLimit, OperatorSupport } from '../../../model/rebuild.ts'
import type { SavedDeploymentSource } from '../../../ports/platform.ts'
import type { KubeClient } from '../client.ts'
import { listResources } from '../resources.ts'
import { findClusterOperators } from './cluster-operator.ts'
import { listSchemaErrors } from './convert.ts'
import { listKafkaImages } from './pod-sets.ts'
import { hasPool, lacksRole, parseClaimNode } from './pools.ts'
import { inspectRebuild, type StrimziRebuildState } from './rebuild-plan.ts'
import { isStrimziBefore } from './resources.ts'
import {
  findUnbuildableShape,
  listClusterObjects,
  listSavedObjects,
  type StrimziObject,
  usesNodePools,
} from './save.ts'

/** The first release of Strimzi whose resources kdr does not know yet. */
const FIRST_UNKNOWN_RELEASE = '1.5'

/** Matches Strimzi's own operator image. The tag of another image may be a chart's or vendor's version instead. */
const OPERATOR_IMAGE_PATTERN = /strimzi\/operator:(\d+\.\d+\.\d+)/

/**
 * Returns Strimzi's version. The operator's image is preferred, because a Kafka's status shows only the version of the
 * last successful reconciliation.
 */
const findStrimziVersion = (operators: readonly V1Deployment[], kafkas: readonly StrimziObject[]): Known<string> => {
  const containers = operators.length === 1 ? (operators[0]?.spec?.template.spec?.containers ?? []) : []
  const [tag] = compact(containers.map(({ image = '' }) => OPERATOR_IMAGE_PATTERN.exec(image)?.[1]))
  if (tag !== undefined) return known(tag, 'the image of the Cluster Operator')
  const [statusVersion] = compact(kafkas.map(({ status }) => status?.operatorLastSuccessfulVersion))
  return statusVersion === undefined
    ? unknown('neither the Cluster Operator nor a Kafka resource shows it', 'Kubernetes')
    : known(statusVersion, 'the status of the Kafka resource')
}

const RESTORE_BY_HAND = `apply your own resources: on the old volumes if all are kept, else before ${nameCommand('backup restore')}`

const VERSION_LIMITS: readonly (OperatorLimit & { readonly before: string })[] = [
  {
    before: '0.35',
    task: 'recover',
    why: 'before Strimzi 0.35, nodes may have no StrimziPodSet, and kdr refuses to change those',
    instead: 'do the steps by hand',
  },
  {
    before: '0.41',
    task: 'rebuild',
    why: 'kdr rebuilds a cluster only under Strimzi 0.41 and later',
    instead: RESTORE_BY_HAND,
  },
]

/**
 * Reports if the installed Strimzi does not run the backup's Kafka version. Naming another image does not get around
 * that.
 */
const findKafkaVersionLimit = ({ spec }: StrimziObject, operators: readonly V1Deployment[]): OperatorLimit | null => {
  const { version } = (spec?.['kafka'] ?? {}) as { readonly version?: string }
  const offered = [...listKafkaImages(operators).keys()]
  if (version === undefined || offered.length === 0 || offered.includes(version)) return null
  return {
    task: 'rebuild',
    why: `the backup asks for Kafka ${version}, and this Strimzi runs only ${offered.join(', ')}`,
    instead: `install a Strimzi that runs Kafka ${version}, or ${RESTORE_BY_HAND}`,
  }
}

const CONVERT_BY_HAND =
  'install the Strimzi that ran the cluster, or apply a converted resource yourself (a Kafka paused). ' +
  'Then run the same command again'

/** Whether the backup has the claims of a pool that it lacks, or no pool at all, and the cluster needs that pool. */
const lacksPool = (state: StrimziRebuildState, source: SavedDeploymentSource): boolean => {
  const pools = state.futurePools
  const hasOrphans = listSavedObjects(source, 'PersistentVolumeClaim').some(
    ({ metadata }) => !hasPool(state.savedPools, parseClaimNode(metadata.name, state.name)?.pool),
  )
  return usesNodePools(state.saved) && lacksRole(pools, state.saved) && (pools.length === 0 || hasOrphans)
}

/**
 * Returns why the installed Strimzi could not recreate the saved resources. KafkaTopics are not checked, because there
 * may be thousands, and they have the same fields in every version.
 */
const listResourceLimits = async (
  client: KubeClient,
  source: SavedDeploymentSource,
  operators: readonly V1Deployment[],
  signal: AbortSignal,
): Promise<readonly OperatorLimit[]> => {
  const state = await inspectRebuild(client, source, signal)
  const { saved, kafka, missingResources, hasNamespace } = state
  const resources = missingResources.filter(({ kind }) => kind !== 'KafkaTopic')
  const errors = await listSchemaErrors(client, resources, hasNamespace, signal)
  return compact([
    kafka === undefined && findKafkaVersionLimit(saved, operators),
    lacksPool(state, source) && {
      task: 'rebuild',
      why: `${source.name} lacks a KafkaNodePool without which Kafka ${saved.metadata.name} cannot run`,
      instead: 'name a backup from before the deletion of that pool: --backup NAME',
    },
    ...errors.map((why): OperatorLimit => ({ task: 'rebuild', why, instead: CONVERT_BY_HAND })),
  ])
}

/**
 * Returns Strimzi's version and kdr's limits with it, or null if there is no Kafka resource. With `saved`, it also
 * checks the resources that a rebuild would create. Throws the same errors as `inspectRebuild`.
 */
export const readStrimziSupport = async (
  client: KubeClient,
  saved: SavedDeploymentSource | null,
  signal: AbortSignal,
): Promise<OperatorSupport | null> => {
  const live = await listClusterObjects(client, 'Kafka', signal).catch(onCode([], 'forbidden'))
  const kafkas = saved === null ? live : listSavedObjects(saved, 'Kafka')
  if (kafkas.length === 0) return null

  const localDeployments = await listResources(client, 'deployments.apps', signal).catch(onCode([], 'forbidden'))
  const operators = await findClusterOperators(client, known(localDeployments, 'Deployments'), signal)
  const version = findStrimziVersion(operators, live)
  const isBefore = (release: string) => version.known && isStrimziBefore(version.value, release)

  return {
    name: 'Strimzi',
    version,
    isNewer: version.known && !isBefore(FIRST_UNKNOWN_RELEASE),
    limits: compact([
      ...VERSION_LIMITS.map(({ before, ...limit }) => isBefore(before) && limit),
      ...compact(kafkas.map(findUnbuildableShape)).map(
        (why): OperatorLimit => ({ task: 'rebuild', why, instead: RESTORE_BY_HAND }),
      ),
      ...(saved === null ? [] : await listResourceLimits(client, saved, operators, signal)),
    ]),
  }
}
