// The rules that hold for the screen, the log and the dry run of every runbook.
import { expect } from 'vitest'
import { formatDurationSeconds } from '../../src/cli/output/run-messages.ts'
import type { RunEvent } from '../../src/engine/events.ts'
import { listUrgentNeeds } from '../../src/model/verdict.ts'
import { expectPastableCommands } from '../helpers/pasted-commands.ts'

const countUp = (from: number, to: number): readonly number[] =>
  Array.from({ length: to - from + 1 }, (_, at) => from + at)

const listStepNumbers = (lines: readonly string[]): readonly number[] =>
  lines.flatMap((line) => {
    const [, first, last = first] = /^(?:[\d:]{8} )?\[(\d+)(?:-(\d+))?\/\d+\] /.exec(line) ?? []
    return first === undefined ? [] : countUp(Number(first), Number(last))
  })

const expectQuietWaits = (lines: readonly string[]): void => {
  const waits = lines.map((line) => /^([\d:]{8}) +… .* \(([^,()]+), (?:about|gives up at) [^()]+\)$/.exec(line))
  for (const [at, wait] of waits.entries()) {
    if (wait === null) continue
    const [line, time, elapsed] = wait
    expect(line.length, line).toBeLessThanOrEqual(120)
    expect(elapsed, line).not.toMatch(/^[0-4] s$/)
    const before = waits[at - 1]?.[1]
    if (before !== undefined)
      expect(Date.parse(`2026-01-01T${time}Z`) - Date.parse(`2026-01-01T${before}Z`), line).toBeGreaterThanOrEqual(5000)
  }
}

export const expectScreenRules = (lines: readonly string[], events: readonly RunEvent[]): void => {
  const started = events.find((event) => event.type === 'run.started')!
  const finished = events.findLast((event) => event.type === 'run.finished')!
  const screen = lines.join('\n')
  const text = screen.replaceAll(/\s+/g, ' ')

  const hasBegun = events.some(({ type }) => type === 'step.started')
  const lastNumber = hasBegun ? (finished.stoppedAt?.number ?? started.outline!.length) : 0
  expect(listStepNumbers(lines), screen).toEqual(countUp(1, lastNumber))

  expect(text).not.toMatch(new RegExp(`RTO(?! ${formatDurationSeconds(started.rtoTargetSeconds)}(?! left| of))`))
  for (const label of [/^Time: /gm, /^Loss: /gm, /\bnext: /gi])
    expect(screen.match(label) ?? [], screen).toHaveLength(started.mode === 'dry-run' ? 0 : 1)
  const periods = text.matchAll(
    /(?:\(up to|(?:UTC|deletion) \(at most|the last|Type "lose|heartbeat is of \S+) ?((?:[\d.]+ (?:ms|s|min|h)\b ?)+)/g,
  )
  if (finished.rpoSeconds)
    expect(new Set([...periods].map(([, period]) => period?.trim())), screen).toEqual(
      new Set([formatDurationSeconds(finished.rpoSeconds)]),
    )

  expect(screen).not.toMatch(/✔.*(?<!\b0 records) lost/)
  expect(text).not.toMatch(/no fence|load mode|re-encode|append \d+ record/i)
  expect(screen).not.toMatch(/(?:✔|not needed:).*\bNOT [A-Z]/)
  expectQuietWaits(lines)
  expectPastableCommands(lines)

  const [beforeQuestions] = text.split(/Plan: |Change: |\(lose-data, on | … (?:stop|apply) /)
  for (const event of events) {
    if (event.type !== 'step.settled') continue
    for (const need of listUrgentNeeds(event.followUps)) expect(beforeQuestions).toContain(need.text)
    if (event.effect === 'lose-data') expect(text).not.toContain(`✔ ${event.brief ?? event.title}`)
  }
}
