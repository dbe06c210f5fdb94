// Builds the manifest of a Kubernetes Job that runs one kdr command, for --in-cluster and for CronJobs. This file also
// has the flags of --in-cluster, and the function with which a worker (one pod of such a Job) finds out its number.
import type { BackupWorker } from '../../backup/shards/worker.ts'
import { compact, omitUndefined, unique } from '../../collections.ts'
import { type BucketScheme, parseBucketLocation } from '../../config/backup.ts'
import type { PlatformSettings } from '../../config/load.ts'
import { EXIT_CODES, type ExitName, usageError } from '../../errors.ts'
import type { Message } from '../../model/advice.ts'
import { shellQuote } from '../../model/escaping.ts'
import { formatKubectlAt, type KubectlPlace, type PlatformLocation } from '../../model/location.ts'
import type { ChosenCluster } from '../../operations/world.ts'
import { KDR_CONTAINER_NAME, type NamespacePolicy } from '../../ports/workers.ts'
import { type CommonOptions, createIntegerParser, type OptionsOf } from '../flags.ts'
import type { Invocation } from '../invocation.ts'
import { printWrapped } from '../output/text.ts'
import type { ChosenStore } from '../wiring/backup-store.ts'
import { listSdkVariables, type PodEnvironment, planPodEnvironment } from './environment.ts'
import { buildPodConfig, formatYamlDocuments, type PodConfig, readClusterSections, readPodPairs } from './pod-config.ts'
import { listPodLoginWarnings } from './pod-login.ts'
import { buildJobPodMetadata, choosePodPolicy, POD_POLICY_FLAGS, type PodPolicy } from './pod-policy.ts'

export const IN_CLUSTER_FLAGS = {
  '--in-cluster':
    'run it on Kubernetes beside the brokers, as a Job that kdr follows; ' +
    'the store is a bucket or a shared volume claim',
  '--image <image>': 'with --in-cluster: image of kdr (default: kdr)',
  '--secret <name>': 'with --in-cluster: Secret with the credentials (default: kdr)',
  '--claim <name>': 'with --in-cluster: ReadWriteMany volume claim that has the store, where that is a folder',
  ...POD_POLICY_FLAGS,
} as const

export const FOLLOW_JOB_FLAG = {
  '--follow <job>': 'with --in-cluster: follow this Job, which an earlier command has started',
} as const

export const parseWorkersFlag = createIntegerParser(1, 1000)

export type PodInvocation = Invocation<
  CommonOptions & OptionsOf<typeof IN_CLUSTER_FLAGS & typeof FOLLOW_JOB_FLAG> & { readonly workers?: number }
>

/**
 * Returns whether --in-cluster was given. Throws a usage error if a flag that needs --in-cluster is given without it.
 * `--workers` is not checked, because the command inside a worker pod has `--workers` without --in-cluster.
 */
export const isInClusterRequested = ({ options }: PodInvocation): boolean => {
  if (options.inCluster) return true
  const { image, secret, claim, follow, runAs, cpuLimit, mesh } = options
  const flags = { image, secret, claim, follow, 'run-as': runAs, 'cpu-limit': cpuLimit, mesh }
  const [strayFlag] = Object.keys(omitUndefined(flags))
  if (strayFlag !== undefined)
    throw usageError(`--${strayFlag} needs --in-cluster`, `add --in-cluster, or leave out --${strayFlag}`)
  return false
}

export type KubernetesManifest = Readonly<Record<string, unknown>>

export interface KdrPodSettings {
  /** Omitted for printed manifests, which the operator may apply anywhere. */
  readonly location?: PlatformLocation | undefined
  readonly namespace: string
  /** The service account of pods that read the cluster, and the name of their configuration. */
  readonly account: string
  readonly image: string
  readonly secret: string
  readonly config: PodConfig
  /** config.yaml as text. */
  readonly configText: string
  readonly cluster: string
  readonly policy: PodPolicy
  readonly environment?: PodEnvironment
  /** The ConfigMap in which scheduled pods remember the reads that a broker has not answered. */
  readonly owedAnswers?: string
  /** The kind of bucket, if the store is one. */
  readonly scheme?: BucketScheme | undefined
  /**
   * If the store is a folder: its path, its volume claim, and whether the claim has to be created. Null for a bucket.
   */
  readonly folder: { readonly path: string; readonly claim: string; readonly create: boolean } | null
}

