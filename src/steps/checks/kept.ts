// Proves a recovery of a lost majority: no log ends before its committed offset, and no more records are lost than the operator
// accepted.

import type { Decision } from '../../engine/step.ts'
import { few } from '../../judgement/diagnosis/evidence.ts'
import { type Check, passed } from '../../judgement/health/check.ts'
import { examined } from '../../model/evidence.ts'
import type { Survey } from '../../model/survey.ts'
import { plural } from '../../units.ts'
import type { Judged } from '../partitions/judge-lost.ts'
import type { Snapshot } from '../partitions/snapshot.ts'

const exists = ({ partitions }: Survey, name: string): boolean => partitions.known && partitions.value.topic(name.slice(0, name.lastIndexOf('-'))) !== undefined

/** Compares log end offsets with the snapshot: a committed offset may go back only by a loss that the operator typed. */
export const keptEnds =
  (snapshot: Decision<Snapshot>, judged: Decision<Judged>) =>
  (now: Survey): readonly Check[] => {
    const check = { id: 'log-ends', title: 'No log end offset is below the committed offset' }
    if (!now.logs.known) return [{ ...check, result: 'UNKNOWN', detail: `not seen: ${now.logs.why}`, source: now.logs.by }]
    const typed = new Map((judged.taken()?.elections ?? []).map((election) => [election.name, election]))
    const wrong: string[] = []
    const blind: string[] = []
    let compared = 0
    for (const [name, before] of Object.entries(snapshot.taken()?.ends ?? {})) {
      // The topic may no longer exist: kdr deletes canaries that a killed run left.
      if (!exists(now, name)) continue
      const floor = typed.get(name)?.candidate.end ?? before.highWatermark
      if (floor === null || floor === undefined) continue
      const after = now.logs.value.get(name)?.highWatermark ?? null
      if (after === null) blind.push(name)
      else if (after < floor) wrong.push(`${name} (${floor} before, ${after} now)`)
      else compared += 1
    }
    if (wrong.length > 0) return [{ ...check, result: 'FAIL', detail: few(wrong), source: now.logs.by }]
    if (blind.length > 0) return [{ ...check, result: 'UNKNOWN', detail: `not seen: ${few(blind)}`, source: now.logs.by }]
    // If no partition had a leader then, the loss is measured against the disks alone.
    if (compared === 0) return []
    const words = `${plural(compared, 'partition')} compared with the snapshot`
    return [{ ...check, ...passed(examined(compared, 'partition'), words), source: now.logs.by }]
  }

/** An election after lost disks has no upper limit for its loss, unless min.insync.replicas gives one. null: all have one. */
export const unboundedLoss = (judged: Decision<Judged>): string | null => {
  const elections = judged.taken()?.elections ?? []
  const open = elections.filter(({ acknowledged }) => acknowledged.atMost === null)
  if (open.length === 0) return null
  const least = elections.reduce((sum, { acknowledged }) => sum + acknowledged.atLeast, 0)
  return `at least ${least} acknowledged records, possibly more, of ${few(open.map(({ name }) => name))}: the operator accepted this loss`
}
