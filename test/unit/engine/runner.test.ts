// The engine's promises, one by one, on lamps: no effect without a durable intent and a yes.
import { describe, expect, it } from 'vitest'
import { createGrantApprover } from '../../../src/engine/approval.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { choose, forEach, type Guard, phase } from '../../../src/engine/task.ts'
import { KdrError } from '../../../src/errors.ts'
import { buildLossFinding } from '../../../src/model/loss.ts'
import {
  createRoom,
  getLampState,
  type LampTarget,
  listEntryTypes,
  makeLampRunbook,
  prepareLampRun,
  readRunJournal,
  switchOn,
  verifyLight,
} from '../../helpers/lamps.ts'

const dark: Guard<LampTarget> = {
  name: 'G5',
  check: (now, { lamp }) =>
    getLampState(now, 'fuse') === 'blown'
      ? [{ guard: 'G5', because: 'the fuse is blown', protects: [lamp], force: null }]
      : [],
}

describe('a recovery run', () => {
  it('journals each change before it makes it, and measures the recovery time up to the verification', async () => {
    const room = createRoom('hall')
    const at = prepareLampRun(
      room,
      makeLampRunbook(phase('light', 'Light', switchOn(room, 'hall')), verifyLight('hall')),
    )
    let durable: readonly string[] = []
    room.hooks.before = () => {
      durable = listEntryTypes(readRunJournal(at, at.simulation.store.list()[0] ?? ''))
    }
    const result = await executeRun(at.deps)
    expect(result).toMatchObject({ outcome: 'recovered', exit: 'ok', rpoRecords: 0 })
    expect(result.rtoSeconds).not.toBeNull()
    expect(durable.at(-1)).toBe('step.intent')
    expect(listEntryTypes(readRunJournal(at, result.run))).toEqual([
      'run.started',
      'phase.started',
      'cluster.sampled',
      'gate.asked',
      'gate.answered',
      'step.intent',
      'step.acted',
      'step.settled',
      'phase.finished',
      'step.settled',
      'run.finished',
    ])
    expect(room.switched).toEqual(['hall'])
  })

  it('makes no change if it cannot first write that change to the journal', async () => {
    const room = createRoom('hall')
    const at = prepareLampRun(room, makeLampRunbook(switchOn(room, 'hall')))
    const { create } = at.deps.store
    const full = Object.assign(new Error('no space left on device'), { code: 'ENOSPC' })
    const store = {
      ...at.deps.store,
      create: (id: string) => {
        const folder = create(id)
        const open = () => {
          const file = folder.open()
          return {
            ...file,
            append: (line: string) => {
              if (line.includes('step.intent')) throw full
              file.append(line)
            },
          }
        }
        return { ...folder, open }
      },
    }
    const result = await executeRun({ ...at.deps, store })
    expect(result).toMatchObject({ outcome: 'failed', exit: 'failed' })
    expect(room.switched).toEqual([])
  })

  it('changes nothing and exits with 3 if the operator declines', async () => {
    const room = createRoom('hall')
    const result = await executeRun(
      prepareLampRun(room, makeLampRunbook(switchOn(room, 'hall')), { answer: () => false }).deps,
    )
    expect(result).toMatchObject({ outcome: 'declined', exit: 'declined' })
    expect(room.switched).toEqual([])
  })

  it('ends as stopped, with exit 6, if the operator declines after an earlier change', async () => {
    const room = createRoom('hall', 'stairs')
    const at = prepareLampRun(room, makeLampRunbook(switchOn(room, 'hall'), switchOn(room, 'stairs')), {
      answer: (gate) => gate.text[0]?.includes('hall') === true,
    })
    expect(await executeRun(at.deps)).toMatchObject({ outcome: 'stopped', exit: 'stopped' })
    expect(room.switched).toEqual(['hall'])
  })

  it('runs the safety checks again after the approval, and refuses if the cluster changed meanwhile', async () => {
    const room = createRoom('hall', 'fuse')
    const at = prepareLampRun(room, makeLampRunbook(switchOn(room, 'hall', { guards: [dark] })), {
      answer: () => {
        room.lamps.set('fuse', 'blown')
        return true
      },
    })
    expect(await executeRun(at.deps)).toMatchObject({
      outcome: 'refused',
      exit: 'refused',
      why: expect.stringContaining('the fuse is blown'),
    })
    expect(room.switched).toEqual([])
  })

  it("requires the operator to type a node's name before it stops that node, and names the flags that approve this without a terminal", async () => {
    const room = createRoom('hall')
    const at = prepareLampRun(room, makeLampRunbook(switchOn(room, 'hall', { effect: 'stop' }), verifyLight('hall')))
    await executeRun(at.deps)
    expect(at.asked[0]).toMatchObject({
      ask: 'type',
      challenge: 'hall',
      flags: ['--allow stop', `--confirm ${at.simulation.identity.cluster}`],
    })
  })

  it('names all missing approval flags and exits with 4 before it changes anything', async () => {
    const room = createRoom('hall', 'stairs')
    const at = prepareLampRun(
      room,
      makeLampRunbook(switchOn(room, 'hall'), switchOn(room, 'stairs', { effect: 'stop' })),
      {
        approver: createGrantApprover({ allow: ['restart'], confirm: null, acceptLoss: [] }, 'simulated'),
      },
    )
    const result = await executeRun(at.deps)
    expect(result).toMatchObject({
      outcome: 'refused',
      exit: 'approvalMissing',
      why: expect.stringContaining('--allow stop --confirm simulated'),
    })
    expect(room.switched).toEqual([])
  })

  it('makes a change without a prompt if --allow covers that kind of change, and journals the approval', async () => {
    const room = createRoom('hall')
    const at = prepareLampRun(room, makeLampRunbook(switchOn(room, 'hall'), verifyLight('hall')), {
      approver: createGrantApprover({ allow: ['restart'], confirm: null, acceptLoss: [] }, 'simulated'),
    })
    expect(await executeRun(at.deps)).toMatchObject({ outcome: 'recovered', exit: 'ok' })
    expect(readRunJournal(at, at.simulation.store.list()[0] ?? '')).toContainEqual(
      expect.objectContaining({ type: 'gate.answered', by: 'grant', answer: '--allow restart' }),
    )
  })

  it('ends as unknown, not as recovered, if the result of a change cannot be read', async () => {
    const room = createRoom('hall')
    room.hooks.instead = () => {
      room.visible = false
    }
    const result = await executeRun(
      prepareLampRun(room, makeLampRunbook(switchOn(room, 'hall'), verifyLight('hall'))).deps,
    )
    expect(result).toMatchObject({ outcome: 'unknown', exit: 'unknown' })
  })

  it('names a failed login at the token server as the reason why it could not read the cluster', async () => {
    const room = createRoom('hall')
    room.visible = false
    const { deps } = prepareLampRun(room, makeLampRunbook(switchOn(room, 'hall')))
    const findLoginFailure = () => new KdrError('the token server is away', { code: 'no-token', hint: 'Check it.' })
    expect(await executeRun({ ...deps, ports: { ...deps.ports, findLoginFailure } })).toMatchObject({
      exit: 'unknown',
      why: expect.stringContaining('hall was not seen; kdr cannot log in: the token server is away'),
    })
  })

  it('fails a step at its deadline, and says that the change may still be running', async () => {
    const room = createRoom('hall')
    room.hooks.instead = () => room.lamps.set('hall', 'warming')
    const result = await executeRun(prepareLampRun(room, makeLampRunbook(switchOn(room, 'hall'))).deps)
    expect(result).toMatchObject({
      outcome: 'failed',
      exit: 'failed',
      why: expect.stringContaining('may still be running'),
    })
  })

  it('repeats a failed change when the operator chooses "retry", if the cluster shows that the change has not begun', async () => {
    const room = createRoom('hall')
    let tries = 0
    room.hooks.instead = (lamp) => {
      tries += 1
      if (tries === 2) room.lamps.set(lamp, 'on')
    }
    const result = await executeRun(
      prepareLampRun(room, makeLampRunbook(switchOn(room, 'hall'), verifyLight('hall')), {
        choices: [{ choice: 'retry' }],
      }).deps,
    )
    expect(result).toMatchObject({ outcome: 'recovered' })
    expect(room.switched).toEqual(['hall', 'hall'])
  })

  it('checks the result of a failed step again, without repeating its change, when the operator chooses to check again', async () => {
    const room = createRoom('hall')
    room.hooks.instead = () => {}
    const at = prepareLampRun(room, makeLampRunbook(switchOn(room, 'hall'), verifyLight('hall')))
    const choose = async () => {
      room.lamps.set('hall', 'on')
      return { choice: 'look' as const }
    }
    expect(await executeRun({ ...at.deps, failureHandler: { by: 'operator', choose } })).toMatchObject({
      outcome: 'recovered',
    })
    expect(room.switched).toEqual(['hall'])
  })

  it('ends without an approval prompt if the first step finds nothing to recover', async () => {
    const room = createRoom('hall')
    const first = {
      ...verifyLight('hall'),
      id: 'look',
      resolve: async () => ({ blocked: 'no lamp is off' }),
    } as ReturnType<typeof verifyLight>
    const at = prepareLampRun(room, makeLampRunbook(first, switchOn(room, 'hall')))
    const choose = () => Promise.reject(new Error('kdr has asked'))
    expect(await executeRun({ ...at.deps, failureHandler: { by: 'operator', choose } })).toMatchObject({
      outcome: 'refused',
      exit: 'refused',
      why: 'no lamp is off',
    })
  })

  it.each([
    ['finds that the run must not go on', async () => ({ blocked: 'no such lamp' }), 'refused'],
    [
      'has the wrong key',
      () => Promise.reject(new KdrError('no such lamp', { code: 'wrong-key', exit: 'wrongKey' })),
      'wrongKey',
    ],
  ])('offers no menu if a later step %s before the first change', async (_, resolve, exit) => {
    const room = createRoom('hall')
    const read = (id: string, more: object) =>
      ({ ...verifyLight('hall'), id, ...more }) as ReturnType<typeof verifyLight>
    const steps = [read('first', { resolve: async () => ({ nothing: 'all is well' }) }), read('second', { resolve })]
    const at = prepareLampRun(room, makeLampRunbook(...steps, switchOn(room, 'hall')))
    const choose = () => Promise.reject(new Error('kdr has asked'))
    expect(await executeRun({ ...at.deps, failureHandler: { by: 'operator', choose } })).toMatchObject({
      exit,
      why: 'no such lamp',
    })
  })

  it('ends as unverified if a step was skipped', async () => {
    const room = createRoom('hall')
    room.hooks.instead = () => {}
    const at = prepareLampRun(room, makeLampRunbook(switchOn(room, 'hall')), {
      choices: [{ choice: 'skip', reason: 'daylight' }],
    })
    expect(await executeRun(at.deps)).toMatchObject({
      outcome: 'unverified',
      exit: 'failed',
      why: expect.stringContaining('daylight'),
    })
  })

  it('continues if an optional step is declined, and says that it was left out', async () => {
    const room = createRoom('hall', 'stairs')
    const optional = { ...switchOn(room, 'stairs'), optional: true } as ReturnType<typeof switchOn>
    const at = prepareLampRun(room, makeLampRunbook(switchOn(room, 'hall'), optional, verifyLight('hall')), {
      answer: ({ text }) => text[0]?.includes('hall') === true,
    })
    expect(await executeRun(at.deps)).toMatchObject({
      outcome: 'recovered',
      exit: 'ok',
      why: expect.stringContaining('left out: switch stairs on'),
    })
    expect(room.switched).toEqual(['hall'])
  })

  it('locks the cluster so that a second run exits with 8', async () => {
    const room = createRoom('hall')
    const at = prepareLampRun(room, makeLampRunbook(switchOn(room, 'hall'), verifyLight('hall')))
    const second = prepareLampRun(room, makeLampRunbook(switchOn(room, 'hall')), { simulation: at.simulation.beside() })
    let refused: unknown
    room.hooks.before = async () => {
      refused = await executeRun(second.deps).catch((error: unknown) => error)
    }
    await executeRun(at.deps)
    expect(refused).toMatchObject({ code: 'locked', exit: 'locked' })
  })

  it('exits with 130 on Ctrl-C before any change, and with 6 after a change', async () => {
    const room = createRoom('hall', 'stairs')
    const early = prepareLampRun(room, makeLampRunbook(switchOn(room, 'hall')), {
      answer: () => {
        early.interrupt.abort()
        return true
      },
    })
    expect(await executeRun(early.deps)).toMatchObject({ outcome: 'stopped', exit: 'interrupted' })
    expect(room.switched).toEqual([])
    const late = prepareLampRun(room, makeLampRunbook(switchOn(room, 'hall'), switchOn(room, 'stairs')))
    room.hooks.before = () => late.interrupt.abort()
    expect(await executeRun(late.deps)).toMatchObject({
      outcome: 'stopped',
      exit: 'stopped',
      hint: expect.stringContaining('kdr runs resume'),
    })
    expect(room.switched).toEqual(['hall'])
  })

  it('redacts secrets in its events and its journal', async () => {
    const room = createRoom('hall')
    const at = prepareLampRun(
      room,
      makeLampRunbook(
        switchOn(room, 'hall', {
          guards: [
            { name: 'G5', check: () => [{ guard: 'G5', because: 'password hunter2', protects: [], force: null }] },
          ],
        }),
      ),
    )
    const result = await executeRun(at.deps)
    expect(JSON.stringify([at.events, readRunJournal(at, result.run)])).not.toContain('hunter2')
  })

  it('runs only the chosen branch of a decision, and recomputes the remaining items of a loop after each item', async () => {
    const room = createRoom('a', 'b', 'fuse')
    const each = forEach({
      id: 'each',
      title: 'Every dark lamp',
      sample: () => [],
      readsSurvey: true,
      items: (now) =>
        ['a', 'b']
          .filter((lamp) => getLampState(now, lamp) === 'off')
          .map((lamp) => ({ key: lamp, title: lamp, parts: [switchOn(room, lamp)] })),
    })
    const branch = choose({
      id: 'which',
      title: 'Which',
      pick: () => ({ branch: 'lamps', because: 'it is night' }),
      branches: [
        { id: 'lamps', when: 'at night', parts: [each] },
        { id: 'fuse', when: 'at noon', parts: [switchOn(room, 'fuse')] },
      ],
    })
    await executeRun(prepareLampRun(room, makeLampRunbook(branch, verifyLight('a'))).deps)
    expect(room.switched).toEqual(['a', 'b'])
  })
})

