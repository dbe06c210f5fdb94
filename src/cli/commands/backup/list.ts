// kdr backup list: prints the backups of a store, oldest first. The list includes archives of the old script, the shell
// script that made backups before kdr.

import type { BackupManifest } from '../../../backup/format/manifest.ts'
import { listLegacyArchives } from '../../../backup/legacy/loose-archives.ts'
import { scanBackupStore, scanStoreFor } from '../../../backup/read/catalog.ts'
import { describeDeletedBackups, lookForDeletedBackups } from '../../../backup/read/deleted-backups.ts'
import { type BackupDamage, type ChainLinks, linkBackups } from '../../../backup/read/links.ts'
import { classifyUnlistedArchives, type UnlistedArchive } from '../../../backup/read/unlisted-archives.ts'
import type { ExitName } from '../../../errors.ts'
import { joinTruncated, joinTruncatedBy } from '../../../judgement/findings.ts'
import { advise, kdr, type Message } from '../../../model/advice.ts'
import { nameBackupOfFile } from '../../../model/backup-name.ts'
import type { BackupStoreReader, StoredObject } from '../../../ports/backup-store.ts'
import { formatInstant } from '../../../units.ts'
import { createIntegerParser, STORE_AS_OF_FLAG, STORE_FLAG } from '../../flags.ts'
import { defineCommand, type InvocationOf } from '../../invocation.ts'
import { printLines, printWrapped } from '../../output/text.ts'
import { chooseStoreWithoutCluster, withStore } from '../../wiring/backup-store.ts'
import { type BackupListRow, formatBackupList, toBackupListRow, toBareListRow } from './output.ts'

const SHOWN_OF_LARGE_STORE = 100

export const spec = defineCommand({
  flags: {
    '--last <count>': {
      help: `only the newest backups (default: all, but ${SHOWN_OF_LARGE_STORE} on the screen if the store is very large)`,
      parse: createIntegerParser(1, Number.MAX_SAFE_INTEGER, 'A count is a whole number from 1 on.'),
    },
    ...STORE_FLAG,
    ...STORE_AS_OF_FLAG,
  },
  examples: [
    'kdr backup list --last 5',
    'kdr backup list --store s3://kafka-backups/prod --output json',
    'kdr backup list --store-as-of 2026-11-23T03:00:00Z',
  ],
})

/**
 * The note to print for each kind of archive that lacks its manifest, the file that makes a backup complete and listed.
 */
const UNLISTED_NOTES: readonly (readonly [UnlistedArchive['kind'], (files: string, backup: string) => Message])[] = [
  [
    'whole',
    (files, backup) =>
      advise`not usable, because their backup manifests are missing: ${files}; the archives are complete:
        ${kdr('backup', 'verify', backup, '--relist')} writes each manifest again, the full backup's first`,
  ],
  [
    'unfinished',
    (files) =>
      advise`not finished: ${files}; these backups are still running or were interrupted;
        ${kdr('backup', 'prune')} deletes those older than a day`,
  ],
  ['unclear', (files) => `not usable, because they have no backup manifest and are cut off or corrupted: ${files}`],
]

const joinStoredObjectNames = (objects: readonly StoredObject[]): string =>
  joinTruncatedBy(objects, ({ name }) => name, 3)

/** Returns the backups in which a verification has found damage, and the later backups that depend on them. */
const findCorruptChains = (
  backups: readonly BackupManifest[],
  damaged: readonly BackupDamage[],
  parents: ChainLinks['parents'],
): ReadonlySet<string> => {
  const corrupt = new Set(damaged.flatMap(({ name, verified }) => (verified ? [name] : [])))
  // One pass is enough, because the backups are ordered oldest first, so a parent comes before its child.
  for (const { name } of backups) if (corrupt.has(parents.get(name)?.name ?? '')) corrupt.add(name)
  return corrupt
}

