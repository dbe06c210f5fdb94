// What a backup records of a compose project: the services that run, and its folder.
import { expect, it } from 'vitest'
import { createFolderReader, createServiceLister } from '../../../../../../src/cli/commands/backup/create/setup.ts'
import { minutes } from '../../../../../../src/units.ts'
import { NO_ABORT } from '../../../../../helpers/no-abort.ts'

it('a backup still lists a compose service as running for 2 min after it stops, in case docker compose down is in progress', async () => {
  const state = { at: 0, running: ['kafka', 'billing'] }
  const ports = {
    clock: { monotonic: () => state.at, deadline: () => NO_ABORT },
    platform: { rebuild: { services: { listRunning: async () => state.running } } },
  }
  const list = createServiceLister({ ports, surveyTimeout: 1 } as unknown as Parameters<typeof createServiceLister>[0])
  await list(NO_ABORT)

  Object.assign(state, { at: minutes(1), running: ['kafka'] })
  expect(await list(NO_ABORT)).toEqual(['billing', 'kafka'])
  state.at = minutes(2)
  expect(await list(NO_ABORT)).toEqual(['kafka'])
})

it('a backup keeps the last known folder of the project while the engine does not answer', async () => {
  const answers = [() => Promise.resolve('/srv/kafka'), () => Promise.reject(new Error('down')), async () => null]
  const ports = {
    clock: { deadline: () => NO_ABORT },
    platform: { rebuild: { services: { readFolder: () => answers.shift()?.() } } },
  }
  const read = createFolderReader({ ports, surveyTimeout: 1 } as unknown as Parameters<typeof createFolderReader>[0])
  expect([await read(NO_ABORT), await read(NO_ABORT), await read(NO_ABORT)]).toEqual(Array(3).fill('/srv/kafka'))
})
