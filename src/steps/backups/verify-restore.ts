// Verifies a restore: the log end offset of every partition and the settings of every topic. The report lists what is
// missing. `kdr backup verify --level record` compares every record.
import { type BackupMetadata, backupStatus } from '../../backup/format/manifest.ts'
import type { NotRestored, RestoreReport } from '../../backup/restore/options.ts'
import { REPORT_STEP } from '../../backup/restore/options.ts'
import { changesTo } from '../../backup/restore/topic-configs.ts'
import { type Decision, decide, look, type Step } from '../../engine/step.ts'
import { few } from '../../judgement/diagnosis/evidence.ts'
import { examined } from '../../model/evidence.ts'
import { partitionName } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { minutes, plural, seconds } from '../../units.ts'
import { goneIn, loadedBy, nameOf, unplacedIn } from './extents.ts'
import type { GroupPlan } from './groups.ts'
import { restoredPartitions } from './restored-partitions.ts'
import { chainOf, overridesOf, type Restoring, removableOf, storedIn, withDataOf, withMetadataOf } from './restoring.ts'
import { finalNow } from './retention.ts'
import { aclsFor, hasAuthorizer, quotasFor } from './rights.ts'
import { otherwise } from './topics.ts'

const settingsUnseen = (from: Restoring, now: Survey): readonly string[] =>
  from.plan.value().topics.flatMap(({ target }) => (overridesOf(now, target) === null ? [target] : []))

const settingsOff = (from: Restoring, now: Survey): readonly string[] =>
  from.plan.value().topics.flatMap((plan) => {
    const have = overridesOf(now, plan.target)
    return have !== null && Object.keys(changesTo(have, finalNow(from, now, plan), removableOf(plan))).length === 0 ? [] : [plan.target]
  })

/** `over` says why the result can no longer be checked, for example because applications write again. */
export const verifyRestore = (from: Restoring, over?: (now: Survey) => string | null): Step =>
  look<{ readonly topics: number }>({
    id: 'verify-restore',
    title: 'Verify the restore',
    why: 'Every topic must have its settings, and every partition must end after its last record.',
    effect: 'read',
    proves: 'recovery',
    examined: (now, { topics }) => examined(topics - settingsUnseen(from, now).length, 'topic'),
    aspects: ['contents'],
    budget: { expected: seconds(5), deadline: minutes(10) },
    resolve: async (world) => {
      const nothing = over === undefined ? null : over(await world.survey())
      return nothing === null ? { target: { topics: from.plan.value().topics.length } } : { nothing }
    },
    preview: ({ topics }) => ({ sentence: `check partitions, settings and log end offsets of ${plural(topics, 'topic')}`, changes: [], commands: [] }),
    expect: (now) => now,
    done: (now, { topics }) => {
      if (topics === 0) return { state: 'done', detail: 'not checked: the restore has no topic' }
      const loaded = loadedBy(from, now)
      if (loaded.state !== 'done') return { ...loaded, state: loaded.state === 'not-started' ? 'under-way' : loaded.state }
      const [returned] = unplacedIn(from, now)
      if (returned !== undefined) {
        const detail = `${nameOf(returned)} begins with empty records again: its broker died before it saved their deletion. Run the same command again to delete them`
        return { state: 'not-started', detail, hopeless: detail }
      }
      const [other] = otherwise(now, from.plan.value().topics)
      if (other !== undefined) return { state: 'not-started', detail: other, hopeless: other }
      const unseen = settingsUnseen(from, now)
      if (unseen.length > 0) return { state: 'unknown', detail: `the settings of ${few(unseen, 3)} could not be read` }
      const off = settingsOff(from, now)
      if (off.length > 0) return { state: 'under-way', detail: `${off.slice(0, 3).join(', ')} do not have their settings yet` }
      return { state: 'done', detail: `the backup matches ${plural(topics, 'topic')}; ${loaded.detail}` }
    },
  })

const gapsOf = async (from: Restoring, world: ReadWorld, signal: AbortSignal): Promise<readonly NotRestored[]> => {
  const chosen = from.plan.value().topics.map(({ topic }) => topic)
  const stored = storedIn(await chainOf(from, world, signal), chosen)
  const lacking: NotRestored[] = []
  for (const partition of stored.values())
    for (const { from: first, to, why } of partition.gaps) lacking.push({ what: `${partitionName(partition)} ${first} to ${to}`, why })
  return lacking
}

/** Metadata that this restore did not bring back, apart from what no restore can. */
export type Left = (metadata: BackupMetadata, now: Survey) => readonly NotRestored[]