export interface KdrPodCommand {
  /** Arguments after kdr. */
  readonly args: readonly string[]
  /** Whether the command connects to the cluster, not only to the store. */
  readonly needsCluster: boolean
  /** How many pods share the work; null: the command runs in one pod. */
  readonly workers: number | null
  /** True if `args` already select the cluster, so that kdr must not add --cluster. */
  readonly namesCluster?: true
  /** Replaces the image of the other pods. */
  readonly image?: string
  readonly resources?: typeof KDR_POD_RESOURCES
}

/**
 * A command that worker pods run. Its arguments must include `--output ndjson`, because kdr reads that JSON from the
 * logs.
 */
export interface WorkerCommand extends KdrPodCommand {
  readonly workers: number
}

export const KDR_POD_RESOURCES = { requests: { cpu: '100m', memory: '384Mi' }, limits: { memory: '1Gi' } }

/**
 * The variables with a bucket's credentials that the pods read from the Secret. They are optional, because a service
 * account with a cloud role or a workload identity needs none.
 */
const BUCKET_VARIABLES: Readonly<Record<BucketScheme, readonly string[]>> = {
  s3: ['AWS_ACCESS_KEY_ID', 'AWS_SECRET_ACCESS_KEY', 'AWS_SESSION_TOKEN'],
  gs: [],
  az: ['AZURE_STORAGE_ACCOUNT', 'AZURE_STORAGE_KEY', 'AZURE_STORAGE_SAS_TOKEN', 'AZURE_STORAGE_CONNECTION_STRING'],
}

/** Returns the label that a pod on AKS needs to get the identity of its service account, if the store is on Azure. */
export const buildIdentityLabels = ({ scheme }: KdrPodSettings): Readonly<Record<string, string>> =>
  scheme === 'az' ? { 'azure.workload.identity/use': 'true' } : {}

/**
 * The variables with which the Secret can set a proxy for the bucket. They are in lower case, so that they do not
 * replace upper-case variables that the Kubernetes cluster injects.
 */
const PROXY_VARIABLES = ['https_proxy', 'no_proxy']

/** Workers get a long timeout for reading the cluster's state, because many of them may start at the same moment. */
const WORKER_TIMEOUT_ARGS = ['--timeout', '2m']

/** Gives a worker the UID of its Job. The UID differs for every Job, also for each Job that a CronJob starts. */
const JOB_UID_VARIABLE = {
  name: 'KDR_JOB',
  valueFrom: { fieldRef: { fieldPath: "metadata.labels['batch.kubernetes.io/controller-uid']" } },
}

/** Gives a worker its zone. Pods have this label from Kubernetes 1.35 on; on older versions the variable is empty. */
const RACK_VARIABLE = {
  name: 'KDR_RACK',
  valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } },
}

const listWorkerVariables = (needsCluster: boolean) =>
  needsCluster ? [JOB_UID_VARIABLE, RACK_VARIABLE] : [JOB_UID_VARIABLE]