describe('a recovery run on an unreliable system', () => {
  it('continues after a change that threw an error but took effect', async () => {
    const room = createRoom('hall')
    room.hooks.instead = (lamp) => {
      room.lamps.set(lamp, 'on')
      throw new Error('the switch did not answer')
    }
    const at = prepareLampRun(room, makeLampRunbook(switchOn(room, 'hall'), verifyLight('hall')))
    expect(await executeRun(at.deps)).toMatchObject({ outcome: 'recovered', exit: 'ok' })
    expect(room.switched).toEqual(['hall'])
  })

  it('does not wait forever for a change or a check that never answers', async () => {
    const room = createRoom('hall')
    const never = new Promise<undefined>(() => {})
    const step = switchOn(room, 'hall')
    const tick = (at: ReturnType<typeof prepareLampRun>) => void at.simulation.clock.sleep(600_000)
    const hungAct = prepareLampRun(room, makeLampRunbook({ ...step, act: () => never } as typeof step))
    tick(hungAct)
    expect(await executeRun(hungAct.deps)).toMatchObject({ outcome: 'unknown', exit: 'unknown' })
    const hungLook = prepareLampRun(room, makeLampRunbook({ ...step, resolve: () => never } as unknown as typeof step))
    tick(hungLook)
    expect(await executeRun(hungLook.deps)).toMatchObject({ outcome: 'failed', exit: 'failed' })
  })

  it('still reports its outcome, as unknown, if the journal can no longer be written', async () => {
    const room = createRoom('hall')
    const at = prepareLampRun(room, makeLampRunbook(switchOn(room, 'hall'), verifyLight('hall')))
    const { create } = at.deps.store
    const full = Object.assign(new Error('no space left on device'), { code: 'ENOSPC' })
    const failing = (id: string) => {
      const folder = create(id)
      const open = () => {
        const file = folder.open()
        const append = (line: string) => {
          if (room.switched.length > 0) throw full
          file.append(line)
        }
        return { ...file, append }
      }
      return { ...folder, open }
    }
    expect(await executeRun({ ...at.deps, store: { ...at.deps.store, create: failing } })).toMatchObject({
      outcome: 'unknown',
      exit: 'unknown',
    })
    expect(at.events.at(-1)).toMatchObject({ type: 'run.finished', exitCode: 7 })
  })

  it('changes nothing and journals only its ending once its lock was taken over', async () => {
    const room = createRoom('hall')
    const at = prepareLampRun(room, makeLampRunbook(switchOn(room, 'hall')))
    const answer = async () => {
      const other = at.simulation.beside()
      const run = at.simulation.store.list()[0] ?? ''
      await other.lock.acquire(at.simulation.identity, 'another', run)
      return true
    }
    const slow = {
      ...at.deps,
      approver: { ask: async () => ({ approved: await answer(), by: 'operator' as const, answer: 'y' }) },
    }
    const result = await executeRun(slow)
    expect(result).toMatchObject({ outcome: 'failed' })
    expect(listEntryTypes(readRunJournal(at, result.run)).slice(-2)).toEqual(['gate.asked', 'run.finished'])
    expect(room.switched).toEqual([])
  })

  it('ends as unverified if it cannot tell whether records were lost', async () => {
    const room = createRoom('hall')
    const proof = {
      ...verifyLight('hall'),
      loss: () => buildLossFinding('leaders', 'toy', { doubts: ['it was dark'] }),
    } as ReturnType<typeof verifyLight>
    expect(await executeRun(prepareLampRun(room, makeLampRunbook(switchOn(room, 'hall'), proof)).deps)).toMatchObject({
      outcome: 'unverified',
      exit: 'breached',
      rpoRecords: null,
      hint: null,
    })
  })

  it('can be resumed even if the name of a changed resource contains a secret', async () => {
    const room = createRoom('hunter2-hall')
    const scenario = makeLampRunbook(switchOn(room, 'hunter2-hall'), verifyLight('hunter2-hall'))
    const at = prepareLampRun(room, scenario)
    at.simulation.crashAfterLine(5)
    await expect(executeRun(at.deps)).rejects.toThrow('killed')
    const again = prepareLampRun(room, scenario, { simulation: at.simulation.reboot() })
    expect(await executeRun(again.deps, again.simulation.store.list()[0] ?? '')).toMatchObject({ outcome: 'recovered' })
  })

  it("retries a safety check that could not read the cluster's state until it can", async () => {
    const room = createRoom('hall')
    let looks = 0
    const blind: Guard<LampTarget> = {
      name: 'G5',
      check: () => (++looks > 3 ? [] : [{ guard: 'G5', because: 'fog', protects: [], force: null, lacksData: true }]),
    }
    expect(
      await executeRun(
        prepareLampRun(room, makeLampRunbook(switchOn(room, 'hall', { guards: [blind] }), verifyLight('hall'))).deps,
      ),
    ).toMatchObject({
      outcome: 'recovered',
    })
  })

  it("also retries a safety check that could not read the cluster's state in an unattended run, and says so", async () => {
    const room = createRoom('hall')
    let looks = 0
    const blind: Guard<LampTarget> = {
      name: 'G5',
      check: () => (++looks > 3 ? [] : [{ guard: 'G5', because: 'fog', protects: [], force: null, lacksData: true }]),
    }
    const approver = createGrantApprover({ allow: ['restart'], confirm: null, acceptLoss: [] }, 'simulated')
    const at = prepareLampRun(room, makeLampRunbook(switchOn(room, 'hall', { guards: [blind] }), verifyLight('hall')), {
      approver,
    })
    expect(await executeRun(at.deps)).toMatchObject({ outcome: 'recovered', exit: 'ok' })
    expect(at.events.filter(({ type }) => type === 'note')).toMatchObject([
      { text: 'looking again: quorum-majority refuses: fog' },
    ])
  })

  it.each([
    ['refused', {}],
    ['recovered', { guardTimeout: 120_000 }],
  ])(
    "ends as %s if a safety check cannot read the cluster's state for a minute, with the step options %o",
    async (outcome, own) => {
      const room = createRoom('hall')
      let since: number | undefined
      const blind: Guard<LampTarget> = {
        name: 'G5',
        check: ({ takenAt }) => {
          since ??= takenAt
          return takenAt - since > 60_000
            ? []
            : [{ guard: 'G5', because: 'fog', protects: [], force: null, lacksData: true }]
        },
      }
      const runbook = makeLampRunbook(switchOn(room, 'hall', { guards: [blind], ...own }), verifyLight('hall'))
      expect(await executeRun(prepareLampRun(room, runbook).deps)).toMatchObject({ outcome })
    },
  )

  it.each([
    ['recovered', 'on'],
    ['refused', 'off'],
  ] as const)(
    "ends as %s if a safety check refuses after a wait, and the test's simulated resource, which the step would switch on, is %s by then",
    async (outcome, state) => {
      const room = createRoom('hall')
      let looks = 0
      const late: Guard<LampTarget> = {
        name: 'G5',
        check: () => {
          const refusal = { guard: 'G5', because: 'fog', protects: [], force: null } as const
          if (++looks < 3) return [{ ...refusal, lacksData: true }]
          room.lamps.set('hall', state)
          return [refusal]
        },
      }
      const runbook = makeLampRunbook(switchOn(room, 'hall', { guards: [late] }), verifyLight('hall'))
      expect(await executeRun(prepareLampRun(room, runbook).deps)).toMatchObject({ outcome })
      expect(room.switched).toEqual([])
    },
  )

  it('refuses at once, without a retry or a change, if the refusing safety check had all the data that it needs', async () => {
    const room = createRoom('hall')
    let looks = 0
    const sure: Guard<LampTarget> = {
      name: 'G5',
      check: () => (++looks > 0 ? [{ guard: 'G5', because: 'the fuse is blown', protects: [], force: null }] : []),
    }
    const approver = createGrantApprover({ allow: ['restart'], confirm: null, acceptLoss: [] }, 'simulated')
    const at = prepareLampRun(room, makeLampRunbook(switchOn(room, 'hall', { guards: [sure] })), { approver })
    expect(await executeRun(at.deps)).toMatchObject({ outcome: 'refused', exit: 'refused' })
    expect([looks, room.switched]).toEqual([1, []])
  })
})

