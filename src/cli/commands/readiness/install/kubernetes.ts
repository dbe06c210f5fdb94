// Builds the Kubernetes manifests that `kdr readiness install` prints: CronJobs for backups and drills, with their
// configuration, permissions and volume, and Deployments for continuous backups (`kdr protect`) and for metrics.
//
// A drill breaks a cluster on purpose. So drills are scheduled only for a lab, or for a namespace that is marked
// disposable.
import { createHash } from 'node:crypto'
import { compact } from '../../../../collections.ts'
import { DEFAULT_PROTECT_ADDRESS } from '../../../../config/backup.ts'
import type { ClusterSettings } from '../../../../config/load.ts'
import { errorMessage, hasCode, KdrError, usageError } from '../../../../errors.ts'
import { advise, kdrNext } from '../../../../model/advice.ts'
import type { ChosenCluster } from '../../../../operations/world.ts'
import type { NamespacePolicy } from '../../../../ports/workers.ts'
import { type Millis, seconds } from '../../../../units.ts'
import type { Invocation } from '../../../invocation.ts'
import {
  BACKUP_SERVICE_ACCOUNT,
  buildIdentityLabels,
  buildIndexedJobSpec,
  buildKdrPodSettings,
  buildKdrPodSpec,
  DRILL_SERVICE_ACCOUNT,
  formatCreateSecretCommand,
  getKubernetesLocation,
  type KdrPodSettings,
  type KubernetesManifest,
  listEnvironmentWarnings,
  type PodInvocation,
} from '../../../jobs/job-spec.ts'
import { buildJobPodMetadata } from '../../../jobs/pod-policy.ts'
import { printWrapped } from '../../../output/text.ts'
import { chooseBackupStore, readS3ProfileVariables } from '../../../wiring/backup-store.ts'
import { chooseNamedCluster, loadCommandConfig, withClusterName } from '../../../wiring/cluster-names.ts'
import { openDisposableFaults } from '../../../wiring/labs.ts'
import { locatePlatform } from '../../../wiring/location.ts'
import { abortAfter } from '../../../wiring/timeouts.ts'
import { openClusterJobRunner, openLabLookup } from '../../../wiring/world.ts'
import {
  buildBackupRbac,
  buildDrillRbac,
  buildLoginRbac,
  buildOwedAnswersManifests,
  INSTALL_LABELS,
} from './permissions.ts'
import type { ScheduledJob } from './schedule.ts'

/** The settings of the pods that the CronJobs and Deployments run. */
export interface SchedulePodSettings extends KdrPodSettings {
  /** The prefix of all object names: `kdr`, or what `chooseNamePrefix` adds to tell clusters apart. */
  readonly prefix: string
  /** Kubernetes ends a Job after this time: one that hangs would keep all later ones from starting. */
  readonly jobTimeout: Millis
}

/** The prefix of the first cluster of a namespace. */
const DEFAULT_NAME_PREFIX = 'kdr'
/** The limit for --instance. The whole name of a CronJob may have at most 52 characters. */
export const MAX_INSTANCE_LENGTH = 30

/** Makes a cluster's name fit for Kubernetes. If that changes it, a dash and 6 digits of a hash keep it unique. */
const toInstanceName = (cluster: string): string => {
  const plain = cluster.toLowerCase().replaceAll(/[^a-z0-9]+/g, '-')
  const name = plain.slice(0, MAX_INSTANCE_LENGTH - 7).replaceAll(/^-|-$/g, '')
  return name === cluster ? name : `${name}-${createHash('sha256').update(cluster).digest('hex').slice(0, 6)}`
}

/**
 * Returns the prefix of the names of a cluster's Kubernetes objects. If several configured clusters share a namespace,
 * the first one gets `kdr` and the others `kdr-CLUSTER`. `instance`, from --instance, overrides that. The clusters
 * of several namespaces may share `ownNamespace`, so there each prefix also has the cluster's namespace.
 */
