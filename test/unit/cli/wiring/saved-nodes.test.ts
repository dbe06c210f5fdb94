// The roles of Kubernetes workloads on their way to a store, and back.
import { expect, it } from 'vitest'
import { systemClock } from '../../../../src/adapters/system/clock.ts'
import type { Invocation } from '../../../../src/cli/invocation.ts'
import { chooseBackupStore, openBackupStore } from '../../../../src/cli/wiring/backup-store.ts'
import { loadSavedNodes, openSavedWorkloads, saveNodes } from '../../../../src/cli/wiring/saved-nodes.ts'
import type { World } from '../../../../src/operations/world.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

const BUS = { name: 'bus', roles: ['broker', 'controller'], settings: {} }
const TIMEOUT_MS = 60_000

const makeWorld = (namespace: string) =>
  ({
    settings: { platform: { kind: 'kubernetes', namespace } },
    ports: { clock: systemClock, platform: { rebuild: { listNodesToSave: async () => new Map([['bus', BUS]]) } } },
    surveyTimeout: TIMEOUT_MS,
  }) as unknown as World

it('node settings that were saved for a Kubernetes namespace are not used for another namespace, or for a compose project of the same name', async () => {
  const folder = createTestFolder('saved-nodes')
  const invocation = {
    env: { HOME: folder },
    globals: {},
    options: { store: folder },
    terminal: { registerSecrets: () => {} },
    interruption: { signal: NO_ABORT },
  } as unknown as Invocation
  const store = await openBackupStore(chooseBackupStore(invocation), { create: true })
  await saveNodes(invocation, makeWorld('shop'), store, NO_ABORT).finally(() => store.close())
  const read = (namespace: string) => openSavedWorkloads(invocation, makeWorld(namespace).settings, TIMEOUT_MS)()
  expect(await read('shop')).toEqual([BUS])
  expect(await read('other')).toEqual([])
  expect(await loadSavedNodes(invocation, 'shop', NO_ABORT)).toEqual([])
})
