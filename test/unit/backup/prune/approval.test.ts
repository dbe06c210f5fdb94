// Which changes of the store between the question and the deletion need a new approval.
import { expect, it } from 'vitest'
import { isCoveredByApproval } from '../../../../src/backup/prune/approval.ts'
import { readStoreInventory } from '../../../../src/backup/prune/inventory.ts'
import { type PrunePlan, planPrune } from '../../../../src/backup/prune/plan.ts'
import { createMemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { writeSampleArchive } from '../../../helpers/sample-archive.ts'

it('does not cover the deletion of a chain if a reset has opened since the question', async () => {
  const store = createMemoryStore()
  for (const day of ['01', '02']) {
    const name = `full_backup_202501${day}_000000`
    const chain = { id: name, sequence: 0, parent: null }
    await writeSampleArchive({ store, name, date: `2025-01-${day}T00:00:00Z`, chain })
  }
  const quiet = planPrune(await readStoreInventory(store, NO_ABORT), { keepFull: 1 }, Date.parse('2026-01-01'))
  const afterReset: PrunePlan = {
    ...quiet,
    chains: quiet.chains.map((chain) => (chain.action === 'delete' ? { ...chain, isOpenReset: true } : chain)),
  }

  expect(isCoveredByApproval(afterReset, quiet)).toBe(false)
  expect(isCoveredByApproval(afterReset, afterReset)).toBe(true)
  expect(isCoveredByApproval(quiet, afterReset)).toBe(true)
})
