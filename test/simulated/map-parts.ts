// Replaces the tasks, loops and choices of a runbook, so that a test can watch or change what they are given.
import type { ChoicePart, ForEachPart, RunbookPart, Task } from '../../src/engine/task.ts'

interface PartChanges {
  /** `key` is the task's key in the journal. */
  readonly step: (step: Task, key: string) => Task
  readonly loop: (loop: ForEachPart) => ForEachPart
  readonly choice: (choice: ChoicePart) => ChoicePart
}

export const mapParts = (parts: readonly RunbookPart[], changes: PartChanges, keySuffix = ''): readonly RunbookPart[] =>
  parts.map((part) => {
    const mapInner = <T extends { readonly parts: readonly RunbookPart[] }>(outer: T, suffix = keySuffix): T => ({
      ...outer,
      parts: mapParts(outer.parts, changes, suffix),
    })
    if (part.kind === 'step') return changes.step(part, `${part.id}${keySuffix}`)
    if (part.kind === 'phase') return mapInner(part)
    if (part.kind === 'choose')
      return changes.choice({ ...part, branches: part.branches.map((each) => mapInner(each)) })
    return changes.loop({
      ...part,
      items: (now) => part.items(now).map((item) => mapInner(item, `${keySuffix}[${item.key}]`)),
    })
  })
