// Says which tasks make a temporary change, and which take one back. The rules go by the ids and targets in a journal,
// so they also cover the runs of older releases. Every other task that changes something must be listed as a repair in
// test/simulated/runs/left-changes.test.ts.

import { type ClientQuota, showsLoadMarker } from '../../model/contents.ts'
import type { LeftItem, LeftKind, TemporaryChange } from '../../model/left-changes.ts'
import { formatPartition } from '../../model/partitions.ts'
import { describeQuota } from '../../model/quotas.ts'
import type { TopicPartition } from '../../ports/kafka.ts'

type Side = TemporaryChange['side']
type Settings = Readonly<Record<string, string>>
type Named = { readonly name: string }
type Topics = { readonly topics: readonly string[] }

/** The temporary changes so far, while a journal is read. */
export interface ChangeLedger {
  /** `source` in a move, and otherwise undefined. */
  readonly source: Side
  add<Kind extends LeftKind>(kind: Kind, items: readonly LeftItem<Kind>[], side?: Side): void
  find<Kind extends LeftKind>(kind: Kind, item: Named): LeftItem<Kind> | undefined
  remove(kind: LeftKind, items: readonly Named[] | 'all', side?: Side): void
  /** Lists the results of these earlier tasks of the run, oldest first. */
  listResults<T>(...tasks: readonly string[]): readonly T[]
}

type Rule<Target = never> = (ledger: ChangeLedger, target: Target) => void

interface TaskRules {
  /** Applies from the task's intent on, because the change may have happened without a result in the journal. */
  readonly begun?: Rule
  /** Applies once the task was seen to work. */
  readonly done?: Rule
}

const toItems = (names: readonly string[]): readonly Named[] => names.map((name) => ({ name }))

const forTasks = (ids: readonly string[], rules: TaskRules) => Object.fromEntries(ids.map((id) => [id, rules]))

/** Returns the ids that these tasks have in the stages of a restore. */
const inStages = (...ids: readonly string[]): readonly string[] =>
  ids.flatMap((id) => [id, `first-${id}`, `written-${id}`])

// Nodes and applications

type Nodes = { readonly member?: string; readonly members?: readonly string[] }
const listJournalledNodes = ({ member, members }: Nodes) => toItems(members ?? (member === undefined ? [] : [member]))

const stopNodesRule: Rule<Nodes> = (ledger, target) => ledger.add('stopped-nodes', listJournalledNodes(target))
const startNodesRule: Rule<Nodes> = (ledger, target) => ledger.remove('stopped-nodes', listJournalledNodes(target))

/** A restart stops the node first, unless it has no incarnation. */
const RESTART: TaskRules = {
  begun: (ledger, target: Nodes & { readonly uid?: string | null }) => target.uid && stopNodesRule(ledger, target),
  done: startNodesRule,
}

interface Applications {
  readonly applications?: readonly LeftItem<'stopped-applications'>[]
  readonly unscalable?: readonly string[]
}

const stopApplicationsRule: Rule<Applications> = (ledger, { applications = [], unscalable = [] }) => {
  const stopped = applications.filter(({ name }) => !unscalable.includes(name)).toReversed()
  const items = stopped.map(({ name, replicas }) => ({ name, replicas }))
  ledger.add('stopped-applications', items, ledger.source)
}

const startApplicationsRule: Rule<Applications> = (ledger, { applications = [] }) =>
  ledger.remove('stopped-applications', applications)

/**
 * A rebuild also keeps the applications stopped that its deployment creates, or that an earlier run has stopped. Its
 * journal does not name them, so it gets an entry without items, which the check fills from kdr's marks.
 */
const keepApplicationsStopped = (ledger: ChangeLedger): void => {
  if (ledger.listResults('find-applications').length > 0) ledger.add('stopped-applications', [])
}

// Replicas

type Assigned = TopicPartition & { readonly assigned?: readonly number[] }
type Election = Assigned & { readonly reordered?: readonly number[] | null }
type Reordering = TopicPartition & Readonly<Record<'order' | 'replicas', readonly number[]>>
type Refetch = TopicPartition & Readonly<Record<'kept' | 'replicas', readonly number[]>>

const toPartitionItem = ({ topic, partition }: TopicPartition) => ({
  name: formatPartition({ topic, partition }),
  topic,
  partition,
})