/** Lists the store, with every one of the `last` newest backups. `limit` is the number of backups to show. */
const scanNewest = async (
  store: BackupStoreReader,
  last: number | undefined,
  isForScreen: boolean,
  signal: AbortSignal,
) => {
  const usual = await scanBackupStore(store, signal)
  const isLarge = usual.hidesBackups === true
  const limit = last ?? (isLarge && isForScreen ? SHOWN_OF_LARGE_STORE : Number.POSITIVE_INFINITY)
  const around = [] as string[]
  let count = 0
  for (const { name, folded = 1, merged } of usual.backups.toReversed()) {
    if (count >= limit) break
    if (folded > 1 || merged !== undefined) around.push(name)
    count += folded
  }
  return { limit, listing: isLarge && around.length > 0 ? await scanStoreFor(store, { around }, signal) : usual }
}

export const run = async (invocation: InvocationOf<typeof spec>): Promise<ExitName> =>
  withStore(chooseStoreWithoutCluster(invocation), async (store): Promise<ExitName> => {
    const { terminal, interruption } = invocation
    const { limit, listing } = await scanNewest(
      store,
      invocation.options.last,
      terminal.format === 'text',
      interruption.signal,
    )
    const { backups: readable, damaged, loose } = listing
    const damageReasons = new Map(damaged.map(({ name, why }) => [name, why]))
    const { broken: brokenChainReasons, parents } = linkBackups({ backups: readable, damaged })
    const corrupt = findCorruptChains(readable, damaged, parents)

    // Loose archives have no manifest. They are of the old script (`legacy`), of kdr (`own`), or of something else.
    const unlisted = await classifyUnlistedArchives(store, loose, interruption.signal)
    const own = unlisted.filter(({ kind }) => kind !== 'foreign')
    const { legacy, foreign, unread } = await listLegacyArchives(store, unlisted, interruption.signal)

    // A backup in `corrupt` still has a readable manifest, and so gets a full row. Any other damaged backup gets a row
    // with only its name.
    const usable = [
      ...legacy.map((one) => ({ ...toBareListRow(one.name, 'lossy'), ...one, encrypted: false })),
      ...readable
        .filter(({ name }) => !damageReasons.has(name) || corrupt.has(name))
        .map((manifest): BackupListRow => {
          const row = toBackupListRow(manifest, !brokenChainReasons.has(manifest.name))
          return corrupt.has(manifest.name) ? { ...row, status: 'corrupt' } : row
        }),
    ]
    const backups = [
      ...usable.slice(-limit),
      ...damaged.filter(({ name }) => !corrupt.has(name)).map(({ name }) => toBareListRow(name, 'corrupt')),
    ]

    const unfinished = own.flatMap(({ kind, parts }) => parts.map(({ name, bytes }) => ({ name, bytes, state: kind })))
    const deleted = await lookForDeletedBackups(store, interruption.signal)
    if (terminal.format === 'json')
      terminal.json({
        schema: 'kdr/backups/1',
        store: store.location,
        backups,
        unfinished,
        ...(deleted && { deleted: { ...deleted, asOf: formatInstant(deleted.asOf) } }),
      })
    else if (backups.length === 0) terminal.err(`No backups in ${store.location}${deleted === null ? ' yet' : ''}.`)
    else printLines(terminal, formatBackupList(backups, Date.now(), terminal.columns, usable))

    const note = (text: Message): void => printWrapped(terminal, advise`note: ${text}`)
    if (usable.length > limit && invocation.options.last === undefined)
      note(advise`older backups are left out; for more: ${kdr('backup', 'list', '--last', '1000')}`)
    if (deleted !== null) note(describeDeletedBackups(deleted))
    if (deleted?.undelete) terminal.err(deleted.undelete.command)
    for (const [name, why] of damageReasons) note(`${name} cannot be used: ${why}`)
    const shown = new Set(backups.map(({ name }) => name))
    for (const [name, why] of brokenChainReasons)
      if (shown.has(name) && !damageReasons.has(name)) note(`kdr cannot restore ${name}: ${why}`)
    for (const [kind, describe] of UNLISTED_NOTES) {
      const archives = own.filter((archive) => archive.kind === kind)
      const files = archives.flatMap(({ parts }) => parts)
      if (files[0] !== undefined) note(describe(joinStoredObjectNames(files), nameBackupOfFile(files[0].name)))
    }

    if (foreign.length > 0) note(`not listed, because kdr did not write them: ${joinStoredObjectNames(foreign)}`)
    if (unread.length > 0) note(`kdr cannot read ${joinTruncated(unread, 3)}, where the old script may have archives`)
    return 'ok'
  })
