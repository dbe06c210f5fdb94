// A resume repeats no settled change, although clients have written since the kill. One run of each runbook is killed
// after every step in turn. With KDR_KILLS=all, a new run is also killed at each single line of the journal.
import { describe, expect, it } from 'vitest'
import { createJunitReport } from '../../../src/cli/output/junit.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import { type JournalLine, readJournal } from '../../../src/engine/journal.ts'
import { isHarmlessEffect } from '../../../src/engine/task.ts'
import { KILLS_ALL } from '../../helpers/repetitions.ts'
import { operate } from '../operations.ts'
import { type Incident, RUNBOOK_CASES } from '../runbook-cases.ts'

/** Until the switch, a mirror may overwrite the offsets on a side that has no clients yet. So kdr sets them again. */
const isRepeatedOnPurpose = (key: string, before: readonly JournalLine[]): boolean =>
  key === 'set-groups' && !before.some((line) => line.type === 'phase.started' && line.phase === 'redirect')

const findLoad = (lines: readonly JournalLine[]): number =>
  lines.findIndex((line) => line.type === 'step.settled' && line.key === 'load-data')

/** Changes that began although they were settled, or came before a finished load. */
const listStepsBack = (lines: readonly JournalLine[]): readonly string[] =>
  lines.flatMap((line, at) => {
    if (line.type !== 'step.intent' || isHarmlessEffect(line.effect)) return []
    const before = lines.slice(0, at)
    const load = findLoad(before)
    const isBack = before.some(
      (each) => 'key' in each && each.key === line.key && (each.type === 'step.settled' || each.seq < load),
    )
    return isBack && !isRepeatedOnPurpose(line.key, before) ? [line.key] : []
  })

/** One process. `result` is null if it was killed. */
const live = async (incident: Incident, resumed?: string, isLast?: (event: RunEvent) => boolean) => {
  const junit = createJunitReport()
  let run = resumed ?? ''
  const deps = await incident.boot((event) => {
    if (event.type === 'run.started') run = event.run
    junit.sink(event)
    return isLast?.(event) === true
  })
  const result = await operate({ ...deps, takeOver: resumed ?? null }, resumed).catch((error: unknown) => {
    expect(String(error)).toContain('killed')
    return null
  })
  return { run, result, junit, lines: readJournal((await incident.boot()).store.find(run)).lines }
}

const TRANSIENT = ['step.started', 'step.preview', 'step.progress']

describe.each(RUNBOOK_CASES)('a resumed $id run', ({ id, open }) => {
  /** A write into a topic that is not loaded yet rightly stops a restore. */
  const mayClientsReturn = (lines: readonly JournalLine[]) =>
    !['complete-loss', 'topic', 'restore-backup'].includes(id) || findLoad(lines) >= 0

  it('repeats no finished change when it is killed after each change and each check', async () => {
    const incident = await open()
    const killed = new Set<string>()
    const isLast = (event: RunEvent): boolean => {
      if (event.type !== 'step.settled' || killed.has(event.key)) return false
      killed.add(event.key)
      return !isHarmlessEffect(event.effect) || event.proves !== null
    }
    let last = await live(incident, undefined, isLast)
    let writes = 0
    while (last.result === null) {
      // A group that reads before it has its offsets rightly makes a restore incomplete.
      const withConsumer = !killed.has('load-data') || killed.has('commit-groups')
      if (mayClientsReturn(last.lines) && (await incident.runClients(withConsumer))) writes += 1
      last = await live(incident, last.run, isLast)
    }
    expect(writes).toBeGreaterThan(0)
    expect(listStepsBack(last.lines)).toEqual([])
    expect(last.result.exit, last.result.why).toBe('ok')
    expect(last.junit.text()).toContain('failures="0" errors="0"')
  })

  it.runIf(KILLS_ALL)(
    'repeats no finished change when it is killed at any journal line',
    async () => {
      const { length } = (await live(await open())).lines
      for (let line = 1; line < length; line += 1) {
        const incident = await open()
        let left = line
        const first = await live(incident, undefined, ({ type }) => !TRANSIENT.includes(type) && --left === 0)
        await incident.runClients()
        const { lines, result } = await live(incident, first.run)
        expect.soft(listStepsBack(lines), `line ${line}`).toEqual([])
        if (mayClientsReturn(first.lines))
          expect.soft(result?.outcome, `line ${line}: ${result?.why}`).toBe('recovered')
      }
    },
    3_600_000,
  )
})