/** Builds the spec of a pod that runs kdr. `config` is the source of config.yaml in a projected volume. */
export const buildKdrPodSpec = (
  { args, needsCluster, workers, namesCluster, image: ownImage, resources = KDR_POD_RESOURCES }: KdrPodCommand,
  {
    account,
    image,
    secret,
    config: podConfig,
    cluster,
    folder,
    scheme = 's3',
    environment,
    namespace,
    owedAnswers,
    policy: { user, cpuLimit },
  }: KdrPodSettings,
  config: KubernetesManifest,
) => ({
  // Even a pod that does not read the cluster needs the account, because its cloud role may give access to the bucket.
  serviceAccountName: account,
  automountServiceAccountToken: needsCluster,
  restartPolicy: 'Never',
  enableServiceLinks: false,
  securityContext: {
    runAsNonRoot: true,
    ...(user === null ? {} : { runAsUser: user, runAsGroup: user, fsGroup: user }),
    seccompProfile: { type: 'RuntimeDefault' },
  },
  containers: [
    {
      name: KDR_CONTAINER_NAME,
      image: ownImage ?? image,
      args: [
        ...(namesCluster ? [] : ['--cluster', cluster]),
        ...(workers !== null && needsCluster ? WORKER_TIMEOUT_ARGS : []),
        ...args,
      ],
      env: [
        { name: 'KDR_CONFIG', value: '/etc/kdr/config.yaml' },
        { name: 'XDG_STATE_HOME', value: '/state' },
        ...(owedAnswers && needsCluster ? [{ name: 'KDR_OWED_ANSWERS', value: `${namespace}/${owedAnswers}` }] : []),
        ...Object.entries(environment?.values ?? {}).map(([name, value]) => ({ name, value })),
        ...(workers === null ? [] : listWorkerVariables(needsCluster)),
        ...[...new Set([...podConfig.variables, ...(folder === null ? BUCKET_VARIABLES[scheme] : [])])].map((name) => ({
          name,
          valueFrom: { secretKeyRef: { name: secret, key: name, optional: !podConfig.variables.includes(name) } },
        })),
        ...(folder === null ? PROXY_VARIABLES : []).map((name) => ({
          name,
          valueFrom: { secretKeyRef: { name: secret, key: name.toUpperCase(), optional: true } },
        })),
      ],
      resources: {
        ...resources,
        limits: { ...resources.limits, ...(cpuLimit === null ? {} : { cpu: cpuLimit }) },
      },
      securityContext: {
        allowPrivilegeEscalation: false,
        readOnlyRootFilesystem: true,
        capabilities: { drop: ['ALL'] },
      },
      volumeMounts: compact([
        { name: 'config', mountPath: '/etc/kdr', readOnly: true },
        { name: 'state', mountPath: '/state' },
        { name: 'tmp', mountPath: '/tmp' },
        folder !== null && { name: 'backups', mountPath: folder.path },
      ]),
    },
  ],
  volumes: compact([
    {
      name: 'config',
      projected: { sources: compact([config, podConfig.options.length > 0 && { secret: { name: secret } }]) },
    },
    { name: 'state', emptyDir: {} },
    { name: 'tmp', emptyDir: {} },
    folder !== null && { name: 'backups', persistentVolumeClaim: { claimName: folder.claim } },
  ]),
})

const DEFAULT_BACKUP_CLAIM = 'kdr-backups'
export const BACKUP_SERVICE_ACCOUNT = 'kdr-backup'
/** Drills run in the namespace of a disposable cluster. */
export const DRILL_SERVICE_ACCOUNT = 'kdr-drill'

/** Returns the cluster's namespace and selectors, or null if it does not run on Kubernetes. */
export const getKubernetesLocation = (
  platform: PlatformSettings,
): { readonly namespace: string; readonly selectors?: object } | null => {
  if (platform.kind !== 'kubernetes') return null
  const { namespace, selectors } = platform
  return Object.keys(selectors).length > 0 ? { namespace, selectors } : { namespace }
}

/** Returns the name of the cluster in the pods' configuration. A name with forbidden characters becomes `kafka`. */
export const toPodClusterName = (name: string): string => (/^[A-Za-z0-9][\w.-]*$/.test(name) ? name : 'kafka')

const findStorageAccount = (env: Invocation['env']): string | undefined =>
  /\bAccountName=([a-z0-9]+)/.exec(env['AZURE_STORAGE_CONNECTION_STRING'] ?? '')?.[1] ?? env['AZURE_STORAGE_ACCOUNT']

/**
 * Builds the settings that all of kdr's pods for a cluster share: their configuration, Secret and backup store.
 * `namespacePolicy` is null if it is not known. Throws a usage error outside Kubernetes.
 */
