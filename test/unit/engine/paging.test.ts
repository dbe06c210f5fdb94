// People are called while a run goes on, and nothing waits for their phones.
import { describe, expect, it } from 'vitest'
import { executeRun, loadRunState } from '../../../src/engine/runner.ts'
import { TransientError } from '../../../src/errors.ts'
import type { PageMessage } from '../../../src/model/escalation.ts'
import type { Notifier } from '../../../src/ports/services.ts'
import {
  createRoom,
  type LampRoom,
  type LampRun,
  type LampRunOptions,
  makeLampRunbook,
  prepareLampRun,
  readRunJournal,
  switchOn,
  verifyLight,
} from '../../helpers/lamps.ts'
import { makeRunStarted, writeRunJournal } from '../../helpers/runs.ts'

interface Sent {
  readonly role: string
  readonly page: PageMessage
}

type Answer = (signal: AbortSignal, page: PageMessage) => Promise<void>
const accepted: Answer = async () => {}
/** Never answers. */
const hanging: Answer = (signal) =>
  new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason), { once: true }))
const down: Answer = () => Promise.reject(new Error('no such key'))
const overloaded = (retryAfter: number | null = null) =>
  new TransientError('answered 429', { code: 'page-failed', retryAfter })

const phones = (answer: Answer, keepsAlerts = false): { readonly notifier: Notifier; readonly sent: Sent[] } => {
  const sent: Sent[] = []
  const levels = ([50, 80, 100] as const).map((at) => ({ role: `level ${at}`, contacts: [], at, channels: ['phone'] }))
  const notifier: Notifier = {
    levels,
    answerTimeout: 2000,
    keepsAlerts: () => keepsAlerts,
    send: (level, _, page, signal) => {
      sent.push({ role: levels[level]?.role ?? '', page })
      return answer(signal, page)
    },
  }
  return { notifier, sent }
}

const slow = (room: LampRoom, rto = 8000) => ({
  ...makeLampRunbook(switchOn(room, 'hall'), verifyLight('hall')),
  objectives: { rto, rpoRecords: 0 },
})

/** A lamp that needs 9 s to warm up: a target of 8 s is missed. */
const warmsSlowly = (room: LampRoom, at: () => LampRun): void => {
  room.hooks.instead = (lamp) => {
    room.lamps.set(lamp, 'warming')
    void at()
      .simulation.clock.sleep(9000)
      .then(
        () => room.lamps.set(lamp, 'on'),
        () => {},
      )
  }
}

const called = (sent: readonly Sent[]) => sent.map(({ role, page }) => `${role}: ${page.cause}`)

const opened = (sent: readonly Sent[]) => sent.flatMap(({ page }) => page.alert ?? [])
const resolved = (sent: readonly Sent[]) => sent.flatMap(({ page }) => page.resolves)

it("a run pages each escalation level when that level's percentage of the RTO has passed, and tells all of them when the run ends", async () => {
  const room = createRoom('hall')
  const { notifier, sent } = phones(accepted)
  const at: LampRun = prepareLampRun(room, slow(room))
  warmsSlowly(room, () => at)
  const { run } = await executeRun({ ...at.deps, notifier })
  expect(called(sent)).toEqual([
    'level 50: time',
    'level 80: time',
    'level 100: time',
    'level 50: over',
    'level 80: over',
    'level 100: over',
  ])
  expect(sent[0]?.page).toMatchObject({
    schema: 'kdr/page/1',
    run,
    percent: 50,
    by: 'ada@laptop',
    text: 'Lights out on simulated has used 50 % of its 8 s',
  })
  const lines = readRunJournal(at, run)
  const begun = lines.findIndex(({ type }) => type === 'page.begun')
  expect(lines[begun]).toMatchObject({ role: 'level 50', by: 'phone' })
  expect(lines.slice(begun).find(({ type }) => type === 'page.ended')).toMatchObject({ delivered: true, why: null })
})

it.each([
  ['does not answer', hanging, /^(no answer within 10 s|kdr has ended before)/],
  ['refuses the message', down, /^no such key$/],
  ['is overloaded', () => Promise.reject(overloaded()), /^answered 429/],
] as const)(
  'does not delay a recovery if the paging service %s, and journals the failed delivery',
  async (_, answer, why) => {
    const quiet = createRoom('hall')
    const alone: LampRun = prepareLampRun(quiet, slow(quiet))
    warmsSlowly(quiet, () => alone)
    const without = await executeRun(alone.deps)

    const room = createRoom('hall')
    const at: LampRun = prepareLampRun(room, slow(room))
    warmsSlowly(room, () => at)
    const result = await executeRun({ ...at.deps, notifier: phones(answer).notifier })
    expect(result).toMatchObject({ outcome: 'recovered', rtoSeconds: without.rtoSeconds })
    const ended = readRunJournal(at, result.run).filter(({ type }) => type === 'page.ended')
    expect(ended).toHaveLength(6)
    for (const line of ended) expect(line).toMatchObject({ delivered: false, why: expect.stringMatching(why) })
  },
)

