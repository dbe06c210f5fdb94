// The code that all drills share: the type of the cluster that a drill works on, helpers to open one, and the layout of
// a drill's result.
import * as fs from 'node:fs'
import { join } from 'node:path'
import { resolveStateDir } from '../../../config/load.ts'
import { getPhaseTitle } from '../../../drill/drill.ts'
import type { DrillApplication } from '../../../drill/prepare.ts'
import type { DrillReport } from '../../../drill/report.ts'
import { advise, type Message } from '../../../model/advice.ts'
import type { LabProfile, LabVersion } from '../../../model/lab.ts'
import type { World } from '../../../operations/world.ts'
import type { Fault, FaultInjector } from '../../../ports/faults.ts'
import type { RunStore } from '../../../ports/run-store.ts'
import type { CommonOptions, OptionsOf } from '../../flags.ts'
import type { Invocation } from '../../invocation.ts'
import { writeOutputFile } from '../../output/atomic-file.ts'
import { formatDurationSeconds } from '../../output/run-messages.ts'
import { type AdviceLayout, formatTable, type TextStyle, wrapText } from '../../output/text.ts'
import type { Terminal } from '../../terminal.ts'
import type { STANDBY_FLAGS } from '../lab/lab.ts'

export interface DrillCluster {
  readonly world: World

  readonly faults: FaultInjector
  /** The version of Kafka, for the report. */
  readonly kafka: string
  /** The application that uses the cluster; null if there is none. */
  readonly application: DrillApplication | null
  /** The files to rebuild the cluster from; undefined if the platform has them. */
  readonly deployment?: readonly string[]
  /** A temporary place for the drill's journal, if this machine cannot keep journals. Null means the usual place. */
  readonly store: RunStore | null
  /** Saves a private file that the recovery needs, where a resumed recovery finds it too. Returns its path. */
  saveFile(name: string, text: string): string
  /** Stops the clock during `work`. This exists only for a simulated cluster. */
  readonly pauseDuring?: <T>(work: () => Promise<T>) => Promise<T>
  /** The time that kdr has already spent on starting the cluster, for the report. */
  readonly phases: DrillReport['phases']
  /** Set if `close` removes the cluster. */
  readonly isTemporary?: boolean
  close(): Promise<void>
}

export const DEFAULT_DRILL_KAFKA_VERSION = '4'

export type DrillPlatform = 'process' | 'docker' | 'kubernetes' | 'simulated'

/** The options of kdr drill that choose its cluster. */
interface DrillClusterOptions extends CommonOptions, OptionsOf<typeof STANDBY_FLAGS> {
  readonly fault?: Fault | true
  readonly planned?: boolean
  readonly simulated?: boolean
  readonly nonInteractive?: boolean
  readonly platform?: DrillPlatform
  readonly kafka?: LabVersion
  readonly profile?: LabProfile
  readonly image?: string
  readonly seed?: string
  readonly keep?: boolean
}

export type DrillClusterInvocation = Invocation<DrillClusterOptions>

/** Returns a function that saves a file for a drill of this cluster. A newer file of the same name replaces it. */
export const createDrillFileSaver =
  (env: Invocation['env'], cluster: string) =>
  (name: string, text: string): string => {
    const folder = join(resolveStateDir(env), 'drills', cluster)
    fs.mkdirSync(folder, { recursive: true, mode: 0o700 })
    const path = join(folder, name)
    writeOutputFile(path, text, true)
    return path
  }

/** Shorter phases are only in the JSON. */
export const MIN_SHOWN_PHASE_SECONDS = 1

/** Lists the table rows that show where the time went: one for each phase, with the durations aligned. */
const listTimeRows = (phases: DrillReport['phases']): readonly (readonly string[])[] => {
  const shown = phases.filter(({ seconds }) => seconds >= MIN_SHOWN_PHASE_SECONDS)
  const lines = formatTable(shown.map(({ name, seconds }) => [formatDurationSeconds(seconds), getPhaseTitle(name)]))
  return lines.map((line, at) => [at === 0 ? 'Phases' : '', line])
}

/** Formats a table of labels and texts. A long text continues below itself. */
const formatLabelledRows = (rows: readonly (readonly string[])[], layout: AdviceLayout): readonly string[] => {
  const width = Math.max(0, ...rows.map(([label = '']) => label.length)) + 2
  return formatTable(rows).flatMap((line) =>
    line.length <= layout.columns ? line : wrapText(line.slice(width), layout, line.slice(0, width), ' '.repeat(width)),
  )
}

interface ShownDrillResult extends Pick<DrillReport, 'result' | 'scenario' | 'phases' | 'problems'> {
  /** Stands right below a result that would surprise without it. */
  readonly explanation?: string | null
}

/** Formats the end of a drill: passed or failed, a table of `rows`, the times of its phases, and the problems. */
export const formatDrillResult = (
  { result, scenario, phases, problems, explanation = null }: ShownDrillResult,
  rows: readonly (readonly string[])[],
  style: TextStyle,
  layout: AdviceLayout,
): readonly string[] => {
  const head = result === 'PASS' ? style.green(`${style.ok} DRILL PASSED`) : style.red(`${style.bad} DRILL FAILED`)
  const problemLines = problems.flatMap((problem) => wrapText(`${style.bad} ${problem}`, layout, '', '  '))
  return [
    '',
    `${head}: ${scenario}`,
    ...(explanation === null ? [] : wrapText(explanation, layout)),
    ...formatLabelledRows([...rows, ...listTimeRows(phases)], layout),
    ...problemLines,
  ]
}

export const createLabProgressPrinter =
  (terminal: Terminal) =>
  (line: Message): void => {
    if (!terminal.quiet) terminal.err(advise`lab: ${line}`)
  }

/**
 * Opens a cluster that the drill has made. `cleanUp` runs after the drill, or at once if the cluster cannot be opened.
 */
export const openWithCleanUp = async (
  open: () => Promise<DrillCluster>,
  cleanUp: () => Promise<void>,
  onCleanUpError: (error: unknown) => void,
): Promise<DrillCluster> => {
  try {
    const cluster = await open()
    return { ...cluster, close: () => cluster.close().then(cleanUp) }
  } catch (error) {
    await cleanUp().catch(onCleanUpError)
    throw error
  }
}
