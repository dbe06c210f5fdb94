// kdr recover topic with several topics: one run, one question, a fence, and a loss that can be reported.
import { describe, expect, it } from 'vitest'
import { createDataRecoveryReporter } from '../../../src/cli/run/data-recovery.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import { readJournal } from '../../../src/engine/journal.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { ALLOW_EVERYONE_KEY, toAclKey } from '../../../src/model/contents.ts'
import { unknown } from '../../../src/model/known.ts'
import { recover } from '../../../src/operations/recover/recover.ts'
import { resume } from '../../../src/operations/resume.ts'
import { readRunSummary } from '../../../src/report/history.ts'
import { buildIncidentReport } from '../../../src/report/report.ts'
import { topicScenario } from '../../../src/scenarios/topic/index.ts'
import { toTopicNames } from '../../../src/steps/data-context.ts'
import { formatInstant, hours, minutes } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { parseAcl } from '../authorizer.ts'
import { numbered } from '../data-recovery-setup.ts'
import { openSimulation } from '../harness.ts'
import { NotingShop } from '../noting-shop.ts'
import { openPorts } from '../operations.ts'
import { composeRestore, dumpPartition } from '../restore-setup.ts'
import { transcribeRun } from '../transcript.ts'

const NAMES = ['audit', 'orders', 'payments']
const ALL = toTopicNames(NAMES)
const [OLD, NEW] = [numbered('old', 5), numbered('new', 3)]
const APP_ACL = 'ALLOW User:app ALL TOPIC *'

/** Topics of one partition each, whose keys begin with the name of the topic. */
class Mall extends NotingShop {
  constructor(acls?: readonly string[]) {
    super()
    const topics = [...NAMES, 'other', '__consumer_offsets'].map((name) => ({ name, partitions: 1, configs: {} }))
    const rights = acls && { rights: { acls: acls.map(parseAcl) } }
    this.simulation = openSimulation({ mode: 'kraft', topics, groups: [], ...rights })
  }

  async write(topic: string, keys: readonly string[]): Promise<void> {
    await this.simulation.clock.sleep(1000)
    const records = keys.map((key) => ({ key: Buffer.from(`${topic}:${key}`), value: null }))
    await this.simulation.write.kafka.append({ topic, partition: 0 }, records, NO_ABORT)
    await this.simulation.clock.sleep(1000)
  }

  async commit(topic: string, offset: number): Promise<void> {
    const row = { topic, partition: 0, offset: BigInt(offset), leaderEpoch: -1, metadata: '' }
    await this.simulation.write.restore.commitOffsets('billing', [row], NO_ABORT)
  }

  /** Deletes the topic. With `keys`, a producer then creates it again. */
  async drop(topic: string, keys?: readonly string[]): Promise<void> {
    const { restore } = this.simulation.write
    await restore.deleteTopics([topic], NO_ABORT)
    if (keys === undefined) return
    await restore.createTopics([{ name: topic, partitions: 1, replicationFactor: 3, configs: {} }], NO_ABORT)
    await this.write(topic, keys)
  }

  async keysOf(topic: string): Promise<readonly string[] | null> {
    if (!this.simulation.state.topics.has(topic)) return null
    const [, ...lines] = await dumpPartition(this.simulation, topic, 0)
    return lines.map((line) => (line.split(' ')[2] ?? '').replace(`${topic}:`, ''))
  }

  async readAll() {
    return Object.fromEntries(await Promise.all(NAMES.map(async (name) => [name, await this.keysOf(name)])))
  }

  async readOffsets() {
    const [found] = await this.simulation.ports.backup.groupOffsets(['billing'], NO_ABORT)
    return Object.fromEntries(found?.offsets.map(({ topic, offset }) => [topic, Number(offset)]) ?? [])
  }

  get acls() {
    return [...(this.simulation.state.security.acls?.values() ?? [])]
  }
}

const openBackedUp = async (acls?: readonly string[]): Promise<Mall> => {
  const mall = new Mall(acls)
  for (const topic of NAMES) {
    await mall.write(topic, OLD)
    await mall.commit(topic, 3)
  }
  await mall.backUp()
  return mall
}

