// Decides for every wait whether a node that it waits for can still come. The node cannot if:
//
// - it has exited, and nothing restarts it,
// - it has exited three times since the run has last changed it,
// - its pod cannot be created or started, or is held behind a pod that needs a repair,
// - it has started, but cannot be reached.
//
// The task names its nodes, and says what a survey shows of each (`awaits` in step/fields.ts). This file counts the
// exits, and lets the time pass that tells a lasting obstacle from a passing one.

import { compact, unique } from '../collections.ts'
import { advise, type Message } from '../model/advice.ts'
import { isKnownAs } from '../model/known.ts'
import { type ClusterNode, countNodeExits, MAX_NODE_EXITS } from '../model/node.ts'
import { findNodeByName, type Survey } from '../model/survey.ts'
import { type Millis, seconds } from '../units.ts'
import type { AwaitedNodes, NodeOutlook, Task, WriteTask } from './task.ts'
import { createFailureTimer } from './watch.ts'

/** How long an obstacle must last. An image pull may fail once, and an autoscaler needs some seconds to react. */
const OBSTACLE_GRACE_MS = seconds(30)
/** How long a node may be stopped that the task has not just started. A quick restart by hand must not end a run. */
const STOPPED_GRACE_MS = seconds(5)

interface ExitRecord {
  /** How many exits the platform had counted at the last look. */
  seen: number
  /** How many of them do not count: those before the run's last change of the node, and the excused ones. */
  ignored: number
  /** Whether the run has seen an exit happen. Older ones alone end no wait, because their cause may be repaired. */
  hasSeenExit: boolean
}

/** Counts the exits of each node, over all waits of one run. */
export class ExitCounter {
  readonly #records = new Map<string, ExitRecord>()

  /** Begins to count again for the nodes that this task is about to change. Targets call their node `member`. */
  noteChange(step: WriteTask<unknown>, target: unknown, last: Survey | null): void {
    const names = step.startsTogether?.(target) ?? [(target as { readonly member?: string } | null)?.member]
    for (const node of compact(compact(names).map((name) => last && findNodeByName(last, name)))) {
      const exits = (last && countNodeExits(last.target, node)) ?? 0
      this.#records.set(node.name, { seen: exits, ignored: exits, hasSeenExit: false })
    }
  }

  /** Returns how many exits count by now, and whether the last of them is new. */
  count(now: Survey, node: ClusterNode, { exit }: NodeOutlook): { readonly exits: number; readonly isNew: boolean } {
    const total = countNodeExits(now.target, node)
    if (total === null) return { exits: 0, isNew: false }
    const ignored = exit === null || exit.isExcused || exit.hasMissedQuorum ? total : 0
    const record = this.#records.get(node.name) ?? { seen: total, ignored, hasSeenExit: false }
    this.#records.set(node.name, record)
    // A new pod, or a container that was started by hand, counts from 0.
    if (total < record.seen) Object.assign(record, { seen: 0, ignored: 0, hasSeenExit: false })

    const isNew = total > record.seen && exit !== null
    if (isNew && exit.isExcused) record.ignored += total - record.seen
    if (isNew) Object.assign(record, { seen: total, hasSeenExit: true })
    return { exits: record.hasSeenExit && exit?.isExcused === false ? total - record.ignored : 0, isNew }
  }
}

interface DeadEnd {
  readonly because: Message
  readonly repair: Message | null
  readonly grace: Millis
}

const findDeadEnd = (now: Survey, name: string, step: Task, counter: ExitCounter): DeadEnd | null => {
  const node = findNodeByName(now, name)
  if (node === undefined || step.awaits === undefined)
    return now.members.known ? { because: `${name} no longer exists`, repair: null, grace: OBSTACLE_GRACE_MS } : null

  const outlook = step.awaits.judge(now, node)
  const { exit, obstacle, repair } = outlook
  const cause = exit === null ? '' : `: ${exit.because}`
  const { exits, isNew } = counter.count(now, node, outlook)
  const isStopped = isKnownAs(node.state, 'stopped')
  if (isStopped && node.restartPolicy !== 'always') {
    const hasJustStarted = 'startsNode' in step && node.restartPolicy === 'never'
    return { because: `${name} exited again${cause}`, repair, grace: hasJustStarted ? 0 : STOPPED_GRACE_MS }
  }
  // Docker restarts a container so quickly that a survey may never see it down.
  if (exits >= MAX_NODE_EXITS && (isNew || !isKnownAs(node.state, 'running')))
    return { because: `${name} exited again, ${exits} times in all${cause}`, repair, grace: 0 }
  if (obstacle === null) return null
  const problem = isKnownAs(node.state, 'running') ? 'runs, but' : 'cannot start:'
  return { because: advise`${name} ${problem} ${obstacle}`, repair, grace: OBSTACLE_GRACE_MS }
}

/** Returns a copy of the task whose wait ends as soon as one of its nodes cannot come. */
export const watchAwaitedNodes = (step: Task, counter: ExitCounter): Task => {
  const awaits: AwaitedNodes<unknown> | undefined = step.awaits
  if (awaits === undefined) return step
  const timers = new Map<string, ReturnType<typeof createFailureTimer>>()
  /** The dead ends that were found in each survey. A survey may be judged twice, but an exit is new only once. */
  const judged = new WeakMap<Survey, readonly (DeadEnd & { readonly name: string })[]>()

  const listDeadEnds = (now: Survey, target: unknown) =>
    awaits.list(target, now).flatMap((name) => {
      const found = findDeadEnd(now, name, step, counter)
      const lasted = timers.getOrInsertComputed(name, createFailureTimer)(now, found !== null)
      return found !== null && lasted >= found.grace ? [{ ...found, name }] : []
    })

  const done: Task['done'] = (now, target) => {
    const progress = step.done(now, target)
    const [found] = judged.getOrInsertComputed(now, () => listDeadEnds(now, target))
    if (found === undefined || progress.state === 'done' || progress.fatalReason !== undefined) return progress
    const failed = { ...progress, fatalReason: found.because, repair: found.repair ?? undefined }
    return awaits.onDeadEnd?.(failed, found.name, now) ?? failed
  }
  return { ...step, aspects: unique([...step.aspects, 'members', 'signals']), done }
}
