// kdr backup list: prints the backups of a store, oldest first, with those of the old script.
import type { LooseArchive } from '../../../backup/read/archives-without-manifest.ts'
import type { Exit } from '../../../errors.ts'
import type { StoredObject } from '../../../ports/backup-store.ts'
import type { Invocation } from '../../invocation.ts'
import { some, wrap } from '../../output/text.ts'
import { chooseStore } from '../../wiring/choose-store.ts'
import type { Loose } from '../../wiring/legacy-archives.ts'
import { openStore } from '../../wiring/open-store.ts'
import { damagedOf, listedOf, listLines } from './output.ts'

const NONE: Loose = { legacy: [], own: [], foreign: [] }

const namesOf = (objects: readonly StoredObject[]): string =>
  some(
    objects.map(({ name }) => name),
    3,
  )

const note = ({ terminal }: Invocation, text: string): void => terminal.err(...wrap(`note: ${text}`, terminal.columns, '', '  '))

export const run = async (invocation: Invocation): Promise<Exit> => {
  const { terminal, interruption } = invocation
  const store = await openStore(chooseStore(invocation), { create: false })
  try {
    const [{ scanStore }, { brokenChains }] = await Promise.all([
      import('../../../backup/read/list-backups.ts'),
      import('../../../backup/read/good-backups.ts'),
    ])
    const { backups: sound, damaged, loose } = await scanStore(store, interruption.signal)
    const broken = new Map(damaged.map(({ name, why }) => [name, why]))
    const unchained = brokenChains({ backups: sound, damaged })
    const { legacy, own, foreign } =
      loose.length === 0 ? NONE : await (await import('../../wiring/legacy-archives.ts')).looseAmong(store, loose, interruption.signal)
    const of = (kind: LooseArchive['kind']) => own.filter((archive) => archive.kind === kind)
    const filesOf = (kind: LooseArchive['kind']): string => namesOf(of(kind).flatMap(({ parts }) => parts))
    const backups = [
      ...legacy,
      ...sound.filter(({ name }) => !broken.has(name)).map((sidecar) => listedOf(sidecar, !unchained.has(sidecar.name))),
      ...damaged.map(damagedOf),
    ]
    if (terminal.format === 'json')
      terminal.json({
        schema: 'kdr/backups/1',
        store: store.where,
        backups,
        unfinished: own.flatMap(({ kind, parts }) => parts.map(({ name, bytes }) => ({ name, bytes, state: kind }))),
      })
    else if (backups.length === 0) terminal.err(`No backups in ${store.where} yet.`)
    else for (const line of listLines(backups, Date.now(), terminal.columns)) terminal.out(line)
    for (const [name, why] of broken) note(invocation, `${name} is damaged: ${why}`)
    for (const [name, why] of unchained) if (!broken.has(name)) note(invocation, `kdr cannot restore ${name}: ${why}`)
    if (of('whole').length > 0)
      note(
        invocation,
        `not usable, because their backup manifests are missing: ${filesOf('whole')}; the archives are complete: kdr backup verify NAME --relist writes each manifest again, the full backup's first`,
      )
    if (of('unfinished').length > 0)
      note(
        invocation,
        `not finished: ${filesOf('unfinished')}; these backups are still running or were interrupted; kdr backup prune deletes those older than a day`,
      )
    if (of('unclear').length > 0) note(invocation, `not usable, because they have no backup manifest and are cut off or damaged: ${filesOf('unclear')}`)
    if (foreign.length > 0) note(invocation, `not listed, because kdr did not write them: ${namesOf(foreign)}`)
    return 'ok'
  } finally {
    await store.close()
  }
}