/** All three topics were deleted, and producers have recreated two. */
const openDeleted = async (acls?: readonly string[]): Promise<Mall> => {
  const mall = await openBackedUp(acls)
  await mall.drop('audit')
  for (const topic of ['orders', 'payments']) await mall.drop(topic, NEW)
  return mall
}

const BACK = { audit: OLD, orders: [...OLD, ...NEW], payments: [...OLD, ...NEW] }
const OFFSETS = { audit: 3, orders: 3, payments: 3 }

describe('the recovery of several topics', () => {
  it('takes one answer, and prints one table', async () => {
    const mall = await openDeleted([APP_ACL])
    const { lines, events, result } = await transcribeRun((await mall.compose(topicScenario, ALL)).deps)
    expect([result.exit, await mall.readAll(), await mall.readOffsets()], result.why).toEqual(['ok', BACK, OFFSETS])
    const answers = events.flatMap((event) => (event.type === 'gate.answered' ? [event.answer] : []))
    expect(answers.filter((answer) => answer !== 'a')).toEqual(['delete 2 topics'])

    const reporter = createDataRecoveryReporter({ columns: 80 })
    for (const event of events) reporter.sink(event)
    expect([...lines, ...reporter.lines()].join('\n')).toMatchSnapshot()
    expect(lines.filter((line) => line.startsWith('?'))).toHaveLength(1)
  })

  it('shows every topic in the incident report', async () => {
    const mall = await openDeleted()
    const { run } = await mall.recoverTopic(toTopicNames([...NAMES, 'ordres']))
    const contents = readJournal(mall.simulation.store.find(run))
    const request = { ...contents, run, unreadable: null, finished: null, detected: null, earlier: null, next: null }
    expect(buildIncidentReport(request).topics).toMatchObject([
      { topic: 'audit', restored: 5, appended: 0, lostFrom: expect.any(String) },
      { topic: 'orders', restored: 5, appended: 3 },
      { topic: 'payments', restored: 5, appended: 3 },
      { topic: 'ordres', restored: null },
    ])
  })

  it('takes each topic from its own last backup', async () => {
    const mall = await openBackedUp()
    await mall.drop('audit')
    await mall.write('orders', ['late'])
    await mall.beginChain()
    await mall.drop('orders', NEW)
    const { exit, why, report } = await mall.recoverTopic(ALL)
    expect([exit, await mall.readAll()], why).toEqual([
      'ok',
      { audit: OLD, orders: [...OLD, 'late', ...NEW], payments: OLD },
    ])
    expect(report).toMatchObject({ intact: ['payments'], topics: [{ restored: 5 }, { restored: 6, appended: 3 }] })
  })

  it('finds the topics that were deleted since a time, and none that went earlier', async () => {
    const mall = await openBackedUp()
    await mall.drop('audit')
    await mall.backUp()
    await mall.simulation.clock.sleep(minutes(5))
    const deletedSince = mall.simulation.clock.now()
    await mall.drop('orders', NEW)
    await mall.drop('payments')
    await mall.recoverWell({ name: '', deletedSince })
    expect(await mall.readAll()).toEqual({ ...BACK, audit: null, payments: OLD })
    await expect(mall.recoverTopic({ name: '', deletedSince })).rejects.toThrow(/no backed-up topic that was deleted/)
  })

  it('brings them back again if they are deleted before the next backup', async () => {
    const mall = await openDeleted()
    await mall.recoverWell(ALL)
    for (const topic of NAMES) await mall.drop(topic)
    await mall.recoverWell(ALL)
    expect(await mall.readAll()).toEqual(BACK)
  })

  it('takes them all back to a time', async () => {
    const mall = await openBackedUp()
    const toTime = mall.simulation.clock.now()
    for (const topic of ['orders', 'payments']) await mall.write(topic, NEW)
    await mall.recoverWell({ ...ALL, toTime })
    expect([await mall.readAll(), await mall.readOffsets()]).toEqual([
      { audit: OLD, orders: OLD, payments: OLD },
      OFFSETS,
    ])
  })

  it('goes on without a name that no backup has, and names it', async () => {
    const mall = await openDeleted()
    const result = await mall.recoverTopic(toTopicNames(['ordres', ...NAMES]))
    expect([result.exit, await mall.readAll()]).toEqual(['backupIncomplete', BACK])
    expect(result.report).toMatchObject({ notRecovered: [{ topic: 'ordres' }] })
    expect(result.hint).toBe('kdr recover topic ordres')
  })

  it('goes on without a topic that the cluster cannot take', async () => {
    const mall = new Mall()
    const wide = { name: 'wide', partitions: 1, replicationFactor: 3, configs: {} }
    await mall.simulation.write.restore.createTopics([wide], NO_ABORT)
    await mall.write('audit', OLD)
    await mall.backUp()
    for (const topic of ['wide', 'audit']) await mall.drop(topic)
    const { deps } = await mall.compose(topicScenario, toTopicNames(['wide', 'audit']))
    const { backup } = deps.ports
    const validateTopics: typeof backup.validateTopics = async (topics) =>
      new Map(topics.flatMap(({ name }) => (name.includes('wide') ? [[name, 'POLICY_VIOLATION: too wide']] : [])))
    const result = await executeRun({ ...deps, ports: { ...deps.ports, backup: { ...backup, validateTopics } } })
    expect([result.exit, await mall.keysOf('audit'), await mall.keysOf('wide')], result.why).toEqual([
      'backupIncomplete',
      OLD,
      null,
    ])
  })

  it.each(['the same command', 'a resume'])(
    'leaves out a topic that gets a record after its copy, and %s continues with it',
    async (how) => {
      const mall = await openDeleted()
      let writes = 1
      const ask = async () => {
        if (writes-- > 0) await mall.write('orders', ['late'])
        return { approved: true, by: 'drill', answer: 'y' } as const
      }
      const { deps } = composeRestore(mall.simulation, mall.store, {})
      const choices = { data: { store: 'memory', backup: null, toTime: null, ...ALL } }
      const first = await recover({ scenario: topicScenario, choices }, openPorts({ ...deps, approver: { ask } }))
      expect([first.exit, await mall.readAll()], first.why).toEqual([
        'backupIncomplete',
        { ...BACK, orders: [...NEW, 'late'] },
      ])
      expect(first.why).toContain('not recovered: orders: orders has 1 record that the saved copy lacks')

      await mall.simulation.clock.sleep(1000)
      const next =
        how === 'a resume' ? await resume({ run: first.run }, await mall.connect()) : await mall.recoverTopic(ALL)
      expect(next.verdict).toMatchObject({
        incident: { earlierRuns: [first.run], over: true },
        incidentTime: { failedAt: first.verdict.incidentTime?.failedAt },
      })
      expect([next.exit, await mall.readAll(), await mall.readOffsets()], next.why).toEqual([
        'ok',
        { ...BACK, orders: [...OLD, ...NEW, 'late'] },
        OFFSETS,
      ])
    },
  )

  it.each(['fence-clients', 'replace-topic', 'load-data', 'restore-configs'])(
    'ends with the same records, and without a fence, if kdr is killed after %s and resumed',
    async (killAfter) => {
      const mall = await openDeleted([APP_ACL])
      await expect(mall.recoverTopic(ALL, { killAfter })).rejects.toThrow('killed')
      mall.simulation = mall.simulation.reboot()
      const [run = ''] = mall.simulation.store.list()
      const { exit, why } = await resume({ run, takeOver: run }, await mall.connect())
      expect([exit, await mall.readAll(), await mall.readOffsets(), mall.acls], why).toEqual([
        'ok',
        BACK,
        OFFSETS,
        [parseAcl(APP_ACL)],
      ])
    },
  )
})

