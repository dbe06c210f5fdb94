// Defines the temporary changes that a run may leave behind if it ends early. A finished run takes them back, apart
// from `moved-leaders` and `suspended-retention`. A repair, such as the start of a broker, is not among them.
//
// The list is made in three parts: engine/left-changes/journal.ts reads it from a journal, check.ts compares it with a
// survey, and describe.ts adds the sentences and commands.

import { kdr, type Message } from './advice.ts'
import type { ClientQuota } from './contents.ts'
import type { PairRunKind } from './pair/pair.ts'

/** Changes of settings, by key. A value of null removes the setting. */
export type SettingChanges = Readonly<Record<string, string | null>>

/** For each kind of change, what an item has apart from its name. */
interface ItemDetails {
  /** StatefulSets whose recreation was cut off. `file` is the manifest in the run's folder. */
  'deleted-sets': { readonly file: string }
  /** Topics that a restore has deleted in order to replace them. */
  'deleted-topics': unknown
  /** Topics that refuse writes, because kdr was about to delete them. */
  'blocked-topics': unknown
  'stopped-nodes': unknown
  /** `replicas` is the number of instances to start again. */
  'stopped-applications': { readonly replicas: number }
  /** The name is that of any node that the Kubernetes operator runs. */
  'paused-operator': unknown
  /** StatefulSets that kdr has changed from OrderedReady to Parallel. */
  'parallel-sets': unknown
  /** Topics that a restore has not finished. `settings` ends the load mode, and is null if the plan is not known. */
  'loading-topics': {
    readonly settings: SettingChanges | null
    /** False if an older kdr began the load, and set no load marker. */
    readonly hasMarker: boolean
  }
  fence: { readonly type: 'topic' | 'group' }
  /** Restored topics whose retention is off. `settings` turns it on, and Kafka then deletes the older records. */
  'suspended-retention': { readonly settings: SettingChanges }
  /** Topics that kdr has taken from their Kubernetes operator. */
  'unmanaged-topics': unknown
  /** Quotas that a restore sets only after its load, because they would throttle it. The name is the entity. */
  'postponed-quotas': { readonly quota: ClientQuota }
  /** `before` has the throttle settings from before the run. */
  throttles: { readonly type: 'broker' | 'topic'; readonly before: Readonly<Record<string, string>> }
  /** A finished run leaves this setting too, because unclean elections lose records. */
  'unclean-election-off': unknown
  /** Partitions whose replicas kdr has set to `temporary`. `replicas` is their own list, or null if it is not known. */
  'changed-replicas': {
    readonly topic: string
    readonly partition: number
    readonly temporary: readonly number[]
    readonly replicas: readonly number[] | null
  }
  /** Partitions in which kdr has put a slow broker last. Only the operator gives it its leaderships back. */
  'moved-leaders': ItemDetails['changed-replicas'] & { readonly replicas: readonly number[] }
  /** Brokers on which kdr was cut off while it changed log.cleaner.backoff.ms by 1 ms and back. */
  'cleaner-backoff': unknown
  /** The name is the URL of the Schema Registry, and `mode` is its mode before the run. */
  'import-mode': { readonly mode: string }
  /** The topics with the write block of a move. */
  'write-block': unknown
  /** The name is the direction of the mirror in a move: `incoming` or `outgoing`. */
  'stopped-mirror': unknown
}

/** The kinds of changes, the most urgent first. */
export const LEFT_KINDS = [
  'deleted-sets',
  'deleted-topics',
  'blocked-topics',
  'stopped-nodes',
  'stopped-applications',
  'write-block',
  'stopped-mirror',
  'loading-topics',
  'fence',
  'import-mode',
  'paused-operator',
  'unmanaged-topics',
  'suspended-retention',
  'postponed-quotas',
  'changed-replicas',
  'moved-leaders',
  'throttles',
  'parallel-sets',
  'unclean-election-off',
  'cleaner-backoff',
] as const

export type LeftKind = (typeof LEFT_KINDS)[number]
export type LeftItem<Kind extends LeftKind = LeftKind> = { readonly name: string } & ItemDetails[Kind]

/** The things of one kind that a run has changed, or was about to change. */
export type TemporaryChange<Kind extends LeftKind = LeftKind> = {
  [Each in Kind]: {
    readonly kind: Each
    /** The id of the run, or null if only a mark in the cluster shows the change. */
    readonly run: string | null
    /** Set in a move: the cluster that has the change. */
    readonly side?: 'source' | 'target'
    readonly move?: { readonly pair: string; readonly kind: PairRunKind }
    readonly items: readonly LeftItem<Each>[]
  }
}[Kind]

type LeftState = { readonly state: 'present' | 'gone' } | { readonly state: 'unchecked'; readonly why: string }

/** A change after its comparison with the cluster. Items in different states are in different entries. */
export type LeftChange<Kind extends LeftKind = LeftKind> = TemporaryChange<Kind> & LeftState

/** A change as screens and JSON show it. */
export type DescribedChange<Text = Message> = LeftChange & {
  readonly what: string
  /** What the commands do, or when to run them. */
  readonly undo: string
  /** The first of `commands`. */
  readonly command: Text
  /** The commands that take the change back. */
  readonly commands: readonly Text[]
}

/** Whether the change is still to be taken back after its run has finished. */
export const outlastsRun = ({ kind }: TemporaryChange): boolean =>
  kind === 'moved-leaders' || kind === 'suspended-retention'

/** The command that turns retention on again for all topics on which a run has left it off. */
export const formatRetentionReturn = (): Message => kdr('backup', 'restore', 'latest', 'retention')

export const formatLeftChange = (change: DescribedChange<unknown>): string =>
  change.state === 'unchecked' ? `${change.what} (not checked: ${change.why})` : change.what

/** Lists the items of one kind that are, or may be, still there. */
export const listLeftItems = <Kind extends LeftKind>(
  changes: readonly (TemporaryChange & Partial<LeftState>)[],
  kind: Kind,
): readonly LeftItem<Kind>[] =>
  changes.flatMap((each) => (each.kind === kind && each.state !== 'gone' ? (each.items as LeftItem<Kind>[]) : []))

// The values by which kdr recognises its own changes of settings.

/**
 * kdr's rate for each broker. It copies about 3 TB a day, and leaves enough of a gigabit link for clients. The number
 * is not round, so that a later run recognises the throttle of an earlier one.
 */
export const THROTTLE_BYTES_PER_SECOND = '40000007'
export const ALL_REPLICAS = '*'

/** Whether kdr has set this value: its special rate on a broker, or `*` on a topic that did not have it before. */
export const isKdrThrottle = (
  { type, before }: LeftItem<'throttles'>,
  key: string,
  value: string | undefined,
): boolean =>
  type === 'broker' ? value === THROTTLE_BYTES_PER_SECOND : value === ALL_REPLICAS && before[key] !== ALL_REPLICAS

export const CLEANER_BACKOFF = { key: 'log.cleaner.backoff.ms', defaultValue: '15000' } as const