export const buildKdrPodSettings = (
  invocation: PodInvocation,
  chosen: ChosenCluster,
  store: ChosenStore,
  account: string,
  namespacePolicy: NamespacePolicy | null,
  { withPairs = false } = {},
): KdrPodSettings => {
  const location = getKubernetesLocation(chosen.settings.platform)
  if (location === null)
    throw usageError(`${chosen.name} does not run on Kubernetes`, 'add --for cron or --for systemd')

  const { cluster, general, base, home } = readClusterSections(invocation, chosen)
  const name = toPodClusterName(chosen.name)
  const bucket = parseBucketLocation(store.where)

  // The pods of drills get no folder as their store: they run in another namespace, and cannot mount its volume.
  const podStore = bucket || account !== DRILL_SERVICE_ACCOUNT ? store.where : undefined
  // Put the Azure storage account into the configuration. With a workload identity, there is no Secret to name it.
  const storageAccount = bucket?.scheme === 'az' && findStorageAccount(invocation.env)
  const azure = storageAccount && { azure: { account: storageAccount, ...store.settings.azure } }
  const backup = { ...general, ...cluster.backup, ...azure, store: podStore }
  const pairs = withPairs ? readPodPairs(invocation, chosen.name) : undefined
  for (const other of pairs?.unreachable ?? [])
    printWrapped(
      invocation.terminal,
      `warning: the pods cannot reach ${other}, so they save no bookmarks and do not watch the mirror; ` +
        `set kafka.bootstrap of ${other} to an address that they can reach`,
    )

  const environment = planPodEnvironment(invocation.env, listSdkVariables(invocation.env, chosen.settings, store.where))
  const config = buildPodConfig(name, cluster, {
    pairs,
    platform: { kubernetes: location },
    backup,
    base,
    home,
    variables: [...(chosen.settings.clientInputs?.variables ?? []), ...environment.fromSecret],
  })

  const { image = 'kdr', secret = 'kdr', claim } = invocation.options
  for (const warning of listPodLoginWarnings(chosen.settings.sasl, image === 'kdr'))
    printWrapped(invocation.terminal, `warning: ${warning}`)

  return {
    namespace: location.namespace,
    account,
    image,
    secret,
    config,
    configText: formatYamlDocuments([config.settings]),
    cluster: name,
    policy: choosePodPolicy(invocation.options, namespacePolicy),
    environment,
    scheme: bucket?.scheme,
    folder: bucket ? null : { path: store.where, claim: claim ?? DEFAULT_BACKUP_CLAIM, create: claim === undefined },
  }
}

/** Lists warnings about the operator's variables that will not work in the pods as they do on this machine. */
export const listEnvironmentWarnings = (setting: KdrPodSettings): readonly string[] => {
  const { environment, secret, config, folder, scheme = 's3' } = setting
  const { loopback = [], others = [] } = environment ?? {}
  const optional = folder === null ? [...BUCKET_VARIABLES[scheme], ...PROXY_VARIABLES] : []
  const isOptional = (name: string) => optional.some((each) => each.toUpperCase() === name.toUpperCase())
  const unread = others.filter((name) => !config.variables.includes(name))
  const forSecret = unique(unread.filter(isOptional).map((name) => name.toUpperCase()))
  const dropped = unread.filter((name) => !isOptional(name))
  return compact([
    ...loopback.map((name) => `warning: ${name} names this machine, which the pods cannot reach by that address`),
    dropped.length > 0 &&
      `warning: the pods do not get these variables of this machine: ${dropped.join(', ')}. ` +
        'If they need one, add it to the manifests',
    forSecret.length > 0 && `note: the pods get ${forSecret.join(', ')} only from the Secret ${secret}`,
  ])
}

/** Returns the command that creates the pods' Secret, or null if they need none. kdr never prints the Secret. */
export const formatCreateSecretCommand = (
  { namespace, secret, config: { options } }: KdrPodSettings,
  location: KubectlPlace | undefined,
): string | null =>
  options.length === 0
    ? null
    : formatKubectlAt(
        { location: { ...location, namespace } },
        `create secret generic ${shellQuote(secret)} ${options.join(' ')}`,
      )

