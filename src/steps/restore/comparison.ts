// The closing comparison of a restore or a rebuild: does the cluster have everything that the backup has? What is
// missing makes the run incomplete, but does not stop it. differences.ts has the rules.
import { getBackupSchemasTopic } from '../../backup/read/saved-schemas.ts'
import type { NotRestoredItem } from '../../backup/restore/options.ts'
import { compact, unique } from '../../collections.ts'
import { type Decision, inspect, type Task } from '../../engine/task.ts'
import { errorMessage } from '../../errors.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import { parseAclKey } from '../../model/contents.ts'
import { type MissingItem, type MissingKind, selectMissing } from '../../model/inventory/compare.ts'
import {
  describeBrokerSetting,
  describeMissing,
  describeUncompared,
  sumMissingRecords,
} from '../../model/inventory/describe.ts'
import { onRefusal } from '../../model/missed-answers.ts'
import type { Survey } from '../../model/survey.ts'
import { type FollowUp, type Shortfall, shortfall } from '../../model/verdict.ts'
import { poll } from '../../ports/retry.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { readInventorySchemas } from '../../survey/inventory.ts'
import { isProjected, PROJECTED_SOURCE } from '../../survey/projection.ts'
import { minutes, plural, seconds } from '../../units.ts'
import type { GroupRestorePlan } from './consumer-groups.ts'
import { openChosenChain, type RestoreContext, VERIFY_TASK_ID } from './context.ts'
import { forecastRestoredAccess } from './declared-users.ts'
import {
  explainUnsupported,
  findRestoreDifferences,
  type RestoreDifferences,
  type RestoreFacts,
} from './differences.ts'
import { listPastRestores } from './earlier-restores.ts'
import { readExpectedMetadata } from './expected.ts'
import { listGrantFollowUps, listMendingFollowUps, listUserItems, mendFromBackup } from './mend-missing.ts'
import { listOmittedSettings } from './omitted-settings.ts'
import { listPlannedTopics } from './plan-views.ts'

interface ComparisonResult {
  readonly shortfalls: readonly Shortfall[]
  readonly followUps: readonly FollowUp<Message>[]
  /** The parts that kdr could not compare, each with the reason. */
  readonly uncompared: readonly string[]
  readonly notRestored: readonly NotRestoredItem[]
  /** The topics that lack records of the backup, or whose records kdr could not count. */
  readonly lacking: readonly string[]
}

export interface RestoreComparison {
  readonly step: Task
  /** Returns the result of the task. Before the task, this compares everything but the schemas. */
  readonly getLatest: (world: ReadWorld, now?: Survey) => Promise<ComparisonResult>
}

const PARTIAL_REASON = 'only part of the backup was restored, or the topics have new names'
const WITHHELD_REASON = 'the access may have been revoked since the backup'
const MISSING_REASON = 'missing in the cluster after the restore'

/** Whether only a rebuild restores this kind. The login of another restore need not be able to read it. */
const isRebuiltOnly = ({ kind }: { readonly kind: MissingKind }) => kind === 'user' || kind === 'broker-setting'

const groupByKind = (items: readonly MissingItem[] = []) => [...Map.groupBy(items, ({ kind }) => kind)]

const listReportItems = ({ options, now }: RestoreFacts, items: readonly MissingItem[] | undefined, reason: string) =>
  groupByKind(items).flatMap(([kind, same]): readonly NotRestoredItem[] => {
    const why = explainUnsupported(now, kind) ?? reason
    switch (kind) {
      case 'acl':
        return [{ what: plural(same.length, 'ACL'), why }]
      case 'quota': {
        const entities = unique(selectMissing(same, kind).map(({ quota }) => JSON.stringify(quota.entity)))
        return [{ what: plural(entities.length, 'quota'), why }]
      }
      case 'user':
        return listUserItems(same)
      case 'broker-setting':
        return selectMissing(same, kind).map(({ key, broker, value }) => ({
          what: describeBrokerSetting(key, broker),
          why: value === null ? 'Kafka does not reveal secrets: set this one again' : why,
        }))
      case 'schema':
        return [
          {
            what: 'schemas',
            why: advise`restore them with ${kdr('recover', 'schema-registry', '--backup', options.name)}`,
          },
        ]
      default:
        return describeMissing(same, Number.POSITIVE_INFINITY).map((what) => ({ what, why }))
    }
  })

