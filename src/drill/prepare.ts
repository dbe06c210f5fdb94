// Prepares a cluster for a drill, before the drill breaks it on purpose. It creates what the recovery will need:
// schemas and their export for a Schema Registry drill, or backups for a drill of a complete loss.
//
// The ledger is the topic to which a drill writes records, to check later that none is lost.
import { createBackup } from '../backup/create/create-backup.ts'
import type { CreateBackupOptions } from '../backup/create/options.ts'
import { serializeSchemaManifest } from '../backup/format/schema-manifest.ts'
import { openVerifiedChain } from '../backup/read/chain.ts'
import { DEFAULT_RESTORE_OPTIONS } from '../backup/restore/options.ts'
import { writeSavedSurvey } from '../backup/store/saved-surveys.ts'
import { compact } from '../collections.ts'
import { errorMessage, KdrError, unlessAborted } from '../errors.ts'
import { joinTruncated } from '../judgement/findings.ts'
import { getRegistryView } from '../judgement/schema-registry.ts'
import { explainUnread, listAllBrokerIds, type SurveyWith } from '../model/facts.ts'
import { isKnownTrue, valueOrSafeChoice } from '../model/known.ts'
import { onRefusal } from '../model/missed-answers.ts'
import type { SavedSurvey } from '../model/saved-survey.ts'
import {
  describeSchemaVersion,
  isIdPlaceholder,
  isOwnSubject,
  type RegistryView,
  type SchemaManifest,
  type SchemaVersion,
  toSchemaIdentity,
} from '../model/schema-registry.ts'
import type { Survey } from '../model/survey.ts'
import type { RecoveryChoices } from '../operations/requests.ts'
import { formatStoreLockHolder, type World } from '../operations/world.ts'
import type { BackupStore } from '../ports/backup-store.ts'
import type { FaultVictim } from '../ports/faults.ts'
import { poll } from '../ports/retry.ts'
import { exportSchemas } from '../survey/export-schemas.ts'
import { readSchemaVersions } from '../survey/read-schemas.ts'
import { takeSavedSurvey } from '../survey/saved-survey.ts'
import { type Millis, plural, seconds } from '../units.ts'
import { VERSION } from '../version.ts'
import { DRILL_TOPIC, type DrillLedger } from './ledger.ts'
import type { DrillDeps } from './report.ts'

const ORDERS_SUBJECT = `${DRILL_TOPIC}-value`
/**
 * Time for all instances to have the same schemas: followers read them from the topic a moment after the leader has
 * written them.
 */
const SCHEMA_SYNC_TIMEOUT_MS: Millis = seconds(60)

const buildAvroSchema = (name: string, ...fields: readonly object[]): string =>
  JSON.stringify({ type: 'record', name, fields })
const buildVersion = (
  subject: string,
  number: number,
  id: number,
  schema: string,
  more: Partial<SchemaVersion> = {},
): SchemaVersion => ({
  subject,
  version: number,
  id,
  deleted: false,
  type: 'AVRO',
  schema,
  references: [],
  ...more,
})

const ORDER_FIELDS = [{ name: 'id', type: 'string' }] as const
const CUSTOMER_REFERENCE = { name: 'DrillCustomer', subject: 'kdr-drill-customer', version: 1 }
/**
 * The schemas of the drill, in an order in which they can be registered. The ids have gaps, so that the drill notices
 * if a recovery assigns new ids.
 */
const DRILL_SCHEMA_VERSIONS: readonly SchemaVersion[] = [
  buildVersion(ORDERS_SUBJECT, 1, 107, buildAvroSchema('DrillOrder', ...ORDER_FIELDS)),
  buildVersion(
    ORDERS_SUBJECT,
    2,
    109,
    buildAvroSchema('DrillOrder', ...ORDER_FIELDS, { name: 'note', type: 'string', default: '' }),
  ),
  buildVersion(
    CUSTOMER_REFERENCE.subject,
    1,
    104,
    buildAvroSchema(CUSTOMER_REFERENCE.name, { name: 'name', type: 'string' }),
  ),
  buildVersion(
    'kdr-drill-basket',
    1,
    112,
    buildAvroSchema('DrillBasket', { name: 'of', type: CUSTOMER_REFERENCE.name }),
    { references: [CUSTOMER_REFERENCE] },
  ),
  buildVersion('kdr-drill-retired', 1, 103, buildAvroSchema('DrillRetired', { name: 'x', type: 'int' }), {
    deleted: true,
  }),
]

