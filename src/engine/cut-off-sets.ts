// Finds in a journal the StatefulSets whose recreation was cut off. kdr saves the manifest right before it deletes one,
// so from that line until the task has worked, the StatefulSet may be gone.

import type { Survey } from '../model/survey.ts'
import type { CutOffSet } from '../ports/world.ts'
import type { JournalLine } from './journal.ts'

const RECREATING_TASKS = ['free-ordinals', 'order-ordinals']
export const CREATE_SETS_TASK = 'create-statefulset'

export const nameManifestFile = (step: string, set: string): string => `${step}-${set}.json`

/** A file whose name was taken has a number before its ending. An exact name wins, as a set may end in a number too. */
const findSetOfFile = (step: string, sets: readonly string[], file: string): string | undefined =>
  [file, file.replace(/-\d+\.json$/, '.json')].flatMap((each) =>
    sets.filter((set) => each.endsWith(nameManifestFile(step, set))),
  )[0]

export const listCutOffSets = (lines: readonly JournalLine[]): readonly CutOffSet[] => {
  const at = lines.findLastIndex((line) => line.type === 'step.intent' && RECREATING_TASKS.includes(line.step))
  const [intent, later] = [lines[at], lines.slice(at + 1)]
  if (intent?.type !== 'step.intent') return []
  const provesExistence = (line: JournalLine) =>
    (line.type === 'step.acted' || line.type === 'step.settled' || line.type === 'step.nothing') &&
    (line.key === intent.key || line.step === CREATE_SETS_TASK)
  if (later.some(provesExistence)) return []

  const names = (intent.target as { readonly sets: readonly { readonly name: string }[] }).sets.map(({ name }) => name)
  const files = later.flatMap((line) => (line.type === 'evidence.kept' ? [line.file] : []))
  return names.flatMap((name) => {
    const file = files.findLast((each) => findSetOfFile(intent.step, names, each) === name)
    return file === undefined ? [] : [{ name, file }]
  })
}

/** Leaves out the StatefulSets that the survey shows. */
export const listUnseenSets = ({ members }: Survey, sets: readonly CutOffSet[]): readonly CutOffSet[] =>
  sets.filter(
    ({ name }) =>
      !members.known ||
      !members.value.some(
        ({ workload, missingSet }) =>
          missingSet === undefined &&
          workload.known &&
          workload.value?.kind === 'StatefulSet' &&
          workload.value.name === name,
      ),
  )