export const chooseNamePrefix = (
  invocation: Invocation,
  { name, kind, settings }: ChosenCluster,
  { instance, ownNamespace }: { readonly instance?: string; readonly ownNamespace?: string },
): string => {
  const clusters = kind === 'config' ? (loadCommandConfig(invocation).settings.clusters ?? {}) : {}
  const location = clusters[name]?.platform?.kubernetes
  const [firstInNamespace = name] = Object.keys(clusters).filter((other) => {
    const { namespace, context, kubeconfig } = clusters[other]?.platform?.kubernetes ?? {}
    return namespace === location?.namespace && context === location?.context && kubeconfig === location?.kubeconfig
  })
  const parts = compact([
    ownNamespace !== undefined && getKubernetesLocation(settings.platform)?.namespace,
    firstInNamespace !== name && name,
  ])
  const instanceName = instance ?? (parts.length === 0 ? '' : toInstanceName(parts.join('-')))
  return instanceName === '' ? DEFAULT_NAME_PREFIX : `${DEFAULT_NAME_PREFIX}-${instanceName}`
}

/** Replaces the default prefix of a name: `kdr-backup` becomes `kdr-CLUSTER-backup`. */
const withPrefix = (name: string, prefix: string): string => `${prefix}${name.slice(DEFAULT_NAME_PREFIX.length)}`

const getConfigMapName = ({ account, prefix }: SchedulePodSettings): string => withPrefix(account, prefix)

/** Keeps the Jobs on one Kubernetes node, so that a ReadWriteOnce volume need not move for each of them. */
const SAME_MACHINE_AFFINITY = {
  podAffinity: {
    preferredDuringSchedulingIgnoredDuringExecution: [
      {
        weight: 100,
        podAffinityTerm: { labelSelector: { matchLabels: INSTALL_LABELS }, topologyKey: 'kubernetes.io/hostname' },
      },
    ],
  },
}

const buildCronJobSpec = (job: ScheduledJob, setting: SchedulePodSettings): KubernetesManifest => {
  const template = {
    metadata: buildJobPodMetadata(setting.policy, { ...INSTALL_LABELS, ...buildIdentityLabels(setting) }),
    spec: {
      ...buildKdrPodSpec(job, setting, { configMap: { name: getConfigMapName(setting) } }),
      ...(setting.folder !== null && job.workers === null ? { affinity: SAME_MACHINE_AFFINITY } : {}),
    },
  }
  return {
    activeDeadlineSeconds: Math.ceil((job.timeout ?? setting.jobTimeout) / 1000),
    ...(job.workers === null
      ? { backoffLimit: job.retries ?? 1, template }
      : buildIndexedJobSpec(job.workers, template)),
  }
}

const buildCronJob = (job: ScheduledJob, setting: SchedulePodSettings): KubernetesManifest => ({
  apiVersion: 'batch/v1',
  kind: 'CronJob',
  metadata: { name: `${setting.prefix}-${job.name}`, namespace: setting.namespace, labels: INSTALL_LABELS },
  spec: {
    schedule: job.at.join(' '),
    concurrencyPolicy: 'Forbid',
    startingDeadlineSeconds: 600,
    successfulJobsHistoryLimit: 1,
    failedJobsHistoryLimit: 3,
    jobTemplate: { spec: buildCronJobSpec(job, setting) },
  },
})

export const buildInstallConfigMap = (
  name: string,
  namespace: string,
  data: Readonly<Record<string, string>>,
  metadata: object = {},
): KubernetesManifest => ({
  apiVersion: 'v1',
  kind: 'ConfigMap',
  metadata: { name, namespace, labels: INSTALL_LABELS, ...metadata },
  data,
})

/** Builds the CronJobs with their configuration and volume claim. `rbac` has the service account and its roles. */
export const buildCronJobManifests = (
  jobs: readonly ScheduledJob[],
  setting: SchedulePodSettings,
  rbac: readonly KubernetesManifest[],
): KubernetesManifest[] => {
  const { namespace, folder, configText } = setting
  const claim = {
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: { name: folder?.claim, namespace, labels: INSTALL_LABELS },
    spec: {
      accessModes: [jobs.some(({ workers }) => workers !== null) ? 'ReadWriteMany' : 'ReadWriteOnce'],
      resources: { requests: { storage: '100Gi' } },
    },
  }
  const config = buildInstallConfigMap(getConfigMapName(setting), namespace, { 'config.yaml': configText })
  return compact([...rbac, config, folder?.create === true && claim, ...jobs.map((job) => buildCronJob(job, setting))])
}

