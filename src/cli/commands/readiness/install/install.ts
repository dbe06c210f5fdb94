// kdr readiness install: prints what keeps a cluster ready, and changes nothing itself. For Kubernetes, everything at once for
// kubectl apply; else a crontab or a script for systemd; and alert rules and a dashboard as files of their own.
import process from 'node:process'
import { compact } from '../../../../collections.ts'
import { loadConfig } from '../../../../config/load.ts'
import { type ExitName, KdrError, usageError } from '../../../../errors.ts'
import { INSTALL_PARTS, METRICS_SOURCES } from '../../../flags.ts'
import { getNumberOption, getTextOption, type Invocation, isFlagSet } from '../../../invocation.ts'
import { BACKUP_SERVICE_ACCOUNT, formatYamlDocuments, getKubernetesLocation, toPodClusterName } from '../../../jobs/job-spec.ts'
import { wrapText } from '../../../output/text.ts'
import { chooseBackupStore } from '../../../wiring/backup-store.ts'
import { buildConfigRequest, type ChosenCluster } from '../../../wiring/cluster-names.ts'
import { openLocalState, resolveChosenCluster } from '../../../wiring/world.ts'
import { buildReadinessLimits } from '../readiness.ts'
import { type AlertScope, buildAlertGroups, buildGrafanaDashboard, needsKdrMetrics } from './alerts.ts'
import {
  buildInstallConfigMap,
  buildKubernetesSchedule,
  buildMetricsManifests,
  buildWorkerManifests,
  INSTALL_LABELS,
  resolveDisposableLab,
} from './kubernetes.ts'
import { formatCrontab, formatEnvironmentNote, formatSystemdScript, listScheduledJobs, listScheduleVariables, type ScheduledJob } from './schedule.ts'

/** The arguments that name the configuration and the cluster. */
const buildClusterArgs = (invocation: Invocation, { flags, name }: ChosenCluster): readonly string[] => {
  const { path } = loadConfig(buildConfigRequest(invocation))
  return [...(path === null ? [] : ['--config', path]), ...(flags === undefined ? ['--cluster', name] : flags)]
}

/** The store of --store: a configuration does not have it. */
const buildStoreArgs = (invocation: Invocation): readonly string[] =>
  getTextOption(invocation, 'store') === undefined ? [] : ['--store', chooseBackupStore(invocation).where]

const buildMetricsJob = (invocation: Invocation, { name }: ChosenCluster): ScheduledJob => ({
  name: 'metrics',
  at: ['*', '*', '*', '*', '*'],
  args: [
    'readiness',
    '--format',
    'prometheus',
    '--file',
    `${getTextOption(invocation, 'textfile')}/kdr-${name.replaceAll(/[^\w.-]/g, '_')}.prom`,
    ...buildStoreArgs(invocation),
  ],
  needsCluster: true,
  workers: null,
})

/** False without a store: the alert rules need none. */
const isFolderStore = (invocation: Invocation): boolean => {
  try {
    return !chooseBackupStore(invocation).where.startsWith('s3://')
  } catch (error) {
    if (error instanceof KdrError && error.code === 'no-store') return false
    throw error
  }
}

const chooseScheduler = (invocation: Invocation, namespace: string | null): string =>
  getTextOption(invocation, 'for') ?? (namespace === null ? 'cron' : 'kubernetes')

const buildAlertScope = (invocation: Invocation, chosen: ChosenCluster): AlertScope => {
  const namespace = getKubernetesLocation(chosen.settings.platform)?.namespace ?? null
  const inPods = chooseScheduler(invocation, namespace) === 'kubernetes'
  return {
    source: METRICS_SOURCES.find((each) => each === getTextOption(invocation, 'metrics')) ?? 'kdr',
    cluster: inPods ? toPodClusterName(chosen.name) : chosen.name,
    namespace,
    limits: buildReadinessLimits(chosen),
    seesBackups: !inPods || !isFolderStore(invocation),
  }
}

/** The rules as an object of the Prometheus Operator. */
const buildPrometheusRule = (scope: AlertScope) => ({
  apiVersion: 'monitoring.coreos.com/v1',
  kind: 'PrometheusRule',
  metadata: { name: 'kdr', namespace: scope.namespace ?? 'monitoring', labels: INSTALL_LABELS },
  spec: buildAlertGroups(scope),
})

/** For Grafana's sidecar, and for a Prometheus that mounts the rules. */
const buildMonitoringManifests = (scope: AlertScope, hasOperator: boolean): readonly unknown[] => {
  const namespace = scope.namespace ?? ''
  const rules = hasOperator
    ? buildPrometheusRule(scope)
    : buildInstallConfigMap('kdr-alerts', namespace, { 'kdr.rules.yml': formatYamlDocuments([buildAlertGroups(scope)]) })
  return [
    rules,
    buildInstallConfigMap('kdr-dashboard', namespace, { 'kdr.json': JSON.stringify(buildGrafanaDashboard(scope), null, 2) }, { grafana_dashboard: '1' }),
  ]
}

