// Checks that the commands of a run's ending can be pasted from a narrow terminal.
import { expect } from 'vitest'
import { formatRunEnding } from '../../src/cli/output/run-messages.ts'
import type { RunEvent } from '../../src/engine/events.ts'
import { isCommandPart } from '../../src/model/advice.ts'
import { spellCommand } from '../../src/model/kdr-command.ts'
import { listShownFollowUps } from '../../src/model/verdict.ts'

/** Expects each command of the ending whole at 80 columns, with at most a label before it. Returns the commands. */
export const expectPastableEnding = (events: readonly RunEvent[]): readonly string[] => {
  const [started, end] = [
    events.find((each) => each.type === 'run.started'),
    events.findLast((each) => each.type === 'run.finished'),
  ]
  if (end === undefined) throw new Error('the run has not ended')
  const commands = [
    ...(end.advice?.text ?? []).filter(isCommandPart).map((command) => spellCommand(command, undefined)),
    ...(end.advice?.lines ?? []),
    ...listShownFollowUps(end.verdict).flatMap(({ command }) => command ?? []),
  ]
  const lines = formatRunEnding(end, started ?? null, { columns: 80 }).map((line) =>
    line.replace(/^(Next:|Note:)? +/, ''),
  )
  for (const command of commands) expect(lines).toContain(command)
  return commands
}
