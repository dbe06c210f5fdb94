// A topic that kdr has loaded is damaged again before a backup has it. The note of the load then stands in for that
// backup, in the next recovery and in the prune.
import { describe, expect, it } from 'vitest'
import { writeResetNote } from '../../../src/backup/store/reset-notes.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import { KdrError } from '../../../src/errors.ts'
import { restore } from '../../../src/operations/restore/restore.ts'
import { resume } from '../../../src/operations/resume.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { numbered } from '../data-recovery-setup.ts'
import { NotingShop } from '../noting-shop.ts'
import { backUpSimulation, DEFAULT_RESTORE_OPTIONS } from '../restore-setup.ts'

const [OLD, NEW, NEWER, BAD] = [numbered('old', 12), numbered('new', 9), numbered('newer', 6), numbered('bad', 6)]
const PURGED = { restorePurged: true } as const
const sorted = (...keys: (readonly string[])[]) => keys.flat().sort()

const openBackedUp = async () => {
  const shop = new NotingShop()
  await shop.send(OLD)
  return { shop, first: await shop.backUp() }
}

/** Undoes a purge of the old records, which only `first` has. */
const openUnpurged = async (between?: (shop: NotingShop) => Promise<unknown>) => {
  const { shop, first } = await openBackedUp()
  await shop.purge()
  await shop.send(NEW)
  await between?.(shop)
  await shop.consume('billing', 1)
  const saved = (await shop.recoverWell(PURGED))?.saved
  return { shop, first, saved }
}

const FIRST_RECOVERIES = {
  '--restore-purged': async () => (await openUnpurged()).shop,
  '--to-time': async () => {
    const { shop } = await openBackedUp()
    await shop.send(NEW)
    await shop.consume('billing', 1)
    const toTime = shop.simulation.clock.now()
    await shop.send(BAD)
    await shop.recoverWell({ toTime })
    return shop
  },
  'a recovery of a recreated topic': async () => {
    const { shop } = await openBackedUp()
    await shop.break('recreate-topic')
    await shop.send(NEW)
    await shop.consume('billing', 1)
    await shop.recoverWell()
    return shop
  },
}

describe.each(Object.entries(FIRST_RECOVERIES))('after %s', (_, open) => {
  it('a deletion and then a purge are undone, with the same offsets and groups', async () => {
    const shop = await open()
    const [whole, unread] = [await shop.read(), await shop.listUnread('billing')]
    expect(await shop.listKeys()).toEqual(sorted(OLD, NEW))
    await shop.break('delete-topic')
    const report = await shop.recoverWell()
    expect([await shop.read(), await shop.listUnread('billing')]).toEqual([whole, unread])
    for (const name of report?.backups ?? []) expect(shop.store.objects.has(`${name}.manifest.json`), name).toBe(true)

    await shop.purge([0, 1, 2])
    await shop.recoverWell(PURGED)
    expect([await shop.read(), await shop.listUnread('billing')]).toEqual([whole, unread])
  })
})

