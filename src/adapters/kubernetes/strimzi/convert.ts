// Prepares the Strimzi resources of a backup for the installed Strimzi, which may be another version. It converts the
// fields that have an equivalent in v1. Dry runs then let the API server check the rest before anything is created.
import { compact, omitUndefined } from '../../../collections.ts'
import { errorMessage, hasCode, onCode } from '../../../errors.ts'
import { mapConcurrently } from '../../../ports/async.ts'
import type { KubeClient } from '../client.ts'
import { createKubeObject, type KubeJsonObject } from '../objects.ts'
import { formatObjectName, type StrimziObject } from './save.ts'

const getKafkaSpec = ({ spec }: StrimziObject) => (spec?.['kafka'] ?? {}) as KubeJsonObject

/**
 * Converts a spec to v1. A Kafka loses `replicas`, `storage` and `zookeeper`, which Strimzi ignores with node pools and
 * KRaft, and its `resources` move to the pools. An ACL's `operation` becomes `operations`.
 */
const convertSpec = ({ kind, spec = {} }: StrimziObject, kafka: StrimziObject): KubeJsonObject => {
  const { replicas: _, storage: __, resources, ...rest } = getKafkaSpec(kafka)
  if (kind === 'Kafka') return omitUndefined({ ...spec, kafka: rest, zookeeper: undefined })
  if (kind === 'KafkaNodePool') return omitUndefined({ resources, ...spec })
  const authorization = spec['authorization'] as { readonly acls?: readonly KubeJsonObject[] } | undefined
  if (authorization?.acls === undefined) return spec
  const acls = authorization.acls.map(({ operation, ...acl }) => ({ operations: [operation ?? []].flat(), ...acl }))
  return { ...spec, authorization: { ...authorization, acls } }
}

/** Converts a saved resource to `apiVersion`. `kafka` is the saved Kafka that the resource belongs to. */
export const convertResource = (saved: StrimziObject, kafka: StrimziObject, apiVersion: string): StrimziObject =>
  apiVersion === saved.apiVersion ? saved : { ...saved, apiVersion, spec: convertSpec(saved, kafka) }

/** Returns a saved object as it can be created again, without its status and the metadata of the lost object. */
export const toCreatableObject = (
  { status: _, metadata: { name, labels, annotations }, ...rest }: StrimziObject,
  moreAnnotations: Readonly<Record<string, string>> = {},
): StrimziObject => ({
  ...rest,
  metadata: { name, ...omitUndefined({ labels }), annotations: { ...annotations, ...moreAnnotations } },
})

const PARALLEL_DRY_RUNS = 8

/**
 * Tests the creation of an object. A conflict counts as success, because the API server checks permissions, schema and
 * policies before the name.
 */
const dryRunCreation = (client: KubeClient, object: StrimziObject, signal: AbortSignal) =>
  createKubeObject(client, toCreatableObject(object), signal, { dryRun: true, strict: true }).catch(
    onCode(null, 'conflict'),
  )

/** Tests the creation of these objects without storing them, and throws if the API server would refuse one. */
export const dryRunCreations = (client: KubeClient, objects: readonly StrimziObject[], signal: AbortSignal) =>
  mapConcurrently(objects, PARALLEL_DRY_RUNS, (object) => dryRunCreation(client, object, signal))

/** Matches the messages of schema errors. Admission policies answer with the same status codes, but other words. */
const SCHEMA_ERROR_PATTERN = /(?:strict decoding error|" is invalid): (.+)/

/**
 * Returns a message for each resource that the installed Strimzi would refuse, or of which it would drop a field. If
 * the namespace is gone, the dry runs use `default`, which has the same schema.
 */
export const listSchemaErrors = async (
  client: KubeClient,
  resources: readonly StrimziObject[],
  hasNamespace: boolean,
  signal: AbortSignal,
): Promise<readonly string[]> => {
  const dryRunClient = hasNamespace ? client : { ...client, namespace: 'default' }
  const errors = await mapConcurrently(resources, PARALLEL_DRY_RUNS, (resource) =>
    dryRunCreation(dryRunClient, resource, signal).then(
      () => null,
      (error: unknown) => {
        if (!hasCode(error, 'invalid', 'kubernetes-error', 'forbidden', 'not-found')) throw error
        const reason = SCHEMA_ERROR_PATTERN.exec(errorMessage(error))?.[1]
        return reason && `this Strimzi does not take ${formatObjectName(resource)} of the backup: ${reason}`
      },
    ),
  )
  return compact(errors)
}
