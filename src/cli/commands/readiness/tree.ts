// `kdr readiness` in the command tree, with its options and help.
import { type Command, Option } from 'commander'
import { type BindAction, createIntegerParser, formatExamples, INSTALL_PARTS, METRICS_SOURCES, parsePortFlag, SCHEDULERS } from '../../flags.ts'

export const defineReadiness = (group: Command, plan: BindAction): void => {
  plan(
    group
      .addOption(new Option('--format <format>', 'prometheus: print metrics for the alert rules').choices(['prometheus']))
      .option('--file <path>', "with --format prometheus: write them to this file, for the node exporter's textfile collector")
      .addOption(new Option('--serve <port>', 'with --format prometheus: serve them on this port, with a new look every minute').argParser(parsePortFlag))
      .option('--store <where>', 'a folder, or s3://bucket/prefix (else backup.store of the configuration)')
      .addHelpText(
        'after',
        formatExamples(
          'kdr readiness',
          'kdr readiness --cluster prod --output json',
          'kdr readiness --format prometheus --file /var/lib/prometheus/node-exporter/kdr.prom',
          'kdr readiness install | kubectl apply -f -',
        ),
      ),
    () => import('./readiness.ts'),
  )
  plan(
    group
      .command('install [part]')
      .description(`print schedules for backup, verify, prune and drill, alert rules and a dashboard, or one part: ${INSTALL_PARTS.join(', ')}`)
      .addOption(new Option('--for <scheduler>', 'what runs the schedule (default: by the platform)').choices(SCHEDULERS))
      .addOption(new Option('--metrics <source>', 'metrics that the alert rules read').choices(METRICS_SOURCES).default('kdr'))
      .option('--prometheus-operator', 'for the Prometheus Operator: print the alert rules as a PrometheusRule, and a PodMonitor for the metrics')
      .option('--image <image>', 'container image of the CronJobs', 'kdr')
      .option('--secret <name>', 'Secret with the credentials of the CronJobs', 'kdr')
      .option('--claim <name>', 'volume claim that has the store, where that is a folder (default: a new one, kdr-backups)')
      .option('--workers <n>', 'pods that share each backup (default: one pod makes it)', createIntegerParser(1, 1000))
      .option('--lab <cluster>', 'disposable cluster to drill every month; without it, no drill is scheduled')
      .option('--textfile <folder>', "folder of the node exporter's textfile collector", '/var/lib/prometheus/node-exporter')
      .addHelpText(
        'after',
        formatExamples(
          'kdr readiness install | kubectl apply -f -',
          'kdr readiness install --image registry.example/kdr:1 --lab staging',
          'kdr readiness install workers | kubectl apply -f -',
          '{ crontab -l; kdr readiness install schedule --for cron; } | crontab -',
          'kdr readiness install alerts --metrics strimzi > kdr.rules.yml',
        ),
      ),
    () => import('./install/install.ts'),
    ['text'],
  )
}
