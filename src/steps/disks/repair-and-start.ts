// Combines the check of a broker's files (damaged-files.ts) with its start. kdr checks the files before a start, and
// again if the start fails because of a damaged file. It also checks the log directories that a running broker has
// taken offline.
import { forEach, type RunbookPart, SAMPLE_NAME, type Task } from '../../engine/task.ts'
import { describeFullDisk } from '../../judgement/brokers/classify-failure.ts'
import { findLoggedDamage } from '../../judgement/survey-views.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import { startFailedBroker, waitForBrokerRejoin } from '../brokers/start.ts'
import { type BrokerStartInputs, waitForRegistrationExpiry } from '../brokers/stop.ts'
import { getNodeState } from '../nodes.ts'
import { isServing, listFailedDirPaths, repairDamagedFiles } from './damaged-files.ts'

/**
 * Returns the tasks that check and repair the files before a start. With `mayPostpone`, a repair that is not safe yet
 * does not end the run, because the run will try this broker again later.
 */
export const repairBrokerFiles = (
  { from: failedBroker, disks }: BrokerStartInputs,
  mayPostpone: boolean,
): readonly RunbookPart[] =>
  repairDamagedFiles({ member: () => failedBroker.value().member, disks, round: 'files', mayPostpone }).parts

/**
 * Returns the tasks that repair the offline log directories of a running broker. Without that repair, a restart would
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
 * Builds the tasks that check a broker's files, start it, and wait until it has rejoined (`start`). If it exits at
 * damage that kdr has not seen, they check the files and start it once more. That can happen because some damage shows
 * only in the log of a failed start, and because kdr mounts a pod's disks only after its log has shown damage.
 *
 * With ZooKeeper, a broker meets some damage only after it has registered. So the wait for its replicas (`catchUp`)
 * ends in the same way. `amend` can change the tasks that start the broker and wait for it.
 */
export const repairAndStartBroker = (
  inputs: BrokerStartInputs,
  amend: (step: Task) => Task,
  listReplicaWait: () => readonly RunbookPart[],
): Record<'start' | 'catchUp', readonly RunbookPart[]> => {
  const { from: failedBroker, disks } = inputs
  const member = () => failedBroker.value().member
  const firstCheck = repairDamagedFiles({ member, disks, round: 'files' })
  const checks = [firstCheck]
  const listStartSteps = () => [startFailedBroker(inputs), waitForBrokerRejoin(inputs)].map(amend)

  /** Returns the cause, if the broker's last process has exited at a damaged file that no check has looked for. */
  const findNewDamage = (now: Survey): string | null => {
    const node = findNodeByName(now, member())
    const ended = getNodeState(node) === 'running' ? node?.previousExit : node
    // An unread log ends no wait.
    const damage = ended && findLoggedDamage(now, valueOrSafeChoice(ended.signals, []))?.damage
    // A kind of damage has `find` only if kdr can locate its files, and so may be able to move them.
    if (damage?.find === undefined || describeFullDisk(now, failedBroker.value().broker) !== null) return null
    return checks.some(({ signals }) => findLoggedDamage(now, signals())?.damage === damage) ? null : damage.cause
  }

  /** Returns these waits, and a loop that repairs and starts the broker if one of them has ended at new damage. */
  const repeatAfterDamage = (
    id: string,
    key: string,
    waits: readonly RunbookPart[],
    listRest: () => readonly RunbookPart[],
  ) => {
    // The pod may be running again when kdr next reads its state.
    let hasNewDamage = false
    const endAtNewDamage = (step: Task): Task => ({
      ...step,
      done: (now, target) => {
        const progress = step.done(now, target)
        const cause = progress.state === 'done' ? null : findNewDamage(now)
        if (cause === null) return progress
        hasNewDamage = true
        return { state: 'done', detail: `NOT BACK yet: ${member()} exited, because ${cause}`, warning: 'followed-up' }
      },
    })
    const check = repairDamagedFiles({ member, disks, round: 'files-again' })
    checks.push(check)
    const listParts = () => [...check.parts, waitForRegistrationExpiry(inputs), ...listStartSteps(), ...listRest()]
    const again = forEach({
      id,
      title: 'if the broker exits at a damaged file: check the files, start again',
      sample: listParts,
      items: () => (hasNewDamage ? [{ key, title: member(), parts: listParts() }] : []),
    })
    return [...waits.map((part) => (part.kind === 'step' && part.awaits ? endAtNewDamage(part) : part)), again]
  }

  return {
    start: [...firstCheck.parts, ...repeatAfterDamage('start-again', 'again', listStartSteps(), () => [])],
    catchUp: repeatAfterDamage('start-later', 'later', listReplicaWait(), listReplicaWait),
  }
}
