// Defines the monthly job that tests the real backup by restoring it into a temporary cluster (`kdr drill
// --backup-of`). Unlike the other scheduled jobs, it starts a Kafka broker, so it needs Java, Kafka's jars and more
// memory. kdr refuses to print the job if it could not run.
import { usageError } from '../../../../errors.ts'
import { advise, kdr, shellLine } from '../../../../model/advice.ts'
import type { ChosenCluster } from '../../../../operations/world.ts'
import { type CommonOptions, collectRepeated, type OptionsOf } from '../../../flags.ts'
import type { Invocation } from '../../../invocation.ts'
import { readClusterSections } from '../../../jobs/pod-config.ts'
import { readLabEnvironment } from '../../../wiring/labs.ts'
import { DEFAULT_DRILL_KAFKA_VERSION } from '../../drill/cluster.ts'
import { type ScheduledJob, scheduleJob } from './schedule.ts'

export const BACKUP_DRILL_SCHEDULE_FLAGS = {
  '--drill-backup': 'every month, restore the real backup into a disposable lab where the jobs run, and compare it',
  '--drill-topic <glob>': { help: 'with --drill-backup: only topics that match (repeatable)', parse: collectRepeated },
  '--drill-image <image>': 'with --drill-backup on Kubernetes: image built from deploy/image/drill.Dockerfile',
} as const

type ScheduleInvocation = Invocation<CommonOptions & OptionsOf<typeof BACKUP_DRILL_SCHEDULE_FLAGS>>

/** The first day of each month. The drills that --lab schedules run from the second day on. */
const MONTHLY = '20 6 1 * *'

/** The resources for kdr itself and a broker with a heap of 1 GiB. */
const POD_RESOURCES = { requests: { cpu: '500m', memory: '1Gi' }, limits: { memory: '3Gi' } }

const requireDrillableBackup = (invocation: Invocation, chosen: ChosenCluster): void => {
  if (chosen.kind !== 'config')
    throw usageError(
      `--drill-backup needs a configured cluster, and no configuration describes ${chosen.name}`,
      advise`describe the cluster and its backup store first: ${kdr('config', 'init')}`,
    )

  const { general, cluster } = readClusterSections(invocation, chosen)
  const { recipients = [], identity, passphrase } = { ...general, ...cluster.backup }.encryption ?? {}
  if (recipients.length > 0 && identity === undefined && passphrase === undefined)
    throw usageError(
      `the backups of ${chosen.name} are encrypted, and this configuration has no key with which a drill could read them`,
      'set backup.encryption.identity, or schedule the drill on a machine that has the private key',
    )
}

const requireDrillImage = ({ options: { drillImage } }: ScheduleInvocation): string => {
  if (drillImage !== undefined) return drillImage
  throw usageError(
    "--drill-backup needs --drill-image on Kubernetes: kdr's own image has neither Java nor Kafka",
    advise`build one with ${shellLine('docker build -f deploy/image/drill.Dockerfile --build-arg KDR=IMAGE -t DRILL-IMAGE deploy/image')}`,
  )
}

/**
 * Returns the job that --drill-backup asks for, or null without that flag. `podCluster` is the name of the cluster in
 * the configuration of the pods, or null if cron or systemd runs the job. Throws `usageError` and `java-missing`.
 */
export const planBackupDrillJob = async (
  invocation: ScheduleInvocation,
  chosen: ChosenCluster,
  { podCluster, storeFlags }: { readonly podCluster: string | null; readonly storeFlags: readonly string[] },
): Promise<ScheduledJob | null> => {
  const { drillBackup, drillTopic, drillImage } = invocation.options
  if (!drillBackup) {
    if (drillTopic === undefined && drillImage === undefined) return null
    throw usageError(`--drill-${drillTopic ? 'topic' : 'image'} needs --drill-backup`, 'add --drill-backup')
  }
  if (podCluster === null && drillImage !== undefined)
    throw usageError('--drill-image is for CronJobs of Kubernetes', 'remove --drill-image')
  requireDrillableBackup(invocation, chosen)

  const topicFlags = (drillTopic ?? []).flatMap((glob) => ['--topic', glob])
  const args = ['drill', 'complete-loss', '--backup-of', podCluster ?? chosen.name, ...topicFlags, ...storeFlags]
  const runtime =
    podCluster === null
      ? { environment: await readLabEnvironment(invocation.env, DEFAULT_DRILL_KAFKA_VERSION) }
      : { image: requireDrillImage(invocation), resources: POD_RESOURCES, retries: 0 }
  return scheduleJob('backup-drill', MONTHLY, args, { needsCluster: false, namesCluster: true, ...runtime })
}
