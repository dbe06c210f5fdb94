// Makes the backups of kdr protect, one round every few seconds, and keeps its restorable moment up to date: the latest
// time to which a restore can bring back the whole cluster. A round writes no backup
//
// - if the cluster is idle. The last backup still restores it, so the moment moves on (idle-cluster.ts).
// - after a reset or a new cluster id (pause.ts).
// - during the first minute in which a backup would be incomplete, because a broker may be restarting.
// - for a growing time, if it would be one more full backup in a row.

import { joinTruncated } from '../../collections.ts'
import { KdrError, onCode } from '../../errors.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import { formatDuration, type Instant, minutes, parseInstant, plural } from '../../units.ts'
import type { BackupPlan } from '../create/backup-plan.ts'
import { type BackupSupervisor, createBackup } from '../create/create-backup.ts'
import type { BackupContext, BackupEvent, CreateBackupPorts } from '../create/options.ts'
import { missingEncryptionKeyError } from '../create/require-key.ts'
import type { ArchiveManifest, BackupManifest } from '../format/manifest.ts'
import { decodeIncomplete, isTruncationRestart } from '../format/stored-reasons.ts'
import { type ClusterExtent, isSameRebuild, measureCluster, toClusterIds } from '../history/cluster-extents.ts'
import { isOpenReset, isReset, listNotedLosses } from '../history/noted-losses.ts'
import { getGeneration } from '../read/chain-ids.ts'
import { getOriginal } from '../read/links.ts'
import { openArchive } from '../read/read-archive.ts'
import { listExcludedTopics } from '../read/topic-selection.ts'
import { canDecrypt } from '../read/try-keys.ts'
import { listBackedUpTopics, measureTruncation, openChainEnd } from '../resets/shrunken-logs.ts'
import { type ResetNote, tryReadNotes } from '../store/reset-notes.ts'
import { buildProtectBackupName } from '../store/store-lock.ts'
import { type ClusterFingerprint, fingerprintPlan, isClusterUnchanged } from './idle-cluster.ts'
import type { OpenedTopics } from './opened-topics.ts'
import { describeNewIds, LossPause } from './pause.ts'
import { ResetWatch } from './reset-watch.ts'
import { hasElapsed, MAX_PROTECT_CLOCK_SKEW_MS, type ProtectSetup, type ProtectStatus } from './status.ts'
import type { ProtectedStoreView } from './store-view.ts'

/** How often kdr makes a new backup of an idle cluster if the last one is incomplete or inconsistent. */
const FLAWED_RETRY_MS = minutes(1)
const INCOMPLETE_GRACE_MS = minutes(1)
const MAX_FULL_BACKOFF_MS = minutes(30)
/** While the topic of the schemas is unchanged, kdr exports them only this often. */
const SCHEMAS_MAX_AGE_MS = minutes(1)

/**
 * Builds the error for a round that postpones its backup on purpose, or whose backup cannot restore the whole cluster.
 */
export const backupPostponedError = (why: Message): KdrError => new KdrError(why, { code: 'backup-held-back' })

/**
 * Returns the reasons why a backup is incomplete, except for topics that a restore is loading. The manifest's list
 * `inconsistent` reports those.
 */
const listReadFailures = ({ incomplete }: Pick<ArchiveManifest, 'incomplete'>): readonly string[] =>
  incomplete.filter((reason) => decodeIncomplete(reason) !== 'loading')

type BackupSource = Pick<BackupContext, 'options' | 'ports'>

interface LastBackup {
  readonly name: string
  readonly at: Instant
  /** The digests of the cluster's state at this backup, or null if they cannot show that the cluster is idle. */
  readonly fingerprint: ClusterFingerprint | null
  /** Why the backup cannot restore the whole cluster consistently, or null if it can. */
  readonly flaw: Message | null
}