describe('a second recovery', () => {
  it('appends a recreated topic, also after the backups and the prune of that time', async () => {
    const { shop, first, saved } = await openUnpurged()
    await shop.break('recreate-topic')
    await shop.send(NEWER)
    const last = await shop.beginChain()
    expect(await shop.listPrunable()).toEqual([])
    expect(await shop.recoverWell()).toMatchObject({
      restored: 21,
      appended: 6,
      backups: [first, saved],
    })
    expect(await shop.listKeys()).toEqual(sorted(OLD, NEW, NEWER))

    await shop.beginChain()
    expect(await shop.listPrunable()).toEqual([first, last])
  })

  it('has the purged records although the first one could not make its closing comparison', async () => {
    const { shop } = await openBackedUp()
    await shop.purge()
    await shop.send(NEW)
    const { backup } = shop.simulation.ports
    const { topics } = backup
    const onEvent = (event: RunEvent): void => {
      if (event.type !== 'step.started') return
      const refuse = () => Promise.reject(new KdrError('not allowed', { code: 'write-denied' }))
      Object.assign(backup, { topics: event.step === 'compare-inventory' ? refuse : topics })
    }
    expect((await shop.recoverTopic(PURGED, { onEvent })).why).toContain('not compared with the backup')
    await shop.break('delete-topic')
    await shop.recoverWell()
    expect(await shop.listKeys()).toEqual(sorted(OLD, NEW))
  })

  it.each(['note-load', 'restore-configs', 'commit-groups'])(
    'has the purged records although the first one was killed at %s, and never resumed',
    async (step) => {
      const { shop } = await openBackedUp()
      await shop.purge()
      await shop.send(NEW)
      await shop.consume('billing', 1)
      await expect(shop.recoverTopic(PURGED, { killAfter: step })).rejects.toThrow('killed')
      shop.simulation = shop.simulation.reboot()
      const [takeOver] = shop.simulation.store.list()
      if (step === 'note-load') await shop.backUp()
      await shop.break('delete-topic')
      await shop.beginChain()
      expect(await shop.listPrunable()).toEqual([])
      const { exit, why } = await shop.recoverTopic({}, { takeOver })
      expect([exit, await shop.listKeys()], why).toEqual(['ok', sorted(OLD, NEW)])
    },
  )

  it.each(['a deletion', 'a purge', 'bad writes'])(
    'has the purged records after %s, although a backup has run before the first one had loaded them',
    async (damage) => {
      const { shop } = await openBackedUp()
      await shop.purge()
      await shop.send(NEW)
      const toTime = shop.simulation.clock.now()
      if (damage === 'bad writes') await shop.send(BAD)
      await expect(shop.recoverTopic(PURGED, { killAfter: 'replace-topic' })).rejects.toThrow('killed')
      shop.simulation = shop.simulation.reboot()
      await shop.backUp()
      expect((await resume({ run: shop.simulation.store.list()[0] }, await shop.connect())).exit).toBe('ok')
      await (damage === 'a purge' ? shop.purge() : shop.break('delete-topic'))
      await shop.recoverWell({ 'a purge': PURGED, 'bad writes': { toTime } }[damage])
      expect(await shop.listKeys()).toEqual(sorted(OLD, NEW))
    },
  )

  it('finds records that the first one has moved up to close a gap', async () => {
    const { shop } = await openBackedUp()
    await shop.send(BAD)
    await shop.purge()
    await shop.send(NEW)
    await shop.consume('billing', 1)
    expect((await shop.recoverTopic(PURGED)).exit).toBe('backupIncomplete')
    const [whole, unread] = [await shop.read(), await shop.listUnread('billing')]
    await shop.purge([1, 1, 1])
    await shop.recoverWell(PURGED)
    expect(await shop.read()).toEqual(whole)
    await shop.break('delete-topic')
    await shop.recoverWell()
    expect([await shop.read(), await shop.listUnread('billing')]).toEqual([whole, unread])
  })

  it.each(['exists', 'is purged again', 'is deleted'])(
    'keeps the restored purged records if --to-time is before the first one, and the topic %s',
    async (fate) => {
      let toTime = 0
      const { shop } = await openUnpurged(async (purged) => {
        await purged.beginChain()
        toTime = purged.simulation.clock.now()
        await purged.send(BAD)
      })
      if (fate === 'is deleted') await shop.break('delete-topic')
      if (fate === 'is purged again') await shop.purge()
      await shop.recoverWell({ toTime })
      expect(await shop.listKeys()).toEqual(sorted(OLD, NEW))
    },
  )

  it('takes purged records from the load if --to-time is after it', async () => {
    const { shop } = await openUnpurged()
    const toTime = shop.simulation.clock.now()
    await shop.purge()
    await shop.send(BAD)
    await shop.recoverWell({ toTime })
    expect(await shop.listKeys()).toEqual(sorted(OLD, NEW))
  })

  it('can still go to a later time than a first --to-time that has removed too much', async () => {
    const { shop } = await openBackedUp()
    const tooEarly = shop.simulation.clock.now()
    await shop.send(NEW)
    const toTime = shop.simulation.clock.now()
    await shop.send(BAD)
    await shop.recoverWell({ toTime: tooEarly })
    await shop.break('delete-topic')
    await shop.recoverWell({ toTime })
    expect(await shop.listKeys()).toEqual(sorted(OLD, NEW))
  })

  it('keeps the purged records that the first one has brought back', async () => {
    const { shop } = await openBackedUp()
    await shop.purge()
    await shop.send(NEW)
    await shop.backUp()
    for (const [flags, keys] of [[PURGED, sorted(OLD, NEW)] as const, [{}, sorted(OLD, NEW)] as const]) {
      await shop.break('delete-topic')
      await shop.recoverWell(flags)
      expect(await shop.listKeys()).toEqual(keys)
    }
  })

  it('prefers a backup of the recovered topic to the note', async () => {
    const { shop } = await openUnpurged()
    await shop.send(NEWER)
    const last = await shop.beginChain()
    await shop.break('delete-topic')
    expect((await shop.recoverWell())?.backups).toEqual([last])
    expect(await shop.listKeys()).toEqual(sorted(OLD, NEW, NEWER))
  })

  it('refuses a purged topic without --restore-purged, and advises that flag', async () => {
    const { shop } = await openUnpurged()
    await shop.purge()
    const { exit, hint } = await shop.recoverTopic()
    expect([exit, JSON.stringify(hint)]).toEqual(['refused', expect.stringContaining('--restore-purged')])
  })

  it.each(['a resume', 'a new run'])('is finished by %s after a kill', async (how) => {
    const { shop } = await openUnpurged()
    await shop.break('recreate-topic')
    await shop.send(NEWER)
    const earlier = shop.simulation.store.list()
    await expect(shop.recoverTopic({}, { killAfter: 'replace-topic' })).rejects.toThrow('killed')
    shop.simulation = shop.simulation.reboot()
    await shop.simulation.clock.sleep(1000)
    const run = shop.simulation.store.list().find((one) => !earlier.includes(one))
    const { exit, why } = await (how === 'a resume'
      ? resume({ run }, await shop.connect())
      : shop.recoverTopic({}, { takeOver: run }))
    expect([exit, await shop.listKeys()], why).toEqual(['ok', sorted(OLD, NEW, NEWER)])
  })

  it('is incomplete if a source of the first one is gone', async () => {
    const { shop, first } = await openUnpurged()
    shop.deleteObjects(first)
    await shop.break('delete-topic')
    const { exit, report } = await shop.recoverTopic()
    expect([exit, report?.warnings]).toEqual([
      'backupIncomplete',
      [expect.stringMatching(/^kdr loaded 21 records into orders at .* this recovery has 9 records in their place$/)],
    ])
  })

  it('understands the note of a recovery by kdr 0.9.0', async () => {
    const { shop } = await openUnpurged()
    const notes = await shop.listLoadNotes()
    shop.deleteObjects('resets/loaded')
    for (const { topics, ...note } of notes)
      await writeResetNote(
        shop.store,
        { ...note, topics: topics.map(({ former: _, origin: __, ...topic }) => topic) },
        NO_ABORT,
      )
    await shop.break('delete-topic')
    await shop.recoverWell()
    expect(await shop.listKeys()).toEqual(sorted(OLD, NEW))
  })

  it.each([[['orders']], [[]]])('brings back what kdr backup restore has loaded (topics: %j)', async (topics) => {
    const { shop, first } = await openBackedUp()
    await shop.purge()
    await shop.beginChain()
    const { store: _, name: __, ...defaults } = DEFAULT_RESTORE_OPTIONS
    const choices = { ...defaults, topics, existing: 'recreate' as const }
    expect((await restore({ backup: first, choices }, await shop.connect())).exit).toBe('ok')
    await shop.break('delete-topic')
    await shop.recoverWell()
    expect(await shop.listKeys()).toEqual(sorted(OLD))
  })
})

