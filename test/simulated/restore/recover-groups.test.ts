// Consumer groups after the recovery of a topic: their older offsets stay usable, and the ending names each group that
// does not continue at the right record, with a command that works.
import { describe, expect, it } from 'vitest'
import { writeResetNote } from '../../../src/backup/store/reset-notes.ts'
import type { RunResult } from '../../../src/engine/interaction.ts'
import { recover } from '../../../src/operations/recover/recover.ts'
import { restore } from '../../../src/operations/restore/restore.ts'
import { resume } from '../../../src/operations/resume.ts'
import { offsetsScenario } from '../../../src/scenarios/offsets/index.ts'
import type { DataRecoveryOptions } from '../../../src/steps/data-context.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { numbered } from '../data-recovery-setup.ts'
import { NotingShop } from '../noting-shop.ts'
import { DEFAULT_RESTORE_OPTIONS } from '../restore-setup.ts'

const [OLD, NEW, BAD] = [numbered('old', 18), numbered('new', 9), numbered('bad', 9)]
const PURGED = { restorePurged: true } as const
const sorted = (...keys: (readonly string[])[]) => keys.flat().sort()
const listToDos = ({ verdict }: RunResult) => (verdict.followUps ?? []).map(({ text }) => text)

class GroupShop extends NotingShop {
  async setBack(flags: Partial<DataRecoveryOptions>, dryRun = false) {
    const data = { store: 'memory', name: 'billing', backup: null, toTime: null, ...flags }
    return recover({ scenario: offsetsScenario, choices: { data }, dryRun }, await this.connect())
  }

  /** Runs the one command for a group that the ending has printed. */
  async follow({ verdict }: RunResult, dryRun = false): Promise<void> {
    const commands = verdict.followUps?.flatMap(({ command }) => command ?? [])
    expect(commands).toEqual([expect.stringMatching(/^kdr recover offsets --group billing --from-run /)])
    const { exit, why } = await this.setBack({ fromRun: commands?.[0]?.split(' ')[6] ?? '' }, dryRun)
    expect(exit, why).toBe('ok')
  }

  setState(state: 'Stable' | 'Empty'): void {
    const { groups } = this.simulation.state
    Object.assign(groups.get('billing') ?? {}, { state })
  }

  /** Recovers the topic until kdr is killed, and returns the id of that run. */
  async recoverUntil(killAfter: string, flags: Partial<DataRecoveryOptions>): Promise<string> {
    await this.recoverTopic(flags, { killAfter }).catch(() => {})
    this.simulation = this.simulation.reboot()
    return this.simulation.store.list()[0] ?? ''
  }
}

/** The group has not read the last two records of each partition. */
const openReading = async () => {
  const shop = new GroupShop()
  await shop.send(OLD)
  await shop.consume('billing', 2)
  return { shop, first: await shop.backUp(), unread: await shop.listUnread('billing') }
}

/** The records are purged, and the group's consumer jumps to the new ones and reads them. */
const purgeAndJump = async (shop: GroupShop, keys = NEW) => {
  await shop.purge()
  await shop.send(keys)
  await shop.consume('billing')
}

describe('offsets from before the recovery of a topic', () => {
  it('lead to the same records after two recoveries', async () => {
    const { shop, first, unread } = await openReading()
    await purgeAndJump(shop)
    await shop.recoverTopic(PURGED)
    await shop.break('delete-topic')
    await shop.recoverTopic()
    expect(await shop.listUnread('billing')).toEqual([])
    expect(await shop.setBack({ backup: first })).toMatchObject({ exit: 'ok' })
    expect(await shop.listUnread('billing')).toEqual(sorted(unread, NEW))
  })

  it('are found in a saved state, and translated where the records have moved up to close a gap', async () => {
    const { shop } = await openReading()
    await shop.consume('billing', 1)
    await shop.saveSurvey()
    const [unread, toTime] = [await shop.listUnread('billing'), shop.simulation.clock.now()]
    await shop.send(BAD)
    await purgeAndJump(shop)
    await shop.recoverTopic(PURGED)
    await shop.setBack({ toTime })
    expect(await shop.listUnread('billing')).toEqual(sorted(unread, NEW))
  })

  it('are translated after a restore with new offsets, as long as the store has its backup', async () => {
    const shop = new GroupShop()
    await shop.send(BAD)
    await shop.purge()
    await shop.send(OLD)
    const backup = await shop.backUp()
    await shop.consume('billing', 2)
    await shop.saveSurvey()
    const [unread, toTime] = [await shop.listUnread('billing'), shop.simulation.clock.now()]
    await shop.break('delete-topic')
    const choices = { ...DEFAULT_RESTORE_OPTIONS, topics: ['orders'], offsets: 'mapped' } as const
    await restore({ backup, choices }, await shop.connect())
    expect(await shop.setBack({ toTime })).toMatchObject({ exit: 'ok' })
    expect(await shop.listUnread('billing')).toEqual(unread)

    shop.deleteObjects(backup)
    expect(await shop.setBack({ toTime })).toMatchObject({ why: expect.stringContaining('are gone or damaged') })
  })

  it('end at the time of --to-time, also if a second recovery has begun with the sources of the first', async () => {
    const { shop } = await openReading()
    const early = shop.simulation.clock.now()
    await shop.send(NEW)
    const late = shop.simulation.clock.now()
    await shop.send(BAD)
    await shop.consume('billing')
    const backups = [await shop.backUp()]
    await shop.recoverWell({ toTime: late })
    backups.push(await shop.backUp())
    await shop.recoverWell({ toTime: early })
    const newer = numbered('newer', 30)
    await shop.send(newer)
    for (const backup of backups) {
      await shop.consume('billing')
      expect(await shop.setBack({ backup })).toMatchObject({ exit: 'ok' })
      expect(await shop.listUnread('billing')).toEqual(sorted(newer))
    }
  })

  it('are refused with the true reason if kdr cannot translate them', async () => {
    const explain = async (spoil: (shop: GroupShop, first: string) => Promise<string | null>) => {
      const { shop, first } = await openReading()
      await shop.break('recreate-topic')
      await shop.send(NEW)
      await shop.consume('billing')
      const appended = await shop.backUp()
      await shop.recoverTopic()
      const { outcome, why } = await shop.setBack({ backup: (await spoil(shop, first)) ?? appended })
      expect(outcome).toBe('refused')
      return why
    }
    expect(await explain(async () => null)).toContain('appended the records of that time at other offsets')
    const asOlderKdr = async (shop: GroupShop, first: string) => {
      const notes = await shop.listLoadNotes()
      shop.deleteObjects('resets/loaded')
      for (const { topics, ...note } of notes)
        await writeResetNote(
          shop.store,
          { ...note, topics: topics.map(({ former: _, origin: __, ...rest }) => rest) },
          NO_ABORT,
        )
      return first
    }
    expect(await explain(asOlderKdr)).toContain('does not say which offsets it kept')
    const recreate = (shop: GroupShop, first: string) => shop.break('recreate-topic').then(() => first)
    expect(await explain(recreate)).toContain('was created again after')
  })
})