export class BackupRounds {
  readonly #setup: ProtectSetup
  readonly #status: ProtectStatus
  readonly #view: ProtectedStoreView
  /**
   * The cluster id of the last backup that this process wrote. Before that, it is the id of the cluster that answers.
   */
  #clusterId: string | null = null
  /** The id of the cluster that had the same broker addresses before it was lost and rebuilt. */
  #formerClusterId: string | null = null
  /** Whether the configured keys can decrypt new backups. It is null until that is checked, and without keys. */
  #hasKey: Promise<boolean> | null = null
  #last: LastBackup | null = null
  /** The topics and end offsets of the last backup, against which a loss is detected. */
  #reference: { readonly date: string; readonly extent: ClusterExtent } | null = null
  #pause: LossPause | null = null
  readonly #resets: ResetWatch
  #opened: OpenedTopics | null = null
  /** Whether the last round has seen the cluster with its data. */
  #watched = false
  /** Since when backups have been incomplete or would have been, or null if the last round was good. */
  #incompleteSince: Instant | null = null
  /** The excluded topics, as they were last logged. */
  #excluded: string | null = null
  /**
   * The Kubernetes resources that the last backup lacks, although a rebuild of the cluster needs them. Each item is
   * logged once.
   */
  #lacks: readonly string[] = []
  /** The number of full backups in a row, and the time of the last backup or attempt. */
  #fulls = { count: 0, at: 0 }
  /** The last complete export of the schemas. `key` is the high watermark that their topic had then. */
  #schemas: {
    readonly key: string
    readonly at: Instant
    readonly exported: Awaited<ReturnType<CreateBackupPorts['schemas']>>
  } | null = null

  constructor(setup: ProtectSetup, status: ProtectStatus, view: ProtectedStoreView) {
    this.#setup = setup
    this.#status = status
    this.#view = view
    this.#resets = new ResetWatch(setup, status)
  }

  get clusterId(): string | null {
    return this.#clusterId
  }

  get formerClusterId(): string | null {
    return this.#formerClusterId
  }

  /** The topics that a restore has brought back while kdr is paused, or null if there are none. */
  get openedTopics(): OpenedTopics | null {
    return this.#opened
  }

  /** Whether the last round has seen the cluster with its data. Read it between two rounds. */
  get seesClusterData(): boolean {
    return this.#watched
  }

  /** Checks the restorable moment against the store. Throws the store's errors: then no moment is known. */
  async observeStore(signal: AbortSignal): Promise<void> {
    const status = this.#status
    try {
      this.#view.store.forgetListing()
      await this.#view.refresh(signal)
      this.#clusterId ??= (await this.#setup.ports.backup.topics([], signal).catch(() => null))?.clusterId ?? null
      const moment = await this.#view
        .findMoment(this.#clusterId, status.moment, signal)
        .catch(onCode(null, 'archive-corrupt', 'no-such-backup'))
      status.moment = (await this.#findRestoreObstacle()) === null ? moment : null
    } catch (error) {
      if (!signal.aborted) status.moment = null
      this.#watched = false
      throw error
    }
  }

  /**
   * Returns why a restore of `latest` would fail or take the wrong backup, even if the last backup itself is good.
   * Returns null if there is no such obstacle.
   */
  async #findRestoreObstacle(): Promise<string | null> {
    const { keyring, options, ports } = this.#setup
    if (keyring !== null && options.encryption !== null) this.#hasKey ??= canDecrypt(keyring, options.encryption)
    if ((await this.#hasKey) === false)
      return 'the configured identity does not open backups for the configured recipients; correct backup.encryption'
    const latest = this.#view.findLatest(this.#clusterId)
    // A chain with a generation, its number among the chains of the whole cluster, is ordered by that number. Any other
    // chain is ordered by its date, so a wrong date matters only there.
    return latest !== null &&
      getGeneration(latest) === 0 &&
      parseInstant(latest.date) > ports.clock.now() + MAX_PROTECT_CLOCK_SKEW_MS
      ? `${latest.name} is dated in the future, so a restore takes it for the latest backup; move its files away`
      : null
  }

  /** Exports the schemas again only if their topic has grown, or after a minute. */
  async #exportSchemas(signal: AbortSignal): ReturnType<CreateBackupPorts['schemas']> {
    const { ports, options } = this.#setup
    const [end] = await ports.kafka.offsets(
      { kind: 'high-watermark' },
      [{ topic: options.schemasTopic, partition: 0 }],
      signal,
    )
    const [highWatermark, now] = [end?.offset.known === true ? String(end.offset.value) : '', ports.clock.now()]
    const cached = this.#schemas
    if (cached?.key === highWatermark && !hasElapsed(ports.clock, cached.at, SCHEMAS_MAX_AGE_MS)) return cached.exported

    const exported = await ports.schemas(signal)
    this.#schemas = (exported?.missing.length ?? 0) === 0 ? { key: highWatermark, at: now, exported } : null
    return exported
  }

  /** Runs one round. Call it after `observeStore`. If there is no new restorable moment, it throws the reason. */
  async backUp(signal: AbortSignal): Promise<void> {
    const { options, ports } = this.#setup
    const schemas = (until: AbortSignal) => this.#exportSchemas(until)
    const source = {
      options: { ...options, type: 'auto' as const },
      ports: { ...ports, schemas, cache: this.#view.cache },
    }
    const [began, wasWatched] = [ports.clock.now(), this.#watched]
    this.#watched = false
    const last =
      (await this.#findCurrentBackup(source, signal)) ?? (await this.#writeBackup(source, wasWatched, signal))
    this.#watched = true
    await this.#resets.recheck(signal)

    const flaw = last.flaw ?? (await this.#findRestoreObstacle())
    if (flaw !== null) throw backupPostponedError(flaw)

    this.#incompleteSince = null
    this.#status.moment = { at: Math.max(began, last.at), backup: last.name }
  }

  /** Returns the last backup, if it is still the latest in the store and the cluster has not changed since. */
  async #findCurrentBackup(source: BackupSource, signal: AbortSignal): Promise<LastBackup | null> {
    const last = this.#last
    const { links } = this.#view
    // A merged archive may have replaced the last backup, and then stands in for it.
    const stored = last && links.findStandIn(last.name)
    if (!last?.fingerprint || !stored || !links.isUsable(stored.name) || this.#status.state !== 'active') return null
    const latest = this.#view.findLatest(this.#clusterId)
    if (latest === null || getOriginal(latest).name !== last.name || source.ports.clock.now() < last.at) return null

    // This is the age that the backup will have in the next round, so that a new one comes before the limit is passed.
    const age = source.ports.clock.now() + this.#setup.schedule.every - last.at
    if (age > Math.min(last.fingerprint.maxAge, last.flaw === null ? age : FLAWED_RETRY_MS)) return null
    return (await isClusterUnchanged(source, last.fingerprint, stored.status === 'complete', signal)) ? last : null
  }

  /** Writes a backup. Its plan and its manifest must pass the checks that the header of this file lists. */
  async #writeBackup({ options, ports }: BackupSource, wasWatched: boolean, signal: AbortSignal): Promise<LastBackup> {
    const status = this.#status
    const began = ports.clock.now()
    let fingerprint = null as ClusterFingerprint | null
    let manifest = null as ArchiveManifest | null
    const supervisor: BackupSupervisor = {
      approvePlan: async (plan) => {
        await this.#requireClusterData(plan, wasWatched, signal)
        this.#watched = true
        const { type, chain, forcedFull } = plan.chosen
        const reasons = listReadFailures(plan)
        if (reasons.length > 0) this.#holdBackIncomplete(reasons, chain.parent?.name)
        // `approvePlan` runs again if the backup starts over with a new plan, so count a full backup only once.
        if (type === 'full' && status.runningFull === null) this.#beginFull(forcedFull)
        const name = buildProtectBackupName(type, ports.clock.now())
        status.runningFull = type === 'full' ? name : null
        fingerprint = fingerprintPlan(plan, ports.backup)
        return name
      },
      approveManifest: (final) => {
        // Only an incremental backup is postponed here. A full backup may have taken hours, and is worth keeping even
        // if it is incomplete.
        const reasons = listReadFailures(final)
        if (reasons.length > 0 && final.chain.parent !== null)
          this.#holdBackIncomplete(reasons, final.chain.parent.name)
        manifest = final
      },
      getFormerClusterId: () => this.#formerClusterId,
    }

    const onEvent = (event: BackupEvent) =>
      event.type === 'note' && status.log(event.isWarning ? 'warning' : 'detail', event.text)
    const backup = await createBackup(options, ports, onEvent, signal, supervisor).finally(() => {
      status.runningFull = null
    })
    status.counts.backups += 1
    const lacks = backup.deployment?.lacks ?? []
    for (const lack of lacks.filter((each) => !this.#lacks.includes(each)))
      status.log('warning', `${backup.name} lacks ${lack}`)
    this.#lacks = lacks
    status.report({ type: 'protect.backup', backup, took: ports.clock.now() - began })

    const written = this.#noteWritten(manifest as ArchiveManifest, fingerprint)
    await this.#view.refresh(signal)
    if (manifest?.restarts?.some(isTruncationRestart)) await this.#resets.checkTruncation(backup.name, signal)
    return written
  }

  /** Remembers a new backup as the last one, and logs what has changed about its topics. */
  #noteWritten(manifest: ArchiveManifest, fingerprint: ClusterFingerprint | null): LastBackup {
    const { name, backup_date: date, cluster_id: clusterId, restarts = [] } = manifest
    this.#view.remember(manifest)
    this.#clusterId = clusterId
    this.#reference = { date, extent: measureCluster(clusterId, manifest.partitions) }
    const isFull = manifest.chain.parent === null
    // An incremental backup ends the row of full ones. `#beginFull` has already counted a full backup.
    this.#fulls = { count: isFull ? this.#fulls.count : 0, at: this.#setup.ports.clock.now() }
    this.#status.inconsistent = manifest.inconsistent ?? []
    const truncation = restarts.find(isTruncationRestart)
    const restart = truncation ?? restarts[0]
    if (restart !== undefined)
      this.#status.log(
        truncation ? 'warning' : 'info',
        `${plural(restarts.length, 'topic')} began again in ${name}: ${restart.why}`,
      )

    const excluded = joinTruncated(listExcludedTopics(manifest), 20)
    if (excluded !== this.#excluded && (this.#setup.options.excludeTopics ?? []).length > 0)
      this.#status.log(
        'info',
        excluded ? `backups leave out the records of ${excluded}` : 'no topic matches the excluded ones',
      )

    this.#excluded = excluded
    this.#last = { name, at: parseInstant(date), fingerprint, flaw: this.#findFlaw(manifest) }
    return this.#last
  }

  /** Returns why a restore of this backup does not bring everything back, or null if it does. */
  #findFlaw(manifest: ArchiveManifest): Message | null {
    const { name, inconsistent: [application] = [], chain } = manifest
    const incomplete = listReadFailures(manifest)
    const link = this.#view.findInheritedLack(this.#view.links.findStandIn(chain.parent?.name ?? ''), manifest)
    if (incomplete.length > 0) return `${name} is incomplete: ${incomplete[0]}`
    if (link !== null)
      return advise`${name} continues ${link}, which is incomplete; to begin a new chain: ${this.#setup.resumeCommand}`
    if (application !== undefined) return `${name} is no restorable moment for ${application.what}: ${application.why}`
    return manifest.topics.length === 0 ? 'the cluster has no topic to back up' : null
  }

  /** Throws to postpone an incomplete backup for up to a minute, if the store has a complete one. */
  #holdBackIncomplete([reason]: readonly string[], parent: string | undefined): void {
    const now = this.#setup.ports.clock.now()
    const hasComplete =
      parent === undefined ? this.#status.moment !== null : this.#view.findIncompleteLink(parent) === null
    this.#incompleteSince ??= now
    if (hasComplete && !hasElapsed(this.#setup.ports.clock, this.#incompleteSince, INCOMPLETE_GRACE_MS))
      throw backupPostponedError(`the backup would be incomplete: ${reason}`)
  }

  /**
   * Counts the start of a full backup, or throws to postpone it if the last one was too recent. Some clusters allow no
   * incremental backup, or a full one keeps failing, and a full backup every few seconds would fill the store.
   */
  #beginFull(why: string | null): void {
    const { schedule, ports } = this.#setup
    const { count, at } = this.#fulls
    const backoff = count < 2 ? 0 : Math.min(MAX_FULL_BACKOFF_MS, schedule.every * 2 ** count)
    const reason = why ?? 'the store has none of this cluster'
    if (!hasElapsed(ports.clock, at, backoff))
      throw backupPostponedError(`kdr waits ${formatDuration(backoff)} between full backups: ${reason}`)
    this.#fulls = { count: count + 1, at: ports.clock.now() }
    this.#status.log('info', `making a full backup: ${reason}`)
  }

  /** Pauses kdr protect and throws while the cluster lacks the data of its last backup. */
  async #requireClusterData(plan: BackupPlan, wasWatched: boolean, signal: AbortSignal): Promise<void> {
    const { options, ports, resumeCommand } = this.#setup
    const status = this.#status
    const brokers = plan.brokers.map(({ endpoint }) => endpoint)
    const last = await this.#view.findLastWhole({ id: plan.clusterId, formerId: this.#clusterId, brokers }, signal)
    if (last !== null && last.cluster_id !== plan.clusterId) {
      // A running restore has written no note yet, and kdr backs up the topics that it has opened.
      if (last.encrypted && options.encryption === null) throw missingEncryptionKeyError(last, ports.store.location)
      this.#formerClusterId = last.cluster_id
    }
    const extent = measureCluster(plan.clusterId, plan.chosen.plans, plan.metadata.excludedTopics)
    // A pause belongs to one backup. A newer backup, such as one that the operator has made, ends it.
    if (this.#pause?.backup.date !== last?.date) this.#pause = null
    if (last !== null) await this.#checkForLoss(last, plan, extent, wasWatched, signal)

    const [pause, { showsNoReset }] = [this.#pause, this.#resets]
    const reason =
      pause && (await pause.judge(ports, plan, extent, { notes: await this.#readNotes(signal), showsNoReset }, signal))
    this.#opened = reason?.opened ?? null
    if (pause === null || reason === null) {
      if (status.state === 'paused') await this.#reportResumption(signal)
      status.state = 'active'
      return
    }

    // Clear the task's earlier problem, such as brokers that did not answer, so that the pause is logged as a warning
    // at once.
    if (status.state !== 'paused') status.problems.delete('backup')
    status.state = 'paused'
    throw backupPostponedError(pause.describe(reason, resumeCommand))
  }

  async #reportResumption(signal: AbortSignal): Promise<void> {
    await this.#resets.check('resumption', signal)
    if (this.#status.reset === null)
      this.#status.log('info', 'the cluster has its data again, or a new backup: kdr continues')
    else this.#status.log('warning', advise`kdr continues, but the reset is still open; see ${kdr('diagnose')}`)
  }

  #readNotes(signal: AbortSignal): Promise<readonly ResetNote[]> {
    return tryReadNotes(this.#setup.ports.store, signal)
  }

  /**
   * Notes a loss before the next backup hides it, and begins the pause after a reset. The pause must not depend on the
   * comparison with the whole store, which may fail. `wasWatched` says whether the round before saw the cluster's data.
   */
  async #checkForLoss(
    last: BackupManifest,
    { chosen }: BackupPlan,
    extent: ClusterExtent,
    wasWatched: boolean,
    signal: AbortSignal,
  ): Promise<void> {
    const { store } = this.#setup.ports
    if (this.#reference?.date !== last.date) {
      const { manifest } = await openArchive(store, last.name, null, signal)
      this.#reference = { date: last.date, extent: measureCluster(manifest.cluster_id, manifest.partitions) }
    }
    const before = this.#reference.extent
    if (!isSameRebuild(before, extent)) this.#resets.watchDeletion()
    const truncated = chosen.link.restarts?.filter(isTruncationRestart).length ?? 0
    const mayHaveShrunk = truncated > 0 || chosen.type === 'full'
    if (this.#pause === null) {
      const loss =
        describeNewIds(before, extent, wasWatched) ??
        (mayHaveShrunk ? await this.#describeShrunkenCluster(last, extent, signal) : null)
      if (loss !== null) this.#pause = new LossPause(last, await openChainEnd(store, last.name, signal), before, loss)
    }

    const [isLost, { name }] = [this.#pause !== null, getOriginal(last)]
    if (isLost || mayHaveShrunk || name !== this.#last?.name)
      await this.#resets.check(`${name} ${isLost} ${chosen.type} ${truncated}`, signal, name)
  }

  /**
   * Describes a reset under the same ids since this backup, as the leaders or a note show it. Otherwise returns null.
   */
  async #describeShrunkenCluster(
    backup: BackupManifest,
    extent: ClusterExtent,
    signal: AbortSignal,
  ): Promise<string | null> {
    const { ports } = this.#setup
    const topics = listBackedUpTopics((await openArchive(ports.store, backup.name, null, signal)).manifest, 'all')
    const measured = await measureTruncation(ports, toClusterIds(extent).topics, { backup, topics }, signal)
    const noted = listNotedLosses(await this.#readNotes(signal), [backup]).filter(isOpenReset)
    const [reset] = [measured, ...noted.map(({ note }) => note)]
      .filter(isReset)
      .flatMap(({ truncation }) => truncation ?? [])
    return reset === undefined
      ? null
      : `${reset.topics.length} of ${plural(reset.filled, 'topic')} with records have shrunk, such as ${reset.topics[0]?.name}`
  }
}
