// kdr runs handover [run]: one screen for the next shift, from the journal of a run, a look at the cluster, and its lock.
import { type Exit, wordsOf } from '../../../errors.ts'
import { shellWord } from '../../../model/shell-word.ts'
import { type Handover, handoverOf, type LockState, type Now } from '../../../report/handover.ts'
import { diagnose } from '../../../scenarios/diagnose.ts'
import { SCENARIOS } from '../../../scenarios/index.ts'
import { formatInstant, seconds } from '../../../units.ts'
import type { Invocation } from '../../invocation.ts'
import { clip, styleFor, wrap } from '../../output/text.ts'
import { duration } from '../../output/words.ts'
import { allRuns, type RunSummary, resumable, whyUnreadable } from '../../run/past-runs.ts'
import { namedBy, onClusterOf } from '../../wiring/cluster-flags.ts'
import { openKeeping, openWorld, surveyOnce, type World } from '../../wiring/open-world.ts'
import { chosenRun } from './report.ts'

/** The next shift reads the journal at once if the cluster does not answer. */
const PATIENCE = seconds(20)

interface Look {
  readonly now: Now | string
  readonly lock: LockState | string | null
}

const lockOf = async (world: World, target: Parameters<World['lock']['inspect']>[0]): Promise<Look['lock']> => {
  try {
    const held = await world.lock.inspect(target)
    if (held === null) return null
    const { run, user, host, pid, since } = held.holder
    return { run, user, host, pid, since: formatInstant(since), alive: held.alive }
  } catch (thrown) {
    return wordsOf(thrown)
  }
}

/** Looks at the cluster of the run. If that fails, the reason stands in its place. */
const lookAt = async (invocation: Invocation, { started }: RunSummary): Promise<Look> => {
  const none = (why: string): Look => ({ now: why, lock: why })
  if (started === null) return none('the journal does not name it')
  if (started.platform === 'store') return none('the run worked on a backup store, and on no cluster')
  if (started.platform === 'simulated') return none('a simulated cluster ends with its run')
  try {
    const config = invocation.globals.config ?? started.config
    const configured = { ...invocation, globals: { ...invocation.globals, ...(config === undefined ? {} : { config }) } }
    const world = await openWorld(onClusterOf(configured, { cluster: started.cluster, words: started.clusterFlags }), 'read')
    try {
      const survey = await surveyOnce(world, world.ports.clock.deadline(PATIENCE, invocation.interruption.signal))
      if (survey.target.identity !== started.identity) return none(`${started.cluster} is now another cluster, or kdr cannot identify it`)
      const { verdict, because, next, instead, doNot } = diagnose(survey)
      const command = next.length === 0 ? instead : `kdr ${namedBy(world.flags, next).map(shellWord).join(' ')}`
      return { now: { verdict, because, next: command, doNot }, lock: await lockOf(world, survey.target) }
    } finally {
      await world.close()
    }
  } catch (thrown) {
    invocation.interruption.signal.throwIfAborted()
    return none(wordsOf(thrown))
  }
}

/** `isShared`: the lock is a Lease in the cluster. A lock file says nothing about runs on other machines. */
const lockWords = ({ lock, lockUnknown, now }: Handover, isShared: boolean): string => {
  // The line about the cluster has the same reason.
  if (lockUnknown !== null) return now[0]?.endsWith(lockUnknown) === true ? 'not known' : `not known: ${lockUnknown}`
  if (lock === null) return isShared ? 'free' : 'free on this machine'
  const works = lock.alive === 'unknown' ? 'kdr cannot see from here whether it works' : lock.alive ? 'it is working' : 'its process is gone'
  return `${lock.user}@${lock.host}, pid ${lock.pid}, since ${lock.since.slice(11, 16)} UTC; ${works}`
}

/** The rows of each part: with the heading, a terminal of 24 rows has room for all of them and for the prompt. */
const ROWS = { heading: 2, happened: 6, now: 4, underWay: 2, next: 2, doNot: 4, lock: 2 } as const

/** The longest texts are cut first, so that each one keeps at least a line. */
const fitted = (texts: readonly string[], rows: number, width: number): readonly string[] => {
  const wrapped = texts.slice(0, rows).map((text) => wrap(text, width))
  const room = wrapped.map(({ length }) => length)
  while (room.reduce((sum, each) => sum + each, 0) > rows) room[room.indexOf(Math.max(...room))] = Math.max(...room) - 1
  return wrapped.flatMap((lines, at) => {
    const kept = room[at] ?? 1
    return lines.length <= kept ? lines : [...lines.slice(0, kept - 1), clip(lines.slice(kept - 1).join(' '), width)]
  })
}

const linesOf = (handover: Handover, isLockShared: boolean, columns: number, bold: (text: string) => string): readonly string[] => {
  const part = (name: string, texts: readonly string[], rows: number): readonly string[] =>
    fitted(texts, rows, columns - 11).map((line, at) => `${at === 0 ? bold(name.padEnd(11)) : ' '.repeat(11)}${line}`)
  const { elapsedSeconds: used, rtoTargetSeconds: target, startedAt } = handover
  const time =
    used === null || target === null
      ? ''
      : `, ${duration(Math.round(used))} of ${duration(target)}${used > target && handover.state !== 'finished' ? ': target missed' : ''}`
  const heading = `${handover.title ?? handover.run} on ${handover.cluster ?? 'an unknown cluster'}: ${handover.result}${time}`
  return [
    ...fitted([heading], ROWS.heading, columns).map((line) => bold(line)),
    clip(`Run ${handover.run}${startedAt === null ? '' : `, began ${startedAt.slice(0, 16).replace('T', ' ')} UTC`}`, columns),
    ...part('Happened', handover.happened, ROWS.happened),
    ...part('Now', handover.now, ROWS.now),
    ...part('Under way', [handover.underWay ?? 'nothing'], ROWS.underWay),
    ...part('Next', [handover.next ?? 'nothing'], ROWS.next),
    ...part('Do not', handover.doNot.length === 0 ? ['-'] : handover.doNot.map((text) => text.replace(/^do not /, '')), ROWS.doNot),
    ...part('Lock', [lockWords(handover, isLockShared)], ROWS.lock),
  ]
}

export const run = async (invocation: Invocation): Promise<Exit> => {
  const { args, env, terminal } = invocation
  const { store, clock } = await openKeeping(env)
  // The next shift takes over what is open; without that, the latest run.
  const summary = (args[0] === undefined ? allRuns(store).find(resumable) : undefined) ?? chosenRun(store, args[0])
  const id = shellWord(summary.run)
  const handover = handoverOf({
    ...summary,
    ...(await lookAt(invocation, summary)),
    at: formatInstant(clock.now()),
    unreadable: whyUnreadable(summary),
    resumable: resumable(summary) ? `kdr runs resume ${id}` : null,
    doNot: SCENARIOS.find((each) => each.id === summary.started?.scenario)?.diagnosis.flatMap((row) => row.doNot) ?? [],
    follow: `kdr runs show ${id} --follow`,
    report: `kdr runs report ${id}`,
  })
  if (terminal.format === 'json') terminal.json(handover)
  else terminal.out(...linesOf(handover, summary.started?.platform === 'kubernetes', terminal.columns, (await styleFor(terminal)).bold))
  return summary.broken === null ? 'ok' : 'corrupt'
}