const reorderReplicasRule: Rule<readonly Election[]> = (ledger, elections) => {
  const recorded = ledger
    .listResults<{ readonly endangered?: readonly Assigned[] }>(
      'record-replicas',
      'compare-replicas',
      'compare-stopped-replicas',
    )
    .flatMap(({ endangered = [] }) => endangered)
  const firstOrders = new Map(recorded.toReversed().map((each) => [formatPartition(each), each.assigned]))
  const items = elections.flatMap(({ reordered, assigned, ...at }) => {
    const replicas = assigned ?? firstOrders.get(formatPartition(at)) ?? null
    return reordered ? [{ ...toPartitionItem(at), temporary: reordered, replicas }] : []
  })
  ledger.add('changed-replicas', items)
}

/** A move that is planned again after its reassignment sees kdr's own order, and must not take it for the old one. */
const moveLeadersRule: Rule<{ readonly moves: readonly Reordering[] }> = (ledger, { moves }) => {
  const items = moves.map(({ order, replicas, ...at }) => {
    const earlier = ledger.find('moved-leaders', toPartitionItem(at))
    const isRepeated = earlier?.temporary.join() === replicas.join() && replicas.at(-1) === order.at(-1)
    return { ...toPartitionItem(at), temporary: order, replicas: isRepeated ? earlier.replicas : replicas }
  })
  ledger.add('moved-leaders', items)
}

// Restores

interface JournalledPlan {
  readonly topics?: readonly {
    readonly target: string
    readonly load: Settings
    readonly final: Settings
    readonly leftRetention?: Readonly<Record<string, string | null>> | null
  }[]
  readonly beyond?: readonly { readonly topic: string; readonly rescued?: Settings | null }[]
}

const readRestorePlan = (ledger: ChangeLedger) => {
  const { topics = [], beyond = [] } = ledger.listResults<JournalledPlan>('check-target', 'plan-topic').at(-1) ?? {}
  return {
    topics: new Map(topics.map((each) => [each.target, each])),
    beyond: new Map(beyond.map(({ topic, rescued }) => [topic, rescued ?? {}])),
  }
}

const enterLoadModeRule: Rule<Topics> = (ledger, { topics }) => {
  const plans = readRestorePlan(ledger).topics
  const items = topics.map((name) => {
    const plan = plans.get(name)
    if (plan === undefined) return { name, settings: null, hasMarker: true }
    const settings = { ...Object.fromEntries(Object.keys(plan.load).map((key) => [key, null])), ...plan.final }
    return { name, settings, hasMarker: showsLoadMarker(new Map(Object.entries(plan.load))) }
  })
  ledger.add('loading-topics', items)
  keepApplicationsStopped(ledger)
}

const suspendRetention: Rule<Topics> = (ledger, { topics }) => {
  const plan = readRestorePlan(ledger)
  const items = topics.flatMap((name) => {
    const { final = {}, leftRetention } = plan.topics.get(name) ?? {}
    const own = Object.fromEntries(['retention.ms', 'retention.bytes'].map((key) => [key, final[key] ?? null]))
    const settings = { ...(leftRetention ?? own), ...plan.beyond.get(name) }
    // A topic that had no limit before its retention was lowered has nothing to turn on.
    const wasUnlimited =
      settings['retention.ms'] === '-1' &&
      (settings['retention.bytes'] ?? '-1') === '-1' &&
      'retention.ms' in (plan.beyond.get(name) ?? {})
    return (leftRetention || plan.beyond.has(name)) && !wasUnlimited ? { name, settings } : []
  })
  ledger.add('suspended-retention', items)
}

const addTopics =
  (
    kind: 'deleted-topics' | 'blocked-topics' | 'unmanaged-topics' | 'unclean-election-off' | 'write-block',
    side?: Side,
  ): Rule<Topics> =>
  (ledger, { topics }) =>
    ledger.add(kind, toItems(topics), side)

const removeTopics =
  (...kinds: readonly LeftKind[]): Rule<Topics> =>
  (ledger, { topics }) => {
    for (const kind of kinds) ledger.remove(kind, toItems(topics))
  }

/** Up to kdr 0.10.0, the recovery of a topic had a single one as its target. */
type Replaced = Topics | { readonly topic: string }
const toTopics = (target: Replaced): Topics => ('topic' in target ? { topics: [target.topic] } : target)

const replaceTopics: Rule<Topics> = (ledger, target) => {
  addTopics('deleted-topics')(ledger, target)
  addTopics('blocked-topics')(ledger, target)
  enterLoadModeRule(ledger, target)
}

type Fence = Topics & { readonly groups: readonly string[] }
const listFenced = ({ topics, groups }: Fence): readonly LeftItem<'fence'>[] => [
  ...topics.map((name) => ({ name, type: 'topic' as const })),
  ...groups.map((name) => ({ name, type: 'group' as const })),
]

type Throttles = { readonly throttled: readonly LeftItem<'throttles'>[] }
type Sets = { readonly sets: readonly Named[] }