describe('--restore-purged', () => {
  it('names a group that has jumped, and leaves it where it is', async () => {
    const { shop, unread } = await openReading()
    await shop.consume('audit')
    await shop.consume('idle', 2)
    await shop.backUp()
    await purgeAndJump(shop)
    for (const group of ['audit', 'newcomer']) await shop.consume(group)
    await shop.backUp()
    const result = await shop.recoverTopic(PURGED)
    expect(result.exit, result.why).toBe('ok')
    expect(listToDos(result)).toEqual([
      expect.stringMatching(
        `^group billing may have jumped over ${unread.length} purged .* reads 9 newer records twice`,
      ),
    ])
    await shop.follow(result, true)
    expect(await shop.listUnread('billing')).toEqual([])
    await shop.follow(result)
    expect(await shop.listUnread('billing')).toEqual(sorted(unread, NEW))
  })

  it('finds the first of several jumps among many saved states', async () => {
    const { shop } = await openReading()
    for (let count = 0; count < 5; count += 1) await shop.saveSurvey()
    await shop.consume('billing', 1)
    const unread = await shop.listUnread('billing')
    await shop.purge()
    await shop.saveSurvey()
    for (const keys of [NEW, BAD]) {
      await purgeAndJump(shop, keys)
      await shop.backUp()
      for (let count = 0; count < 5; count += 1) await shop.saveSurvey()
    }
    const result = await shop.recoverTopic(PURGED)
    expect(listToDos(result)).toEqual([expect.stringContaining('group billing has jumped over 3 purged records')])
    await shop.follow(result)
    expect(await shop.listUnread('billing')).toEqual(sorted(unread, NEW, BAD))
  })

  it('names a group that has jumped in a recovered topic that no backup has', async () => {
    const { shop, unread } = await openReading()
    await shop.break('delete-topic')
    await shop.recoverWell()
    await purgeAndJump(shop)
    await shop.follow(await shop.recoverTopic(PURGED))
    expect(await shop.listUnread('billing')).toEqual(sorted(unread, NEW))
  })
})

const MISHAPS = {
  'a purge': async (shop: GroupShop) => {
    await shop.consume('billing')
    await shop.backUp()
    await shop.purge()
    return PURGED
  },
  'a recreation': (shop: GroupShop) => shop.break('recreate-topic').then(() => ({})),
}

describe.each(Object.entries(MISHAPS))('the recovery after %s', (name, spoil) => {
  const open = async () => {
    const { shop, unread } = await openReading()
    const flags = await spoil(shop)
    await shop.send(NEW)
    await shop.consume('billing', 1)
    return { shop, flags, unread: name === 'a purge' ? await shop.listUnread('billing') : sorted(unread, NEW) }
  }

  it('prints a command that sets a group which has started during the load', async () => {
    const { shop, flags, unread } = await open()
    const result = await shop.recoverTopic(flags, {
      onEvent: (event) => event.type === 'step.settled' && event.step === 'load-data' && shop.setState('Stable'),
    })
    expect(result.exit).toBe('backupIncomplete')
    shop.setState('Empty')
    await shop.consume('billing')
    await shop.follow(result)
    expect(await shop.listUnread('billing')).toEqual(unread)
  })

  it('prints its resume if it is repeated before it has set the groups', async () => {
    const { shop, flags, unread } = await open()
    const run = await shop.recoverUntil('restore-configs', flags)
    const repeated = await shop.recoverTopic(flags, { takeOver: run })
    expect(repeated).toMatchObject({ outcome: 'refused', hint: expect.stringContaining(`kdr runs resume ${run}`) })
    expect(repeated.hint).not.toContain('--to-time')
    expect(listToDos(await resume({ run }, await shop.connect()))).toEqual([])
    expect(await shop.listUnread('billing')).toEqual(unread)
  })

  it.each(['save-topic', 'restore-configs'])('names a group that has read since the stop at %s', async (step) => {
    const { shop, flags, unread } = await open()
    const run = await shop.recoverUntil(step, flags)
    await shop.consume('billing')
    expect(listToDos(await resume({ run, takeOver: run }, await shop.connect()))).toEqual([
      expect.stringMatching(/^group billing has committed offsets meanwhile, and kdr sets it back: orders-0 from \d/),
    ])
    expect(await shop.listUnread('billing')).toEqual(unread)
  })
})