const OTHER_PARTS_NOTE = 'note: kdr readiness install alerts prints the alert rules, kdr readiness install dashboard the dashboard'
const SCRAPE_ANNOTATION_NOTE =
  'note: the alert rules read the metrics of the Deployment kdr-metrics. Prometheus must scrape pods with the annotation prometheus.io/scrape; for the Prometheus Operator, add --prometheus-operator'

const throwWorkersNeedKubernetes = ({ name }: ChosenCluster): never => {
  throw usageError(`${name} does not run on Kubernetes, and workers are pods`, 'kdr backup create --shard 1/4 divides a backup among several machines')
}

/** Only Kubernetes gives each worker its number. */
const parseWorkersFlag = (invocation: Invocation, scheduler: string): number | null => {
  const workers = getNumberOption(invocation, 'workers')
  if (workers !== null && scheduler !== 'kubernetes')
    throw usageError(
      '--workers needs CronJobs of Kubernetes',
      'on machines of your own, start kdr backup create --shard 1/4 on one, 2/4 on the next, and so on',
    )
  return workers
}

/** A crontab, or a script for systemd. */
const printHostSchedule = async (invocation: Invocation, chosen: ChosenCluster, jobs: readonly ScheduledJob[], variables: readonly string[]): Promise<void> => {
  const { terminal, env } = invocation
  const selector = buildClusterArgs(invocation, chosen)
  // The full path of this kdr: cron has only a minimal PATH.
  const plan = { jobs, kdr: [process.execPath, process.argv[1] ?? 'kdr', ...selector], selector, cluster: chosen.name, variables }
  terminal.out(...(getTextOption(invocation, 'for') === 'systemd' ? formatSystemdScript(plan, (await openLocalState(env)).actor.user) : formatCrontab(plan)))
  const note = formatEnvironmentNote(plan)
  if (note !== null) terminal.err(...wrapText(`warning: ${note}`, terminal.columns, '', '  '))
}

/** `scheduleOnly`: without alert rules and dashboard. */
const printSchedule = async (invocation: Invocation, chosen: ChosenCluster, scheduleOnly: boolean): Promise<void> => {
  const { terminal } = invocation
  const scope = buildAlertScope(invocation, chosen)
  const named = getTextOption(invocation, 'lab')
  const lab = named === undefined ? null : await resolveDisposableLab(invocation, named)
  const { where, settings } = chooseBackupStore(invocation)
  const scheduler = chooseScheduler(invocation, scope.namespace)
  const jobs = listScheduledJobs({
    store: where,
    keepsByConfiguration: settings.keep.days !== null || settings.keep.full !== null,
    storeFlags: scheduler === 'kubernetes' ? [] : buildStoreArgs(invocation),
    workers: parseWorkersFlag(invocation, scheduler),
    lab: lab?.words ?? null,
  })
  if (scheduler === 'kubernetes') {
    const hasOperator = isFlagSet(invocation, 'prometheusOperator')
    const { notes, documents, setting } = buildKubernetesSchedule(invocation, chosen, jobs, lab)
    const all = [
      ...documents,
      ...(needsKdrMetrics(scope) ? buildMetricsManifests(setting, hasOperator) : []),
      ...(scheduleOnly ? [] : buildMonitoringManifests(scope, hasOperator)),
    ]
    terminal.out(...notes, ...splitLines(formatYamlDocuments(all)))
    if (needsKdrMetrics(scope) && !hasOperator) terminal.err(...wrapText(SCRAPE_ANNOTATION_NOTE, terminal.columns, '', '  '))
    return
  }
  const all = needsKdrMetrics(scope) ? [...jobs, buildMetricsJob(invocation, chosen)] : jobs
  const clusters = compact([chosen.name, lab !== null && lab.name])
  const usesAws = where.startsWith('s3://') || chosen.settings.sasl?.mechanism === 'aws-msk-iam'
  await printHostSchedule(invocation, chosen, all, listScheduleVariables(invocation, { clusters, platform: chosen.settings.platform.kind, usesAws }))
  if (!scheduleOnly) terminal.err(OTHER_PARTS_NOTE)
}

const splitLines = (text: string): readonly string[] => text.trimEnd().split('\n')

export const run = async (invocation: Invocation): Promise<ExitName> => {
  const { terminal, args } = invocation
  const part = INSTALL_PARTS.find((each) => each === args[0])
  if (args[0] !== undefined && part === undefined) throw usageError(`there is no part ${args[0]}`, `the parts are ${INSTALL_PARTS.join(', ')}`)
  const chosen = await resolveChosenCluster(invocation)
  const scope = buildAlertScope(invocation, chosen)
  if (part === 'alerts')
    terminal.out(...splitLines(formatYamlDocuments([isFlagSet(invocation, 'prometheusOperator') ? buildPrometheusRule(scope) : buildAlertGroups(scope)])))
  else if (part === 'dashboard') terminal.out(...splitLines(JSON.stringify(buildGrafanaDashboard(scope), null, 2)))
  else if (part === 'workers')
    terminal.out(...splitLines(formatYamlDocuments(buildWorkerManifests(BACKUP_SERVICE_ACCOUNT, scope.namespace ?? throwWorkersNeedKubernetes(chosen)))))
  else await printSchedule(invocation, chosen, part === 'schedule')
  return 'ok'
}
