// Defines the scenario in which the whole cluster is lost: no broker serves, and every broker disk is lost or empty.
// This file has its diagnosis rules, flags and drill. steps.ts lists its steps.
import { RESTORE_RTO_MS } from '../../backup/restore/forecast.ts'
import { arrangeTasks, toOutline } from '../../engine/outline.ts'
import { onlyDisksLeftRule } from '../../judgement/diagnosis/missing-sets.ts'
import { deletedPoolRule, hasLostPoolWithVolumes } from '../../judgement/diagnosis/node-pools.ts'
import {
  type DiagnosisRule,
  doesBrokerAnswer,
  RULE_NOT_APPLICABLE,
  ruleExcluded,
  ruleMatches,
  ruleUnknown,
} from '../../judgement/diagnosis/rules.ts'
import type { ScenarioDecision } from '../../judgement/diagnosis/table.ts'
import { KEEP_BACKUPS, KEEP_VOLUMES, NO_NEW_TOPICS } from '../../judgement/diagnosis/warnings.ts'
import { evidenceFor, joinTruncated, joinTruncatedNames } from '../../judgement/findings.ts'
import { classifyCompleteLoss, listDataNodes, toLossResolution } from '../../judgement/loss/complete-loss.ts'
import { advise, adviseDoctor, asNext, kdr, type Message } from '../../model/advice.ts'
import { hasFacts, listNodesWithRole } from '../../model/facts.ts'
import { isKnownAs } from '../../model/known.ts'
import { type ClusterNode, hasUninspectedDisks } from '../../model/node.ts'
import type { Survey } from '../../model/survey.ts'
import { projectEverythingLost } from '../../survey/projection-disasters.ts'
import { hours, plural } from '../../units.ts'
import type { DrilledScenario } from '../shared/scenario.ts'
import { COMPLETE_LOSS_STEPS } from './steps.ts'

const areDisksKnown = ({ volumes }: ClusterNode): boolean =>
  volumes.length > 0 && volumes.every(({ state }) => state.known)

/**
 * Advises what to do if every broker is stopped and kdr cannot see some disks. Waiting would show nothing more, and
 * only the operator can declare those disks lost.
 */
const adviseOnUnseenDisks = (survey: Survey): { readonly advice?: Message } => {
  if (!hasFacts(survey, 'members')) return {}
  const unseen = listDataNodes(survey).filter((node) => isKnownAs(node.state, 'stopped') && !areDisksKnown(node))
  if (unseen.length === 0 || !listNodesWithRole(survey, 'broker').every(({ state }) => isKnownAs(state, 'stopped')))
    return {}
  const [hint = `mount or attach the disks of ${joinTruncatedNames(unseen)}`] = unseen
    .flatMap(({ volumes }) => volumes)
    .flatMap(({ state }) => (state.known ? [] : (state.hint ?? [])))
  // A rebuild refuses while the quorum runs.
  if (!listDataNodes(survey).every(({ state }) => isKnownAs(state, 'stopped')))
    return { advice: advise`${asNext(hint)}; ${adviseDoctor()}` }
  const rebuild = kdr('recover', 'complete-loss', '--gone', unseen.map(({ name }) => name).join())
  return { advice: advise`${asNext(hint)}. If the data is lost for good: ${rebuild}` }
}

/** Matches if every broker volume is proven lost or empty. One intact volume or one serving broker rules it out. */
const allDisksLostRule: DiagnosisRule = {
  layer: 'brokers',
  verdict: 'complete-loss',
  // No broker can start, so the diagnosis evaluates this rule even if it knows no broker ids.
  blocksAllBrokers: true,
  doNot: [KEEP_BACKUPS, NO_NEW_TOPICS],
  evaluate: ({ survey, status }) => {
    if (!survey.members.known) return ruleUnknown(`the brokers' volumes: ${survey.members.why}`)
    const nodes = survey.members.value.filter(({ roles }) => roles.includes('broker'))
    const serving = [...status].filter(([, broker]) => broker.status === 'up').map(([id]) => id)
    if (serving.length > 0)
      return ruleExcluded(
        'complete-loss',
        `${plural(serving.length, 'broker serves', 'brokers serve')} (${joinTruncated(serving)})`,
        survey.members.by,
      )

    const volumes = nodes.flatMap((node) => node.volumes.map((volume) => ({ ...volume, member: node.name })))
    const intact = volumes.filter((volume) => isKnownAs(volume.state, 'intact'))
    if (intact.length > 0)
      return ruleExcluded(
        'complete-loss',
        `${joinTruncated(intact.map((volume) => volume.member))} has its data`,
        intact[0]?.state.by ?? '',
      )

    // kdr cannot read a volume claim that no pod mounts. As long as the claim is Bound, it may still have the data.
    const uninspected = nodes.filter(hasUninspectedDisks)
    const whyExcluded =
      `the volume claims of ${joinTruncatedNames(uninspected)} are Bound; ` +
      'a recovery looks at their data before it starts a broker'
    if (uninspected.length > 0) return ruleExcluded('complete-loss', whyExcluded, survey.members.by)

    if (nodes.length === 0 || !nodes.every(areDisksKnown))
      return {
        ...ruleUnknown('whether the volumes of the brokers still have their data'),
        ...adviseOnUnseenDisks(survey),
      }
    return ruleMatches('complete-loss', 'the volumes of all brokers are lost or empty', survey.members.by, [
      ...status.keys(),
    ])
  },
}

