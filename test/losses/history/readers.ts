// Asks each of kdr's readers about the store, and compares its answer with the true history.
import { cpSync, readdirSync, rmSync } from 'node:fs'
import { days, minutes } from '../../../src/units.ts'
import { type Backup, listChain } from './lives.ts'
import type { HistoryStage } from './stage.ts'

export const askDiagnosis = async (stage: HistoryStage): Promise<void> => {
  const { history, lostDeployment } = stage
  const { storedData, deletedTopics } = JSON.parse((await stage.kdr('diagnose -o json')).out)
  stage.tell('diagnosis')
  if (storedData === 'unread' && stage.isDamaged) return
  stage.demand(
    storedData === (lostDeployment === null ? null : 'missing'),
    'the diagnosis reports exactly the open resets',
    storedData,
  )
  if (lostDeployment !== null) return

  const named: readonly string[] = deletedTopics.map(({ name }: { name: string }) => name)
  const [sure = [], possible = []] = (['sure', 'possible'] as const).map((certainty) =>
    history.listDeleted(stage.deployment, stage.now - days(1), certainty).map(({ name }) => name),
  )
  for (const name of sure) stage.demand(named.includes(name), 'the diagnosis names each deleted topic', name)
  for (const name of named) stage.demand(possible.includes(name), 'the diagnosis names only deleted topics', name)
}

export const askLatest = async (stage: HistoryStage): Promise<void> => {
  const expected = stage.findLatest()
  if (expected === undefined) return
  const { text } = await stage.run('backup restore latest all --topic-prefix trial. --no-groups --dry-run', [0, 20])
  stage.tell('choice of latest')
  stage.demand(text.includes(`${expected.name} is complete`), 'latest is the newest usable backup', expected.name)
  const named = Array.from(text.matchAll(/(\S+) was (?:deleted|recreated)/g), ([, name = '']) => name)
  const [sure = [], possible = []] = (['sure', 'possible'] as const).map((certainty) =>
    stage.history.listMissedBy(expected, certainty).map(({ name }) => name),
  )
  for (const name of sure) stage.demand(named.includes(name), 'latest warns of each deleted topic', name)
  for (const name of named) stage.demand(possible.includes(name), 'latest warns only of deleted topics', name)
}

/** kdr protect gets a copy of the store, so that the story goes on without its backups and notes. */
export const askProtect = async (stage: HistoryStage): Promise<void> => {
  const { commandLine, history } = stage
  const store = `${commandLine.store}-protected`
  cpSync(commandLine.store, store, { recursive: true, preserveTimestamps: true })
  const countBackups = () => readdirSync(store).filter((name) => name.endsWith('.manifest.json')).length
  const [before, until] = [countBackups(), stage.now + minutes(20)]
  const { text } = await stage.kdr(`protect --store ${store} --listen 0 -v`, /complete: \d|paused|error/)
  const hasBackedUp = countBackups() > before
  rmSync(store, { recursive: true })
  // Simulated time runs on while kdr protect waits for its lease, so the story goes on at a fixed time.
  await stage.wait(until - stage.now)

  // Any backup by the operator ends the pause.
  const mustPause =
    stage.lostDeployment !== null && !history.usable.some(({ deployment }) => deployment === stage.deployment)
  stage.tell(mustPause ? 'pause of protect' : 'round of protect')
  stage.demand(text.includes('paused') === mustPause, 'kdr protect pauses exactly during an open reset')
  stage.demand(hasBackedUp !== mustPause, 'kdr protect backs up unless it is paused')
}

export const askList = async (stage: HistoryStage): Promise<void> => {
  const { history } = stage
  const listed = history.backups.filter((backup) => history.isListed(backup))
  const last = stage.cluster.pick([1, 2, listed.length])
  const rows = (await stage.run(`backup list --last ${last}`, [0, 20, 21])).out.split('\n')
  stage.tell('list')
  for (const backup of listed.slice(-last)) {
    const row = rows.find((line) => line.startsWith(`${backup.name} `))
    stage.demand(row !== undefined, 'the list has the newest backups', backup.name)
    const isUsable = history.isUsable(backup)
    stage.demand(/\scomplete\s/.test(row ?? '') === isUsable, 'the list calls exactly the whole chains complete', row)
    const full = backup.parent ? new Date(listChain(backup)[0]?.at ?? 0).toISOString().slice(11, 16) : 'this one'
    if (isUsable) stage.demand(row?.includes(full) === true, 'the list names the full backup of a whole chain', row)
  }
}

/** Whether the rule of one day must delete this chain: it is old, and has no last copy. */
const isExpired = (stage: HistoryStage, chain: readonly Backup[], all: readonly Backup[]): boolean => {
  const { deployment, at } = chain.at(-1) as Backup
  const scheduled = all.filter(({ isSavedCopy }) => !isSavedCopy)
  const hasLastCopy = stage.history.lives.some((life) =>
    [all, scheduled].some((among) => chain.includes(among.findLast(({ records }) => records.has(life)) as Backup)),
  )
  const isSettled = stage.lostDeployment === null && stage.history.abandonedDeployments.size === 0
  const newest = scheduled.at(-1)
  const isOwn = deployment === newest?.deployment || stage.restoredDeployments.has(deployment)
  return isSettled && isOwn && !hasLastCopy && newest?.deployment === stage.deployment && at < newest.at - days(1)
}

export const askPrune = async (stage: HistoryStage): Promise<void> => {
  const { history, commandLine, lostDeployment } = stage
  const [before, isDamaged] = [history.usable, stage.isDamaged]
  const grants = `--allow delete --confirm ${commandLine.store}`
  await stage.run(`backup prune --cluster prod --keep-days 1 ${grants}`, isDamaged ? [0, 20, 21] : [0])
  const after = history.usable
  const deleted = before.filter((backup) => !after.includes(backup))
  stage.tell('prune', deleted.map(({ name }) => name).join(' '))
  if (deleted.some(({ deployment }) => stage.restoredDeployments.has(deployment)))
    stage.tell('expiry of a lost cluster')

  const listRecords = (backups: readonly Backup[]) =>
    backups.flatMap(({ records }) =>
      [...records].flatMap(([{ name }, values]) => values.map((one) => `${one} of ${name}`)),
    )
  const kept = new Set(listRecords(after))
  for (const record of listRecords(deleted)) stage.demand(kept.has(record), 'the prune keeps every last copy', record)
  for (const { name, at, deployment } of deleted) {
    // A cluster that only has the same addresses does not age the backups of the lost one.
    const newest = before.findLast(
      (backup) => deployment !== lostDeployment || stage.hasKeptClusterId || backup.deployment === deployment,
    )
    stage.demand(at < (newest?.at ?? 0) - days(1), 'the prune keeps the last day of backups', name)
  }
  if (isDamaged) return
  for (const chain of Map.groupBy(after, (backup) => listChain(backup)[0]).values())
    stage.demand(!isExpired(stage, chain, before), 'the prune deletes the expired chains', chain[0]?.name)
}

/** A rehearsal assumes the loss of the cluster that runs now. */
export const askRehearsal = async (stage: HistoryStage): Promise<void> => {
  const expected = stage.findLatest()
  if (expected?.deployment !== stage.deployment) return
  const { text } = await stage.kdr('recover complete-loss --dry-run --assume-failure')
  stage.tell('rehearsal')
  stage.demand(text.includes(`${expected.name} is complete`), 'a rehearsal plans with the latest backup', expected.name)
}
