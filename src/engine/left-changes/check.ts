// Compares the temporary changes of a journal with a survey: each item is still there, gone, or could not be checked.
// It also finds the changes that kdr has marked on the platform's objects, which need no journal. All of it is pure.

import { unique } from '../../collections.ts'
import { hasLoadModeConfigs, listUnmanagedTopics, parseAclKey, toQuotaKeys } from '../../model/contents.ts'
import { type Known, known, mapKnown, unknown, valueForDisplay } from '../../model/known.ts'
import {
  CLEANER_BACKOFF,
  isKdrThrottle,
  type LeftChange,
  type LeftItem,
  type LeftKind,
  listLeftItems,
  type TemporaryChange,
} from '../../model/left-changes.ts'
import { BLOCKING_SIZE_LIMIT, SIZE_LIMIT_KEY } from '../../model/size-block.ts'
import type { PairView, Survey, SurveyAspect } from '../../model/survey.ts'

/** Whether an item is still there. A plain boolean is a known answer. */
type Presence = boolean | Known<boolean>

interface KindCheck<Kind extends LeftKind> {
  readonly aspects: readonly SurveyAspect[]
  /** `now` shows the cluster that has the change. */
  readonly createTest: (now: Survey, pair: PairView | undefined) => (item: LeftItem<Kind>) => Presence
}

const NOT_READ = unknown<never>('kdr has not read it', 'survey')

const ifKnown = <T>(fact: Known<T>, judge: (value: T) => Presence): Presence => (fact.known ? judge(fact.value) : fact)

const testOverrides = (
  { contents }: Survey,
  name: string,
  test: (overrides: ReadonlyMap<string, string | null>) => boolean,
) =>
  ifKnown(contents, ({ topics, complete }) => {
    const topic = topics.get(name)
    return topic === undefined ? ifKnown(complete, () => false) : ifKnown(topic.overrides, test)
  })

/** Returns the changes that lift the block of a deletion, if the topic is seen to have one. */
export const findUnblock = ({ contents }: Survey, name: string) =>
  contents.known ? contents.value.topics.get(name)?.unblock : undefined

/** Finds a StatefulSet through its pods. It is null if every pod is known to have another owner. */
const findSet = ({ members }: Survey, name: string) => {
  if (!members.known) return members
  const workloads = members.value.map(({ workload }) => workload)
  const found = workloads.find((each) => each.known && each.value?.kind === 'StatefulSet' && each.value.name === name)
  return found ?? workloads.find((each) => !each.known) ?? known(null, members.by)
}

/** Returns a broker's own cleaner backoff if it looks like a round value plus kdr's 1 ms, and otherwise null. */
export const findRaisedBackoff = ({ rights }: Survey, broker: string): Known<number | null> =>
  mapKnown(rights.known ? rights.value.settings : rights, (settings) => {
    const rows = [...settings].map((each) => JSON.parse(each) as readonly unknown[])
    const value = Number(rows.find(([id, key]) => String(id) === broker && key === CLEANER_BACKOFF.key)?.[2])
    return value % 10 === 1 ? value : null
  })

const REPLICA_ORDER_CHECK = {
  aspects: ['partitions'] as const,
  createTest:
    ({ partitions }: Survey) =>
    (item: LeftItem<'changed-replicas'>) =>
      ifKnown(partitions, (table) => table.find(item)?.replicas.join() === item.temporary.join()),
}