describe('a resumed run', () => {
  it('can end as recovered once it has completed a step that was skipped earlier', async () => {
    const room = createRoom('hall')
    room.hooks.instead = () => {}
    const scenario = makeLampRunbook(switchOn(room, 'hall'), verifyLight('hall'))
    const at = prepareLampRun(room, scenario, { choices: [{ choice: 'skip', reason: 'daylight' }] })
    const { run } = await executeRun(at.deps)
    delete room.hooks.instead
    const again = prepareLampRun(room, scenario, { simulation: at.simulation.reboot() })
    expect(await executeRun(again.deps, run)).toMatchObject({ outcome: 'recovered', exit: 'ok' })
  })

  it('is refused if the run has already recovered, even if it missed a target', async () => {
    const room = createRoom('hall')
    const proof = {
      ...verifyLight('hall'),
      loss: () => buildLossFinding('leaders', 'toy', { partitions: { 'hall-0': 3 } }),
    } as ReturnType<typeof verifyLight>
    const at = prepareLampRun(room, makeLampRunbook(switchOn(room, 'hall'), proof))
    const result = await executeRun(at.deps)
    expect(result).toMatchObject({ outcome: 'recovered', exit: 'breached', rpoRecords: 3, hint: null })
    await expect(executeRun(at.deps, result.run)).rejects.toMatchObject({ code: 'run-finished' })
  })

  const crashed = async (state: string, after = 'step.intent') => {
    const room = createRoom('hall')
    const scenario = makeLampRunbook(switchOn(room, 'hall'), verifyLight('hall'))
    const at = prepareLampRun(room, scenario)
    // Lines: run.started, cluster.sampled, gate.asked, gate.answered, step.intent, step.acted.
    at.simulation.crashAfterLine(after === 'step.intent' ? 5 : 6)
    await expect(executeRun(at.deps)).rejects.toThrow('killed')
    room.lamps.set('hall', state)
    const again = prepareLampRun(room, scenario, { simulation: at.simulation.reboot() })
    return { here: room, again, run: again.simulation.store.list()[0] ?? '' }
  }

  it('does not repeat a journalled change that the cluster shows as done', async () => {
    const { here: room, again, run } = await crashed('on', 'step.acted')
    expect(await executeRun(again.deps, run)).toMatchObject({ outcome: 'recovered' })
    expect(room.switched).toEqual(['hall'])
    expect(again.asked).toEqual([])
  })

  it('asks for approval again if the cluster shows that a journalled change has not begun', async () => {
    const { here: room, again, run } = await crashed('off')
    expect(await executeRun(again.deps, run)).toMatchObject({ outcome: 'recovered' })
    expect(room.switched).toEqual(['hall'])
    expect(again.asked).toHaveLength(1)
  })

  it('waits for a journalled change that is still in progress', async () => {
    const { here: room, again, run } = await crashed('warming', 'step.acted')
    void again.simulation.clock.sleep(500).then(() => room.lamps.set('hall', 'on'))
    expect(await executeRun(again.deps, run)).toMatchObject({ outcome: 'recovered' })
    expect(room.switched).toEqual(['hall'])
  })

  it('exits with 7 if it cannot read whether a journalled change took effect', async () => {
    const { here: room, again, run } = await crashed('off')
    room.visible = false
    expect(await executeRun(again.deps, run)).toMatchObject({ outcome: 'unknown', exit: 'unknown' })
    expect(room.switched).toEqual([])
  })

  it('refuses to continue on another cluster, or from a journal that was edited', async () => {
    const { here: room, again, run } = await crashed('off')
    const moved = {
      ...again.deps.ports,
      platform: {
        ...again.deps.ports.platform,
        identity: async () => ({ platform: 'simulated' as const, cluster: 'other', identity: 'elsewhere' }),
      },
    }
    await expect(executeRun({ ...again.deps, ports: moved }, run)).rejects.toMatchObject({
      code: 'target-changed',
      exit: 'refused',
    })
    const find = (id: string) => {
      const folder = again.deps.store.find(id)
      return {
        ...folder,
        read: () => ({
          torn: false,
          lines: folder.read().lines.map((line, at) => (at === 2 ? line.replace('restart', 'read') : line)),
        }),
      }
    }
    await expect(executeRun({ ...again.deps, store: { ...again.deps.store, find } }, run)).rejects.toMatchObject({
      code: 'journal-corrupt',
      exit: 'corrupt',
    })
    expect(room.switched).toEqual([])
  })
})
