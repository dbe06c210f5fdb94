// The Cluster Operator's pod loop: the pods of a StrimziPodSet are exactly those of its `spec.pods` (P1, P2). It knows
// nothing of a pause. It replaces a pod that has Failed (P4), and does nothing without the Kafka resource (P5).
import {
  createObject,
  createWorkQueue,
  deleteObject,
  type LabObject,
  listObjects,
  log,
  readObject,
  requestPeriodically,
  watchObjects,
  writeStatus,
} from './api.ts'
import { buildOwnerReferences } from './shapes.ts'

export type DeclaredPodSet = LabObject<{ readonly pods: readonly LabObject[] }>

type PodWithPhase = LabObject<unknown, { readonly phase?: string }>

const POD_SET_LABEL = 'strimzi.io/controller-name'
const RESYNC_MS = 300_000

export const isReadyPod = ({ metadata, status }: LabObject): boolean =>
  metadata.deletionTimestamp === undefined &&
  status?.conditions?.some((condition) => condition['type'] === 'Ready' && condition['status'] === 'True') === true

const reconcilePodSet = async (name: string): Promise<void> => {
  const podSet = await readObject<DeclaredPodSet>('StrimziPodSet', name)
  if (podSet === null || podSet.metadata.deletionTimestamp !== undefined) return
  if ((await readObject('Kafka', podSet.metadata.labels?.['strimzi.io/cluster'] ?? '-')) === null) return
  const [wanted, actual] = [podSet.spec?.pods ?? [], await listObjects<PodWithPhase>('Pod', `${POD_SET_LABEL}=${name}`)]
  const isAmong = (pods: readonly LabObject[], pod: LabObject) =>
    pods.some(({ metadata }) => metadata.name === pod.metadata.name)
  for (const pod of wanted.filter((each) => !isAmong(actual, each))) {
    log(`creating pod ${pod.metadata.name}`)
    await createObject({ ...pod, metadata: { ...pod.metadata, ownerReferences: buildOwnerReferences(podSet, true) } })
  }
  for (const { metadata } of actual.filter((each) => !isAmong(wanted, each) || each.status?.phase === 'Failed'))
    if (metadata.deletionTimestamp === undefined) await deleteObject('Pod', metadata.name)
  const current = actual.filter((each) => isAmong(wanted, each))
  const readyPods = current.filter(isReadyPod).length
  await writeStatus(podSet, { pods: wanted.length, currentPods: current.length, readyPods })
}

/** Reconciles every pod set at its start, so a pod that went missing before returns at once (P3). */
export const runPodLoop = async (): Promise<void> => {
  const enqueue = createWorkQueue(reconcilePodSet)
  const podSets = await watchObjects('StrimziPodSet', ({ metadata }) => enqueue(metadata.name))
  await watchObjects('Pod', ({ metadata }) => {
    const podSet = metadata.labels?.[POD_SET_LABEL]
    if (podSet !== undefined) enqueue(podSet)
  })
  for (const { metadata } of podSets) enqueue(metadata.name)
  requestPeriodically('StrimziPodSet', RESYNC_MS, enqueue)
}
