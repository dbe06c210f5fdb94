// Where the recoveries of a broker check its files: before a start, after a start that ends at a damaged file, and in
// the log directories that a serving broker has given up.
import { forEach, type RunbookPart, SAMPLE_NAME, type Step } from '../../engine/step.ts'
import { describeFullDisk } from '../../judgement/brokers/classify-failure.ts'
import { findLoggedDamage } from '../../judgement/survey-views.ts'
import { valueOr } from '../../model/known.ts'
import { findNodeByName } from '../../model/survey.ts'
import { startFailedBroker, waitForBrokerRejoin } from '../brokers/start.ts'
import type { BrokerStartInputs } from '../brokers/stop.ts'
import { getNodeState } from '../nodes.ts'
import { isServing, listFailedDirPaths, repairDamagedFiles } from './damaged-files.ts'

export const repairBrokerFiles = ({ from, disks }: BrokerStartInputs, mayPostpone: boolean): readonly RunbookPart[] =>
  repairDamagedFiles({ member: () => from.value().member, disks, round: 'files', mayPostpone }).parts

/** A broker with several log directories serves on without a damaged one. Its restart would fail on the same files. */
export const repairFailedLogDirs = ({ from, disks }: BrokerStartInputs): RunbookPart =>
  forEach({
    id: 'failed-log-dirs',
    title: 'if the broker serves without a log directory: check the files in it',
    sample: () => repairDamagedFiles({ member: () => SAMPLE_NAME, disks, round: 'failed-dirs' }).parts,
    readsSurvey: true,
    items: (now) => {
      const member = from.valueOrNull()?.member
      if (member === undefined || !isServing(now, member) || listFailedDirPaths(now, member).length === 0) return []
      const { parts } = repairDamagedFiles({ member: () => member, disks, round: 'failed-dirs' })
      return [{ key: member, title: member, parts }]
    },
  })

/**
 * Some damage shows only at a start: the log names it, and kdr mounts the disks of a pod only for such a log. The run
 * then checks the files once more and starts the broker again. `amend`: changes the steps that wait for the broker.
 */
export const repairAndStartBroker = (
  inputs: BrokerStartInputs,
  amend: (step: Step) => Step = (step) => step,
): readonly RunbookPart[] => {
  const { from, disks } = inputs
  const member = () => from.value().member
  const first = repairDamagedFiles({ member, disks, round: 'files' })
  const listStartSteps = () => [startFailedBroker(inputs), waitForBrokerRejoin(inputs)].map(amend)
  /** Remembered, because a pod may run again by the next survey. */
  let hasNewDamage = false
  const endAtNewDamage = (step: Step): Step => ({
    ...step,
    done: (now, target) => {
      const node = findNodeByName(now, member())
      const logged = node && getNodeState(node) === 'stopped' ? findLoggedDamage(now, valueOr(node.signals, [])) : null
      const isNew =
        logged?.damage.find !== undefined && logged.damage !== findLoggedDamage(now, first.signals())?.damage
      if (!isNew || describeFullDisk(now, from.value().broker) !== null) return step.done(now, target)
      hasNewDamage = true
      return { state: 'done', detail: `NOT BACK yet: ${member()} exited, because ${logged.damage.cause}` }
    },
  })
  const again = forEach({
    id: 'start-again',
    title: 'if the start ends at a damaged file: check the files, start again',
    sample: () => [...first.parts, ...listStartSteps()],
    items: () => {
      if (!hasNewDamage) return []
      const { parts } = repairDamagedFiles({ member, disks, round: 'files-again' })
      return [{ key: 'again', title: member(), parts: [...parts, ...listStartSteps()] }]
    },
  })
  return [...first.parts, ...listStartSteps().map(endAtNewDamage), again]
}