describe('a client that writes to a topic which kdr has just created', () => {
  const RETRIED = { ...BACK, orders: [...OLD, ...NEW, 'retried'] }

  /** Once kdr has created the topic, the client writes, and with `isSteady` also whenever kdr reads offsets. */
  const recoverUnderWrites = (mall: Mall, isSteady = false) => {
    const { write, ports } = mall.simulation
    const [{ createTopics }, { offsets }] = [write.restore, ports.kafka]
    const retry = () =>
      write.kafka.append({ topic: 'orders', partition: 0 }, [{ key: Buffer.from('retried'), value: null }], NO_ABORT)
    write.restore.createTopics = async (topics, signal) => {
      const refused = await createTopics(topics, signal)
      if (!topics.some(({ name }) => name === 'orders')) return refused
      write.restore.createTopics = createTopics
      if (isSteady) ports.kafka.offsets = (...given) => retry().then(() => offsets(...given))
      await retry()
      return refused
    }
    return mall.recoverTopic(ALL).finally(() => {
      ports.kafka.offsets = offsets
    })
  }

  it.each(['the advised command', 'the same command', 'a resume'])(
    'does not stop the other topics, and %s finishes its own',
    async (how) => {
      const mall = await openDeleted([APP_ACL])
      const first = await recoverUnderWrites(mall)
      expect([first.exit, await mall.readAll()], first.why).toEqual(['stopped', { ...BACK, orders: ['retried'] }])
      expect(await mall.readOffsets()).toEqual({ audit: 3, payments: 3 })
      expect(first.hint).toMatch(/^stop the clients of orders.*: kdr recover topic orders$/)
      const left = first.verdict.left?.map(({ kind, items }) => [kind, items.map(({ name }) => name)])
      expect(Object.fromEntries(left ?? [])).toEqual({ fence: ['orders'], 'loading-topics': ['orders'] })

      await mall.simulation.clock.sleep(1000)
      const next =
        how === 'a resume'
          ? await resume({ run: first.run }, await mall.connect())
          : await mall.recoverTopic(how === 'the same command' ? ALL : toTopicNames(['orders']))
      expect([next.exit, await mall.readAll(), await mall.readOffsets(), mall.acls], next.why).toEqual([
        'ok',
        RETRIED,
        OFFSETS,
        [parseAcl(APP_ACL)],
      ])
      expect(readRunSummary(mall.simulation.store, first.run).supersededBy).toBe(next.run)
    },
  )

  it('stops no step of the others while it keeps writing, and loses no record', async () => {
    const lost = 'DENY User:vendor READ TOPIC audit'
    const mall = await openDeleted([APP_ACL, lost])
    mall.simulation.state.security.acls?.delete(toAclKey(parseAcl(lost)))
    const { exit, why } = await recoverUnderWrites(mall, true)
    const written = (await mall.keysOf('orders')) ?? []
    expect(written.length).toBeGreaterThan(1)
    expect([exit, await mall.readAll()], why).toEqual(['stopped', { ...BACK, orders: written }])
    await mall.recoverWell(ALL)
    expect(await mall.keysOf('orders')).toEqual([...OLD, ...NEW, ...written])
  })

  it('gets a command that also has the topics which were left out for other reasons', async () => {
    const mall = await openDeleted()
    const { restore } = mall.simulation.write
    const { createTopics } = restore
    restore.createTopics = async (topics, signal) => {
      const refused = await createTopics(topics, signal)
      for (const { name } of topics) if (NAMES.includes(name)) await mall.write(name, ['retried'])
      return refused
    }
    const { exit, hint } = await mall.recoverTopic(toTopicNames([...NAMES, 'ordres']))
    expect([exit, hint]).toEqual(['stopped', expect.stringMatching(/kdr recover topic ordres audit orders payments$/)])
  })
})