interface ScheduledDrillLab {
  readonly name: string
  readonly settings: ClusterSettings
  /** Arguments of `kdr drill <scenario>`. */
  readonly drillArgs: readonly string[]
}

/** Resolves the cluster that --lab names. Throws `not-disposable` unless it is a lab or is marked disposable. */
export const resolveDisposableLab = async (invocation: Invocation, name: string): Promise<ScheduledDrillLab> => {
  const { env, interruption } = invocation
  const labs = await openLabLookup(env)
  const { kind, settings } = chooseNamedCluster(withClusterName(invocation, name), labs)
  if (kind === 'lab') return { name, settings, drillArgs: ['--cluster', name] }
  if (settings.platform.kind !== 'kubernetes')
    throw new KdrError(`${name} is not a lab: kdr drills only clusters that may be lost`, {
      code: 'not-disposable',
      exit: 'refused',
      hint: advise`${kdrNext('lab', 'up', '--name', `${name}-lab`)} makes one`,
    })
  await openDisposableFaults({ ...settings.platform, cluster: name, env }, interruption.signal)
  return { name, settings, drillArgs: ['--platform', 'kubernetes', '--cluster', name] }
}

const labNotOnKubernetesError = (name: string): KdrError =>
  usageError(
    `${name} does not run on Kubernetes, so that no CronJob can drill it`,
    'name a Kubernetes cluster that is marked disposable, or add --for cron',
  )

// The port on which a pod serves kdr's metrics. Prometheus finds the pod by its annotations, or through a PodMonitor.

const METRICS_PORT = 9464

interface ServingDeployment {
  readonly name: string
  readonly setting: KdrPodSettings
  readonly port: number
  readonly pod: ReturnType<typeof buildKdrPodSpec>
  readonly strategy?: 'Recreate'
}

/** A Deployment of one pod that serves /metrics. */
const buildServingManifests = (
  { name, setting, port, pod: { containers, ...pod }, strategy }: ServingDeployment,
  hasOperator: boolean,
): readonly KubernetesManifest[] => {
  const metadata = { name, namespace: setting.namespace, labels: INSTALL_LABELS }
  const labels = { ...INSTALL_LABELS, 'app.kubernetes.io/component': name.slice(`${DEFAULT_NAME_PREFIX}-`.length) }
  const [container] = containers
  const serving = {
    ...container,
    ports: [{ name: 'metrics', containerPort: port }],
    readinessProbe: { httpGet: { path: '/metrics', port }, periodSeconds: 10 },
  }

  const annotations = { 'prometheus.io/scrape': 'true', 'prometheus.io/port': String(port) }
  const template = {
    metadata: { labels: { ...labels, ...buildIdentityLabels(setting) }, annotations },
    spec: { ...pod, restartPolicy: 'Always', containers: [serving] },
  }
  const deployment = {
    apiVersion: 'apps/v1',
    kind: 'Deployment',
    metadata,
    spec: {
      replicas: 1,
      ...(strategy && { strategy: { type: strategy } }),
      selector: { matchLabels: labels },
      template,
    },
  }

  const monitor = {
    apiVersion: 'monitoring.coreos.com/v1',
    kind: 'PodMonitor',
    metadata,
    spec: { selector: { matchLabels: labels }, podMetricsEndpoints: [{ port: 'metrics' }] },
  }
  return hasOperator ? [deployment, monitor] : [deployment]
}

/**
 * Builds the Deployment that serves the metrics of kdr readiness. Its pod does not mount a folder with backups, because
 * the volume could then not follow the backup Jobs to another Kubernetes node.
 */
