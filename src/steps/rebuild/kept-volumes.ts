// The tasks for a cluster that is gone from Kubernetes while its volumes still exist, as after a deleted namespace. kdr
// takes only the cluster's resource definitions from the backup. It restores no records: the nodes start on their own
// data.
import type { ArchiveManifest } from '../../backup/format/manifest.ts'
import { loadManifestPair } from '../../backup/read/read-archive.ts'
import { unique } from '../../collections.ts'
import { type Guard, inspect, type Task } from '../../engine/task.ts'
import { buildRefusal, joinTruncated } from '../../judgement/findings.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import { adviseOnUnknown, kdr, spellCommands } from '../../model/advice.ts'
import type { CommandSelection } from '../../model/kdr-command.ts'
import type { PlatformLocation } from '../../model/location.ts'
import { buildLossFinding } from '../../model/loss.ts'
import { isToolTopic, listReporterTopics } from '../../model/tool-topics.ts'
import { minutes, plural, seconds } from '../../units.ts'
import type { LossMeter } from '../checks/loss-meter.ts'
import type { RecoveryStoreOpener } from '../data-context.ts'
import { findTargetExtent } from '../restore/context.ts'
import { buildDeployTask } from './deploy.ts'

export const checkKeptVolumes = (): Task =>
  inspect<{ readonly volumes: readonly string[] }>({
    id: 'check-kept-volumes',
    title: 'Check that every volume of the cluster is kept',
    brief: true,
    why: 'A node that starts on an empty volume can become a leader, and the other replicas then delete their records.',
    aspects: ['deployment'],
    budget: { expected: seconds(5) },
    resolve: async (world) => {
      const { deployment } = await world.survey()
      if (!deployment.known)
        return { unknown: `the volumes could not be read: ${deployment.why}`, hint: adviseOnUnknown(deployment) }
      const { keptVolumes } = deployment.value
      if (keptVolumes === undefined) return { blocked: 'no unused volume is left', hint: kdr('diagnose') }
      const { names, problem } = keptVolumes
      if (problem === null) return { target: { volumes: names } }
      return { blocked: `volumes are kept: ${joinTruncated(names)}; but ${problem.why}`, hint: problem.hint }
    },
    summary: ({ volumes }) =>
      `${plural(volumes.length, 'volume')} kept, so kdr restores nothing: ${volumes.join(', ')}`,
  })

/**
 * Refuses the start unless the cluster can still start on its kept volumes. `problem` is null if it can, and undefined
 * if no volume is kept any more.
 */
const allVolumesKeptGuard: Guard<unknown> = defineGuard({
  name: 'OLD-DATA',
  needs: ['deployment'],
  check: ({ deployment }) => {
    const { names = [], problem } = deployment.value.keptVolumes ?? {}
    if (problem === null) return null
    return buildRefusal(
      'OLD-DATA',
      problem?.why ?? 'the kept volumes are gone',
      names,
      problem?.hint ?? kdr('diagnose'),
    )
  },
})

export const startOnKeptVolumes = (movedFrom?: PlatformLocation): Task =>
  buildDeployTask([], [], {
    movedFrom,
    id: 'start-on-kept-volumes',
    title: 'Build the cluster again on its kept volumes',
    why: 'Every node gets its old volume and its old id, and the cluster its old id. No volume is formatted.',
    guards: [allVolumesKeptGuard],
  })

/**
 * Creates the "loss meter", with which the verification measures the lost records of this recovery. Every node has its
 * own volume again, so records are lost only if a volume was emptied or a topic was deleted, as a topic operator may do
 * while the namespace is removed. The meter therefore checks that no partition ends earlier than it did in the backup.
 */
export const createKeptVolumesLossMeter = (openStore: RecoveryStoreOpener, backup: string): LossMeter => {
  const doubt = (why: string) => buildLossFinding('backup', backup, { doubts: [why] })
  let backupPartitions: ArchiveManifest['partitions'] | null = null
  let selection: CommandSelection | undefined
  return {
    read: async (world) => {
      selection = world.selection
      const { store } = await openStore()
      backupPartitions = (await loadManifestPair(store, backup, world.clock.deadline(minutes(10)))).manifest.partitions
    },
    judge: (now) => {
      if (backupPartitions === null || !now.contents.known) return doubt('the log end offsets could not be read')
      const reporterTopics = listReporterTopics(now.members)
      const shortened = backupPartitions.filter(
        ({ topic, partition, end }) =>
          !topic.startsWith('__') &&
          !isToolTopic(topic, reporterTopics) &&
          (findTargetExtent(now, { target: topic, partition })?.end ?? 0n) < BigInt(end),
      )
      if (shortened.length === 0)
        return buildLossFinding('backup', `every volume is kept, and no partition ends before it did in ${backup}`)
      const topics = joinTruncated(unique(shortened.map(({ topic }) => topic)))
      const restoreCommand = spellCommands(kdr('recover', 'topic', shortened[0]?.topic ?? 'NAME'), selection)
      return doubt(`${backup} has more records of ${topics}; ${restoreCommand} restores a topic`)
    },
  }
}
