// Combines the check of a broker's files (damaged-files.ts) with its start. kdr checks the files before a start, and
// again if the start fails because of a damaged file. It also checks the log directories that a running broker has
// taken offline.
import { forEach, type RunbookPart, SAMPLE_NAME, type Step } from '../../engine/step.ts'
import { describeFullDisk } from '../../judgement/brokers/classify-failure.ts'
import { findLoggedDamage } from '../../judgement/survey-views.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import { findNodeByName } from '../../model/survey.ts'
import { startFailedBroker, waitForBrokerRejoin } from '../brokers/start.ts'
import type { BrokerStartInputs } from '../brokers/stop.ts'
import { getNodeState } from '../nodes.ts'
import { isServing, listFailedDirPaths, repairDamagedFiles } from './damaged-files.ts'

/**
 * Returns the steps that check and repair the files before a start. With `mayPostpone`, a repair that is not safe yet
 * does not end the run, because the run will try this broker again later.
 */
export const repairBrokerFiles = (
  { from: failedBroker, disks }: BrokerStartInputs,
  mayPostpone: boolean,
): readonly RunbookPart[] =>
  repairDamagedFiles({ member: () => failedBroker.value().member, disks, round: 'files', mayPostpone }).parts

/**
 * Returns the steps that repair the offline log directories of a running broker. Without that repair, a restart would
 * fail on the same files.
 */
export const repairFailedLogDirs = ({ from: failedBroker, disks }: BrokerStartInputs): RunbookPart =>
  forEach({
    id: 'failed-log-dirs',
    title: 'if the broker serves without a log directory: check the files in it',
    sample: () => repairDamagedFiles({ member: () => SAMPLE_NAME, disks, round: 'failed-dirs' }).parts,
    readsSurvey: true,
    needs: ['members', 'brokers'],
    items: (now) => {
      const member = failedBroker.valueOrNull()?.member
      if (member === undefined || !isServing(now, member) || listFailedDirPaths(now, member).length === 0) return []
      const { parts } = repairDamagedFiles({ member: () => member, disks, round: 'failed-dirs' })
      return [{ key: member, title: member, parts }]
    },
  })

/**
 * Returns the steps that check a broker's files, start it, and wait until it has rejoined. If the start fails at damage
 * that the first check did not see, they check the files and start the broker once more. That can happen because some
 * damage shows only in the log of a failed start, and because kdr mounts a pod's disks only after its log has shown
 * damage. `amend` can change the steps that start the broker and wait for it.
 */
export const repairAndStartBroker = (
  inputs: BrokerStartInputs,
  amend: (step: Step) => Step = (step) => step,
): readonly RunbookPart[] => {
  const { from: failedBroker, disks } = inputs
  const member = () => failedBroker.value().member
  const firstCheck = repairDamagedFiles({ member, disks, round: 'files' })
  const listStartSteps = () => [startFailedBroker(inputs), waitForBrokerRejoin(inputs)].map(amend)

  /**
   * Whether the start has failed at damage that the first check did not see. This is kept in a variable, because the
   * pod may be running again when kdr next reads its state.
   */
  let hasNewDamage = false
  /** Makes a step end as done if the broker has exited at new damage, so that the run goes on to the second check. */
  const endAtNewDamage = (step: Step): Step => ({
    ...step,
    done: (now, target) => {
      const node = findNodeByName(now, member())
      // An unread log ends no wait.
      const logged =
        node && getNodeState(node) === 'stopped' ? findLoggedDamage(now, valueOrSafeChoice(node.signals, [])) : null
      // A kind of damage has `find` only if kdr can locate its files, and so may be able to move them.
      const isNewDamage =
        logged?.damage.find !== undefined && logged.damage !== findLoggedDamage(now, firstCheck.signals())?.damage
      if (!isNewDamage || describeFullDisk(now, failedBroker.value().broker) !== null) return step.done(now, target)
      hasNewDamage = true
      return {
        state: 'done',
        detail: `NOT BACK yet: ${member()} exited, because ${logged.damage.cause}`,
        warning: 'followed-up',
      }
    },
  })

  const again = forEach({
    id: 'start-again',
    title: 'if the start ends at a damaged file: check the files, start again',
    sample: () => [...firstCheck.parts, ...listStartSteps()],
    items: () => {
      if (!hasNewDamage) return []
      const { parts } = repairDamagedFiles({ member, disks, round: 'files-again' })
      return [{ key: 'again', title: member(), parts: [...parts, ...listStartSteps()] }]
    },
  })
  return [...firstCheck.parts, ...listStartSteps().map(endAtNewDamage), again]
}
