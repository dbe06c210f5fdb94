// Defines the temporary changes that a run may leave behind if it ends early. A finished run takes them back. A repair,
// such as the start of a broker, is not among them.
//
// The list is made in three parts: engine/left-changes/journal.ts reads it from a journal, check.ts compares it with a
// survey, and describe.ts adds the sentences and commands.

import type { Message } from './advice.ts'

/** Changes of settings, by key. A value of null removes the setting. */
type SettingChanges = Readonly<Record<string, string | null>>

/** For each kind of change, what an item has apart from its name. */
interface ItemDetails {
  /** StatefulSets whose recreation was cut off. `file` is the manifest in the run's folder. */
  'deleted-sets': { readonly file: string }
  'stopped-nodes': unknown
  /** `replicas` is the number of instances to start again. */
  'stopped-applications': { readonly replicas: number }
  /** The name is that of any node that the Kubernetes operator runs. */
  'paused-operator': unknown
  /** StatefulSets that kdr has changed from OrderedReady to Parallel. */
  'parallel-sets': unknown
  /** Topics that a restore has not finished. `settings` ends the load mode, and is null if the plan is not known. */
  'loading-topics': { readonly settings: SettingChanges | null }
  fence: { readonly type: 'topic' | 'group' }
  /** Restored topics whose retention is off. `settings` turns it on, and Kafka then deletes the older records. */
  'suspended-retention': { readonly settings: SettingChanges }
  /** Topics that kdr has taken from their Kubernetes operator. */
  'unmanaged-topics': unknown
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
  /** Brokers on which kdr was cut off while it changed log.cleaner.backoff.ms by 1 ms and back. */
  'cleaner-backoff': unknown
  /** The name is the URL of the Schema Registry, and `mode` is its mode before the run. */
  'import-mode': { readonly mode: string }
  /** The topics with the write block of a move. */
  'write-block': unknown
  /** The name is the direction of the mirror in a move: `incoming` or `outgoing`. */
  'stopped-mirror': unknown
}

export type LeftKind = keyof ItemDetails
export type LeftItem<Kind extends LeftKind = LeftKind> = { readonly name: string } & ItemDetails[Kind]

/** The things of one kind that a run has changed, or was about to change. */
export type TemporaryChange<Kind extends LeftKind = LeftKind> = {
  [Each in Kind]: {
    readonly kind: Each
    /** The id of the run, or null if only a mark in the cluster shows the change. */
    readonly run: string | null
    /** Set in a move: the cluster that has the change. */
    readonly side?: 'source' | 'target'
    readonly items: readonly LeftItem<Each>[]
  }
}[Kind]

export type LeftState = { readonly state: 'present' | 'gone' } | { readonly state: 'unchecked'; readonly why: string }

/** A change after its comparison with the cluster. Items in different states are in different entries. */
export type LeftChange<Kind extends LeftKind = LeftKind> = TemporaryChange<Kind> & LeftState

/** A change as screens and JSON show it. */
export type DescribedChange<Text = Message> = LeftChange & {
  readonly what: Text
  /** The first of `commands`. */
  readonly command: Text
  /** The commands that take the change back. */
  readonly commands: readonly Text[]
}

/** Lists the items of one kind that are, or may be, still there. */
export const listLeftItems = <Kind extends LeftKind>(
  changes: readonly (TemporaryChange & Partial<LeftState>)[],
  kind: Kind,
): readonly LeftItem<Kind>[] =>
  changes.flatMap((each) => (each.kind === kind && each.state !== 'gone' ? (each.items as LeftItem<Kind>[]) : []))
