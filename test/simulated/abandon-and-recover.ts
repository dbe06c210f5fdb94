// Stops a run before and after each of its changes, abandons it, and recovers again. The cluster must end as after one
// undisturbed run, also if `kdr runs abandon` itself is killed. abandon-cases.ts lists the incidents.

import { expect } from 'vitest'
import { type AbandonOptions, findAbandonment, listAbandonAttempts } from '../../src/engine/abandonment.ts'
import { createDrillApprover } from '../../src/engine/approval.ts'
import type { RunEvent } from '../../src/engine/events.ts'
import type { RunDeps } from '../../src/engine/interaction.ts'
import { executeRun } from '../../src/engine/runner.ts'
import { isHarmlessEffect } from '../../src/engine/task.ts'
import { readAbandonedRun } from '../../src/scenarios/abandon/read-run.ts'
import { buildAbandonRunbook } from '../../src/scenarios/abandon/runbook.ts'
import { NO_SCENARIO_SOURCES, type ScenarioSources } from '../../src/scenarios/shared/scenario.ts'
import { seconds } from '../../src/units.ts'

/** A new process of kdr, with the first command of the incident. */
interface KdrProcess {
  readonly deps: RunDeps<unknown>
  readonly kill: () => void
}

export interface AbandonIncident {
  readonly boot: () => KdrProcess
  readonly sources?: ScenarioSources
  readonly options?: Partial<AbandonOptions>
  /** Called before the abandon. Its result is called afterwards, and checks what the abandon must not have done. */
  readonly watchAbandon?: () => () => void
  readonly recoverAgain: () => Promise<unknown>
  /** The state that must equal that after an undisturbed run. */
  readonly describeEnd: () => unknown
}

export interface AbandonCase {
  readonly name: string
  readonly open: () => Promise<AbandonIncident>
}

/** The run is killed right `before` or `after` its change with this index, or gets Ctrl-C `during` it. */
export interface StopPoint {
  readonly change: number
  readonly key: string
  readonly when: 'before' | 'after' | 'during'
}

const PACE = { poll: seconds(2), heartbeat: seconds(60) }

const withListener = <Options>(deps: RunDeps<Options>, listen: (event: RunEvent) => void): RunDeps<Options> => ({
  ...deps,
  pace: PACE,
  events: (event) => {
    deps.events(event)
    listen(event)
  },
})

const findChange = (event: RunEvent): string | null =>
  event.type === 'step.intent' && !isHarmlessEffect(event.effect) ? event.key : null

/** Runs the first command to its end, and lists the points at which it can be stopped. */
export const listStopPoints = async ({ boot }: Pick<AbandonIncident, 'boot'>): Promise<readonly StopPoint[]> => {
  const events: RunEvent[] = []
  await executeRun(withListener(boot().deps, (event) => events.push(event)))
  return events
    .flatMap((event) => findChange(event) ?? [])
    .flatMap((key, change) => (['before', 'after', 'during'] as const).map((when) => ({ change, key, when })))
}

/** Runs the first command up to the point, and returns the id of the run. */
const runUntil = async ({ deps, kill }: KdrProcess, { change, when }: StopPoint): Promise<string> => {
  const ctrlC = new AbortController()
  let [run, current] = ['', -1]
  const listen = (event: RunEvent): void => {
    if (event.type === 'run.started') run = event.run
    if (findChange(event) !== null) current += 1
    if (current !== change || event.type !== (when === 'before' ? 'step.intent' : 'step.acted')) return
    if (when === 'during') ctrlC.abort()
    else kill()
  }
  const interrupt = { signal: ctrlC.signal, cause: () => 'SIGINT' as const }
  await executeRun(withListener({ ...deps, interrupt }, listen)).catch(() => {})
  expect(current, 'the run has not reached its change').toBeGreaterThanOrEqual(change)
  return run
}

/** Composes `kdr runs abandon` on the cluster of `deps`, as src/cli does. */
export const composeAbandon = async (
  deps: RunDeps<unknown>,
  run: string,
  { sources = NO_SCENARIO_SOURCES, options }: Pick<AbandonIncident, 'sources' | 'options'> = {},
): Promise<RunDeps<AbandonOptions>> => {
  const lock = await deps.lock.inspect(await deps.ports.platform.identity(deps.interrupt.signal))
  const earlierRuns = listAbandonAttempts(deps.store).flatMap((each) => (each.options.run === run ? [each.id] : []))
  return {
    ...deps,
    scenario: buildAbandonRunbook(readAbandonedRun(deps.store, run), sources),
    options: { run, earlierRuns, topics: null, producersStopped: false, ...options },
    approver: createDrillApprover(true),
    takeOver: lock?.holder.run ?? null,
    pace: PACE,
  }
}

/** Kills an abandon once its journal has this many lines. Returns its id. */
const killAbandon = async (incident: AbandonIncident, run: string, line: number): Promise<string> => {
  const { deps, kill } = incident.boot()
  let id = ''
  const listen = (event: RunEvent): void => {
    if (event.type === 'run.started') id = event.run
    if (deps.store.find(id).read().lines.length === line) kill()
  }
  await executeRun(withListener(await composeAbandon(deps, run, incident), listen)).catch(() => {})
  return id
}

/**
 * Stops the run, abandons it and recovers again. With `killLine`, the abandon is first killed there, and then resumed or
 * begun again in turns. Returns the lines in the journal of the last abandon.
 */
export const abandonAndRecover = async (incident: AbandonIncident, point: StopPoint, killLine?: number) => {
  const label = `${point.when} ${point.key}, line ${killLine}`
  const run = await runUntil(incident.boot(), point)
  const checkAbandon = incident.watchAbandon?.()
  const killed = killLine === undefined ? undefined : await killAbandon(incident, run, killLine)

  const { deps } = incident.boot()
  const isResumed = (killLine ?? 0) % 2 === 1 && findAbandonment(deps.store, run)?.isFinished !== true
  const result = await executeRun(await composeAbandon(deps, run, incident), isResumed ? killed : undefined)
  expect(result, `${label}: ${result.why}`).toMatchObject({ outcome: 'abandoned', exit: 'ok' })
  await expect(executeRun(deps, run), label).rejects.toMatchObject({ code: 'run-abandoned' })
  const { lines } = deps.store.find(result.run).read()
  checkAbandon?.()

  await incident.recoverAgain()
  return lines
}

interface Coverage {
  /** Selects the points at which the run is stopped. */
  readonly stops: (point: StopPoint) => boolean
  /** Selects the lines at which the abandon is then killed. */
  readonly kills: (line: number) => boolean
}

export const checkAbandonCase = async ({ open }: AbandonCase, { stops, kills }: Coverage): Promise<void> => {
  const undisturbed = await open()
  const points = (await listStopPoints(undisturbed)).filter(stops)
  const expected = await undisturbed.describeEnd()
  expect(points).not.toEqual([])

  const check = async (point: StopPoint, killLine?: number): Promise<readonly string[]> => {
    const incident = await open()
    const lines = await abandonAndRecover(incident, point, killLine)
    expect.soft(await incident.describeEnd(), `${point.when} ${point.key}, line ${killLine}`).toEqual(expected)
    return lines
  }
  // Most points lead to the same abandon, which shows in the length of its journal. Each is killed at its lines once.
  const killed = new Set<number>()
  for (const point of points) {
    const lines = await check(point)
    if (killed.has(lines.length)) continue
    killed.add(lines.length)
    for (const at of lines.keys()) if (kills(at + 1)) await check(point, at + 1)
  }
}