/** Encodes a record in Confluent's wire format: the schema id, then Avro data such as `{ id: "a1" }`. */
const encodeWireFormat = (id: number, ...data: readonly number[]): Buffer => {
  const header = Buffer.alloc(5)
  header.writeInt32BE(id, 1)
  return Buffer.concat([header, Buffer.from(data)])
}

/** Registers the drill's schemas, unless the registry already has subjects, as it does after an earlier drill. */
const registerDrillSchemas = async (
  { ports, write: { registry } }: DrillDeps,
  url: string,
  signal: AbortSignal,
): Promise<void> => {
  const subjects = await ports.registry.subjects(url, { deleted: true }, signal)
  if (subjects.some((subject) => !isOwnSubject({ subject }))) return

  // Mode IMPORT would remove the placeholder with which a restore has skipped ids. Some registries refuse that mode.
  const isImporting =
    !subjects.some((subject) => isIdPlaceholder({ subject })) &&
    (await registry.setMode(url, null, 'IMPORT', signal).then(
      () => true,
      onRefusal(signal, () => false),
    ))
  for (const each of DRILL_SCHEMA_VERSIONS)
    await (isImporting
      ? registry.importVersion(url, each, signal)
      : registry.addVersion(url, each.subject, each, signal))
  for (const each of DRILL_SCHEMA_VERSIONS)
    if (each.deleted) await registry.deleteVersion(url, each.subject, each.version, signal)
  await registry.setConfig(url, CUSTOMER_REFERENCE.subject, { compatibilityLevel: 'FULL' }, signal)
  if (isImporting) await registry.setMode(url, null, 'READWRITE', signal)
}

/** Creates a topic with a record for each of the two versions of the drill's orders, unless it already exists. */
const sendRecords = async (
  { ports, write: { probe } }: DrillDeps,
  healthy: SurveyWith<'brokers'>,
  [firstId, secondId]: readonly [number, number],
  signal: AbortSignal,
): Promise<void> => {
  const brokers = listAllBrokerIds(healthy)
  const { partitions } = await ports.kafka.metadata(signal)
  if (partitions.topic(DRILL_TOPIC) !== undefined) return

  await probe.createTopic(
    DRILL_TOPIC,
    [brokers.slice(0, 3)],
    { 'min.insync.replicas': String(Math.min(2, brokers.length)) },
    signal,
  )

  // These are the Avro bytes of `{ id: "a1" }` and `{ id: "a2", note: "" }`.
  const records = [encodeWireFormat(firstId, 4, 97, 49), encodeWireFormat(secondId, 4, 97, 50, 0)].map((value) => ({
    key: null,
    value,
  }))
  await probe.produce({ topic: DRILL_TOPIC, partition: 0 }, records, signal)
}

/**
 * Exports the schemas as `kdr schemas export` does, retrying until the export is complete. Throws `not-exported` on a
 * timeout.
 */
const exportWhenComplete = async (
  { ports }: DrillDeps,
  view: RegistryView,
  healthy: SurveyWith<'brokers'>,
  signal: AbortSignal,
): Promise<SchemaManifest> => {
  const read = () => exportSchemas(ports, view, valueOrSafeChoice(healthy.clusterId, null), signal)
  const manifest = await poll(ports.clock, read, {
    until: ({ missing }) => missing.length === 0,
    every: seconds(0.5),
    timeout: SCHEMA_SYNC_TIMEOUT_MS,
    signal,
  })
  if (manifest.missing.length === 0) return manifest
  throw new KdrError(`the schema manifest is still incomplete: ${joinTruncated(manifest.missing, 3)}`, {
    code: 'not-exported',
  })
}