describe('the resume of a run from which a later run has taken a topic', () => {
  const openTaken = async (killAfter: string, laterKill?: string) => {
    const mall = await openDeleted([APP_ACL])
    const killAt = (step?: string) => (event: RunEvent) => {
      if (event.type === 'step.settled' && event.step === step) mall.simulation.kill()
    }
    await expect(mall.recoverTopic(ALL, { onEvent: killAt(killAfter) }).then(() => {})).rejects.toThrow('killed')
    mall.simulation = mall.simulation.reboot()
    const [run = ''] = mall.simulation.store.list()
    await mall.simulation.clock.sleep(1000)
    const later = mall
      .recoverTopic(toTopicNames(['orders']), { takeOver: run, onEvent: killAt(laterKill) })
      .then(({ exit }) => exit)
    if (laterKill === undefined) expect(await later).toBe('ok')
    else await expect(later).rejects.toThrow('killed')
    mall.simulation = mall.simulation.reboot()
    const [takeOver = ''] = mall.simulation.store.list()
    return { mall, resumeFirst: async () => resume({ run, takeOver }, await mall.connect()) }
  }

  it.each(['record-fence', 'replace-topic', 'note-topic-ids', 'load-data'])(
    'finishes the other topics, and leaves that one to its clients (killed after %s)',
    async (killAfter) => {
      const { mall, resumeFirst } = await openTaken(killAfter)
      await mall.write('orders', ['later'])
      await mall.commit('orders', 9)
      const { write } = mall.simulation
      const { alterTopics } = write.restore
      const altered: string[] = []
      write.restore.alterTopics = (changes, signal) => {
        altered.push(...changes.keys())
        return alterTopics(changes, signal)
      }

      const { exit, why } = await resumeFirst()
      expect([exit, await mall.readAll(), await mall.readOffsets(), mall.acls], why).toEqual([
        'ok',
        { ...BACK, orders: [...OLD, ...NEW, 'later'] },
        { ...OFFSETS, orders: 9 },
        [parseAcl(APP_ACL)],
      ])
      // A topic that is still to be replaced is blocked first.
      expect(altered).toEqual([...(killAfter === 'record-fence' ? ['payments'] : []), 'audit', 'payments'])
    },
  )

  it('advises a new run for the others if it has not raised its fence', async () => {
    const { mall, resumeFirst } = await openTaken('plan-fence')
    const { advice } = await resumeFirst()
    expect([advice?.command?.words, mall.acls]).toEqual([
      ['recover', 'topic', 'audit', 'payments'],
      [parseAcl(APP_ACL)],
    ])
  })

  it('is incomplete if the later run has not finished the topic', async () => {
    const { mall, resumeFirst } = await openTaken('replace-topic', 'note-topic-ids')
    const { exit, why, hint } = await resumeFirst()
    expect([exit, hint, await mall.readAll()], why).toEqual([
      'backupIncomplete',
      'kdr recover topic orders',
      { ...BACK, orders: [] },
    ])
    await mall.recoverWell(toTopicNames(['orders']))
    expect(await mall.readAll()).toEqual(BACK)
  })
})