export const buildMetricsManifests = (
  setting: SchedulePodSettings,
  hasOperator: boolean,
): readonly KubernetesManifest[] => {
  const args = ['readiness', '--format', 'prometheus', '--serve', String(METRICS_PORT)]
  const pod = buildKdrPodSpec(
    { args, needsCluster: true, workers: null },
    { ...setting, folder: null },
    { configMap: { name: getConfigMapName(setting) } },
  )
  return buildServingManifests({ name: `${setting.prefix}-metrics`, setting, port: METRICS_PORT, pod }, hasOperator)
}

/**
 * Builds the Deployment of `kdr protect`. Its readiness probe uses /metrics and not /healthz, because an unready pod
 * would not be scraped just when backups are failing. The strategy is `Recreate`, because the volume may be mountable
 * on only one Kubernetes node at a time.
 */
export const buildProtectManifests = (
  args: readonly string[],
  setting: SchedulePodSettings,
  hasOperator: boolean,
): readonly KubernetesManifest[] => {
  const { port } = DEFAULT_PROTECT_ADDRESS
  const command = { args: [...args, '--listen', `*:${port}`], needsCluster: true, workers: null }
  const pod = buildKdrPodSpec(command, setting, { configMap: { name: getConfigMapName(setting) } })
  return buildServingManifests(
    { name: `${setting.prefix}-protect`, setting, port, pod, strategy: 'Recreate' },
    hasOperator,
  )
}

const formatSecretNote = async (
  setting: KdrPodSettings,
  { platform }: ClusterSettings,
  { env }: PodInvocation,
): Promise<readonly string[]> => {
  // Manifests can be printed without a kubeconfig. The command then names the configured context, if any.
  const configured = platform.kind === 'kubernetes' ? platform : undefined
  const location = await locatePlatform(platform, env).catch(() => configured)
  const command = formatCreateSecretCommand(setting, location)
  return command === null ? [] : ['# First create the Secret with the credentials:', `#   ${command}`]
}

/** The manifests have no Namespace, so that `kubectl delete -f` cannot take one with it that others use too. */
const formatNamespaceNote = (ownNamespace: string | undefined): readonly string[] =>
  ownNamespace === undefined ? [] : [`# The namespace ${ownNamespace} must exist.`]

const formatBucketNote = ({ scheme, secret, account }: KdrPodSettings): readonly string[] => {
  const notes = {
    s3: `# Without a role for the bucket, the Secret ${secret} needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.`,
    gs: `# The service account ${account} needs a workload identity with the role Storage Object User on the bucket.`,
    az: `# Without a workload identity for ${account}, the Secret ${secret} needs AZURE_STORAGE_CONNECTION_STRING.`,
  }
  return scheme === undefined ? [] : [notes[scheme]]
}

const POLICY_TIMEOUT_MS = seconds(10)

/**
 * Reads what the namespace demands of pods, such as a CPU limit. Returns null if flags already decide all of that, or
 * if Kubernetes does not answer. The latter is only a note, because manifests can be printed without access to the
 * cluster.
 */
const tryReadPolicy = async (
  invocation: PodInvocation,
  settings: ClusterSettings,
  mayBeMissing = false,
): Promise<NamespacePolicy | null> => {
  const { env, interruption, terminal, options } = invocation
  if ([options.runAs, options.cpuLimit, options.mesh].every((flag) => flag !== undefined)) return null
  try {
    const runner = await openClusterJobRunner(settings, env)
    const signal = AbortSignal.any([interruption.signal, abortAfter(POLICY_TIMEOUT_MS)])
    return (await runner?.policy(signal).finally(() => runner.close())) ?? null
  } catch (error) {
    interruption.signal.throwIfAborted()
    if (mayBeMissing && hasCode(error, 'not-found')) return null
    const advice =
      'on OpenShift, under a CPU quota or in a service mesh, add --run-as auto, --cpu-limit 1 or --mesh join'
    printWrapped(terminal, `note: kdr cannot see the policies of ${settings.name} (${errorMessage(error)}); ${advice}`)
    return null
  }
}

