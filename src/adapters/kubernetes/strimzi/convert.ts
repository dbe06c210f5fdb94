// Saved resources for another Strimzi than that of the backup: kdr converts what has an equivalent in v1, and lets the
// API server judge the rest before anything is created.
import { compact, omitUndefined } from '../../../collections.ts'
import { errorMessage, hasCode, onCode } from '../../../errors.ts'
import { mapConcurrently } from '../../../ports/async.ts'
import type { KubeClient } from '../client.ts'
import { createKubeObject, type KubeJsonObject } from '../objects.ts'
import { formatObjectName, type StrimziObject } from './save.ts'

const getKafkaSpec = ({ spec }: StrimziObject) => (spec?.['kafka'] ?? {}) as KubeJsonObject

/** With node pools and KRaft, Strimzi ignores `replicas`, `storage` and `zookeeper`. A pool inherits `resources`. */
const convertSpec = ({ kind, spec = {} }: StrimziObject, kafka: StrimziObject): KubeJsonObject => {
  const { replicas: _, storage: __, resources, ...rest } = getKafkaSpec(kafka)
  if (kind === 'Kafka') return omitUndefined({ ...spec, kafka: rest, zookeeper: undefined })
  if (kind === 'KafkaNodePool') return omitUndefined({ resources, ...spec })
  const authorization = spec['authorization'] as { readonly acls?: readonly KubeJsonObject[] } | undefined
  if (authorization?.acls === undefined) return spec
  const acls = authorization.acls.map(({ operation, ...acl }) => ({ operations: [operation ?? []].flat(), ...acl }))
  return { ...spec, authorization: { ...authorization, acls } }
}

/** `kafka`: the saved Kafka that the resource belongs to. */
export const convertResource = (saved: StrimziObject, kafka: StrimziObject, apiVersion: string): StrimziObject =>
  apiVersion === saved.apiVersion ? saved : { ...saved, apiVersion, spec: convertSpec(saved, kafka) }

export const toCreatableObject = (
  { status: _, metadata: { name, labels, annotations }, ...rest }: StrimziObject,
  moreAnnotations: Readonly<Record<string, string>> = {},
): StrimziObject => ({
  ...rest,
  metadata: { name, ...omitUndefined({ labels }), annotations: { ...annotations, ...moreAnnotations } },
})

const PARALLEL_DRY_RUNS = 8

/** The API server checks permission, schema and policies before it notices that the name is taken. */
const dryRunCreation = (client: KubeClient, object: StrimziObject, signal: AbortSignal) =>
  createKubeObject(client, toCreatableObject(object), signal, { dryRun: true, strict: true }).catch(
    onCode(null, 'conflict'),
  )

/** Throws what the API server would refuse. */
export const dryRunCreations = (client: KubeClient, objects: readonly StrimziObject[], signal: AbortSignal) =>
  mapConcurrently(objects, PARALLEL_DRY_RUNS, (object) => dryRunCreation(client, object, signal))

/** A policy answers with the same codes as the schema, but only the schema with these words. */
const SCHEMA_ERROR_PATTERN = /(?:strict decoding error|" is invalid): (.+)/

/**
 * Why the installed Strimzi refuses some of these resources, or would lose a field of them. The schema is the same in
 * every namespace, so `default` stands in for one that is gone.
 */
export const listSchemaErrors = async (
  client: KubeClient,
  resources: readonly StrimziObject[],
  hasNamespace: boolean,
  signal: AbortSignal,
): Promise<readonly string[]> => {
  const asked = hasNamespace ? client : { ...client, namespace: 'default' }
  const errors = await mapConcurrently(resources, PARALLEL_DRY_RUNS, (resource) =>
    dryRunCreation(asked, resource, signal).then(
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