/** Compares what each instance serves with the schemas from before the fault. */
const listSchemaProblems = async (
  { ports, observe, interrupt: { signal } }: DrillDeps,
  before: readonly SchemaVersion[],
): Promise<readonly string[]> => {
  // An instance may have a new address after its restart.
  const instances = getRegistryView(await observe(['members', 'registry'], null, signal))?.instances ?? []
  if (instances.length === 0) return ['kdr found no Schema Registry after the recovery, so it compared no schema']

  const compare = async (url: string): Promise<string | null> => {
    const served = new Set((await readSchemaVersions(ports.registry, url, signal)).map(toSchemaIdentity))
    const lost = before.filter((each) => !served.has(toSchemaIdentity(each))).map(describeSchemaVersion)
    return lost.length === 0
      ? null
      : `${url} has lost ${lost.length} of ${plural(before.length, 'schema')}: ${joinTruncated(lost, 3)}`
  }
  const problems = await Promise.all(
    instances.map(({ url }) =>
      compare(url).catch(
        unlessAborted(signal, (error) => `kdr could not read the schemas of ${url}: ${errorMessage(error)}`),
      ),
    ),
  )
  return compact([before.length === 0 && 'the registry had no schema, so the drill proves nothing', ...problems])
}

export interface PreparedDrill {
  /** What an operator would tell the recovery. */
  readonly choices: RecoveryChoices
  /** The store with the backups for the recovery. */
  readonly store?: BackupStore
  /** What the configuration of the cluster would say about its rebuild. */
  readonly rebuild?: World['settings']['rebuild']
  /** Returns what is wrong after the recovery, apart from the ledger. */
  check?(signal: AbortSignal): Promise<readonly string[]>
  clear(signal: AbortSignal): Promise<void>
}

/**
 * Prepares a drill of the registry. Registers versions with references, a soft-deleted version and settings, writes
 * records with their schema ids, and exports the schemas to a file, as an operator would have done. `saveFile` writes a
 * file for the run and returns its path. Throws `nothing-to-break` if the cluster has no Schema Registry.
 */
export const prepareDrillSchemas =
  (deps: DrillDeps, saveFile: (name: string, text: string) => string) =>
  async (healthy: SurveyWith<'brokers'>): Promise<PreparedDrill> => {
    const { signal } = deps.interrupt
    if (!healthy.registry.known)
      throw new KdrError(explainUnread(healthy, 'registry').unknown, { code: 'not-seen', exit: 'unknown' })
    const view = healthy.registry.value
    const url = view?.instances.find(({ reads }) => isKnownTrue(reads))?.url
    if (view === null || url === undefined)
      throw new KdrError('the cluster has no Schema Registry, so the drill cannot lose schemas', {
        code: 'nothing-to-break',
        exit: 'usage',
      })

    await registerDrillSchemas(deps, url, signal)
    const manifest = await exportWhenComplete(deps, view, healthy, signal)
    // A registry with schemas of its own has none that fit the drill's records.
    const [first, second] = manifest.versions.filter(({ subject }) => subject === ORDERS_SUBJECT)
    const hasDrillSchemas = first !== undefined && second !== undefined
    if (hasDrillSchemas) await sendRecords(deps, healthy, [first.id, second.id], signal)
    const text = serializeSchemaManifest(manifest)
    const versions = manifest.versions.filter((each) => !isOwnSubject(each))
    const schemas = { path: saveFile('schemas.json', text), sha256: await deps.ports.files.digest(text) }

    return {
      choices: { schemas },
      check: () =>
        poll(deps.ports.clock, () => listSchemaProblems(deps, versions), {
          until: (problems) => problems.length === 0,
          every: seconds(2),
          timeout: SCHEMA_SYNC_TIMEOUT_MS,
          signal,
        }),
      clear: async (deadline) => {
        if (hasDrillSchemas) await deps.write.probe.deleteTopic(DRILL_TOPIC, deadline)
      },
    }
  }

// The rest of this file makes the backups for a drill of a complete loss: a full and an incremental one, while the
// ledger is still being written.

/** The time for new records between the two backups and after the last one. */
const BACKUP_PAUSE_MS: Millis = seconds(2)
/** The timeout for reading the cluster's state. It is short, because the cluster of a drill is small. */
export const DRILL_SURVEY_TIMEOUT_MS: Millis = seconds(20)

/** An application that uses the cluster: it answers `/health`, and writes each request to `/events` to its topic. */
export interface DrillApplication {
  readonly name: string
  /** The application's address as `http://host:port`. */
  readonly url: string
  readonly topic: string
}

export interface DrillBackups {
  /** Each store has every backup. The recovery reads the first store. */
  readonly stores: readonly [BackupStore, ...BackupStore[]]

