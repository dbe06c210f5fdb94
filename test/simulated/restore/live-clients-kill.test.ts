// kill -9 of kdr during a restore in stages, with a topic that a client has written to. With KDR_KILLS=all, at every
// line of the journal. Clients write to the open topics before the resume.

import { expect, it } from 'vitest'
import { createDrillApprover } from '../../../src/engine/approval.ts'
import { readJournal } from '../../../src/engine/journal.ts'
import { listOpenings } from '../../../src/engine/run-state.ts'
import { ALLOW_EVERYONE_KEY } from '../../../src/model/contents.ts'
import { KILLS_ALL } from '../../helpers/repetitions.ts'
import { parseAcl } from '../authorizer.ts'
import { onceAt, openLiveLoss } from '../live-clients-setup.ts'

const ACLS = [parseAcl('ALLOW User:app ALL TOPIC *')]

it.each([false, true])(
  'resumes a rebuild after each kill, and never reloads a topic that clients may already use (DENY ACLs: %s)',
  async (isFenced) => {
    const begin = async () => {
      const loss = await openLiveLoss(
        isFenced ? { rights: { acls: ACLS }, faults: { files: { [ALLOW_EVERYONE_KEY]: 'true' } } } : {},
      )
      const client = isFenced
        ? onceAt('plan-fence', () => loss.write('orders'))
        : onceAt('load-data', () => loss.write('orders'), 'write')
      return { loss, given: { client, approver: createDrillApprover(true), backup: { first: ['people'] } } }
    }
    const whole = await begin()
    const { lines } = await whole.loss.run(whole.given)
    expect(lines).toContainEqual(expect.objectContaining({ type: 'step.settled', step: 'written-load-data' }))
    for (const [at, line] of lines.slice(0, -1).entries()) {
      const isUsual = line.type === (isFenced ? 'step.acted' : 'step.intent') && /^(first|written)-/.test(line.step)
      if (!isUsual && !KILLS_ALL) continue
      const { loss, given } = await begin()
      loss.simulation.crashAfterLine(at + 1)
      await expect(loss.run(given)).rejects.toThrow('killed')
      loss.simulation = loss.simulation.reboot()
      const [run = ''] = loss.simulation.store.list()
      const open = listOpenings(readJournal(loss.simulation.store.find(run)).lines).flatMap(({ topics }) => topics)
      for (const topic of open) await loss.write(topic)
      const { effects } = loss.simulation.world
      const { length } = effects
      const { exit, why } = await loss.run({ ...given, resume: run })
      const label = `line ${at + 1}, ${line.type} ${'key' in line ? line.key : ''}`
      expect(exit, `${label}: ${why}`).toBe('ok')
      expect(
        effects.slice(length).filter(({ target }) => open.some((topic) => target.startsWith(topic))),
        label,
      ).toEqual([])
      await loss.expectAllRecords(label)
      expect(await loss.readOffsets(), label).toEqual([55n, 56n, 57n])
      expect([...(loss.simulation.state.security.acls?.values() ?? [])], label).toEqual(isFenced ? ACLS : [])
    }
  },
  3_600_000,
)
