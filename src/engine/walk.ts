// Walks through a runbook, which is a tree of tasks inside phases, loops and branches, and hands each task in order to
// an interpreter. The interpreter decides what happens to a task: live.ts executes it, and rehearsal.ts only shows it.

import type { ChoiceBranch, ChoicePart, FailureWatch, ForEachPart, RunbookPart, RunbookPhase, Task } from './task.ts'
import { applyWatch } from './watch.ts'

/** Thrown by an interpreter to leave the current item of a loop. See the field `postpone` of a task. */
export class ItemPostponed extends Error {}

export interface TaskInterpreter {
  /** From here on, the walk is in the numbered step with this number. */
  enter(number: number): void
  step(step: Task, key: string): Promise<void>
  /** Runs the phase by calling `walkParts`. */
  phase(phase: RunbookPhase, walkParts: () => Promise<void>): Promise<void>
  /** Chooses the branches to walk, in order. */
  choose(part: ChoicePart, walkBranch: (branch: ChoiceBranch) => Promise<void>): Promise<void>
  /** Lists the items for which a loop repeats its parts. It is called again after each item. */
  items(part: ForEachPart, keySuffix: string): Promise<ReturnType<ForEachPart['items']>>
}

/**
 * Gives each task of `parts` to the interpreter, in order. `keySuffix` has the keys of the enclosing forEach items,
 * which make task keys unique, as in `restart-broker[2]`. `watch` detects failures that end a task's wait early, and is
 * inherited from the enclosing part.
 */
export const walkRunbook = async (
  parts: readonly RunbookPart[],
  interpreter: TaskInterpreter,
  keySuffix = '',
  watch?: FailureWatch,
): Promise<void> => {
  for (const part of parts) await walkPart(part, interpreter, keySuffix, part.watch ?? watch)
}

const walkPart = async (
  part: RunbookPart,
  interpreter: TaskInterpreter,
  keySuffix: string,
  watch: FailureWatch | undefined,
): Promise<void> => {
  if (part.number !== undefined) interpreter.enter(part.number)
  switch (part.kind) {
    case 'step':
      return interpreter.step(watch === undefined ? part : applyWatch(part, watch), `${part.id}${keySuffix}`)
    case 'phase':
      return interpreter.phase(part, () => walkRunbook(part.parts, interpreter, keySuffix, watch))
    case 'choose':
      return interpreter.choose(part, (branch) => walkRunbook(branch.parts, interpreter, keySuffix, watch))
    case 'forEach': {
      const handled = new Set<string>()
      for (;;) {
        const next = (await interpreter.items(part, keySuffix)).find((item) => !handled.has(item.id ?? item.key))
        if (next === undefined) return
        handled.add(next.id ?? next.key)
        await walkRunbook(next.parts, interpreter, `${keySuffix}[${next.key}]`, watch).catch((error: unknown) => {
          if (!(error instanceof ItemPostponed)) throw error
        })
      }
    }
  }
}
