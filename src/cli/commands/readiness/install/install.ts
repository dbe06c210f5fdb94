// kdr readiness install: prints the scheduled jobs (backups, verifications, drills), alert rules and dashboard that
// keep a cluster prepared for a disaster. It changes nothing itself. For Kubernetes, it prints all of them at once for
// kubectl apply. Elsewhere it prints a crontab or a script for systemd, and the rules and the dashboard are separate
// files.
//
// `kdr protect` can replace the scheduled backup jobs.
import { isAbsolute } from 'node:path'
import process from 'node:process'
import { InvalidArgumentError } from 'commander'
import { compact } from '../../../../collections.ts'
import { type ExitName, usageError } from '../../../../errors.ts'
import { advise, kdr, kdrNext, type Message } from '../../../../model/advice.ts'
import type { ChosenCluster } from '../../../../operations/world.ts'
import { hours } from '../../../../units.ts'
import { createTimeoutParser, INSTALL_PARTS } from '../../../flags.ts'
import { defineCommand, type Invocation, type InvocationOf } from '../../../invocation.ts'
import {
  BACKUP_SERVICE_ACCOUNT,
  getKubernetesLocation,
  parseWorkersFlag,
  toPodClusterName,
} from '../../../jobs/job-spec.ts'
import { formatYamlDocuments } from '../../../jobs/pod-config.ts'
import { POD_POLICY_FLAGS } from '../../../jobs/pod-policy.ts'
import { printWrapped, splitLines } from '../../../output/text.ts'
import { chooseBackupStore, findBackupStore } from '../../../wiring/backup-store.ts'
import { loadCommandConfig } from '../../../wiring/cluster-names.ts'
import { findPairOfCluster } from '../../../wiring/pair.ts'
import { openLocalState, resolveChosenCluster } from '../../../wiring/world.ts'
import { buildReadinessLimits } from '../readiness.ts'
import { type AlertScope, buildAlertGroups, buildGrafanaDashboard, METRICS_SOURCES, needsKdrMetrics } from './alerts.ts'
import { BACKUP_DRILL_SCHEDULE_FLAGS, planBackupDrillJob } from './backup-drill.ts'
import {
  buildInstallConfigMap,
  buildKubernetesSchedule,
  buildMetricsManifests,
  buildProtectManifests,
  chooseNamePrefix,
  MAX_INSTANCE_LENGTH,
  resolveDisposableLab,
} from './kubernetes.ts'
import {
  explainUnwritableMetrics,
  formatMetricsFolderScript,
  locateMetrics,
  type MetricsLocation,
} from './metrics-folder.ts'
import { buildBackupRole, buildLoginRbac, buildWorkerManifests, INSTALL_LABELS } from './permissions.ts'
import {
  buildProtectArgs,
  formatCrontab,
  formatEnvironmentNote,
  formatProtectServiceScript,
  formatSystemdScript,
  listScheduledJobs,
  listScheduleVariables,
  REPLACED_JOBS,
  type ScheduledJob,
  scheduleJob,
} from './schedule.ts'

const DEFAULT_JOB_TIMEOUT_MS = hours(24)

const parseInstanceFlag = (value: string): string => {
  if (!/^(?:[a-z0-9]+(?:-[a-z0-9]+)*)?$/.test(value) || value.length > MAX_INSTANCE_LENGTH)
    throw new InvalidArgumentError(`Write up to ${MAX_INSTANCE_LENGTH} small letters, digits and dashes.`)
  return value
}

const parseNamespaceFlag = (value: string): string => {
  if (!/^[a-z0-9](?:[-a-z0-9]{0,61}[a-z0-9])?$/.test(value))
    throw new InvalidArgumentError('Write up to 63 small letters, digits and dashes.')
  return value
}

