// Decides what a gate requires of a run without a terminal, how that is written as flags, and which of it the
// operator's grants leave open.

import { compact, unique } from '../collections.ts'
import { shellQuote } from '../model/escaping.ts'
import { ALL_PARTITIONS, formatAcceptLossFlag, parsePartitionRanges } from './accepted-loss.ts'
import type { AskedGate, GateRequirements } from './events.ts'
import type { ApprovalGrants } from './interaction.ts'
import { type Effect, isDestructiveEffect } from './task.ts'

/** Returns what every change with this effect requires. `name` is that of the cluster or store. */
export const requireEffect = (effect: Effect, name: string): GateRequirements =>
  isDestructiveEffect(effect) ? { allow: effect, confirm: name } : { allow: effect }

export const formatRequirements = ({
  allow,
  confirm,
  unfenced,
  broker,
  acceptLoss = [],
  doneByHand,
}: GateRequirements): readonly string[] =>
  compact([
    allow !== undefined && `--allow ${allow}`,
    confirm !== undefined && `--confirm ${shellQuote(confirm)}`,
    unfenced !== undefined && `--unfenced ${unfenced}`,
    broker !== undefined && `--broker ${broker}`,
    ...unique(acceptLoss).map(formatAcceptLossFlag),
    doneByHand !== undefined && `--step ${doneByHand}=done`,
  ])

/** Returns the two fields of a gate that say what it requires. */
export const toGateFields = (requires: GateRequirements): Pick<AskedGate, 'requires' | 'flags'> => ({
  requires,
  flags: formatRequirements(requires),
})

/** Returns the requirements of a gate that the grants do not meet. `name` is what `--confirm` has to be. */
export const findUnmetRequirements = (
  { requires, losses = [] }: AskedGate,
  grants: ApprovalGrants,
  name: string,
): GateRequirements => {
  const accepted = new Set(grants.acceptLoss)
  // Naming every partition is as good as `all`. The reverse does not hold: `all` accepts no loss that a gate names.
  const isEachNamed = (ranges: string) => parsePartitionRanges(ranges)?.every((partition) => accepted.has(partition))
  if (losses.length > 0 && losses.every(isEachNamed)) accepted.add(ALL_PARTITIONS)

  return {
    allow: grants.allow.some((effect) => effect === requires.allow) ? undefined : requires.allow,
    confirm: grants.confirm === name ? undefined : requires.confirm,
    unfenced: grants.unfenced === requires.unfenced ? undefined : requires.unfenced,
    broker: requires.broker,
    acceptLoss: requires.acceptLoss?.filter((partition) => !accepted.has(partition)),
    // If the operator had given `--step`, kdr would not be asking.
    doneByHand: requires.doneByHand,
  }
}
