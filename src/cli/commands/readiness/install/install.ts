// kdr readiness install: prints what keeps a cluster ready, and changes nothing itself. For Kubernetes, everything at once for
// kubectl apply; else a crontab or a script for systemd; and alert rules and a dashboard as files of their own.

import process from 'node:process'
import { loadConfig } from '../../../../config/load.ts'
import { type Exit, KdrError, usage } from '../../../../errors.ts'
import { type Invocation, optionFlag, optionNumber, optionText } from '../../../invocation.ts'
import { wrap } from '../../../output/text.ts'
import { ACCOUNT, nameInPod, placeIn } from '../../../run/pods/setting.ts'
import { yamlOf } from '../../../run/pods/yaml.ts'
import { type ChosenCluster, configRequest } from '../../../wiring/choose-cluster.ts'
import { chooseStore } from '../../../wiring/choose-store.ts'
import { chosenCluster, openKeeping } from '../../../wiring/open-world.ts'
import { METRICS, PARTS } from '../choices.ts'
import { limitsOf } from '../gather.ts'
import { alertGroups, dashboardOf } from './alerts.ts'
import { configMap, LABELS, workerRights } from './cronjobs.ts'
import { disposableLab } from './drills.ts'
import { variablesOf } from './environment.ts'
import { forKubernetes } from './in-pods.ts'
import { type Job, jobsOf } from './jobs.ts'
import { metricsPod } from './metrics-pod.ts'
import { readsOwn, type Scope } from './signals.ts'
import { crontabLines, environmentNote, timerScript } from './timers.ts'

/** The words that name the configuration and the cluster. */
const selectorOf = (invocation: Invocation, { flags, name }: ChosenCluster): readonly string[] => {
  const { path } = loadConfig(configRequest(invocation))
  return [...(path === null ? [] : ['--config', path]), ...(flags === undefined ? ['--cluster', name] : flags)]
}

/** The store of --store: a configuration does not have it. */
const storeFlags = (invocation: Invocation): readonly string[] =>
  optionText(invocation, 'store') === undefined ? [] : ['--store', chooseStore(invocation).where]

const metricsJob = (invocation: Invocation, { name }: ChosenCluster): Job => ({
  name: 'metrics',
  at: ['*', '*', '*', '*', '*'],
  args: [
    'readiness',
    '--format',
    'prometheus',
    '--file',
    `${optionText(invocation, 'textfile')}/kdr-${name.replaceAll(/[^\w.-]/g, '_')}.prom`,
    ...storeFlags(invocation),
  ],
  looks: true,
  workers: null,
})

/** The alert rules need no store. */
const keepsInFolder = (invocation: Invocation): boolean => {
  try {
    return !chooseStore(invocation).where.startsWith('s3://')
  } catch (thrown) {
    if (thrown instanceof KdrError && thrown.code === 'no-store') return false
    throw thrown
  }
}

const schedulerOf = (invocation: Invocation, namespace: string | null): string => optionText(invocation, 'for') ?? (namespace === null ? 'cron' : 'kubernetes')

const scopeOf = (invocation: Invocation, chosen: ChosenCluster): Scope => {
  const namespace = placeIn(chosen.settings.platform)?.namespace ?? null
  const inPods = schedulerOf(invocation, namespace) === 'kubernetes'
  return {
    source: METRICS.find((each) => each === optionText(invocation, 'metrics')) ?? 'kdr',
    cluster: inPods ? nameInPod(chosen.name) : chosen.name,
    namespace,
    limits: limitsOf(chosen),
    seesBackups: !inPods || !keepsInFolder(invocation),
  }
}

/** The rules as an object of the Prometheus Operator. */
const ruleObject = (scope: Scope) => ({
  apiVersion: 'monitoring.coreos.com/v1',
  kind: 'PrometheusRule',
  metadata: { name: 'kdr', namespace: scope.namespace ?? 'monitoring', labels: LABELS },
  spec: alertGroups(scope),
})

/** For Grafana's sidecar, and for a Prometheus that mounts the rules. */
const watching = (scope: Scope, operated: boolean): readonly unknown[] => {
  const namespace = scope.namespace ?? ''
  const rules = operated ? ruleObject(scope) : configMap('kdr-alerts', namespace, { 'kdr.rules.yml': yamlOf([alertGroups(scope)]) })
  return [rules, configMap('kdr-dashboard', namespace, { 'kdr.json': JSON.stringify(dashboardOf(scope), null, 2) }, { grafana_dashboard: '1' })]
}