/** Reads the policy for pods in `ownNamespace`. Only the brokers show whether they are in a service mesh. */
const tryReadPolicies = async (invocation: PodInvocation, settings: ClusterSettings, ownNamespace?: string) => {
  const ofCluster = await tryReadPolicy(invocation, settings)
  if (ofCluster === null || ownNamespace === undefined || settings.platform.kind !== 'kubernetes') return ofCluster
  // The namespace may not exist yet. The cluster's policy is then the best guess.
  const platform = { ...settings.platform, namespace: ownNamespace }
  const own = await tryReadPolicy(invocation, { ...settings, name: `namespace ${ownNamespace}`, platform }, true)
  return { ...(own ?? ofCluster), hasMesh: ofCluster.hasMesh }
}

/** Builds the manifests of all scheduled jobs. The `notes` of the result say what to do before applying them. */
export const buildKubernetesSchedule = async (
  invocation: PodInvocation,
  chosen: ChosenCluster,
  jobs: readonly ScheduledJob[],
  lab: ScheduledDrillLab | null,
  {
    prefix,
    jobTimeout,
    ownNamespace,
  }: Pick<SchedulePodSettings, 'prefix' | 'jobTimeout'> & { readonly ownNamespace: string | undefined },
) => {
  const store = chooseBackupStore(invocation)
  const namespacePolicy = await tryReadPolicies(invocation, chosen.settings, ownNamespace)
  const withProfile = {
    ...invocation,
    env: { ...invocation.env, ...(await readS3ProfileVariables(store, invocation.env)) },
  }
  const basePods = buildKdrPodSettings(withProfile, chosen, store, BACKUP_SERVICE_ACCOUNT, namespacePolicy, {
    withPairs: true,
  })
  const backupPods = {
    ...basePods,
    namespace: ownNamespace ?? basePods.namespace,
    prefix,
    jobTimeout,
    secret: invocation.options.secret ?? prefix,
    owedAnswers: `${prefix}-owed-answers`,
    folder: basePods.folder?.create
      ? { ...basePods.folder, claim: withPrefix(basePods.folder.claim, prefix) }
      : basePods.folder,
  }

  for (const warning of listEnvironmentWarnings(backupPods)) printWrapped(invocation.terminal, warning)

  const notes = [
    ...formatNamespaceNote(ownNamespace),
    ...(await formatSecretNote(backupPods, chosen.settings, invocation)),
    ...formatBucketNote(backupPods),
  ]
  const [drillJobs, otherJobs] = [jobs.filter(({ drillsLab }) => drillsLab), jobs.filter(({ drillsLab }) => !drillsLab)]
  const account = { name: backupPods.account, namespace: backupPods.namespace }
  const login = await buildLoginRbac(invocation, chosen, account, basePods.namespace)
  const documents = [
    ...buildCronJobManifests(otherJobs, backupPods, [
      ...buildBackupRbac(backupPods.account, backupPods.namespace, basePods.namespace),
      ...login,
    ]),
    ...buildOwedAnswersManifests(backupPods.owedAnswers, { name: backupPods.account, namespace: backupPods.namespace }),
  ]
  if (lab === null) return { notes, documents, setting: backupPods }
  if (lab.settings.platform.kind !== 'kubernetes') throw labNotOnKubernetesError(lab.name)

  const baseDrillPods = buildKdrPodSettings(
    invocation,
    { name: lab.name, kind: 'config', settings: lab.settings },
    store,
    DRILL_SERVICE_ACCOUNT,
    await tryReadPolicy(invocation, lab.settings),
  )

  // The drill jobs run in the lab's namespace. They keep the default prefix, because that namespace has only one set of
  // them.
  const drillPods = { ...baseDrillPods, folder: null, prefix: DEFAULT_NAME_PREFIX, jobTimeout }
  return {
    notes: [...new Set([...notes, ...(await formatSecretNote(baseDrillPods, lab.settings, invocation))])],
    documents: [
      ...documents,
      ...buildCronJobManifests(drillJobs, drillPods, buildDrillRbac(DRILL_SERVICE_ACCOUNT, drillPods.namespace)),
    ],
    setting: backupPods,
  }
}
