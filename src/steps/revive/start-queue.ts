// Keeps the order of one round of starts. It begins as planned, and changes when a broker fails to start or when its
// start is refused, so that this holds up only the brokers that depend on it.
import type { Task } from '../../engine/task.ts'
import { hasQuorumGuard } from '../../judgement/guards/start-stop.ts'
import { type GroupedStart, listHeldUpBrokers, listStartGroups } from '../../judgement/plans/start-groups.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { hasFacts } from '../../model/facts.ts'
import type { Survey } from '../../model/survey.ts'

interface PostponedStart {
  readonly broker: number
  /** The id of the task that could not go ahead. */
  readonly step: string
  readonly heldUp: readonly number[]
}

export const createStartQueue = (getOrder: () => readonly GroupedStart[], listFailed: () => readonly number[]) => {
  const postponed: PostponedStart[] = []
  const listPostponements = (broker: number) => postponed.filter((each) => each.broker === broker)

  const listGroups = (): readonly (readonly number[])[] =>
    postponed
      .reduce(
        (groups, { broker, heldUp }) => [
          ...groups.map((group) => group.filter((id) => id !== broker && !heldUp.includes(id))),
          [broker],
          ...groups.map((group) => group.filter((id) => heldUp.includes(id))),
        ],
        listStartGroups(getOrder(), listFailed()).map((group) => group.map(({ broker }) => broker)),
      )
      .filter((group) => group.length > 0)

  const listLater = (broker: number): readonly number[] => {
    const all = listGroups().flat()
    return all.slice(all.indexOf(broker) + 1)
  }

  /** Moves a start to the end, if that gives another broker its first or second attempt. */
  const postpone = (now: Survey, broker: number, step: string): ReturnType<NonNullable<Task['postpone']>> => {
    const later = listLater(broker)
    const refusal = {
      isPostponed: false,
      detail:
        postponed.length === 0
          ? null
          : `${nameBrokers(
              [broker, ...later].sort((a, b) => a - b),
              'is',
              'are',
            )} NOT STARTED`,
    }
    // These causes would stop every other start too.
    if (!hasFacts(now, 'members', 'brokers', 'partitions') || hasQuorumGuard().check(now, null).length > 0)
      return refusal

    const heldUp = listHeldUpBrokers(now, getOrder(), broker, later)
    const next = later.find((id) => !heldUp.includes(id))
    const count = listPostponements(broker).length
    if (next === undefined || count > 1 || listPostponements(next).length > count) return refusal
    postponed.push({ broker, step, heldUp })
    const waiting = heldUp.length === 0 ? '' : `; ${nameBrokers(heldUp, 'waits', 'wait')} for it`
    return {
      isPostponed: true,
      detail: `kdr starts the other brokers first, and then tries broker ${broker} again${waiting}`,
    }
  }

  return { listGroups, listPostponements, postpone }
}