const SEPARATE = 'note: kdr readiness install alerts prints the alert rules, kdr readiness install dashboard the dashboard'
const ANNOTATED =
  'note: the alert rules read the metrics of the Deployment kdr-metrics. Prometheus must scrape pods with the annotation prometheus.io/scrape; for the Prometheus Operator, add --prometheus-operator'

const onlyInPods = ({ name }: ChosenCluster): never => {
  throw usage(`${name} does not run on Kubernetes, and workers are pods`, 'kdr backup create --shard 1/4 divides a backup among several machines')
}

/** Only Kubernetes gives each worker its number. */
const workersOf = (invocation: Invocation, scheduler: string): number | null => {
  const workers = optionNumber(invocation, 'workers')
  if (workers !== null && scheduler !== 'kubernetes')
    throw usage('--workers needs CronJobs of Kubernetes', 'on machines of your own, start kdr backup create --shard 1/4 on one, 2/4 on the next, and so on')
  return workers
}

/** A crontab, or a script for systemd. */
const printForHost = async (invocation: Invocation, chosen: ChosenCluster, jobs: readonly Job[], variables: readonly string[]): Promise<void> => {
  const { terminal, env } = invocation
  const selector = selectorOf(invocation, chosen)
  // This very kdr: cron has no PATH to speak of.
  const plan = { jobs, kdr: [process.execPath, process.argv[1] ?? 'kdr', ...selector], selector, cluster: chosen.name, variables }
  terminal.out(...(optionText(invocation, 'for') === 'systemd' ? timerScript(plan, (await openKeeping(env)).actor.user) : crontabLines(plan)))
  const note = environmentNote(plan)
  if (note !== null) terminal.err(...wrap(`warning: ${note}`, terminal.columns, '', '  '))
}

/** `alone`: without alert rules and dashboard. */
const schedule = async (invocation: Invocation, chosen: ChosenCluster, alone: boolean): Promise<void> => {
  const { terminal } = invocation
  const scope = scopeOf(invocation, chosen)
  const named = optionText(invocation, 'lab')
  const lab = named === undefined ? null : await disposableLab(invocation, named)
  const { where, settings } = chooseStore(invocation)
  const scheduler = schedulerOf(invocation, scope.namespace)
  const jobs = jobsOf({
    store: where,
    keepsByConfiguration: settings.keep.days !== null || settings.keep.full !== null,
    storeFlags: scheduler === 'kubernetes' ? [] : storeFlags(invocation),
    workers: workersOf(invocation, scheduler),
    lab: lab?.words ?? null,
  })
  if (scheduler === 'kubernetes') {
    const operated = optionFlag(invocation, 'prometheusOperator')
    const { notes, documents, setting } = forKubernetes(invocation, chosen, jobs, lab)
    const all = [...documents, ...(readsOwn(scope) ? metricsPod(setting, operated) : []), ...(alone ? [] : watching(scope, operated))]
    terminal.out(...notes, ...linesOf(yamlOf(all)))
    if (readsOwn(scope) && !operated) terminal.err(...wrap(ANNOTATED, terminal.columns, '', '  '))
    return
  }
  const all = readsOwn(scope) ? [...jobs, metricsJob(invocation, chosen)] : jobs
  const clusters = [chosen.name, ...(lab === null ? [] : [lab.name])]
  const usesAws = where.startsWith('s3://') || chosen.settings.sasl?.mechanism === 'aws-msk-iam'
  await printForHost(invocation, chosen, all, variablesOf(invocation, { clusters, platform: chosen.settings.platform.kind, usesAws }))
  if (!alone) terminal.err(SEPARATE)
}

const linesOf = (text: string): readonly string[] => text.trimEnd().split('\n')

export const run = async (invocation: Invocation): Promise<Exit> => {
  const { terminal, args } = invocation
  const part = PARTS.find((each) => each === args[0])
  if (args[0] !== undefined && part === undefined) throw usage(`there is no part ${args[0]}`, `the parts are ${PARTS.join(', ')}`)
  const chosen = await chosenCluster(invocation)
  const scope = scopeOf(invocation, chosen)
  if (part === 'alerts') terminal.out(...linesOf(yamlOf([optionFlag(invocation, 'prometheusOperator') ? ruleObject(scope) : alertGroups(scope)])))
  else if (part === 'dashboard') terminal.out(...linesOf(JSON.stringify(dashboardOf(scope), null, 2)))
  else if (part === 'workers') terminal.out(...linesOf(yamlOf(workerRights(ACCOUNT, scope.namespace ?? onlyInPods(chosen)))))
  else await schedule(invocation, chosen, part === 'schedule')
  return 'ok'
}