/** If a worker ends with one of these exits, another attempt would end the same way, so the whole Job fails at once. */
const NON_RETRYABLE_EXITS: readonly ExitName[] = [
  'usage',
  'approvalMissing',
  'refused',
  'locked',
  'backupIncomplete',
  'corrupt',
  'wrongKey',
  'noSuchStore',
]

/**
 * Builds the spec of an Indexed Job. Kubernetes gives each worker its number, and restarts one that dies. From
 * Kubernetes 1.29 on, a replacement pod starts only after the old one has ended, so two pods never have the same
 * number.
 */
export const buildIndexedJobSpec = (workers: number, template: KubernetesManifest): KubernetesManifest => ({
  completionMode: 'Indexed',
  completions: workers,
  parallelism: workers,
  // Counts failures of the workers themselves, not pods that Kubernetes evicts.
  backoffLimit: Math.max(6, 2 * workers),
  podReplacementPolicy: 'Failed',
  podFailurePolicy: {
    rules: [
      { action: 'Ignore', onPodConditions: [{ type: 'DisruptionTarget', status: 'True' }] },
      {
        action: 'FailJob',
        onExitCodes: {
          containerName: KDR_CONTAINER_NAME,
          operator: 'In',
          values: NON_RETRYABLE_EXITS.map((exit) => EXIT_CODES[exit].code),
        },
      },
    ],
  },
  template,
})

/** The annotation of a pod that has its config.yaml. The downward API turns it into a file. */
const CONFIG_ANNOTATION = 'kdr.dev/config'
const CONFIG_ANNOTATION_SOURCE = {
  downwardAPI: {
    items: [{ path: 'config.yaml', fieldRef: { fieldPath: `metadata.annotations['${CONFIG_ANNOTATION}']` } }],
  },
}
/** How long a finished Job stays if no kdr follows it: long enough to read its result the next day. */
const JOB_TTL_SECONDS = 24 * 60 * 60

/**
 * Builds the Job that kdr itself starts. Its configuration is an annotation of its pods, so only the Job has to be
 * removed. `name` is also a label of the pods, by which kdr finds them.
 */
export const buildJobManifest = (
  name: string,
  command: WorkerCommand,
  settings: KdrPodSettings,
  by: { user: string; host: string },
): KubernetesManifest => {
  const labels = { 'app.kubernetes.io/name': 'kdr', 'app.kubernetes.io/managed-by': 'kdr', 'kdr.dev/job': name }
  const template = {
    metadata: buildJobPodMetadata(
      settings.policy,
      { ...labels, ...buildIdentityLabels(settings) },
      { [CONFIG_ANNOTATION]: settings.configText },
    ),
    spec: buildKdrPodSpec(command, settings, CONFIG_ANNOTATION_SOURCE),
  }
  return {
    apiVersion: 'batch/v1',
    kind: 'Job',
    metadata: {
      name,
      namespace: settings.namespace,
      labels,
      annotations: { 'kdr.dev/started-by': `${by.user}@${by.host}` },
    },
    spec: { ...buildIndexedJobSpec(command.workers, template), ttlSecondsAfterFinished: JOB_TTL_SECONDS },
  }
}

/**
 * Reads from the environment which worker of an Indexed Job this kdr is. Throws a usage error if kdr does not run in
 * such a Job. `hints` are the advice for these errors: how to share the work among machines, or how to do it in one
 * pod.
 */
export const readJobWorker = (
  invocation: PodInvocation,
  hints: { readonly machines: Message; readonly alone: string },
): BackupWorker => {
  const { env } = invocation
  const [jobToken, index] = [env['KDR_JOB'], Number(env['JOB_COMPLETION_INDEX'] || Number.NaN)]
  const of = invocation.options.workers ?? 1
  // Outside an Indexed Job, the index is NaN, which is not less than any number.
  if (jobToken === undefined || !(index < of)) throw usageError('--workers needs --in-cluster', hints.machines)
  // Before Kubernetes 1.27, pods lack the label with the Job's UID, so workers of different Jobs could not be told
  // apart.
  if (jobToken === '') throw usageError('--workers needs Kubernetes 1.27 or later', hints.alone)
  return { jobToken, shard: index + 1, of }
}