it('notes the former id, the kept offsets and the time of --to-time', async () => {
  const { shop } = await openBackedUp()
  const [id, toTime] = [shop.id, shop.simulation.clock.now()]
  const kept = (await shop.read()).map((records, partition) => [partition, 0, records.length])
  await shop.send(BAD)
  await shop.recoverWell({ toTime })
  const secondId = shop.id
  await shop.break('recreate-topic')
  await shop.send(NEW)
  await shop.recoverWell()
  // A run writes its note after the load, and again at its end.
  const formers = [
    { id, kept, toTime },
    { id: secondId, kept },
  ]
  expect((await shop.listLoadNotes()).map(({ topics }) => topics[0]?.former)).toEqual(
    formers.flatMap((one) => [one, one]),
  )
})

describe('the prune', () => {
  it.each(['delete-topic', 'recreate-topic'] as const)(
    'keeps the sources after %s, until --forget-topic',
    async (fault) => {
      const { shop, first } = await openUnpurged()
      await shop.break(fault)
      expect(await shop.listPrunable(['orders'])).toEqual([])
      await shop.beginChain()
      expect(await shop.listPrunable()).toEqual([])
      expect(await shop.listPrunable(['other'])).toEqual([])
      expect((await shop.listPrunable(['*@former'])).includes(first)).toBe(fault === 'recreate-topic')
      expect(await shop.listPrunable(['orders'])).toContain(first)
    },
  )

  it('keeps the source of kdr backup restore --topic although its closing comparison has failed', async () => {
    const { shop, first } = await openBackedUp()
    await shop.purge()
    await shop.beginChain()
    const { backup } = shop.simulation.ports
    const { topics } = backup
    const ports = await shop.connect((event) => {
      const refuse = () => Promise.reject(new KdrError('not allowed', { code: 'write-denied' }))
      if (event.type === 'step.started')
        Object.assign(backup, { topics: event.step === 'compare-inventory' ? refuse : topics })
    })
    const { store: _, name: __, ...defaults } = DEFAULT_RESTORE_OPTIONS
    const choices = { ...defaults, topics: ['orders'], existing: 'recreate' as const }
    expect((await restore({ backup: first, choices }, ports)).why).toContain('not compared with the backup')
    expect(await shop.listPrunable()).not.toContain(first)
  })

  it('keeps the sources of a topic that the backups exclude, until --forget-topic names it', async () => {
    const { shop, first, saved } = await openUnpurged()
    await backUpSimulation(shop.simulation, shop.store, 'full', [], null, null, ['orders'])
    expect(await shop.listPrunable()).toEqual([])
    expect(await shop.listPrunable(['*@former'])).toEqual([])
    expect(await shop.listPrunable(['orders'])).toEqual([first, saved])
  })
})