export const spec = defineCommand({
  flags: {
    '--for <scheduler>': {
      help: 'what runs the schedule (default: by the platform)',
      choices: ['kubernetes', 'systemd', 'cron'],
    },
    '--metrics <source>': { help: 'metrics that the alert rules read', choices: METRICS_SOURCES, default: 'kdr' },
    '--prometheus-operator':
      'for the Prometheus Operator: print the alert rules as a PrometheusRule, and a PodMonitor for the metrics',
    '--image <image>': { help: 'container image of the CronJobs', default: 'kdr' },
    '--own-namespace <name>': {
      help: "put kdr's pods and their account into this namespace, so that they outlive that of Kafka",
      parse: parseNamespaceFlag,
    },
    '--secret <name>':
      'Secret with the credentials of the CronJobs (default: kdr, kdr-INSTANCE, or kdr-KAFKA_NAMESPACE)',
    '--claim <name>': 'volume claim that has the store, where that is a folder (default: a new one, kdr-backups)',
    '--workers <n>': { help: 'pods that share each backup (default: one pod makes it)', parse: parseWorkersFlag },
    '--instance <name>': {
      help: 'name the Kubernetes objects kdr-NAME-…, for a second cluster in one namespace',
      parse: parseInstanceFlag,
    },
    '--job-timeout <time>': {
      help: 'Kubernetes ends a Job after this time (default: 24h)',
      parse: createTimeoutParser(720),
    },
    ...POD_POLICY_FLAGS,
    '--lab <cluster>': 'disposable cluster to drill every month; without it, no scenario is drilled',
    ...BACKUP_DRILL_SCHEDULE_FLAGS,
    '--textfile <folder>': {
      help: "folder of the node exporter's textfile collector",
      default: '/var/lib/prometheus/node-exporter',
    },
  },
  examples: [
    'kdr readiness install | kubectl apply -f -',
    'kdr readiness install --image registry.example/kdr:0.12.0 --lab staging',
    'kdr readiness install protect --own-namespace kdr | kubectl apply -f -',
    'kdr readiness install roles --own-namespace kdr > deployment/kdr-roles.yaml',
    'kdr readiness install protect --for systemd | sudo sh',
    'kdr readiness install protect --for systemd --drill-backup | sudo sh',
    'kdr readiness install workers | kubectl apply -f -',
    '{ crontab -l; kdr readiness install schedule --for cron; } | crontab -',
    'kdr readiness install alerts --metrics strimzi > kdr.rules.yml',
  ],
  formats: ['text'],
})

type InstallInvocation = InvocationOf<typeof spec>

/** The global flags that name the configuration and the cluster. */
const buildClusterArgs = (invocation: Invocation, { flags, name }: ChosenCluster): readonly string[] => {
  const { path } = loadCommandConfig(invocation)
  return [...(path === null ? [] : ['--config', path]), ...(flags === undefined ? ['--cluster', name] : [])]
}

/** Returns the --store flag for the jobs, unless their configuration names both the cluster and its store. */
const buildStoreArgs = (invocation: Invocation, { kind }: ChosenCluster): readonly string[] =>
  invocation.options.store === undefined && kind !== 'found' ? [] : ['--store', chooseBackupStore(invocation).where]

/** Builds the job that writes kdr's metrics every minute, for the node exporter's textfile collector. */
const buildMetricsJob = (invocation: InstallInvocation, chosen: ChosenCluster, file: string): ScheduledJob =>
  scheduleJob('metrics', '* * * * *', [
    'readiness',
    '--format',
    'prometheus',
    '--file',
    file,
    ...buildStoreArgs(invocation, chosen),
  ])

/** Whether the backups go to a folder and not to a bucket. Returns false if no backup store is named. */
const isFolderStore = (invocation: Invocation): boolean => isAbsolute(findBackupStore(invocation)?.where ?? '')

const chooseScheduler = ({ options }: InstallInvocation, namespace: string | null): string =>
  options.for ?? (namespace === null ? 'cron' : 'kubernetes')

const buildAlertScope = async (invocation: InstallInvocation, chosen: ChosenCluster): Promise<AlertScope> => {
  const namespace = getKubernetesLocation(chosen.settings.platform)?.namespace ?? null
  const inPods = chooseScheduler(invocation, namespace) === 'kubernetes'
  return {
    source: invocation.options.metrics,
    cluster: inPods ? toPodClusterName(chosen.name) : chosen.name,
    name: chosen.name,
    prefix: chooseNamePrefix(invocation, chosen, invocation.options),
    labels: chosen.settings.prometheus?.labels ?? {},
    namespace,
    ownNamespace: invocation.options.ownNamespace ?? namespace,
    selection: invocation.terminal.selection,
    limits: buildReadinessLimits(chosen),
    // The pod that serves the metrics does not mount a folder with backups. It can reach only a bucket.
    seesBackups: !inPods || !isFolderStore(invocation),
    pair: await findPairOfCluster(invocation, chosen.name),
  }
}