const toResult = (
  { platform }: ReadWorld,
  facts: RestoreFacts,
  { items, uncompared, loaded }: RestoreDifferences,
): ComparisonResult => {
  const [missing, unread] = [items.get('missing') ?? [], uncompared.get('missing') ?? []]
  const wanted = [...missing, ...(items.get('to-do') ?? [])]
  const withheld = items.get('withheld') ?? []
  const isLoaded = (topic: string) => loaded.has(topic)
  const mend = (item: MissingItem) => mendFromBackup(facts.options, platform.commands, isLoaded, item)
  const short = selectMissing(missing, 'topic', 'partitions', 'records').map(({ topic }) => topic)
  const doubts = describeUncompared(unread.filter((part) => facts.isRebuild || !isRebuiltOnly(part)))
  const mending = groupByKind(wanted).flatMap(([kind, same]) => {
    const followUps = listMendingFollowUps(same, mend)
    const obstacle = explainUnsupported(facts.now, kind)
    if (obstacle === null) return followUps
    if (facts.isRebuild)
      return followUps.map((each) => ({ ...each, text: `${obstacle}: change that, then ${each.text}` }))
    return {
      text: `check whether clients need ${describeMissing(same).join()}: ${obstacle}`,
      command: null,
      missing: kind,
    }
  })
  // With --to-time, a topic may be one whose ACLs only an older backup has, so the comparison does not miss them.
  const lost =
    facts.options.topicPrefix === null
      ? Array.from(facts.withheldAcls, parseAclKey)
      : selectMissing(withheld, 'acl').map(({ acl }) => acl)
  const granting = listGrantFollowUps(platform.commands, lost)
  return {
    shortfalls: [
      ...groupByKind(missing).map(([, same]) =>
        shortfall('not-restored', `the cluster lacks ${describeMissing(same).join()}`, {
          records: sumMissingRecords(same) || null,
        }),
      ),
      ...doubts.map((what) => shortfall('doubt', `not compared with the backup: ${what}`)),
    ],
    followUps: [...mending, ...granting],
    uncompared: describeUncompared([...unread, ...(uncompared.get('to-do') ?? [])]),
    notRestored: [
      ...listReportItems(facts, wanted, MISSING_REASON),
      ...describeMissing(withheld, Number.POSITIVE_INFINITY).map((what) => ({ what, why: WITHHELD_REASON })),
      ...listReportItems(facts, items.get('not-requested'), PARTIAL_REASON),
    ],
    // A missing archive may have had records of any topic, so such a restore releases nothing to the prune.
    lacking:
      facts.chain.gaps?.length || unread.some(({ kind }) => kind === 'topic' || kind === 'records')
        ? [...loaded]
        : unique(short).filter(isLoaded),
  }
}

const toFailedResult = (restore: RestoreContext, why: string): ComparisonResult => ({
  shortfalls: [shortfall('doubt', `not compared with the backup: ${why}`)],
  followUps: [],
  uncompared: [],
  notRestored: [],
  lacking: listPlannedTopics(restore),
})

const surveyInventory = (world: ReadWorld): Promise<Survey> =>
  world.survey(['contents', 'rights', 'declarations'], ({ contents, rights }) => [contents, rights])

const isPredicted = (now: Survey): boolean =>
  isProjected(now) || [now.contents.by, now.rights.by].includes(PROJECTED_SOURCE)

/** The journals of large restores are slow to read, so kdr reads them only to explain a difference. */
const createOpenerFinder = (world: ReadWorld, now: Survey): RestoreFacts['findOpener'] => {
  let restores: ReturnType<typeof listPastRestores> | undefined
  return (topic) => {
    restores ??= listPastRestores(world, now)
    return restores.findLast(({ topics }) => topics.get(topic)?.state === 'open')
  }
}

