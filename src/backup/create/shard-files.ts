// The files that coordinate a sharded backup. They are: a plan for each shard, a record of what each shard has written,
// the overall plan, and the binding of a Kubernetes Job to its backup. This module names, validates, finds and discards
// them.
//
// Plans and results lie beside the archive, and are deleted when the shards are joined into one backup (the seal). A
// backup is in progress while its plan is in the store and its manifest file is not.

import * as v from 'valibot'
import type { BackupStore, BackupStoreReader } from '../../ports/backup-store.ts'
import { days, hours, type Instant, type Millis } from '../../units.ts'
import { toManifestFileName } from '../format/backup-manifest.ts'
import { countSchema } from '../format/count-schema.ts'
import { rfc3339TimeSchema } from '../format/json.ts'
import { archiveManifestSchema, inconsistentApplicationSchema } from '../format/manifest-json.ts'
import { listShownObjects } from '../read/sealed-hours.ts'
import { isOldJobMarker, JOB_MARKERS_FOLDER } from '../store/marker-files.ts'
import {
  hasObject,
  listStoredNames,
  listStoredObjects,
  putSmallObject,
  removeIfPermitted,
} from '../store/small-objects.ts'
import { withStoreLock } from '../store/store-lock.ts'
import type { BackupEventListener, CreateBackupPorts } from './options.ts'

const SHARDED_PLAN_SUFFIX = '.shards.json'

export const toShardedPlanName = (name: string): string => `${name}${SHARDED_PLAN_SUFFIX}`

/**
 * Returns the name of a shard's file. `plan` says what to read, `rows` is the manifest of what the shard wrote, and
 * `done` is written last.
 */
export const toShardFileName = (name: string, shard: number, what: 'plan' | 'rows' | 'done'): string =>
  `${name}.shard-${shard}.${what}.json`

export const hasShardFile = (
  store: BackupStoreReader,
  name: string,
  shard: number,
  what: 'plan' | 'done',
  signal: AbortSignal,
): Promise<boolean> => hasObject(store, toShardFileName(name, shard, what), signal)

/** Returns whether this is one of the plan or result files of the backup `name`. */
export const isShardFile = (file: string, name: string): boolean =>
  file.startsWith(`${name}.shard`) && file.endsWith('.json')

export const listShardFiles = async (
  store: BackupStoreReader,
  name: string,
  signal: AbortSignal,
): Promise<readonly string[]> =>
  (await listStoredNames(store, `${name}.`, signal)).filter((file) => isShardFile(file, name))

// The files of an older kdr have no checksum, so these schemas check every field that kdr uses.

const positiveSchema = v.pipe(countSchema, v.minValue(1))
const stringsSchema = v.array(v.string())
const offsetSchema = v.pipe(
  v.bigint(),
  v.check((value) => BigInt.asIntN(64, value) === value, 'must be an offset'),
)
const buildVersionSchema = <const Name extends string>(name: Name) =>
  v.literal(name, `expected ${name}: use the same version of kdr everywhere`)

/** The schemas of the lines of `<name>.shards.json`. `checkNewMetadata` checks the rest of the metadata. */
export const shardedBackupPlanSchema = {
  head: v.looseObject({
    schema: buildVersionSchema('kdr/shards/1'),
    of: positiveSchema,
    provisional: archiveManifestSchema,
    seen: v.looseObject({
      topics: stringsSchema,
      leftOut: v.array(v.object({ topic: v.string(), why: v.string() })),
      metadata: v.looseObject({ topics: v.array(v.looseObject({ name: v.string(), partitions: countSchema })) }),
      incomplete: stringsSchema,
      cutTime: v.exactOptional(rfc3339TimeSchema),
      chosen: v.looseObject({ forcedFull: v.nullable(v.string()) }),
    }),
    parts: positiveSchema,
    deployment: v.exactOptional(
      v.object({
        summary: v.object({ objects: v.record(v.string(), countSchema), lacks: stringsSchema }),
        entry: v.string(),
      }),
    ),
  }),
  row: v.strictObject({
    group: v.string(),
    state: v.string(),
    protocolType: v.string(),
    offsets: v.array(
      v.strictObject({
        topic: v.string(),
        partition: countSchema,
        offset: offsetSchema,
        leaderEpoch: v.number(),
        metadata: v.nullable(v.string()),
      }),
    ),
  }),
}