it('pages the first escalation level if an approval prompt stays unanswered, and pages no one if it is answered in time', async () => {
  for (const [patience, expected] of [
    [2500, ['level 50: waiting', 'level 50: over']],
    [1000, []],
  ] as const) {
    const room = createRoom('hall')
    const { notifier, sent } = phones(accepted)
    const at: LampRun = prepareLampRun(room, slow(room, 600_000), {
      answer: () => at.simulation.clock.sleep(patience).then(() => true),
    })
    await executeRun({ ...at.deps, notifier })
    expect(called(sent)).toEqual(expected)
  }
})

it('pages the first escalation level if the outcome of a run is unknown', async () => {
  const room = createRoom('hall')
  room.hooks.instead = () => {
    room.visible = false
  }
  const { notifier, sent } = phones(accepted)
  await executeRun({ ...prepareLampRun(room, slow(room, 600_000)).deps, notifier })
  expect(called(sent)).toEqual(['level 50: unknown'])
})

it('pages no one in a drill, and shows what it would send', async () => {
  const room = createRoom('hall')
  const { notifier, sent } = phones(accepted)
  const at: LampRun = prepareLampRun(room, slow(room))
  warmsSlowly(room, () => at)
  const { run } = await executeRun({ ...at.deps, notifier, mode: 'drill' })
  expect(sent).toEqual([])
  const notes = readRunJournal(at, run).flatMap((line) => (line.type === 'note' ? [line.text] : []))
  expect(notes[0]).toBe('not sent in a drill: to level 50, phone: Lights out on simulated has used 50 % of its 8 s')
})

it('a resumed run announces its end to the escalation levels that were paged before kdr crashed', async () => {
  const room = createRoom('hall')
  const first: LampRun = prepareLampRun(room, slow(room))
  warmsSlowly(room, () => first)
  // Lines: run.started, gate.asked, gate.answered, step.intent, step.acted, rto.used, page.begun, page.ended.
  first.simulation.crashAfterLine(8)
  await expect(executeRun({ ...first.deps, notifier: phones(accepted).notifier })).rejects.toThrow('killed')
  const again = prepareLampRun(room, slow(room), { simulation: first.simulation.reboot() })
  const [run = ''] = again.simulation.store.list()
  room.lamps.set('hall', 'on')
  const { notifier, sent } = phones(accepted)
  await executeRun({ ...again.deps, notifier }, run)
  expect(called(sent)).toContain('level 50: over')
  expect(resolved(sent)).toContain(`kdr-${run}-1`)
})

/** A run whose first question waits until the first level is called. */
const asking = (room: LampRoom, answer: (at: LampRun) => boolean, direction: LampRunOptions = {}): LampRun => {
  const at: LampRun = prepareLampRun(room, slow(room, 600_000), {
    ...direction,
    answer: () => at.simulation.clock.sleep(2500).then(() => answer(at)),
  })
  return at
}