/** The tasks that make a temporary change, or take one back. */
export const TEMPORARY_TASKS: Readonly<Record<string, TaskRules>> = {
  ...forTasks(['stop-remains', 'stop-to-clear', 'stop-crash-loop', 'hold-brokers', 'hold-missing-pods'], {
    begun: stopNodesRule,
  }),
  ...forTasks(
    [
      'stop-member',
      'stop-follower',
      'stop-odd-member',
      'stop-foreign-member',
      'stop-empty-member',
      'stop-controllers',
      'stop-broker',
      'stop-sets',
    ],
    {
      begun: stopNodesRule,
    },
  ),
  ...forTasks(
    [
      'start-broker',
      'start-stopped-broker',
      'abandon-start-node',
      'start-member',
      'start-member-again',
      'start-follower',
      'start-odd-member',
      'start-controllers',
    ],
    {
      done: startNodesRule,
    },
  ),
  ...forTasks(['restart-registry', 'restart-for-import', 'restart-unwritable'], RESTART),
  // This id restarts a node in the recovery of the registry, and starts applications in a rebuild.
  'start-registry': {
    ...RESTART,
    done: (ledger, target: Nodes & Applications) => {
      startNodesRule(ledger, target)
      startApplicationsRule(ledger, target)
    },
  },
  'hold-applications': { begun: stopApplicationsRule },
  'hold-other-application': { begun: stopApplicationsRule },
  'apply-deployment': { begun: keepApplicationsStopped },
  ...forTasks(['first-start-registry', 'start-connect', 'start-applications'], { done: startApplicationsRule }),

  'pause-operator': {
    begun: (ledger, { member }: { member: string }) => ledger.add('paused-operator', toItems([member])),
  },
  'unpause-operator': {
    done: (ledger, target: Nodes) => {
      ledger.remove('paused-operator', 'all')
      startNodesRule(ledger, target)
    },
  },
  'free-ordinals': {
    begun: (ledger, { sets }: Sets) =>
      ledger.add(
        'parallel-sets',
        sets.map(({ name }) => ({ name })),
      ),
  },
  ...forTasks(['order-ordinals', 'create-statefulset'], {
    done: (ledger, { sets }: Sets) => {
      ledger.remove('parallel-sets', sets)
      ledger.remove('deleted-sets', sets)
    },
  }),

  'lay-throttle': {
    begun: (ledger, { throttled }: Throttles) =>
      ledger.add(
        'throttles',
        throttled.map(({ name, type, before = {} }) => ({ name, type, before })),
      ),
  },
  'lift-throttle': { done: (ledger) => ledger.remove('throttles', 'all') },
  'disable-unclean': { begun: addTopics('unclean-election-off') },
  'elect-unclean': {
    // Up to kdr 0.8.0, the target was a single election.
    begun: (ledger, target: Election | { elections: readonly Election[] }) =>
      reorderReplicasRule(ledger, 'elections' in target ? target.elections : [target]),
  },
  ...forTasks(['elect-whole', 'elect-furthest', 'elect-longer', 'elect-by-logs', 'elect-by-logs-with-loss'], {
    begun: (ledger, { elections }: { elections: readonly Election[] }) => reorderReplicasRule(ledger, elections),
  }),
  ...forTasks(['restore-order', 'abandon-restore-replicas'], {
    done: (ledger, { orders }: { orders: readonly TopicPartition[] }) =>
      ledger.remove('changed-replicas', orders.map(toPartitionItem)),
  }),
  'leave-slow-broker': { begun: moveLeadersRule },
  'fetch-again': {
    begun: (ledger, { refetches }: { refetches: readonly Refetch[] }) =>
      ledger.add(
        'changed-replicas',
        refetches.map((each) => ({ ...toPartitionItem(each), temporary: each.kept, replicas: each.replicas })),
      ),
    done: (ledger, { refetches }: { refetches: readonly Refetch[] }) =>
      ledger.remove('changed-replicas', refetches.map(toPartitionItem)),
  },
  'restart-cleaners': {
    begun: (ledger, { brokers }: { brokers: readonly number[] }) =>
      ledger.add('cleaner-backoff', toItems(brokers.map(String))),
    done: (ledger) => ledger.remove('cleaner-backoff', 'all'),
  },
  'abandon-restore-backoff': { done: (ledger) => ledger.remove('cleaner-backoff', 'all') },

  'enter-import': {
    begun: (ledger, { url }: { url: string }) => {
      const [before] = ledger.listResults<{ readonly mode?: string | null }>('check-registry')
      ledger.add('import-mode', [{ name: url, mode: before?.mode ?? 'READWRITE' }])
    },
  },
  'leave-import': { done: (ledger) => ledger.remove('import-mode', 'all') },

  'fence-clients': { begun: (ledger, fence: Fence) => ledger.add('fence', listFenced(fence)) },
  ...forTasks([...inStages('lift-fence'), 'last-lift-fence', 'abandon-lift-fence'], {
    done: (ledger, fence: Fence) => ledger.remove('fence', listFenced(fence)),
  }),
  'plan-quotas': {
    done: (ledger, { quotas }: { quotas: readonly ClientQuota[] }) =>
      ledger.add(
        'postponed-quotas',
        quotas.map((quota) => ({
          name: describeQuota(quota),
          quota,
        })),
      ),
  },
  // It removes only quotas that `plan-quotas` has listed.
  'lift-own-quotas': {},
  'restore-own-quotas': { done: (ledger) => ledger.remove('postponed-quotas', 'all') },
  'delete-topics': { begun: addTopics('deleted-topics') },
  'create-topics': { begun: enterLoadModeRule, done: removeTopics('deleted-topics') },
  ...forTasks(['replace-topic', 'written-replace-topics'], {
    begun: (ledger, target: Replaced) => replaceTopics(ledger, toTopics(target)),
    done: (ledger, target: Replaced) => removeTopics('deleted-topics', 'blocked-topics')(ledger, toTopics(target)),
  }),
  'abandon-delete-topics': {
    begun: (ledger, { topics }: { topics: readonly { readonly topic: string }[] }) =>
      ledger.add('blocked-topics', toItems(topics.map(({ topic }) => topic))),
    done: (ledger) => ledger.remove('blocked-topics', 'all'),
  },
  'unblock-topics': { done: removeTopics('blocked-topics') },
  ...forTasks(inStages('enter-load-mode'), { begun: enterLoadModeRule }),
  // A run that continues the load of an earlier one finds the topics in load mode, and takes them over.
  ...forTasks(inStages('preserve-offsets', 'load-data'), {
    begun: (ledger) => {
      const finished = new Set(
        ledger.listResults<Topics>(...inStages('restore-configs')).flatMap(({ topics }) => topics),
      )
      enterLoadModeRule(ledger, {
        topics: [...readRestorePlan(ledger).topics.keys()].filter((name) => !finished.has(name)),
      })
    },
  }),
  ...forTasks(inStages('restore-configs'), {
    begun: suspendRetention,
    done: removeTopics('loading-topics', 'deleted-topics'),
  }),
  ...forTasks(['expire-old', 'restore-retention'], {
    done: (ledger, { topics }: { topics: readonly { readonly topic: string }[] }) =>
      ledger.remove('suspended-retention', toItems(topics.map(({ topic }) => topic))),
  }),
  ...forTasks(inStages('unmanage-topics'), { begun: addTopics('unmanaged-topics') }),
  ...forTasks(['manage-topics', 'manage-expiring-topics', 'manage-kept-topics', 'manage-kept-expiring-topics'], {
    done: removeTopics('unmanaged-topics', 'suspended-retention'),
  }),
  ...forTasks(['abandon-manage-kept-topics', 'abandon-manage-kept-expiring-topics'], {
    done: removeTopics('unmanaged-topics'),
  }),
  ...forTasks(['abandon-keep-topics', 'abandon-reset-settings'], { done: removeTopics('loading-topics') }),

  'fence-source': { begun: addTopics('write-block', 'source') },
  'fence-target': { begun: addTopics('write-block', 'target') },
  'switch-active': { done: (ledger) => ledger.remove('write-block', 'all', 'target') },
  'hold-primary': {
    begun: (
      ledger,
      { sets, running }: { sets: readonly (Named & { replicas: number })[]; running: readonly Named[] },
    ) => {
      const pods = sets.flatMap(({ name, replicas }) => Array.from({ length: replicas }, (_, at) => `${name}-${at}`))
      ledger.add('stopped-nodes', toItems([...pods, ...running.map(({ name }) => name)]), 'source')
    },
  },
  ...forTasks(['stop-mirror', 'stop-unseeded-mirror'], {
    begun: (ledger) => ledger.add('stopped-mirror', toItems(['incoming']), 'target'),
  }),
  'start-mirror': { done: (ledger) => ledger.remove('stopped-mirror', 'all', 'target') },
  'stop-outgoing-mirror': { begun: (ledger) => ledger.add('stopped-mirror', toItems(['outgoing']), 'source') },
  'start-outgoing-mirror': { done: (ledger) => ledger.remove('stopped-mirror', 'all', 'source') },
}
