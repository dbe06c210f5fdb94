// Runs the recoveries and restores of a story, and compares the records that they bring back with the true history.
import type { Instant } from '../../../src/units.ts'
import { GRANTS } from '../typed-story.ts'
import type { Life } from './lives.ts'
import type { HistoryStage } from './stage.ts'

/** Exit 9 is a missed target of time or loss. */
const RECOVERED = [0, 9]
const REFUSED = 5

/** Recovers one name, or with a time all topics that were deleted since then. */
export const recoverLives = async (stage: HistoryStage, what: string | Instant): Promise<void> => {
  const { history } = stage
  const since = typeof what === 'string' ? undefined : what
  const names = typeof what === 'string' ? [what] : history.names
  const deleted = since === undefined ? undefined : history.listDeleted(stage.deployment, since, 'sure')
  const listRecords = (lives: readonly Life[]) => lives.flatMap((life) => history.findStored(life)?.records ?? [])
  const plans = names.map((name) => {
    const isNamed = deleted?.some((life) => life.name === name) ?? true
    const possible = history.listIncident(name, 'possible', since)
    const live = stage.readValues(name)
    const wanted = listRecords(isNamed ? history.listIncident(name, 'sure', since) : [])
    return { name, possible, live, wanted, allowed: new Set([...listRecords(possible), ...live]) }
  })
  const replaced = new Map(history.living.map((life) => [life.name, life]))

  const words = since === undefined ? what : `--deleted-since ${new Date(since).toISOString()}`
  const { code } = await stage.runAndNote(`recover topic ${words} ${GRANTS}`, names)
  const kind = since === undefined ? 'recovery by name' : 'recovery since a time'
  stage.tell(code === REFUSED ? `refused ${kind}` : kind, stage.cluster.describeLogs())

  const loaded = new Map<string, readonly Life[]>()
  for (const { name, possible, live, wanted, allowed } of plans) {
    const present = stage.readValues(name)
    for (const value of [...wanted, ...live])
      stage.demand(present.includes(value), `a ${kind} brings back what this incident lost`, `${value} of ${name}`)
    for (const value of present)
      stage.demand(allowed.has(value), `a ${kind} brings back nothing else`, `${value} of ${name}`)
    stage.demand(new Set(present).size === present.length, `a ${kind} doubles no record`, name)
    const from = possible.filter((life) => listRecords([life]).some((value) => present.includes(value)))
    const old = replaced.get(name)
    loaded.set(name, old ? [old, ...from] : from)
    if (from.length > 1) stage.tell('recovery of several lives')
  }
  const codes = [
    ...RECOVERED,
    ...(stage.isDamaged ? [20] : []),
    ...(plans.some(({ wanted }) => wanted.length > 0) ? [] : [REFUSED]),
  ]
  stage.demand(codes.includes(code), `a ${kind} exits ${codes.join(' or ')}`, code)
  stage.noteLives((name) => loaded.get(name))
}

/** Restores the latest backup of the lost cluster. `command` also deploys the new one, or finds it running. */
export const restoreLostCluster = async (stage: HistoryStage, command: string): Promise<void> => {
  const { history } = stage
  const latest = stage.findLatest()
  if (latest === undefined) return
  const first = await stage.runAndNote(`${command} ${GRANTS}`)
  // A rebuild passes over no damaged backup by itself, but names the next best.
  const isNamed = stage.isDamaged && first.text.includes(`next: kdr ${command} --backup ${latest.name}`)
  const { code } = isNamed ? await stage.runAndNote(`${command} --backup ${latest.name} ${GRANTS}`) : first
  stage.tell(command.startsWith('recover') ? 'rebuild' : 'whole restore', stage.cluster.describeLogs())

  for (const name of history.names) {
    const expected = [...latest.records].find(([life]) => life.name === name)?.[1] ?? []
    const rule = 'a restore of latest brings back the newest usable backup'
    stage.demand(stage.readValues(name).join() === expected.join(), rule, `${name} of ${latest.name}`)
  }
  const mustWarn = !isNamed && history.listMissedBy(latest, 'sure').length > 0
  const mayWarn = stage.isDamaged || history.listMissedBy(latest, 'possible').length > 0
  const codes = [...(mustWarn ? [] : RECOVERED), ...(mayWarn ? [20] : [])]
  stage.demand(codes.includes(code), `a restore of latest exits ${codes.join(' or ')}`, code)

  stage.noteLives((name) => [...latest.records.keys()].filter((life) => life.name === name))
  stage.restoredDeployments.add(latest.deployment)
  stage.lostDeployment = null
}