  readonly application: DrillApplication | null
  /** The files to rebuild the cluster from; empty if the platform has them. */
  readonly deployment: readonly string[]
  /** Deletes the backups. */
  remove(): Promise<void>
}

export const DRILL_BACKUP_OPTIONS = {
  schemasTopic: '_schemas',
  compression: 'auto',
  encryption: null,
  bytesPerSecond: null,
  rack: null,
  parallel: 4,
  kdrVersion: VERSION,
} as const

/**
 * Returns what a rebuild is told. It chooses its backup itself, as in an incident. It starts the drill's application,
 * and sends it a test event.
 */
export const planDrillRebuild = (
  { stores: [store], application: app, deployment }: DrillBackups,
  topics: readonly string[],
): Omit<PreparedDrill, 'clear'> => ({
  choices: { restore: { ...DEFAULT_RESTORE_OPTIONS, topics } },
  store,
  rebuild: {
    deployment,
    applications: app === null ? [] : [{ name: app.name, health: [`${app.url}/health`] }],
    event: app && { url: `${app.url}/events`, topic: app.topic },
  },
})

export interface BackedUpDrill extends PreparedDrill {
  /** A snapshot of the cluster's offsets after the last write, as `kdr assess --save` would take it. */
  readonly before: SavedSurvey
  /** The topic and the group that the fault hits. */
  readonly victim?: FaultVictim
  /** Does what clients and schedules would do between the fault and the recovery. */
  afterFault?(): Promise<void>
}

/**
 * Makes one backup and returns its name. Throws `backup-incomplete` if it lacks records, which would spoil the drill.
 */
export const createDrillBackup = async (
  { ports: { clock, kafka, backup }, interrupt, actor }: Pick<DrillDeps, 'ports' | 'interrupt' | 'actor'>,

  { type, topics, store }: Pick<CreateBackupOptions, 'type' | 'topics'> & { readonly store: BackupStore },
): Promise<string> => {
  const options: CreateBackupOptions = { type, topics, ...DRILL_BACKUP_OPTIONS, holder: formatStoreLockHolder(actor) }

  const created = await createBackup(
    options,
    { backup, kafka, schemas: async () => null, store, clock },
    () => {},
    interrupt.signal,
  )
  if (created.status === 'complete' && (type === 'auto' || created.type === type)) return created.name

  const why = created.forcedFull ?? created.incomplete.join('; ')
  throw new KdrError(`the ${created.type} backup of the drill is not usable: ${why}`, {
    code: 'backup-incomplete',
    exit: 'backupIncomplete',
  })
}

/** Returns the function that the drill calls before the fault, to make the backups and then stop the ledger. */
export const createDrillBackups =
  (deps: DrillDeps, backups: DrillBackups) =>
  async (ledger: DrillLedger, { target: { cluster } }: Survey): Promise<BackedUpDrill> => {
    const { stores } = backups
    const [store, ...otherStores] = stores
    const { clock } = deps.ports
    const { signal } = deps.interrupt

    // The ledger is one of kdr's internal topics, which `*` does not match. So it has to be named.
    const topics = ['*', ledger.topic]
    const backUp = (type: CreateBackupOptions['type'], into: BackupStore) =>
      createDrillBackup(deps, { type, topics, store: into })
    for (const each of stores) await backUp('full', each)
    await clock.sleep(BACKUP_PAUSE_MS, signal)
    ledger.markBackupStart()

    await backUp('incremental', store)
    // The recovery reads only the first store, so this checks that the others are readable.
    for (const copy of otherStores)
      await openVerifiedChain(copy, await backUp('incremental', copy), null, () => {}, signal)
    await clock.sleep(BACKUP_PAUSE_MS, signal)

    // Stop the ledger. During a real recovery, no application writes to a topic before it is completely restored.
    await ledger.stop()
    await ledger.settle(clock.deadline(DRILL_SURVEY_TIMEOUT_MS, signal))

    const before = await takeSavedSurvey(deps.ports, { cluster, timeout: DRILL_SURVEY_TIMEOUT_MS }, signal)
    for (const each of stores) await writeSavedSurvey(each, before, signal)
    return { ...planDrillRebuild(backups, topics), before, clear: () => backups.remove() }
  }