/** The rules as an object of the Prometheus Operator. */
const buildPrometheusRule = (scope: AlertScope) => ({
  apiVersion: 'monitoring.coreos.com/v1',
  kind: 'PrometheusRule',
  metadata: { name: scope.prefix, namespace: scope.ownNamespace ?? 'monitoring', labels: INSTALL_LABELS },
  spec: buildAlertGroups(scope),
})

/** Builds the manifests of the alert rules for Prometheus, and of the dashboard for Grafana's sidecar. */
const buildMonitoringManifests = (scope: AlertScope, hasOperator: boolean): readonly unknown[] => {
  const namespace = scope.ownNamespace ?? ''
  const rules = hasOperator
    ? buildPrometheusRule(scope)
    : buildInstallConfigMap(`${scope.prefix}-alerts`, namespace, {
        'kdr.rules.yml': formatYamlDocuments([buildAlertGroups(scope)]),
      })

  const dashboard = buildInstallConfigMap(
    `${scope.prefix}-dashboard`,
    namespace,
    { 'kdr.json': JSON.stringify(buildGrafanaDashboard(scope), null, 2) },
    {
      labels: { ...INSTALL_LABELS, grafana_dashboard: '1' },
      // Give each cluster its own folder, or Grafana's sidecar would write the dashboards of all clusters to one file.
      annotations: { 'k8s-sidecar-target-directory': `${namespace}-${scope.prefix}` },
    },
  )
  return [rules, dashboard]
}

const noteOtherParts = (): Message =>
  advise`note: ${kdr('readiness', 'install', 'alerts')} prints the alert rules, ${kdr('readiness', 'install', 'dashboard')} the dashboard`
const SCRAPE_ANNOTATION_NOTE =
  'note: the alert rules read the metrics of the printed Deployment. Prometheus must scrape pods with the ' +
  'annotation prometheus.io/scrape; for the Prometheus Operator, add --prometheus-operator'

const throwWorkersNeedKubernetes = ({ name }: ChosenCluster): never => {
  throw usageError(
    `${name} does not run on Kubernetes, and workers are pods`,
    advise`${kdrNext('backup', 'create', '--shard', '1/4')} divides a backup among several machines`,
  )
}

/** Throws `usageError` for --workers outside Kubernetes, because only Kubernetes gives each worker its number. */
const requireWorkerScheduler = (workers: number | undefined, scheduler: string): void => {
  const hint = advise`on machines of your own, start ${kdr('backup', 'create', '--shard', '1/4')} on one, 2/4 on the next, and so on`
  if (workers !== undefined && scheduler !== 'kubernetes')
    throw usageError('--workers needs CronJobs of Kubernetes', hint)
}

/**
 * Prints a crontab, or a script that installs systemd units. `protectArgs` has the arguments for a `kdr protect`
 * service, or is null if none is wanted. `metrics` is null if no job writes them.
 */