describe('the pager alert of a run', () => {
  const interrupted = (at: LampRun): boolean => {
    at.interrupt.abort()
    return false
  }
  const staysWarm = (room: LampRoom): void => {
    room.hooks.instead = (lamp) => room.lamps.set(lamp, 'warming')
  }

  it.each([
    ['stopped', (room: LampRoom) => asking(room, interrupted)],
    ['declined', (room: LampRoom) => asking(room, () => false)],
    [
      'failed',
      (room: LampRoom) => {
        staysWarm(room)
        return asking(room, () => true)
      },
    ],
    [
      'unverified',
      (room: LampRoom) => {
        staysWarm(room)
        const skip = { choice: 'skip', reason: 'too slow' } as const
        return asking(room, () => true, { choices: [skip, skip] })
      },
    ],
  ])('stays open if the run ends as %s, and a further message says so', async (outcome, staged) => {
    const at = staged(createRoom('hall'))
    const { notifier, sent } = phones(accepted, true)
    const result = await executeRun({ ...at.deps, notifier })
    expect(result.outcome).toBe(outcome)
    expect(called(sent)).toEqual(['level 50: waiting', 'level 50: unresolved'])
    expect(resolved(sent)).toEqual([])
    expect(sent[1]?.page).toMatchObject({ outcome, text: expect.stringContaining('without a verified recovery') })
    expect(readRunJournal(at, result.run)).toContainEqual(
      expect.objectContaining({ type: 'note', text: expect.stringContaining('the incident stays open') }),
    )
  })

  it('stays open if the final verification had nothing to check, so that the recovery is not proven', async () => {
    const room = createRoom('hall')
    const at = asking(room, () => true)
    const scenario = makeLampRunbook(switchOn(room, 'hall'), { ...verifyLight('hall'), examined: () => null })
    const { notifier, sent } = phones(accepted, true)
    expect(await executeRun({ ...at.deps, scenario, notifier })).toMatchObject({
      outcome: 'unverified',
      exit: 'failed',
    })
    expect(resolved(sent)).toEqual([])
  })

  it('has a separate deduplication key for each page, and a resumed run resolves each key separately', async () => {
    const room = createRoom('hall')
    const { notifier, sent } = phones(accepted, true)
    const first = asking(room, interrupted)
    const { run } = await executeRun({ ...first.deps, notifier })
    const again = asking(room, () => true, { simulation: first.simulation })
    await executeRun({ ...again.deps, notifier }, run)
    expect(opened(sent)).toEqual([1, 2, 3].map((number) => `kdr-${run}-${number}`))
    expect(sent.slice(3).map(({ page }) => page.resolves)).toEqual(opened(sent).map((key) => [key]))
  })

  it('uses one deduplication key for the whole run if an older kdr opened the alert', () => {
    const at = prepareLampRun(createRoom('hall'), makeLampRunbook())
    writeRunJournal(at.simulation.store, 'old', [
      makeRunStarted('old'),
      { type: 'page.begun', role: 'On call', by: 'PagerDuty', cause: 'time', text: 'late' },
    ])
    expect(loadRunState(at.simulation.store.find('old')).alerts).toEqual([{ key: 'kdr-old', role: 'On call' }])
  })

  it('goes to the first escalation level that has a notification channel', async () => {
    const { notifier, sent } = phones(accepted)
    const levels = notifier.levels.map((level) => (level.at === 50 ? { ...level, channels: [] } : level))
    await executeRun({ ...asking(createRoom('hall'), () => true).deps, notifier: { ...notifier, levels } })
    expect(called(sent)).toEqual(['level 80: waiting', 'level 80: over'])
  })
})

describe('a pager message that the service rejects as overloaded', () => {
  /** The times of the attempts to open the alert, in seconds after the first one. */
  const attemptsOf = async (errors: readonly Error[], answerAfter: number) => {
    const room = createRoom('hall')
    const at: LampRun = prepareLampRun(room, slow(room, 6_000_000), {
      answer: () => at.simulation.clock.sleep(answerAfter).then(() => true),
    })
    const times: number[] = []
    const { notifier, sent } = phones(async (_, { alert }) => {
      const error = alert === null ? undefined : errors[times.push(at.simulation.clock.now()) - 1]
      if (error !== undefined) throw error
    }, true)
    const { run } = await executeRun({ ...at.deps, notifier })
    const ended = readRunJournal(at, run).flatMap((line) => (line.type === 'page.ended' ? [line.why] : []))
    return { seconds: times.map((time) => (time - (times[0] ?? 0)) / 1000), ended, sent }
  }

  it('is sent again with backoff and with the same key', async () => {
    const { seconds, ended, sent } = await attemptsOf(Array(7).fill(overloaded()), 200_000)
    expect(seconds).toEqual([0, 1, 3, 7, 15, 31, 61, 91])
    expect(new Set(opened(sent)).size).toBe(1)
    expect(ended).toEqual([null, null])
  })

  it('is retried after the Retry-After delay even if the run has ended, and its alert is resolved only after that delivery', async () => {
    const { seconds, ended, sent } = await attemptsOf([overloaded(9000)], 2500)
    expect(seconds).toEqual([0, 9])
    expect(called(sent)).toEqual(['level 50: waiting', 'level 50: waiting', 'level 50: over'])
    expect(ended).toEqual([null, null])
  })

  it('is retried at once if the run ends during a long backoff', async () => {
    const { seconds, ended } = await attemptsOf(Array(6).fill(overloaded()), 37_000)
    expect(seconds.at(-1)).toBeCloseTo(35, 0)
    expect(ended).toEqual([null, null])
  })

  it('is given up after 15 min, with the last error', async () => {
    const { ended } = await attemptsOf(Array(100).fill(overloaded()), 1_000_000)
    expect(ended).toEqual(['answered 429 (34 attempts)', null])
  })
})
