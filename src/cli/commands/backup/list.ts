// kdr backup list: prints the backups of a store, oldest first, with those of the old script.
import type { UnlistedArchive } from '../../../backup/read/unlisted-archives.ts'
import type { ExitName } from '../../../errors.ts'
import type { StoredObject } from '../../../ports/backup-store.ts'
import type { Invocation } from '../../invocation.ts'
import { joinWithLimit, wrapText } from '../../output/text.ts'
import { chooseBackupStore, openBackupStore } from '../../wiring/backup-store.ts'
import type { ClassifiedArchives } from '../../wiring/legacy-archives.ts'
import { formatBackupList, toBackupListRow, toDamagedListRow } from './output.ts'

const NO_LOOSE_ARCHIVES: ClassifiedArchives = { legacy: [], own: [], foreign: [] }

const formatObjectNames = (objects: readonly StoredObject[]): string =>
  joinWithLimit(
    objects.map(({ name }) => name),
    3,
  )

const printWrappedNote = ({ terminal }: Invocation, text: string): void => terminal.err(...wrapText(`note: ${text}`, terminal.columns, '', '  '))

export const run = async (invocation: Invocation): Promise<ExitName> => {
  const { terminal, interruption } = invocation
  const store = await openBackupStore(chooseBackupStore(invocation), { create: false })
  try {
    const [{ scanBackupStore }, { findBrokenChains }] = await Promise.all([
      import('../../../backup/read/catalog.ts'),
      import('../../../backup/read/catalog.ts'),
    ])
    const { backups: readable, damaged, loose } = await scanBackupStore(store, interruption.signal)
    const broken = new Map(damaged.map(({ name, why }) => [name, why]))
    const unchained = findBrokenChains({ backups: readable, damaged })
    const { legacy, own, foreign } =
      loose.length === 0 ? NO_LOOSE_ARCHIVES : await (await import('../../wiring/legacy-archives.ts')).classifyLooseArchives(store, loose, interruption.signal)
    const of = (kind: UnlistedArchive['kind']) => own.filter((archive) => archive.kind === kind)
    const filesOf = (kind: UnlistedArchive['kind']): string => formatObjectNames(of(kind).flatMap(({ parts }) => parts))
    const backups = [
      ...legacy,
      ...readable.filter(({ name }) => !broken.has(name)).map((sidecar) => toBackupListRow(sidecar, !unchained.has(sidecar.name))),
      ...damaged.map(toDamagedListRow),
    ]
    if (terminal.format === 'json')
      terminal.json({
        schema: 'kdr/backups/1',
        store: store.location,
        backups,
        unfinished: own.flatMap(({ kind, parts }) => parts.map(({ name, bytes }) => ({ name, bytes, state: kind }))),
      })
    else if (backups.length === 0) terminal.err(`No backups in ${store.location} yet.`)
    else for (const line of formatBackupList(backups, Date.now(), terminal.columns)) terminal.out(line)
    for (const [name, why] of broken) printWrappedNote(invocation, `${name} is damaged: ${why}`)
    for (const [name, why] of unchained) if (!broken.has(name)) printWrappedNote(invocation, `kdr cannot restore ${name}: ${why}`)
    if (of('whole').length > 0)
      printWrappedNote(
        invocation,
        `not usable, because their backup manifests are missing: ${filesOf('whole')}; the archives are complete: kdr backup verify NAME --relist writes each manifest again, the full backup's first`,
      )
    if (of('unfinished').length > 0)
      printWrappedNote(
        invocation,
        `not finished: ${filesOf('unfinished')}; these backups are still running or were interrupted; kdr backup prune deletes those older than a day`,
      )
    if (of('unclear').length > 0)
      printWrappedNote(invocation, `not usable, because they have no backup manifest and are cut off or damaged: ${filesOf('unclear')}`)
    if (foreign.length > 0) printWrappedNote(invocation, `not listed, because kdr did not write them: ${formatObjectNames(foreign)}`)
    return 'ok'
  } finally {
    await store.close()
  }
}