/** The schemas of the lines of `<name>.shard-1.plan.json`. */
export const backupShardPlanSchema = {
  head: v.looseObject({
    schema: buildVersionSchema('kdr/shard-plan/1'),
    shard: positiveSchema,
    provisional: archiveManifestSchema,
    topics: stringsSchema,
    schemasTopic: v.string(),
    parts: v.object({ first: positiveSchema, count: v.pipe(positiveSchema, v.maxValue(1_000_000)) }),
    rack: v.exactOptional(v.string()),
  }),
  row: v.object({
    plan: v.looseObject({
      topic: v.string(),
      partition: countSchema,
      topicId: v.nullable(v.string()),
      leaderEpoch: v.number(),
      logStart: offsetSchema,
      start: offsetSchema,
      end: offsetSchema,
      highWatermark: offsetSchema,
      since: v.nullable(v.number()),
      problem: v.nullable(v.string()),
      tail: v.nullish(
        v.object({
          end: offsetSchema,
          leftOut: v.array(v.object({ producerId: offsetSchema, from: offsetSchema, to: offsetSchema })),
        }),
      ),
      neededBy: v.nullish(v.object({ group: v.string(), from: offsetSchema })),
    }),
    committed: v.array(offsetSchema),
  }),
}

/** The schemas of the lines of `<name>.shard-1.done.json`. */
export const backupShardResultSchema = {
  head: v.looseObject({
    schema: buildVersionSchema('kdr/shard/1'),
    parts: v.array(v.object({ name: v.string(), bytes: countSchema })),
    incomplete: stringsSchema,
    inconsistent: v.exactOptional(v.array(inconsistentApplicationSchema)),
    partitions: countSchema,
    records: countSchema,
    bytes: countSchema,
    rows: v.exactOptional(v.string()),
  }),
  row: v.object({ place: v.string(), indexes: v.array(v.strictTuple([offsetSchema, v.nullable(countSchema)])) }),
}

/** Every shard must begin within this time after the plan was written. A worker does not join an older plan. */
const JOIN_WINDOW_MS: Millis = hours(1)

/** A sharded backup that is not sealed after this time counts as abandoned. */
const MAX_BACKUP_DURATION_MS: Millis = days(7)

export interface PendingShardedBackup {
  readonly name: string
  readonly since: Instant
}

export const isShardedBackupAbandoned = ({ since }: PendingShardedBackup, now: Instant): boolean =>
  since < now - MAX_BACKUP_DURATION_MS

/** Lists the sharded backups that have a plan but are not sealed, newest first. */
export const listPendingShardedBackups = async (
  store: BackupStoreReader,
  signal: AbortSignal,
): Promise<readonly PendingShardedBackup[]> => {
  const pending: PendingShardedBackup[] = []
  for (const { name: file, modified } of (await listShownObjects(store, signal)).objects.toReversed()) {
    const name = file.slice(0, -SHARDED_PLAN_SUFFIX.length)
    if (file === toShardedPlanName(name) && !(await hasObject(store, toManifestFileName(name), signal)))
      pending.push({ name, since: modified })
  }
  return pending
}

/** Returns the name of the newest backup with `of` shards that still lacks this shard, or null if there is none. */
export const findBackupAwaitingShard = async (
  store: BackupStoreReader,
  shard: number,
  of: number,
  now: Instant,
  signal: AbortSignal,
) => {
  for (const { name, since } of await listPendingShardedBackups(store, signal)) {
    if (since < now - JOIN_WINDOW_MS) continue
    const has = (number: number, what: 'plan' | 'done') => hasShardFile(store, name, number, what, signal)
    // The backup has exactly `of` shards if there is a plan for that shard, and none for the next.
    if ((await has(of, 'plan')) && !(await has(of + 1, 'plan')) && !(await has(shard, 'done'))) return name
  }
  return null
}

