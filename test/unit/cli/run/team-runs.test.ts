// Two machines and one backup store: the second lock, the copy of the journal, and every way in which they can part.
import { once } from 'node:events'
import { chmodSync, readdirSync, readFileSync, rmSync, statSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { identityToRecipient } from 'age-encryption'
import { describe, expect, it, vi } from 'vitest'
import { hasEndedElsewhere } from '../../../../src/cli/commands/backup/prune/in-use.ts'
import type { Gate } from '../../../../src/engine/events.ts'
import { decide, verify } from '../../../../src/engine/task.ts'
import { toEvidence } from '../../../../src/model/evidence.ts'
import { known } from '../../../../src/model/known.ts'
import { buildLossFinding } from '../../../../src/model/loss.ts'
import { isSameCluster, type PlatformKind } from '../../../../src/model/node.ts'
import type { OwnStep, OwnStepAnswer } from '../../../../src/model/own-steps.ts'
import type { OwnStepExecutor } from '../../../../src/ports/services.ts'
import { readRunSummary } from '../../../../src/report/history.ts'
import { generateX25519Key } from '../../../helpers/age-key.ts'
import { createRoom, makeLampRunbook, switchOn, verifyLight } from '../../../helpers/lamps.ts'
import { createTeamFolder, createTeamMachine } from '../../../helpers/team.ts'

type Machine = ReturnType<typeof createTeamMachine>

const eventually = (check: () => unknown) => vi.waitFor(check, { timeout: 30_000, interval: 5 })

const setUp = () => {
  const folder = createTeamFolder()
  const room = createRoom('hall', 'stairs')
  const runbook = makeLampRunbook(switchOn(room, 'hall'), switchOn(room, 'stairs'), verifyLight('stairs'))
  const [ana, bob] = [createTeamMachine(folder, 'ana'), createTeamMachine(folder, 'bob')]
  const see = async (machine: Machine, run: string) => readRunSummary((await machine.readHistory()).store, run)
  /** A run that has switched the first lamp, and waits at its second question. */
  const startWaiting = async (machine: Machine, options: Parameters<Machine['run']>[2] = {}) => {
    let [isAsked, reply] = [false, (_: boolean) => {}]
    const replied = new Promise<boolean>((resolve) => {
      reply = resolve
    })
    const answer = (gate: Gate) => {
      isAsked = gate.text[0]?.includes('stairs') === true
      return isAsked ? replied : true
    }
    const started = await machine.run(room, runbook, { ...options, answer })
    await eventually(() => expect(isAsked).toBe(true))
    await started.worker.calls.send().catch(() => {})
    return { ...started, id: machine.runs.list()[0] ?? '', reply }
  }
  const listObjects = (kind: string) =>
    readdirSync(join(folder.where, 'runs', kind)).map((name) => join(folder.where, 'runs', kind, name))
  const finish = async (machine: Machine, options: Parameters<Machine['run']>[2] = {}) =>
    (await machine.run(room, runbook, options)).result
  return { folder, room, runbook, ana, bob, see, startWaiting, listObjects, finish }
}

/** For a run that reaches the cluster with this id by this platform and address. */
const reachBy = (platform: PlatformKind, identity: string, id = 'one'): Parameters<Machine['run']>[2] => {
  const target = { platform, identity, cluster: 'prod' }
  return {
    more: ({ ports, observe }) => ({
      ports: { ...ports, platform: { ...ports.platform, identity: async () => target } },
      observe: async (...asked) => ({ ...(await observe(...asked)), target, clusterId: known(id, 'kafka') }),
    }),
  }
}

describe('the shared lock on a Kafka cluster id', () => {
  it.each([
    ['--bootstrap', reachBy('process', 'kafka cluster one')],
    ['another name of its host', reachBy('hosts', 'kafka-1.example')],
  ])('blocks a colleague who reaches the same cluster by %s', async (_, otherWay) => {
    const { ana, bob, room, startWaiting, finish } = setUp()
    const first = await startWaiting(ana, reachBy('hosts', 'kafka-1'))
    expect(await finish(bob, otherWay)).toMatchObject({ exit: 'locked', why: expect.stringContaining(first.id) })
    expect(room.switched).toEqual(['hall'])
    expect(await finish(bob, reachBy('hosts', 'staging-1', 'two'))).toMatchObject({ outcome: 'recovered' })
    first.reply(false)
    await first.result
    expect(await finish(bob, otherWay)).toMatchObject({ outcome: 'recovered' })
  })

  it('is released when a colleague takes over the run, even if the cluster has a new id by then', async () => {
    const { ana, bob, startWaiting, finish } = setUp()
    const first = await startWaiting(ana, reachBy('hosts', 'kafka-1'))
    await first.kill()
    expect(await finish(bob, reachBy('process', 'kafka cluster one'))).toMatchObject({ exit: 'locked' })
    await finish(bob, { ...reachBy('hosts', 'kafka-1', 'rebuilt'), takeOver: first.id })
    expect((await bob.readHistory()).views.flatMap(({ locks }) => locks)).toEqual([])
    first.reply(false)
    await first.result
  })
})

describe('a colleague on another machine', () => {
  it('can finish a stopped run, and the machine that started the run then also sees it as ended', async () => {
    const { ana, bob, startWaiting, finish } = setUp()
    const first = await startWaiting(ana)
    first.reply(false)
    await first.result
    expect(hasEndedElsewhere(await ana.readHistory(), first.id)).toBe(false)

    expect(await finish(bob, { resume: first.id })).toMatchObject({ outcome: 'recovered' })
    expect(readRunSummary(ana.runs, first.id).finished?.outcome).not.toBe('recovered')
    expect(hasEndedElsewhere(await ana.readHistory(), first.id)).toBe(true)
  })

  it('sees the progress and the end of a run, and cannot start another run meanwhile', async () => {
    const { ana, bob, room, see, startWaiting, finish, listObjects } = setUp()
    const first = await startWaiting(ana)
    const live = await see(bob, first.id)
    expect(live.lines.at(-1)).toMatchObject({ type: 'gate.asked', step: 'switch-stairs' })
    expect(live.shared).toMatchObject({ lock: { alive: true }, copy: { by: 'ana@ana-pc', complete: false } })
    expect(await finish(bob)).toMatchObject({
      outcome: 'refused',
      exit: 'locked',
      why: expect.stringContaining(`locked by run ${first.id} (ana@ana-pc`),
    })
    expect(room.switched).toEqual(['hall'])
    first.reply(true)
    expect(await first.result).toMatchObject({ outcome: 'recovered' })
    expect(await see(bob, first.id)).toMatchObject({ state: 'finished', shared: { lock: null } })
    // The refused run is not the team's, and only the last version of each object is left.
    expect((await ana.readHistory()).store.list()).toEqual([first.id])
    expect([listObjects('journals').length, listObjects('locks').length]).toEqual([1, 1])
    expect([...first.listNotes(), ...ana.state.warnings]).toEqual([])
  })

  it('can resume a killed run without --take-over, but may not start another run', async () => {
    const { ana, bob, room, see, startWaiting, finish } = setUp()
    const first = await startWaiting(ana)
    await first.kill()
    expect((await see(bob, first.id)).shared).toMatchObject({ lock: { alive: false }, copy: { complete: true } })
    expect(await finish(bob)).toMatchObject({ exit: 'locked', hint: expect.stringContaining(`resume ${first.id};`) })
    expect(await finish(bob, { resume: first.id })).toMatchObject({ outcome: 'recovered' })
    expect(room.switched).toEqual(['hall', 'stairs'])
    await expect(finish(ana, { resume: first.id })).rejects.toMatchObject({ code: 'run-finished' })
    first.reply(false)
    await first.result
  })

  it.each([0, 86_400_000, -86_400_000])(
    "needs --take-over if the lock's owner stops renewing it, even with a clock that is %i ms ahead",
    async (skew) => {
      const { folder, ana, room, runbook, see, startWaiting, finish, listObjects } = setUp()
      const bob = createTeamMachine(folder, 'bob', { skew })
      const first = await startWaiting(ana)
      ana.state.link = 'down'
      for (const file of listObjects('locks')) utimesSync(file, 1e9, 1e9)
      expect(await finish(bob, { resume: first.id })).toMatchObject({
        exit: 'locked',
        hint: expect.stringContaining(`resume ${first.id} --take-over ${first.id}`),
      })
      const second = await bob.run(room, runbook, { resume: first.id, takeOver: first.id, answer: () => false })
      expect(await second.result).toMatchObject({ outcome: 'stopped', why: expect.stringContaining('declined') })
      ana.state.link = 'up'
      await eventually(() => expect(first.sharing.lost.aborted).toBe(true))
      first.reply(true)
      expect(await first.result).toMatchObject({ exit: 'stopped', why: 'bob@bob-pc has taken this run over' })
      expect(room.switched).toEqual(['hall'])
      expect((await see(ana, first.id)).shared?.copy).toMatchObject({ by: 'bob@bob-pc', diverged: true })
    },
  )

  it('stops the original kdr process by taking over its run, even if that process gets an approval before it notices the lost lock', async () => {
    const { folder, bob, room, startWaiting, finish } = setUp()
    const first = await startWaiting(createTeamMachine(folder, 'ana', { sleeps: true }))
    await finish(bob, { takeOver: first.id, answer: () => false })
    expect(first.sharing.lost.aborted).toBe(false)
    first.reply(true)
    expect(await first.result).toMatchObject({ exit: 'stopped' })
    expect(room.switched).toEqual(['hall'])
  })

  it('interrupts a change in progress by taking the run over', async () => {
    const { ana, bob, room, runbook, finish } = setUp()
    let isActing = false
    room.hooks.before = () => {
      isActing = true
      room.hooks = {}
      return new Promise(() => {})
    }
    const first = await ana.run(room, runbook)
    await eventually(() => expect(isActing).toBe(true))
    const second = await finish(bob, { takeOver: ana.runs.list()[0] ?? '' })
    expect(second.outcome).toBe('recovered')
    expect((await first.result).why).toBe(`run ${second.run} (bob@bob-pc) has taken the cluster over`)
  })

  it('cannot start a run on two clusters if one of them is locked', async () => {
    const { ana, bob, startWaiting, finish } = setUp()
    const first = await startWaiting(ana)
    const other = { platform: 'docker', cluster: 'standby', identity: 'other' } as const
    const both = await finish(bob, {
      more: ({ lock }) => ({
        lock: {
          ...lock,
          acquire: async (...given) => ({ ...(await lock.acquire(...given)), targets: [other, given[0]] }),
        },
      }),
    })
    expect(both.exit).toBe('locked')
    expect((await bob.readHistory()).views[0]?.locks.map(({ holder }) => holder.run)).toEqual([first.id])
    first.reply(true)
    await first.result
  })
})

describe("a run during which the team's shared store fails", () => {
  it.each(['down', 'hanging', 'read-only'] as const)(
    'continues locally if the store is %s, and a later command uploads the journal',
    async (link) => {
      const { ana, bob, room, runbook, see } = setUp()
      ana.state.link = link
      const first = await ana.run(room, runbook)
      const { run, outcome } = await first.result
      expect(outcome).toBe('recovered')
      expect(ana.state.warnings).toEqual([expect.stringContaining('lacks the end of this run')])
      expect((await bob.readHistory()).store.list()).toEqual([])
      ana.state.link = 'up'
      expect((await ana.readHistory()).views[0]?.sent).toEqual([run])
      expect(await see(bob, run)).toMatchObject({ state: 'finished' })
      expect((await ana.readHistory()).views[0]?.sent).toEqual([])
    },
  )

  it('has its shared lock released once the store is back, even if the journal of an earlier run cannot be uploaded', async () => {
    const { folder, bob, startWaiting, finish } = setUp()
    const ana = createTeamMachine(folder, 'ana', { keys: { missing: 'BACKUP_PASSPHRASE is not set' } })
    const { run: earlier } = await finish(ana, { answer: () => false })
    // Ids sort by the second in which a run began.
    await eventually(() => expect(new Date().toISOString().slice(17, 19)).not.toBe(earlier.slice(13, 15)))
    const second = await startWaiting(ana)
    ana.state.link = 'down'
    second.reply(true)
    await second.result
    ana.state.link = 'up'
    await ana.readHistory()
    expect((await bob.readHistory()).views[0]?.locks).toEqual([])
  })

  it('reports the failure once, and uploads its journal when the store answers again', async () => {
    const { ana, bob, see, startWaiting } = setUp()
    ana.state.link = 'down'
    const first = await startWaiting(ana)
    ana.state.link = 'up'
    await eventually(async () => expect((await see(bob, first.id)).lines.at(-1)?.type).toBe('note'))
    first.reply(true)
    await first.result
    expect(first.listNotes()).toEqual([
      expect.stringMatching(/^this run is local.*it is down$/),
      expect.stringContaining('answers'),
    ])
  })

  it("is still blocked by a colleague's lock if the store can be read but not written", async () => {
    const { ana, bob, startWaiting, finish } = setUp()
    const first = await startWaiting(ana)
    bob.state.link = 'read-only'
    expect(await finish(bob)).toMatchObject({ exit: 'locked' })
    first.reply(true)
    await first.result
  })

  it("stops if the store comes back and shows a colleague's lock", async () => {
    const { ana, bob, room, startWaiting } = setUp()
    bob.state.link = 'down'
    const local = await startWaiting(bob)
    const shared = await startWaiting(ana)
    bob.state.link = 'up'
    await eventually(() => expect(local.sharing.lost.aborted).toBe(true))
    local.reply(true)
    expect(await local.result).toMatchObject({ exit: 'stopped' })
    expect(room.switched).toEqual(['hall'])
    shared.reply(true)
    expect(await shared.result).toMatchObject({ outcome: 'recovered' })
  })

  it('does not upload its own stale journal over that of a colleague who has finished the same run', async () => {
    const { ana, bob, room, see, finish } = setUp()
    const { run } = await finish(ana, { answer: (gate) => gate.text[0]?.includes('hall') === true })
    await finish(bob, { resume: run })
    ana.state.link = 'down'
    await finish(ana, { resume: run })
    expect(room.switched).toEqual(['hall', 'stairs'])
    ana.state.link = 'up'
    for (const machine of [ana, bob]) {
      const turns = (await see(machine, run)).lines.flatMap((line) => ('actor' in line ? line.actor.user : []))
      expect(turns).toEqual(['ana', 'bob'])
    }
  })

  it('keeps a copy of its local journal when it is resumed from a shared journal that a colleague has continued differently', async () => {
    const { ana, bob, see, startWaiting, finish } = setUp()
    const first = await startWaiting(ana)
    ana.state.link = 'down'
    first.reply(false)
    await first.result
    const own = ana.runs.find(first.id).read().lines
    await finish(bob, { resume: first.id, takeOver: first.id, answer: () => false })
    ana.state.link = 'up'
    expect(await finish(ana, { resume: first.id })).toMatchObject({ outcome: 'recovered' })
    const kept = readFileSync(join(ana.runs.find(first.id).path, 'evidence', 'journal-diverged.ndjson'), 'utf8')
    expect(kept).toBe(`${own.join('\n')}\n`)
    const resumes = (await see(bob, first.id)).lines.filter(({ type }) => type === 'run.resumed')
    expect(resumes).toMatchObject([{ copy: 'incomplete' }, { copy: 'incomplete' }])
  })

  it('reports the data loss as unknown after a colleague takes it over, because the shared journal may lack its last changes', async () => {
    const { ana, bob, room } = setUp()
    const common = { why: '', aspects: [], budget: { expected: 1000, deadline: 5000 } }
    const preview = () => ({ sentence: '', changes: [], commands: [] })
    const build = (pause: () => Promise<unknown>) => {
      const resolve = async () => {
        await pause()
        return { target: { lit: room.switched.length } }
      }
      const baseline = decide({
        id: 'baseline',
        title: 'Count',
        ...common,
        preview,
        resolve,
        expect: (now) => now,
        done: () => ({ state: 'done', detail: '' }),
      })
      const proof = verify({
        id: 'proof',
        title: 'Prove',
        ...common,
        preview,
        proves: 'recovery',
        resolve: async () => ({ target: baseline.value().lit }),
        expect: (now) => now,
        done: () => ({ state: 'done', detail: '' }),
        examined: () => toEvidence(1, 'lamp'),
        loss: () => buildLossFinding('leaders', 'toy'),
      })
      return makeLampRunbook(baseline.step, switchOn(room, 'hall'), proof)
    }
    const cutOff = async () => {
      await first.worker.calls.send()
      ana.state.link = 'down'
    }
    const first = await ana.run(room, build(cutOff))
    const { run } = await first.result
    const second = await bob.run(
      room,
      build(async () => {}),
      { resume: run, takeOver: run },
    )
    expect(await second.result).toMatchObject({ outcome: 'unverified', rpoRecords: null })
    expect(second.listNotes()).toEqual([expect.stringContaining('may lack the last steps of ana@ana-pc')])
    expect(room.switched).toEqual(['hall'])
  })
})

describe('user-defined steps in a run that a colleague takes over', () => {
  const withSteps = (ran: string[], answers: readonly (readonly [string, OwnStepAnswer])[] = []) => {
    const usual = { why: '', effect: 'notify', optional: false, digest: '1', timeout: 5000, position: 'after' } as const
    const makeStep = (id: string, anchor: string, when: OwnStep['when']): OwnStep => {
      const action = { sentence: id, commands: [], prepare: () => ({ command: [id], cwd: '/', env: {} }) }
      return { ...usual, id, title: id, anchor, when, action }
    }
    const steps = [makeStep('dns', 'switch-stairs', 'success'), makeStep('unmute', 'run', 'always')]
    const execute: OwnStepExecutor['execute'] = async (_, { step }) => {
      ran.push(step)
      return { state: 'done', detail: '', output: '' }
    }
    const ownStepExecutor = { check: () => {}, isRunning: () => false, stop: async () => true, execute }
    return { more: () => ({ ownSteps: { steps, answers: new Map(answers) }, ownStepExecutor }) }
  }

  it('are not repeated if they may have run without being recorded in the shared journal', async () => {
    const { ana, bob, startWaiting, finish } = setUp()
    const ran: string[] = []
    const first = await startWaiting(ana, withSteps(ran))
    ana.state.link = 'down'
    first.reply(true)
    await first.result
    const resume = { resume: first.id, takeOver: first.id }
    expect(await finish(bob, { ...resume, ...withSteps(ran) })).toMatchObject({
      exit: 'unknown',
      why: expect.stringContaining('dns: the former holder may have run it'),
    })
    const answers = [
      ['dns', 'done'],
      ['unmute', 'done'],
    ] as const
    expect(await finish(bob, { ...resume, ...withSteps(ran, answers) })).toMatchObject({ exit: 'ok' })
    expect(ran).toEqual(['dns', 'unmute'])
  })

  it('are aborted if they are running at the take-over', async () => {
    const { ana, bob, room, runbook, finish } = setUp()
    let isRunning = false
    const execute: OwnStepExecutor['execute'] = async (_call, _facts, { signal }) => {
      isRunning = true
      await once(signal, 'abort')
      return { state: 'timeout', detail: '', output: '' }
    }
    const { ownSteps, ownStepExecutor } = withSteps([]).more()
    const steps = ownSteps.steps.map((own) => ({ ...own, timeout: 600_000 }))
    const first = await ana.run(room, runbook, {
      more: () => ({ ownSteps: { ...ownSteps, steps }, ownStepExecutor: { ...ownStepExecutor, execute } }),
    })
    await eventually(() => expect(isRunning).toBe(true))
    await finish(bob, { takeOver: ana.runs.list()[0] ?? '' })
    expect((await first.result).why).toContain('has taken the cluster over')
  })

  it("run on the colleague's machine, and not on the original one, if they cannot have started before the take-over", async () => {
    const { ana, bob, startWaiting, finish } = setUp()
    const [byAna, byBob] = [[] as string[], [] as string[]]
    const first = await startWaiting(ana, withSteps(byAna))
    expect(await finish(bob, { resume: first.id, takeOver: first.id, ...withSteps(byBob) })).toMatchObject({
      exit: 'ok',
    })
    first.reply(true)
    await first.result
    expect([byAna, byBob]).toEqual([[], ['dns', 'unmute']])
  })
})

describe('the journals in the shared store', () => {
  it('are encrypted, so a machine with only the public key can write them and see the cluster lock, but cannot read them', async () => {
    const { folder, see, startWaiting, finish, listObjects } = setUp()
    const identity = await generateX25519Key()
    const recipients = [await identityToRecipient(identity)]
    const [ana, bob] = ['ana', 'bob'].map((user) => createTeamMachine(folder, user, { keys: { recipients } })) as [
      Machine,
      Machine,
    ]
    const cleo = createTeamMachine(folder, 'cleo', { keys: { identities: [identity] } })
    const first = await startWaiting(ana)
    const blind = await bob.readHistory()
    expect(blind).toMatchObject({ encrypted: [first.id], views: [{ locks: [{ alive: true }] }] })
    expect(() => blind.store.find(first.id.slice(-6))).toThrow(expect.objectContaining({ exit: 'wrongKey' }))
    expect(await finish(bob)).toMatchObject({ exit: 'locked' })
    first.reply(false)
    await first.result
    expect(await see(ana, first.id)).toMatchObject({ state: 'finished', shared: { copy: null } })
    // Cleo's configuration names no recipient.
    expect(await finish(cleo, { resume: first.id })).toMatchObject({ outcome: 'recovered' })
    const [, body] = readFileSync(listObjects('journals')[0] ?? '', 'latin1').split('\n')
    expect(body).toBe('age-encryption.org/v1')
    expect((await ana.readHistory()).encrypted).toEqual([first.id])
  })

  it('are not written as plain text when the passphrase is missing', async () => {
    const { folder, bob, finish } = setUp()
    const ana = createTeamMachine(folder, 'ana', { keys: { missing: 'BACKUP_PASSPHRASE is not set' } })
    expect(await finish(ana)).toMatchObject({ outcome: 'recovered' })
    expect((await ana.readHistory()).notes).toEqual([expect.stringContaining('BACKUP_PASSPHRASE is not set')])
    expect((await bob.readHistory()).store.list()).toEqual([])
    expect(await finish(bob)).toMatchObject({ outcome: 'recovered' })
  })

  it("are kept in one folder with the store's group permissions, and a journal that was deleted there is not uploaded again", async () => {
    const { folder, ana, bob, finish, listObjects } = setUp()
    chmodSync(folder.where, 0o770)
    await finish(ana)
    const [journal = ''] = listObjects('journals')
    expect(readdirSync(folder.where)).toEqual(['runs'])
    expect([join(journal, '..'), journal].map((path) => statSync(path).mode & 0o777)).toEqual([0o770, 0o640])
    expect((await bob.readHistory()).store.list()).toHaveLength(1)
    rmSync(journal)
    await ana.readHistory()
    expect((await bob.readHistory()).store.list()).toEqual([])
  })

  it('remain readable if the journal of another run is damaged', async () => {
    const { ana, bob, see, finish, listObjects } = setUp()
    const { run: damaged } = await finish(ana)
    const [journal = ''] = listObjects('journals')
    writeFileSync(journal, readFileSync(journal).subarray(0, -20))
    const { run } = await finish(ana)
    expect([(await see(bob, damaged)).state, (await see(bob, run)).state]).toEqual(['unreadable', 'finished'])
  })
})

it.each<[PlatformKind, string, string, boolean]>([
  ['kubernetes', 'prod|https://a|uid-1', 'arn:aws:eks:prod|https://127.0.0.1:6443|uid-1', true],
  ['kubernetes', 'prod|https://a|uid-1', 'prod|https://a|uid-2', false],
  ['hosts', 'ssh ana@kafka-2, root@kafka-1', 'ssh kafka-1, kafka-2', true],
  ['hosts', 'ssh kafka-1, kafka-2', 'ssh kafka-1, kafka-3', false],
  ['process', '/home/ana/lab.json#1', '/mnt/lab.json#1', true],
  ['process', 'kafka a:1', 'kafka b:1', false],
  ['docker', 'compose project a on engine 1', 'compose project a on engine 2', false],
])(
  'decides on the platform %s whether "%s" identifies the same cluster as "%s": %s',
  (platform, identity, other, isSame) => {
    expect(isSameCluster({ platform, cluster: 'prod', identity }, other)).toBe(isSame)
  },
)