describe('the fence of a topic recovery', () => {
  const CONFIRMATION = /you confirm that the producers of audit, orders, payments are stopped/

  it('denies clients every topic before the deletion, and is listed as left if the run stops', async () => {
    const mall = await openDeleted([APP_ACL])
    const { write } = mall.simulation
    let denied: readonly string[] = []
    const deleteTopics: typeof write.restore.deleteTopics = async (topics, signal) => {
      if (!topics.includes('orders')) return write.restore.deleteTopics(topics, signal)
      denied = mall.acls.flatMap((acl) =>
        acl.permission === 'DENY' && acl.principal === 'User:*' ? [acl.resourceName] : [],
      )
      throw new Error('refused')
    }
    const result = await mall.recover(topicScenario, ALL, {
      write: { ...write, restore: { ...write.restore, deleteTopics } },
    })
    expect([...new Set(denied)].sort()).toEqual(NAMES)
    expect(result.verdict.left?.map(({ kind }) => kind)).toContain('fence')
    expect(result.gates.flatMap(({ text }) => text).join()).not.toMatch(CONFIRMATION)
  })

  it('is replaced by a confirmation if it is switched off', async () => {
    const mall = await openDeleted([APP_ACL])
    const { gates } = await rehearse((await mall.compose(topicScenario, { ...ALL, fence: false })).deps)
    expect(gates[0]?.text.join()).toMatch(CONFIRMATION)
  })
})

