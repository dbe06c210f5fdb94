// Adapts kdr's pods to the policies of their namespace: the user id, a CPU limit, and the sidecar of a service mesh.
// kdr asks the cluster what it demands, and flags override its answer.
import { InvalidArgumentError } from 'commander'
import { compact } from '../../collections.ts'
import { type NamespacePolicy, NO_SIDECAR_METADATA } from '../../ports/workers.ts'
import { createIntegerParser, type OptionsOf } from '../flags.ts'

const parseUserId = createIntegerParser(1, 2_147_483_647, 'Write a user id above 0, or auto.')

const parseCpuLimit = (value: string): string => {
  const cpus = /^\d+m$/.test(value) ? Number.parseInt(value, 10) / 1000 : Number(/^\d+(?:\.\d{1,3})?$/.exec(value)?.[0])
  if (value !== 'none' && !(cpus >= 0.1)) throw new InvalidArgumentError('Write at least 100m, as 2 or 500m; or none.')
  return value
}

export const POD_POLICY_FLAGS = {
  '--run-as <user>': {
    help: "user id of kdr's pods; auto leaves it to the cluster (default: auto on OpenShift, else 10001)",
    parse: (value: string): number | 'auto' => (value === 'auto' ? value : parseUserId(value)),
  },
  '--cpu-limit <cpus>': {
    help: "CPU limit of kdr's pods, or none (default: 1 where a quota demands a limit)",
    parse: parseCpuLimit,
  },
  '--mesh <mode>': {
    help: "whether kdr's Jobs get the sidecar of a service mesh (default: if the brokers have one)",
    choices: ['join', 'skip'],
  },
} as const

export interface PodPolicy {
  /** The user id of the pods, or null if the cluster assigns user and group. */
  readonly user: number | null
  readonly cpuLimit: string | null
  readonly joinsMesh: boolean
}

/** The user id that kdr's container image runs as. */
const DEFAULT_POD_USER = 10001
const DEFAULT_CPU_LIMIT = '1'

/** Combines the flags with the namespace's policy, which is null if kdr could not read it. */
export const choosePodPolicy = (
  { runAs, cpuLimit, mesh }: OptionsOf<typeof POD_POLICY_FLAGS>,
  namespacePolicy: NamespacePolicy | null,
): PodPolicy => {
  const user = runAs ?? (namespacePolicy?.assignsUsers ? 'auto' : DEFAULT_POD_USER)
  const limit = cpuLimit ?? (namespacePolicy?.needsCpuLimit ? DEFAULT_CPU_LIMIT : 'none')
  return {
    user: user === 'auto' ? null : user,
    cpuLimit: limit === 'none' ? null : limit,
    joinsMesh: mesh === undefined ? namespacePolicy?.hasMesh === true : mesh === 'join',
  }
}

/** Lists phrases that say how pods with this policy differ from kdr's default pods. */
export const describePodPolicy = ({ user, cpuLimit, joinsMesh }: PodPolicy): readonly string[] =>
  compact([
    user === null && 'the cluster assigns its user',
    cpuLimit !== null && `its CPU limit is ${cpuLimit}`,
    joinsMesh && 'it joins the service mesh',
  ])

/**
 * These annotations ask Istio and Linkerd for a native sidecar. Any other sidecar keeps running, so that the Job never
 * completes. Linkerd has renamed its annotation twice, so all three names are set.
 */
const NATIVE_SIDECAR_ANNOTATIONS = {
  'sidecar.istio.io/nativeSidecar': 'true',
  'config.alpha.linkerd.io/proxy-enable-native-sidecar': 'true',
  'config.beta.linkerd.io/proxy-enable-native-sidecar': 'true',
  'config.linkerd.io/proxy-enable-native-sidecar': 'true',
}

type PodMetadataMap = Readonly<Record<string, string>>

/** Builds the labels and annotations of a Job's pods, which either ask for a mesh sidecar or refuse one. */
export const buildJobPodMetadata = (
  { joinsMesh }: PodPolicy,
  labels: PodMetadataMap,
  annotations: PodMetadataMap = {},
) =>
  joinsMesh
    ? { labels, annotations: { ...annotations, ...NATIVE_SIDECAR_ANNOTATIONS } }
    : {
        labels: { ...labels, ...NO_SIDECAR_METADATA.labels },
        annotations: { ...annotations, ...NO_SIDECAR_METADATA.annotations },
      }