const passwordsLeft: Left = ({ scramUsers }) =>
  scramUsers.map(({ user, mechanisms }) => ({
    what: `user ${user}`,
    why: `Kafka does not reveal passwords: set the password again (${mechanisms.map(({ mechanism, iterations }) => `${mechanism}, ${iterations} iterations`).join('; ')})`,
  }))

const rightsLeft = async (from: Restoring, world: ReadWorld, now: Survey, left: Left, signal: AbortSignal): Promise<readonly NotRestored[]> => {
  if (!withMetadataOf(from)) return []
  const metadata = await (await chainOf(from, world, signal)).archives.at(-1)?.metadata(signal)
  if (metadata === undefined) return []
  const acls = metadata.acls.length - (hasAuthorizer(now) ? aclsFor(from, metadata.acls).length : 0)
  const quotas = metadata.quotas.length - quotasFor(from, metadata.quotas).length
  const partly = 'only part of the backup was restored, or the topics have new names'
  const schemas = metadata.schemas != null && !from.plan.value().topics.some(({ topic }) => topic === '_schemas')
  return [
    ...(acls > 0 ? [{ what: plural(acls, 'ACL'), why: hasAuthorizer(now) ? partly : 'this cluster has no authorizer' }] : []),
    ...(quotas > 0 ? [{ what: plural(quotas, 'quota'), why: partly }] : []),
    ...left(metadata, now),
    ...(schemas ? [{ what: 'schemas', why: 'restore them with kdr recover schema-registry --schemas, or with the topic _schemas' }] : []),
  ]
}

const cutWords = ({ options, chosen }: Restoring): readonly NotRestored[] => [
  ...(options.toTime === null
    ? []
    : [{ what: 'records younger than --to-time', why: 'kdr compares the timestamps of the records; the topics may have been in another state at that time' }]),
  ...(chosen.value().lossy === null ? [] : [{ what: 'records that the old script did not keep', why: chosen.value().lossy ?? '' }]),
  ...chosen.value().incomplete.map((why) => ({ what: 'part of the backup', why })),
]

export const reportRestore = (from: Restoring, mapped: Decision<GroupPlan>, left: Left = passwordsLeft): Step =>
  decide<RestoreReport>({
    id: REPORT_STEP,
    title: 'List what was restored and what was not',
    why: 'A backup cannot bring back passwords, some settings and the offsets of running groups. These need your attention.',
    effect: 'read',
    aspects: [],
    budget: { expected: seconds(2), deadline: minutes(10) },
    resolve: async (world) => {
      // The partitions have the ids of the new topics.
      const now = await world.survey(['partitions', 'contents', 'rights'])
      const signal = world.clock.deadline(minutes(10))
      const plan = from.plan.value()
      const lacks = from.chosen.value().status === 'incomplete' || goneIn(plan.partitions) > 0 || mapped.value().behind.length > 0
      const report: RestoreReport = {
        schema: 'kdr/restore/1',
        name: from.chosen.value().name,
        what: from.options.what,
        status: backupStatus({ status: lacks ? 'incomplete' : 'complete', topics: plan.topics.length }),
        topics: plan.topics.length,
        records: plan.records - goneIn(plan.partitions),
        offsets: plan.partitions.every(({ how }) => how === 'preserved') ? 'preserved' : 'mapped',
        groups: mapped.value().groups.length,
        partitions: await restoredPartitions(from, world, now, signal),
        backedUpAt: from.chosen.value().date,
        notRestored: [
          ...plan.notRestored,
          ...(withDataOf(from) ? await gapsOf(from, world, signal) : []),
          ...(await rightsLeft(from, world, now, left, signal)),
          ...mapped.value().notRestored,
          ...cutWords(from),
        ],
      }
      world.evidence('restore-report.json', () => `${JSON.stringify(report, null, 2)}\n`)
      return { target: report }
    },
    preview: ({ notRestored }) => ({ sentence: `write the report; ${plural(notRestored.length, 'item')} cannot be restored`, changes: [], commands: [] }),
    expect: (now) => now,
    done: (_, { records, topics, notRestored }) => ({
      state: 'done',
      detail: `${plural(topics, 'topic')}, ${plural(records, 'record')}${
        notRestored.length === 0
          ? ''
          : `; not restored: ${notRestored
              .map(({ what }) => what)
              .slice(0, 5)
              .join(', ')}${notRestored.length > 5 ? ' …' : ''}`
      }`,
    }),
  }).step