describe('records that Kafka had deleted before the last backup', () => {
  const openPurged = async (before: bigint, keys?: readonly string[]) => {
    const mall = await openBackedUp()
    await mall.simulation.write.restore.deleteRecords([{ topic: 'orders', partition: 0, before }], NO_ABORT)
    await mall.backUp()
    await mall.drop('orders', keys)
    return mall
  }

  it('stay out, and are counted', async () => {
    const mall = await openPurged(2n)
    const { exit, why, report } = await mall.recoverTopic()
    expect([exit, why]).toEqual(['backupIncomplete', expect.stringMatching(/2 records of orders were deleted early/)])
    expect(report).toMatchObject({ topic: 'orders', restored: 3, leftOut: 2 })
    expect([await mall.keysOf('orders'), await mall.readOffsets()]).toEqual([OLD.slice(2), OFFSETS])
  })

  it.each([[undefined], [NEW]])('come back with --restore-purged (new records: %j)', async (keys) => {
    const mall = await openPurged(2n, keys)
    await mall.drop('audit')
    await mall.recoverWell({ ...ALL, restorePurged: true })
    expect(await mall.readAll()).toEqual({ audit: OLD, orders: [...OLD, ...(keys ?? [])], payments: OLD })
  })

  it('make the run incomplete if a group had not read them', async () => {
    const { exit, why } = await (await openPurged(4n)).recoverTopic()
    expect([exit, why]).toEqual([
      'backupIncomplete',
      expect.stringMatching(/group billing had not read.*--restore-purged/),
    ])
  })

  it.each([[undefined], [NEW]])('are named in the question if they were all (new records: %j)', async (keys) => {
    const mall = await openPurged(5n, keys)
    const { gates } = await rehearse((await mall.compose(topicScenario, { fence: false })).deps)
    expect(gates[0]?.text.join()).toMatch(/no old record of orders comes back.*--restore-purged/)
  })
})

it.each([
  [{}, '-1'],
  [{ restoreRetention: true }, '60000'],
] as const)('with %j, sets retention.ms to %s on a topic whose records would all expire', async (flags, retention) => {
  const mall = new Mall()
  await mall.simulation.write.restore.alterTopics(new Map([['orders', { 'retention.ms': '60000' }]]), NO_ABORT)
  await mall.write('orders', OLD)
  await mall.backUp()
  await mall.drop('orders')
  await mall.simulation.clock.sleep(minutes(10))
  const { exit, why, gates } = await mall.recoverTopic(flags)
  expect([exit, mall.simulation.state.topics.get('orders')?.configs.get('retention.ms')], why).toEqual([
    'ok',
    retention,
  ])
  expect(gates.some(({ effect }) => effect === 'lose-data')).toBe(retention === '-1')
})

describe('the loss of a deleted topic', () => {
  it('ends at the first saved state without the topic, which is also when the incident begins', async () => {
    const mall = await openBackedUp()
    await mall.write('orders', ['unsaved'])
    await mall.saveSurvey()
    await mall.drop('orders')
    const goneAt = mall.simulation.clock.now()
    await mall.saveSurvey()
    await mall.simulation.clock.sleep(hours(2))
    const { exit, rpoSeconds, rpoRecords, verdict } = await mall.recoverTopic()
    expect([exit, rpoRecords, verdict.incidentTime?.failedAt]).toEqual(['ok', 1, formatInstant(goneAt)])
    expect(rpoSeconds).toBeGreaterThan(3)
    expect(rpoSeconds).toBeLessThan(10)
    expect(verdict.incidentTime?.seconds).toBeGreaterThan(7200)
  })

  it('is counted from the offset of a consumer that has run through the deletion', async () => {
    const mall = await openDeleted()
    await mall.commit('orders', 12)
    expect(await mall.recoverTopic()).toMatchObject({ exit: 'ok', rpoRecords: 7 })
  })

  it('misses the target if the last backup may be more than an hour older than the deletion', async () => {
    const mall = await openBackedUp()
    await mall.simulation.clock.sleep(hours(2))
    await mall.drop('orders')
    expect(await mall.recoverTopic()).toMatchObject({ exit: 'breached', verdict: { missedTargets: ['rpo'] } })
  })
})