/** A broker may learn of a change a moment after the others, or miss an answer. So bad news needs further reads. */
const CONFIRMATION = { attempts: 3, every: seconds(1) } as const

export const createRestoreComparison = (
  restore: RestoreContext,
  groups: Pick<Decision<GroupRestorePlan>, 'value'>,
  { isRebuild = false } = {},
): RestoreComparison => {
  const { options } = restore
  const readFacts = async (
    world: ReadWorld,
    now: Survey,
    withSchemas: boolean,
    signal: AbortSignal,
  ): Promise<RestoreFacts> => {
    const chain = await openChosenChain(restore, world, signal)
    const metadata = await readExpectedMetadata(chain, signal)
    const hasSchemas = withSchemas && metadata.schemas != null && !options.ignoresSchemas && !isPredicted(now)
    return {
      options,
      isRebuild,
      chain,
      metadata,
      now,
      schemas: hasSchemas ? await readInventorySchemas(world, getBackupSchemasTopic(metadata), signal) : null,
      plan: restore.plan.value(),
      reporterTopics: restore.plan.value().reporterTopics,
      groups: groups.value(),
      announced: [...restore.plan.value().notRestored, ...listOmittedSettings(restore, now, metadata)],
      isVerified: world.hasSettled(VERIFY_TASK_ID),
      opened: new Set(world.listOpened().flatMap(({ topics }) => topics)),
      findOpener: createOpenerFinder(world, now),
      withheldAcls: new Set(restore.acls?.value().withheld),
      areAclsUnchecked: restore.acls?.value().isUnchecked,
      undeclared: (await forecastRestoredAccess(restore, world))?.removed ?? [],
    }
  }

  let latest: ComparisonResult | undefined
  const compare = async (world: ReadWorld, withSchemas: boolean, first?: Survey): Promise<ComparisonResult> => {
    const signal = world.clock.deadline(minutes(10))
    const unused = compact([first])
    const attempt = async () => {
      const now = unused.pop() ?? (await surveyInventory(world))
      const facts = await readFacts(world, now, withSchemas, signal)
      const differences = findRestoreDifferences(facts)
      const badNews = [...(differences.items.get('missing') ?? []), ...(differences.uncompared.get('missing') ?? [])]
      const isFinal = isPredicted(now) || badNews.every((each) => !isRebuild && isRebuiltOnly(each))
      return { result: toResult(world, facts, differences), isFinal }
    }
    const polling = poll(world.clock, attempt, { ...CONFIRMATION, until: ({ isFinal }) => isFinal, signal })
    latest = await polling.then(
      ({ result }) => result,
      onRefusal(signal, (error) => toFailedResult(restore, errorMessage(error))),
    )
    return latest
  }

  const step = inspect<ComparisonResult>({
    id: 'compare-inventory',
    title: 'Compare the cluster with the backup',
    why: 'Each earlier check covers only what kdr had planned. This one finds what is missing, whatever the cause.',
    budget: { expected: seconds(2), deadline: minutes(15) },
    resolve: async (world) => ({ target: await compare(world, true) }),
    preview: () => 'compare topics, numbers of records, settings, ACLs, users, quotas, schemas and groups',
    isRoutine: () => true,
    warning: ({ shortfalls, followUps, uncompared }) =>
      shortfalls.length + followUps.length + uncompared.length > 0 && 'followed-up',
    summary: ({ shortfalls, followUps, uncompared }) =>
      shortfalls.map(({ what }) => what).join('; ') ||
      [...followUps.map(({ text }) => text), ...uncompared.map((what) => `not compared: ${what}`)].join('; ') ||
      'every difference is explained',
    shortfalls: (_, { shortfalls }) => shortfalls,
    coverage: (_, { uncompared }) =>
      uncompared.length === 0
        ? undefined
        : { extent: 'nothing', what: `whether the cluster lacks ${uncompared.join('; ')}` },
    followUps: ({ followUps }) => followUps,
  })
  return { step, getLatest: async (world, now) => latest ?? compare(world, false, now) }
}