const printHostSchedule = async (
  invocation: InstallInvocation,
  chosen: ChosenCluster,
  { jobs: otherJobs, metrics }: { readonly jobs: readonly ScheduledJob[]; readonly metrics: MetricsLocation | null },
  variables: readonly string[],
  protectArgs: readonly string[] | null,
) => {
  const { terminal, env } = invocation
  const isSystemd = protectArgs !== null || invocation.options.for === 'systemd'
  // Only the script for systemd runs as root, and so can give the job a folder of its own.
  const metricsFile = metrics && ((isSystemd ? metrics.own : null) ?? metrics.collected)
  const jobs = metricsFile === null ? otherJobs : [...otherJobs, buildMetricsJob(invocation, chosen, metricsFile)]
  const selector = buildClusterArgs(invocation, chosen)
  // Call this kdr by its full path, because cron has only a minimal PATH.
  const plan = {
    jobs,
    kdr: [process.execPath, process.argv[1] ?? 'kdr', ...selector],
    selector,
    clusterFlags: chosen.flags ?? [],
    cluster: chosen.name,
    variables,
  }

  const { user } = (await openLocalState(env)).actor
  const { commandConfig, clientInputs } = chosen.settings
  for (const file of clientInputs?.inCurrentFolder ?? [])
    printWrapped(terminal, `warning: the jobs run in another folder: give ${commandConfig} the full path of ${file}`)
  if (isSystemd)
    terminal.file(
      ...(metrics === null ? [] : formatMetricsFolderScript(metrics, user)),
      ...(protectArgs === null ? [] : formatProtectServiceScript(plan, protectArgs, user)),
      ...(jobs.length === 0 ? [] : formatSystemdScript(plan, user)),
    )
  else {
    terminal.file(...formatCrontab(plan))
    const unwritable = metrics && explainUnwritableMetrics(metrics, user)
    if (unwritable) printWrapped(terminal, unwritable.warning)
    for (const command of unwritable?.commands ?? []) terminal.err(`  ${command}`)
  }

  const note = formatEnvironmentNote(plan)
  if (note !== null) printWrapped(terminal, `warning: ${note}`)
}

const requireProtectScheduler = ({ options }: InstallInvocation): void => {
  if (options.for === 'cron')
    throw usageError('cron cannot keep kdr protect running', 'use --for systemd or --for kubernetes')
  if (options.workers !== undefined) throw usageError('kdr protect runs in one pod', 'leave out --workers')
}

const noteProtect = (): Message =>
  advise`note: these jobs lose the records of up to 30 min; ${kdr('readiness', 'install', 'protect')} prints a process that loses 10 s`
const REPLACED_JOBS_NOTE =
  `note: kdr protect replaces the jobs ${REPLACED_JOBS.join(', ')} of this cluster; ` +
  'remove them if you have installed them'

/** Says what lets the backups go on after the cluster's namespace is deleted. */
const noteOnLostNamespace = (
  { options: { ownNamespace } }: InstallInvocation,
  { settings }: ChosenCluster,
): Message => {
  if (ownNamespace === undefined)
    return 'note: the backups end if the namespace of Kafka is deleted; with --own-namespace kdr, they outlive it'
  const roles = kdr('readiness', 'install', 'roles', '--own-namespace', ownNamespace)
  const use = settings.rebuild?.deployment.length
    ? 'add them to the deployment files'
    : 'apply them again after a rebuild'
  return advise`note: the Roles of these pods do not outlive the namespace of Kafka, so ${use}. ${roles} prints them`
}

/** Throws `usageError` if --own-namespace is missing or has no meaning. */
const checkOwnNamespace = (
  invocation: InstallInvocation,
  { namespace }: AlertScope,
  part: string | undefined,
): void => {
  const { ownNamespace } = invocation.options
  const remove = 'leave out --own-namespace'
  if (ownNamespace === undefined) {
    if (part === 'roles')
      throw usageError('these Roles are for pods in a namespace of their own', 'add --own-namespace NAME')
  } else if (namespace === null || chooseScheduler(invocation, namespace) !== 'kubernetes')
    throw usageError('--own-namespace is for pods on Kubernetes', remove)
  else if (part === 'workers') throw usageError('the Jobs of --in-cluster run in the namespace of Kafka', remove)
  else if (ownNamespace === namespace)
    throw usageError(`${namespace} is the namespace of Kafka`, `name another one, or ${remove}`)
}

/**
 * Prints the scheduled jobs. The part `schedule` leaves out the alert rules and the dashboard. The part `protect` runs
 * kdr protect in place of the jobs that work on the store.
 */