describe('the ACLs that were deleted with a topic', () => {
  const [DENY, ALLOW] = ['DENY User:vendor READ TOPIC orders', 'ALLOW User:shop READ TOPIC orders']
  const toKeys = (acls: readonly string[]) => acls.map(parseAcl).map(toAclKey).sort()
  const listKeys = (mall: Mall) => mall.acls.map(toAclKey).sort()

  const openWithout = async (lost: readonly string[], kept: readonly string[] = [APP_ACL]): Promise<Mall> => {
    const mall = await openDeleted([...kept, ...lost])
    for (const key of toKeys(lost)) mall.simulation.state.security.acls?.delete(key)
    return mall
  }

  it('come back before the first record if they deny, and are named if they allow, with one question', async () => {
    const lost = [DENY, 'DENY User:* DELETE TOPIC audit']
    const mall = await openWithout([...lost, ALLOW])
    const { lines, events, result } = await transcribeRun((await mall.compose(topicScenario, ALL)).deps)
    expect([result.exit, await mall.readAll(), listKeys(mall)], result.why).toEqual([
      'ok',
      BACK,
      toKeys([APP_ACL, ...lost]),
    ])
    const changes = events.flatMap((event) => (event.type === 'step.intent' ? [event.step] : []))
    expect(changes.filter((step) => /acls|load-data|lift-fence/.test(step))).toEqual([
      'restore-acls',
      'load-data',
      'restore-last-acls',
      'lift-fence',
    ])
    expect(lines.filter((line) => line.startsWith('?'))).toHaveLength(1)
    expect(result.verdict?.followUps).toContainEqual(
      expect.objectContaining({
        command: expect.stringMatching(/--add --allow-principal '?User:shop'? --operation Read --topic orders/),
      }),
    )
  })

  it('allow no client if the topic would be open to all', async () => {
    const mall = await openWithout([DENY, ALLOW], [])
    mall.simulation.state.hooks.files = { [ALLOW_EVERYONE_KEY]: 'true' }
    const { exit, why } = await mall.recoverTopic(ALL)
    expect([exit, listKeys(mall)], why).toEqual(['ok', toKeys([DENY, 'DENY KdrClosed:nobody ALL TOPIC orders'])])
  })

  it('stay when a fence with the same DENY is lifted', async () => {
    const same = 'DENY User:* ALL TOPIC orders'
    const mall = await openWithout([same])
    // With this topic, the fence cannot use the name as a prefix.
    const longer = { name: 'orders-eu', partitions: 1, replicationFactor: 3, configs: {} }
    await mall.simulation.write.restore.createTopics([longer], NO_ABORT)
    const { exit, why } = await mall.recoverTopic(ALL)
    expect([exit, listKeys(mall)], why).toEqual(['ok', toKeys([APP_ACL, same])])
  })

  it.each([
    [[], 'ok'],
    [[ALLOW], 'ok'],
    [[DENY], 'refused'],
  ])('with %j lost, end a recovery that may not create ACLs as %s', async (lost, expected) => {
    const mall = await openWithout(lost, [APP_ACL, 'DENY User:intern READ TOPIC orders'])
    mall.simulation.state.security.may = (resource, _, operation) => resource !== 'CLUSTER' || operation !== 'ALTER'
    const { exit, why } = await mall.recoverTopic(ALL)
    expect([exit, await mall.keysOf('orders')], why).toEqual([expected, expected === 'ok' ? BACK.orders : NEW])
  })

  it('are named for a check if kdr may not read the ACLs', async () => {
    const mall = await openWithout([], [APP_ACL, DENY])
    const { ports } = mall.simulation
    const acls = async () => unknown<never>('the authorizer lists none', 'DescribeAcls')
    mall.simulation = { ...mall.simulation, ports: { ...ports, backup: { ...ports.backup, acls } } }
    const { lines, result } = await transcribeRun((await mall.compose(topicScenario, ALL)).deps)
    expect([result.exit, await mall.readAll()], result.why).toEqual(['ok', BACK])
    expect(lines.join(' ').replace(/\s+/g, ' ')).toMatch(/DENY User:vendor READ on TOPIC orders\): check that they/)
  })
})

it('says what a reset deletes when it recovers a topic of a Kafka Streams application', async () => {
  const [mall, name] = [new Mall(), 'shop-counts-changelog']
  const topic = { name, partitions: 1, replicationFactor: 3, configs: {} }
  await mall.simulation.write.restore.createTopics([topic], NO_ABORT)
  await mall.write(name, OLD)
  await mall.backUp()
  await mall.drop(name)
  const { lines } = await transcribeRun((await mall.compose(topicScenario, { name })).deps)
  expect(lines.join(' ').replace(/\s+/g, ' ')).toContain(
    'A reset deletes its internal topics, and with them all state from input records that have expired',
  )
})
