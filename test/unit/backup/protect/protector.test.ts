// The order in which kdr protect runs its tasks.
import { setTimeout } from 'node:timers/promises'
import { expect, it, onTestFinished, vi } from 'vitest'
import { runProtector } from '../../../../src/backup/protect/protector.ts'
import { StoreUpkeep } from '../../../../src/backup/protect/upkeep.ts'
import { makeBatch, makeFakePartition } from '../../../helpers/fake-cluster.ts'
import { ProtectProcess } from '../../../helpers/protect-process.ts'

it('prunes only after the merge has ended, even if it has failed', async () => {
  const kdr = new ProtectProcess({ keepFull: 1 })
  kdr.cluster.topic('orders', makeFakePartition(makeBatch(0, 10)))
  const stop = new AbortController()
  const order: string[] = []
  onTestFinished(() => void vi.restoreAllMocks())
  vi.spyOn(StoreUpkeep.prototype, 'merge').mockImplementation(async () => {
    await setTimeout(100)
    order.push('merge')
    throw new Error('the store is full')
  })
  vi.spyOn(StoreUpkeep.prototype, 'remove').mockImplementation(async () => {
    order.push('prune')
    stop.abort()
  })

  await runProtector(kdr.tasks.setup, kdr.tasks.status, stop.signal)
  expect(order).toEqual(['merge', 'prune'])
})