// A binding ties the workers of one Job to one backup. It is an empty file whose name has all the data:
// jobs/TOKEN.full_backup_20261123_031500. The token is unique to the Job, so a worker that Kubernetes restarts finds
// its backup again, even after it was sealed. The name has a dot instead of a slash, because a store does not list
// folders within a folder.

/** Returns the prefix of a Job's bindings. The name of the backup follows it, and has no dot. */
const buildBindingPrefix = (jobToken: string): string => `${JOB_MARKERS_FOLDER}${jobToken}.`

export const bindJobToBackup = (store: BackupStore, jobToken: string, name: string, signal: AbortSignal) =>
  putSmallObject(store, `${buildBindingPrefix(jobToken)}${name}`, '\n', signal)

/** Returns the backup of this Job whose plan is complete, or which is sealed, or null if there is none yet. */
export const findJobBackup = async (
  store: BackupStoreReader,
  jobToken: string,
  signal: AbortSignal,
): Promise<string | null> => {
  const prefix = buildBindingPrefix(jobToken)
  const names = (await listStoredNames(store, prefix, signal)).map((binding) => binding.slice(prefix.length))
  for (const name of names.reverse())
    if (
      (await hasObject(store, toShardedPlanName(name), signal)) ||
      (await hasObject(store, toManifestFileName(name), signal))
    )
      return name
  return null
}

/** Deletes the bindings of old Jobs, and the files of a worker that was killed while it planned for this Job. */
export const removeStaleJobBindings = async (
  store: BackupStore,
  jobToken: string,
  now: Instant,
  signal: AbortSignal,
): Promise<void> => {
  const stale: string[] = []
  for (const marker of await listStoredObjects(store, JOB_MARKERS_FOLDER, signal)) {
    const { name } = marker
    const own = name.startsWith(buildBindingPrefix(jobToken))
    if (own) stale.push(...(await listShardFiles(store, name.slice(name.lastIndexOf('.') + 1), signal)))
    if (own || isOldJobMarker(marker, now)) stale.push(name)
  }
  await removeIfPermitted(store, stale, signal)
}

/**
 * The outcome of discarding a sharded backup. `deleted`: its files are gone. `backup`: it was sealed meanwhile, and
 * stays. `unsealed`: every shard is stored, so it stays for `kdr backup seal`.
 */
export type ShardDiscardResult = 'deleted' | 'unsealed' | 'backup'

/** Returns whether the overall plan exists, and every planned shard has finished. */
const hasAllShards = (name: string, files: readonly string[]): boolean => {
  const plans = files.filter((file) => /\.shard-\d+\.plan\.json$/.test(file))
  return (
    files.includes(toShardedPlanName(name)) &&
    plans.every((file) => files.includes(file.replace(/plan\.json$/, 'done.json')))
  )
}

/** Deletes the files of an abandoned sharded backup. No worker may still run. Throws the store's errors. */
export const discardShardedBackup = (
  { store, clock }: Pick<CreateBackupPorts, 'store' | 'clock'>,
  name: string,
  { holder, report }: { readonly holder: string; readonly report: BackupEventListener },
  signal: AbortSignal,
): Promise<ShardDiscardResult> =>
  withStoreLock(store, { holder, wait: { clock, report } }, signal, async () => {
    if (await hasObject(store, toManifestFileName(name), signal)) return 'backup'
    // The overall plan sorts last among these files, and so is deleted last. As long as it exists, kdr knows that the
    // remaining files belong to an unfinished backup.
    const files = await listStoredNames(store, `${name}.`, signal)
    if (hasAllShards(name, files)) return 'unsealed'
    const bindings = (await listStoredNames(store, JOB_MARKERS_FOLDER, signal)).filter((binding) =>
      binding.endsWith(`.${name}`),
    )
    await store.remove([...files, ...bindings], signal)
    return 'deleted'
  })