const CHECKS: { readonly [Kind in LeftKind]: KindCheck<Kind> } = {
  'deleted-sets': {
    aspects: ['members'],
    createTest:
      (now) =>
      ({ name }) =>
        ifKnown(findSet(now, name), (set) => set === null),
  },
  'parallel-sets': {
    aspects: ['members'],
    createTest:
      (now) =>
      ({ name }) =>
        ifKnown(findSet(now, name), (set) => set?.ordered === false),
  },
  'stopped-nodes': {
    aspects: ['members'],
    createTest:
      ({ members }) =>
      ({ name }) =>
        ifKnown(members, (nodes) => {
          const state =
            nodes.find((node) => node.name === name)?.state ?? unknown('the platform does not list it', 'platform')
          return ifKnown(state, (value) => value === 'stopped')
        }),
  },
  'paused-operator': {
    aspects: ['members'],
    createTest:
      ({ members }) =>
      () =>
        ifKnown(members, (nodes) =>
          nodes.some(({ operator }) => operator !== undefined)
            ? nodes.some(({ operator }) => operator?.pause?.run != null)
            : unknown('the resources of the operator could not be read', 'platform'),
        ),
  },
  'stopped-applications': {
    aspects: ['applications'],
    createTest:
      ({ applications }) =>
      ({ name }) =>
        ifKnown(applications, (all) => all.some((each) => each.name === name && each.replicas === 0 && !each.finished)),
  },
  'deleted-topics': {
    aspects: ['partitions', 'restore-signs'],
    createTest:
      ({ partitions }) =>
      ({ name }) =>
        ifKnown(partitions, (table) => table.topic(name) === undefined),
  },
  'blocked-topics': {
    aspects: ['contents'],
    createTest:
      (now) =>
      ({ name }) =>
        testOverrides(now, name, () => findUnblock(now, name) !== undefined),
  },
  'loading-topics': {
    aspects: ['partitions', 'restore-signs'],
    createTest: (now) => {
      const marked = new Set(now.restoreSigns?.loading)
      return ({ name, hasMarker }) => {
        if (marked.has(name)) return true
        if (!hasMarker) return testOverrides(now, name, hasLoadModeConfigs)
        // The marker is read together with the cleanup policy.
        return ifKnown(now.partitions, (table) => {
          const topic = table.topic(name)
          return topic !== undefined && ifKnown(topic.cleanupPolicy, () => topic.isLoading === true)
        })
      }
    },
  },
  fence: {
    aspects: ['partitions', 'restore-signs'],
    createTest: ({ restoreSigns, partitions }) => {
      const fenced = mapKnown(
        restoreSigns?.fenced ?? (partitions.known ? NOT_READ : partitions),
        ({ topics, groups }) => ({
          topic: new Set(topics),
          group: new Set(groups),
        }),
      )
      return ({ name, type }) => ifKnown(fenced, (names) => names[type].has(name))
    },
  },
  'suspended-retention': {
    aspects: ['contents'],
    createTest:
      (now) =>
      ({ name, settings }) =>
        testOverrides(
          now,
          name,
          (overrides) =>
            !hasLoadModeConfigs(overrides) && Object.keys(settings).every((key) => overrides.get(key) === '-1'),
        ),
  },
  'unmanaged-topics': {
    aspects: ['declarations'],
    createTest:
      ({ declarations = NOT_READ }) =>
      ({ name }) =>
        ifKnown(declarations, (declared) => declared?.topics.get(name)?.isManaged === false),
  },
  'postponed-quotas': {
    aspects: ['rights'],
    createTest:
      ({ rights }) =>
      ({ quota }) =>
        ifKnown(
          rights.known ? rights.value.quotas : rights,
          (keys) => !toQuotaKeys(quota).every((key) => keys.has(key)),
        ),
  },
  throttles: {
    aspects: ['brokers', 'partitions', 'throttles'],
    createTest: ({ throttles, brokers }) => {
      const byName = mapKnown(
        throttles,
        (all) => new Map(all.map(({ type, name, values }) => [`${type} ${name}`, values])),
      )
      // Only a broker itself reports its settings.
      const checkAnswers = (name: string) =>
        ifKnown(brokers, (all) =>
          ifKnown(all.find(({ id }) => String(id) === name)?.registered ?? known(true, 'survey'), (isUp) =>
            isUp ? false : unknown(`broker ${name} is down`, 'survey'),
          ),
        )
      return (item) =>
        ifKnown(byName, (all) => {
          const values = Object.entries(all.get(`${item.type} ${item.name}`) ?? {})
          return (
            values.some(([key, value]) => isKdrThrottle(item, key, value)) ||
            (item.type === 'broker' && checkAnswers(item.name))
          )
        })
    },
  },
  'unclean-election-off': {
    aspects: ['partitions'],
    createTest:
      ({ partitions }) =>
      ({ name }) =>
        ifKnown(partitions, (table) => {
          const topic = table.topic(name)
          return topic !== undefined && ifKnown(topic.uncleanElection, (isOn) => !isOn)
        }),
  },
  'changed-replicas': REPLICA_ORDER_CHECK,
  'moved-leaders': REPLICA_ORDER_CHECK,
  'cleaner-backoff': {
    aspects: ['rights'],
    createTest:
      (now) =>
      ({ name }) =>
        ifKnown(findRaisedBackoff(now, name), (value) => value !== null),
  },
  'import-mode': {
    aspects: ['members', 'registry', 'schemas'],
    createTest:
      ({ registry }) =>
      () =>
        ifKnown(registry, (view) => {
          const modes = view?.instances.map(({ mode }) => mode) ?? []
          const read = modes.filter((mode) => mode.known)
          return read.length > 0
            ? read.some(({ value }) => value === 'IMPORT')
            : ifKnown(modes[0] ?? NOT_READ, () => false)
        }),
  },
  'write-block': {
    aspects: ['contents', 'rights'],
    createTest: (now, pair) => {
      if (pair === undefined) return () => NOT_READ
      const { writeBlock } = pair.settings
      // With the kind `stop`, kdr changes nothing: the operator stops the producers.
      if (writeBlock.kind !== 'acl')
        return ({ name }) =>
          writeBlock.kind === 'size' &&
          testOverrides(now, name, (overrides) => overrides.get(SIZE_LIMIT_KEY) === BLOCKING_SIZE_LIMIT)
      const denied = mapKnown(now.rights.known ? now.rights.value.acls : now.rights, (keys) => {
        const acls = [...keys]
          .map(parseAclKey)
          .filter(
            ({ permission, operation, principal }) =>
              permission === 'DENY' && operation === 'WRITE' && writeBlock.principals.includes(principal),
          )
        return new Set(acls.map(({ resourceName }) => resourceName))
      })
      return ({ name }) => ifKnown(denied, (topics) => topics.has(name))
    },
  },
  'stopped-mirror': {
    aspects: [],
    createTest:
      (_, pair) =>
      ({ name }) => {
        if (pair === undefined) return NOT_READ
        const { state, detail, isPaused } = name === 'incoming' ? pair.incoming : pair.outgoing
        return state === 'unknown' ? isPaused === true || unknown(detail, 'mirror') : state === 'stopped'
      },
  },
}