const printSchedule = async (
  invocation: InstallInvocation,
  chosen: ChosenCluster,
  part: 'schedule' | 'protect' | undefined,
): Promise<void> => {
  const { terminal } = invocation
  const scheduleOnly = part === 'schedule'
  if (part === 'protect') requireProtectScheduler(invocation)

  const { lab: labName, workers, prometheusOperator: hasOperator = false } = invocation.options
  const scope = await buildAlertScope(invocation, chosen)
  const lab = labName === undefined ? null : await resolveDisposableLab(invocation, labName)
  const { where, settings } = chooseBackupStore(invocation)
  const scheduler = chooseScheduler(invocation, scope.namespace)
  requireWorkerScheduler(workers, scheduler)

  const request = {
    store: where,
    keepsByConfiguration: settings.keep.days !== null || settings.keep.full !== null,
    storeFlags: scheduler === 'kubernetes' ? [] : buildStoreArgs(invocation, chosen),
    workers: workers ?? null,
    lab: lab?.drillArgs ?? null,
  }

  const protectArgs = part === 'protect' ? buildProtectArgs(request) : null
  const backupDrill = await planBackupDrillJob(invocation, chosen, {
    podCluster: scheduler === 'kubernetes' ? scope.cluster : null,
    storeFlags: request.storeFlags,
  })
  const jobs = compact([...listScheduledJobs(request), backupDrill]).filter(
    ({ name }) => protectArgs === null || !REPLACED_JOBS.includes(name),
  )
  if (!scheduleOnly) printWrapped(terminal, protectArgs === null ? noteProtect() : REPLACED_JOBS_NOTE)

  if (scheduler === 'kubernetes') {
    const { notes, documents, setting } = await buildKubernetesSchedule(invocation, chosen, jobs, lab, {
      prefix: scope.prefix,
      ownNamespace: invocation.options.ownNamespace,
      jobTimeout: invocation.options.jobTimeout ?? DEFAULT_JOB_TIMEOUT_MS,
    })
    const manifests = [
      ...documents,
      ...(protectArgs === null ? [] : buildProtectManifests(protectArgs, setting, hasOperator)),
      ...(needsKdrMetrics(scope) ? buildMetricsManifests(setting, hasOperator) : []),
      ...(scheduleOnly ? [] : buildMonitoringManifests(scope, hasOperator)),
    ]
    terminal.file(...notes, ...splitLines(formatYamlDocuments(manifests)))
    if (!scheduleOnly) printWrapped(terminal, noteOnLostNamespace(invocation, chosen))
    if (needsKdrMetrics(scope) && !hasOperator) printWrapped(terminal, SCRAPE_ANNOTATION_NOTE)
    return
  }

  const metrics = needsKdrMetrics(scope) ? locateMetrics(invocation.options.textfile, chosen.name) : null
  await printHostSchedule(
    invocation,
    chosen,
    { jobs, metrics },
    listScheduleVariables(invocation, chosen, where, lab?.name),
    protectArgs,
  )
  if (!scheduleOnly) terminal.err(noteOtherParts())
}

export const run = async (invocation: InstallInvocation): Promise<ExitName> => {
  const { terminal, args } = invocation
  const part = INSTALL_PARTS.find((each) => each === args[0])
  if (args[0] !== undefined && part === undefined)
    throw usageError(`there is no part ${args[0]}`, `the parts are ${INSTALL_PARTS.join(', ')}`)

  const chosen = await resolveChosenCluster(invocation)
  const scope = await buildAlertScope(invocation, chosen)
  checkOwnNamespace(invocation, scope, part)
  const printYaml = (documents: readonly unknown[]): void =>
    terminal.file(...splitLines(formatYamlDocuments(documents)))
  if (part === 'alerts')
    printYaml([invocation.options.prometheusOperator ? buildPrometheusRule(scope) : buildAlertGroups(scope)])
  else if (part === 'dashboard') terminal.file(...splitLines(JSON.stringify(buildGrafanaDashboard(scope), null, 2)))
  else if (part === 'workers') {
    const [name, namespace] = [BACKUP_SERVICE_ACCOUNT, scope.namespace ?? throwWorkersNeedKubernetes(chosen)]
    const login = await buildLoginRbac(invocation, chosen, { name, namespace })
    printYaml([...buildWorkerManifests(name, namespace), ...login])
  } else if (part === 'roles') {
    const [account, namespace] = [
      { name: BACKUP_SERVICE_ACCOUNT, namespace: scope.ownNamespace ?? '' },
      scope.namespace ?? '',
    ]
    printYaml([
      ...buildBackupRole(account, namespace),
      ...(await buildLoginRbac(invocation, chosen, account, namespace)),
    ])
  } else await printSchedule(invocation, chosen, part)
  return 'ok'
}