/** Matches if the nodes are gone but their volumes still exist, as after a deleted namespace. */
const keptVolumesRule: DiagnosisRule = {
  layer: 'brokers',
  verdict: 'complete-loss',
  blocksAllBrokers: true,
  doNot: [KEEP_VOLUMES],
  evaluate: ({ survey }) => {
    // Without this list, the rule for lost disks decides, and a rebuild refuses to begin.
    if (!survey.volumes.known) return RULE_NOT_APPLICABLE
    const kept = survey.volumes.value.filter(({ outlivedCluster }) => outlivedCluster)
    if (kept.length === 0 || doesBrokerAnswer(survey)) return RULE_NOT_APPLICABLE
    const names = kept.map(({ name }) => name).join(', ')
    const because = `the cluster is gone, but ${plural(kept.length, 'volume')} of it may have every record (the recovery starts it on them): ${names}`
    return {
      ...ruleMatches('complete-loss', because, survey.volumes.by),
      evidence: kept.map(({ name, what }) => evidenceFor('complete-loss', `${name}: ${what}`, survey.volumes.by)),
    }
  },
}

/**
 * Tells the diagnosis whether this recovery would agree to begin. An answer with a `target` means yes. If the cluster's
 * volumes still exist, the answer is always yes, because kdr then starts the cluster on them and needs no proof of a
 * loss.
 */
const decideOnRebuild: ScenarioDecision = (now) =>
  hasLostPoolWithVolumes(now) || (now.volumes.known && now.volumes.value.some(({ outlivedCluster }) => outlivedCluster))
    ? { target: 'kept' }
    : toLossResolution(classifyCompleteLoss(now, { gone: [], goneNodes: [] }, false))

export const completeLossScenario: DrilledScenario = {
  id: 'complete-loss',
  title: 'Complete cluster loss',
  verdict: 'complete-loss',
  symptoms: [
    'All Kafka brokers destroyed',
    'ZooKeeper ensemble or controller quorum also down',
    'Complete data loss scenario',
  ],
  // With `rpoWindow`, the operator may accept the loss of the last hour of records, and the target is still met.
  objectives: { rto: RESTORE_RTO_MS, rpoRecords: 0, rpoWindow: hours(1) },
  flags: {
    gone: 'nodes whose disks are lost for good, by id, name or data directory',
    backup: 'the backup to restore: its name, its path, or latest (default: the newest complete backup)',
    toTime: 'restore only records up to this time, as 2026-11-23T03:15:00Z',
    retainedOnly: 'accept that records which were deleted early, as by a purge, stay out',
    restorePurged: 'also restore the records that retention or DeleteRecords had already removed from Kafka',
    restoreRetention: 'give each topic its retention without a question; the backup keeps the records that then expire',
    noFence: 'do not keep clients out with DENY ACLs, which make some producers drop records (else restore.fence)',
    connectStopped: 'you confirm that the Kafka Connect workers outside the platform are stopped',
    streamsStateEmpty: 'you confirm that every Kafka Streams instance starts with an empty state.dir',
  },
  usages: [
    '--cluster prod --dry-run',
    '--namespace kafka --store s3://backups/kafka --deployment ./manifests',
    '--cluster prod --backup full_backup_20261123_031500 --gone 1,2,3',
    '--cluster prod --retained-only --restore-retention',
    '--cluster prod --restore-purged',
    '--cluster prod --no-fence --connect-stopped --streams-state-empty',
    '--cluster prod --first payments --exclude-topic clicks',
    '--cluster prod --in-cluster --workers 4 --image registry.example/kdr:0.12.0 --offsets mapped',
    '--cluster prod --to-time 2026-11-23T03:15:00Z',
  ],
  diagnosis: {
    rules: [deletedPoolRule, onlyDisksLeftRule, keptVolumesRule, allDisksLostRule],
    applies: decideOnRebuild,
  },
  example: (now) => projectEverythingLost(now),
  // kdr needs all its permissions on the platform, or those to create the Kubernetes resources that a backup has.
  need: ({ rebuild }) => (rebuild?.fromBackup === undefined ? 'everything' : 'saved-resources'),
  rebuilds: true,
  replacesClusterIdUntil: 'note-brokers',
  aspects: ['schemas', 'contents', 'rights', 'applications', 'volumes', 'deployment', 'declarations'],
  about: ({ rebuild }) => ({
    applications: rebuild?.applications.map(({ name }) => name) ?? [],
    deployment: rebuild?.deployment ?? [],
  }),
  drill: {
    faults: { 'lose-everything': { prepares: 'backups' } },
    usual: 'lose-everything',
    services: ['application'],
  },
  outline: toOutline(COMPLETE_LOSS_STEPS),
  page: async () => (await import('./page.ts')).writeCompleteLossPage,
  steps: async (sources) => {
    const { wireCompleteLoss } = await import('./tasks.ts')
    const wire = wireCompleteLoss(sources)
    return (options) => arrangeTasks(COMPLETE_LOSS_STEPS, wire(options))
  },
}
