// Makes a simulated run look as if another version of kdr had written its journal.
import { hashJournalLine } from '../../src/engine/journal.ts'
import type { Simulation } from './simulation.ts'

/** Rewrites the journal as if kdr of these versions had begun and resumed the run. null: it wrote no version. */
export const setVersions = ({ runs }: Simulation, ...versions: (string | null)[]): void => {
  const { lines } = [...runs.values()][0]!
  for (const [index, text] of lines.entries()) {
    const line = JSON.parse(text)
    if ('kdrVersion' in line) line.kdrVersion = versions.shift() ?? undefined
    if (index > 0) line.prev = hashJournalLine(lines[index - 1]!)
    lines[index] = JSON.stringify(line)
  }
}
