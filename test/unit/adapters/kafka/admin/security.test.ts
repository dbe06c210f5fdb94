// With ZooKeeper down, each request for quotas would block one more thread of the broker.
import { expect, it } from 'vitest'
import { listClientQuotas } from '../../../../../src/adapters/kafka/admin/security.ts'
import type { ClusterClient } from '../../../../../src/adapters/kafka/connection/cluster.ts'
import { NO_ABORT } from '../../../../helpers/no-abort.ts'

const readQuotas = async (pendingBroker?: string) => {
  const lanes: string[] = []
  const cluster = {
    metadata: async () => ({ by: 'b:1' }),
    findPendingConfigsBroker: () => pendingBroker,
    request: async (endpoint: string, lane: string) => {
      lanes.push(`${lane} at ${endpoint}`)
      return { error: 0, quotas: [] }
    },
  }
  return { quotas: await listClientQuotas(cluster as unknown as ClusterClient, NO_ABORT), lanes }
}

it('asks for quotas in a lane of their own, so that a slow answer delays no settings', async () => {
  expect(await readQuotas()).toMatchObject({ quotas: { known: true, value: [] }, lanes: ['quotas at b:1'] })
})

it('queues the request behind one for settings that a broker has not answered yet', async () => {
  expect(await readQuotas('b:2')).toMatchObject({ quotas: { known: true }, lanes: ['configs at b:2'] })
})