const MOVE_ASPECTS: readonly SurveyAspect[] = ['members', 'applications', 'contents', 'rights', 'pair']

/** Lists the aspects that a survey needs for `checkLeftChanges`. */
export const listLeftAspects = (changes: readonly TemporaryChange[]): readonly SurveyAspect[] =>
  unique([
    ...changes.flatMap(({ kind, side }) => (side === undefined ? CHECKS[kind].aspects : MOVE_ASPECTS)),
    ...(listLeftItems(changes, 'loading-topics').every(({ hasMarker }) => hasMarker) ? [] : ['contents' as const]),
  ])

/** Gives the latest rebuild the applications that kdr keeps stopped, and that no journal names. */
const addMarkedApplications = (changes: readonly TemporaryChange[], { applications }: Survey) => {
  const named = new Set(listLeftItems(changes, 'stopped-applications').map(({ name }) => name))
  const marked = valueForDisplay(applications, []).flatMap(({ name, savedReplicas }) =>
    savedReplicas && !named.has(name) ? [{ name, replicas: savedReplicas }] : [],
  )
  const latest = changes.findLast(({ kind, side }) => kind === 'stopped-applications' && side === undefined)
  return changes.map((each) =>
    each === latest ? ({ ...each, items: [...each.items, ...marked] } as TemporaryChange) : each,
  )
}

export const markUnchecked = (changes: readonly TemporaryChange[], why: string): readonly LeftChange[] =>
  changes.flatMap((change) => (change.items.length === 0 ? [] : [{ ...change, state: 'unchecked', why }]))

const toState = (presence: Presence) => {
  if (typeof presence !== 'boolean' && !presence.known) return { state: 'unchecked', why: presence.why }
  return { state: (typeof presence === 'boolean' ? presence : presence.value) ? 'present' : 'gone' }
}

/** Stands for the topics that a rebuild has deployed as unmanaged. No journal names them, so the check reads the marks. */
export const MARKED_TOPICS: TemporaryChange = { kind: 'unmanaged-topics', run: null, items: [] }

export const checkLeftChanges = (changes: readonly TemporaryChange[], survey: Survey): readonly LeftChange[] =>
  addMarkedApplications(changes, survey).flatMap((change) => {
    if (change === MARKED_TOPICS) return findMarkedChanges(survey, changes).filter(({ kind }) => kind === change.kind)
    const { pair } = survey
    if (change.side !== undefined && pair === undefined)
      return markUnchecked([change], 'kdr has read only one cluster of the pair')
    const test = CHECKS[change.kind].createTest(pair && change.side === 'source' ? pair.source : survey, pair)
    const judged = change.items.map((item) => ({ item, result: toState(test(item as never)) }))
    return [...Map.groupBy(judged, ({ result }) => result.state).values()].map(
      (alike) => ({ ...change, items: alike.map(({ item }) => item), ...alike[0]?.result }) as LeftChange,
    )
  })

/** Finds the changes that kdr has marked on the platform's objects, apart from those that are already `listed`. */
export const findMarkedChanges = (
  { members, declarations = NOT_READ }: Survey,
  listed: readonly TemporaryChange[] = [],
): readonly LeftChange[] => {
  const paused = valueForDisplay(members, []).find(({ operator }) => operator?.pause?.run != null)
  const isPauseNew = paused !== undefined && listLeftItems(listed, 'paused-operator').length === 0
  const declared = valueForDisplay(declarations, null)
  const listedTopics = new Set(listLeftItems(listed, 'unmanaged-topics').map(({ name }) => name))
  const topics = (declared === null ? [] : listUnmanagedTopics(declared)).filter((name) => !listedTopics.has(name))
  const found: readonly LeftChange[] = [
    {
      kind: 'paused-operator',
      run: paused?.operator?.pause?.run ?? null,
      state: 'present',
      items: isPauseNew ? [{ name: paused.name }] : [],
    },
    { kind: 'unmanaged-topics', run: null, state: 'present', items: topics.map((name) => ({ name })) },
  ]
  return found.filter(({ items }) => items.length > 0)
}
