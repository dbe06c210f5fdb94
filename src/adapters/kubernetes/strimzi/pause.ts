// Pauses the reconciliation of a Strimzi Kafka resource, and ends that pause. kdr marks its own pause on the resource,
// so that a kdr on another machine can tell it from a pause that a person has set.
import { KdrError } from '../../../errors.ts'
import { KDR_FIELD_MANAGER, type KubeClient } from '../client.ts'
import { patchKubeObject } from '../objects.ts'
import { hasStrimziCondition, listStrimziResources, type StrimziResource } from './resources.ts'

export const PAUSE_ANNOTATION = 'strimzi.io/pause-reconciliation'
/** The annotation that names the kdr run which has set the pause. */
export const PAUSED_BY_ANNOTATION = 'kdr.dev/paused-by'
const PAUSED_CONDITION = 'ReconciliationPaused'

export const isPauseRequested = ({ metadata }: StrimziResource): boolean =>
  metadata.annotations?.[PAUSE_ANNOTATION]?.toLowerCase() === 'true'

/**
 * Returns whether the operator has confirmed the pause. It reads the annotation only when a reconciliation begins, and
 * one that is under way may go on for minutes.
 */
export const isPauseInEffect = (kafka: StrimziResource): boolean =>
  isPauseRequested(kafka) && hasStrimziCondition(kafka, PAUSED_CONDITION)

/**
 * Returns the kdr run that has paused the resource, or null. An old mark of kdr does not count if the field managers
 * show that someone else has set the current pause.
 */
export const findPausingRun = ({ metadata: { annotations, managedFields = [] } }: StrimziResource): string | null => {
  const pauseManagers = managedFields.filter(({ fieldsV1 }) =>
    JSON.stringify(fieldsV1 ?? {}).includes(PAUSE_ANNOTATION),
  )
  const isSetByKdr = pauseManagers.length === 0 || pauseManagers.some(({ manager }) => manager === KDR_FIELD_MANAGER)
  return isSetByKdr ? (annotations?.[PAUSED_BY_ANNOTATION] ?? null) : null
}

/** Reads a Kafka resource by name. Throws `not-found`. */
export const readKafkaResource = async (client: KubeClient, name: string, signal: AbortSignal) => {
  const kafka = (await listStrimziResources(client, 'Kafka', signal)).find(({ metadata }) => metadata.name === name)
  if (kafka === undefined) throw new KdrError(`there is no Kafka resource ${name}`, { code: 'not-found' })
  return kafka
}

/** Sets annotations on a resource. A null value removes the annotation. */
export const annotateStrimziResource = (
  client: KubeClient,
  resource: StrimziResource,
  annotations: Readonly<Record<string, string | null>>,
  signal: AbortSignal,
): Promise<unknown> =>
  patchKubeObject(client, resource, { type: 'merge-patch+json', body: { metadata: { annotations } } }, signal, {})

/** Requests a pause, without waiting for the operator. An existing pause is left as it is, and keeps its owner. */
export const pauseKafka = async (client: KubeClient, name: string, run: string, signal: AbortSignal): Promise<void> => {
  const kafka = await readKafkaResource(client, name, signal)
  if (isPauseRequested(kafka)) return
  // The condition of an earlier pause stays until the reconciliation after it ends. It must not count for this pause.
  if (hasStrimziCondition(kafka, PAUSED_CONDITION)) {
    const body = { status: { conditions: [] } }
    await patchKubeObject(client, kafka, { type: 'merge-patch+json', subresource: 'status', body }, signal, {})
  }
  await annotateStrimziResource(client, kafka, { [PAUSE_ANNOTATION]: 'true', [PAUSED_BY_ANNOTATION]: run }, signal)
}

/** Ends the pause. The operator then starts all nodes that have no pod, at once. */
export const unpauseKafka = async (client: KubeClient, name: string, signal: AbortSignal): Promise<void> => {
  const kafka = await readKafkaResource(client, name, signal)
  await annotateStrimziResource(client, kafka, { [PAUSE_ANNOTATION]: null, [PAUSED_BY_ANNOTATION]: null }, signal)
}
