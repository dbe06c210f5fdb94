// A survey asks the platform for the workloads behind the consumers of the topics that a recovery names, and no others.
import { expect, it } from 'vitest'
import type { ClusterContents } from '../../../src/model/contents.ts'
import { readRunningClients } from '../../../src/survey/clients.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'

const GROUPS = [
  { group: 'billing', clients: [], addresses: ['10.0.0.1', '10.0.0.2', '10.0.0.3'], topics: ['orders'], patterns: [] },
  { group: 'audit', clients: [], addresses: ['10.0.0.4'], topics: ['bills'], patterns: [] },
]

const read = async (named: readonly string[]) => {
  const asked: string[] = []
  const findByAddress = async (addresses: readonly string[]) => {
    asked.push(...addresses)
    return new Map(addresses.slice(0, 2).map((address) => [address, 'shop/deployment/billing']))
  }
  const ports = {
    backup: { runningGroups: async () => GROUPS },
    clock: { deadline: () => NO_ABORT },
    platform: { rebuild: { others: { findByAddress } } },
  }
  const contents = { topics: new Map() } as unknown as ClusterContents
  const { groups } = await readRunningClients(ports as never, contents, 10_000, NO_ABORT, named)
  return { asked, workloads: groups.map(({ workloads = [] }) => workloads) }
}

it('names each workload of a group that reads a named topic once', async () =>
  expect(await read(['orders'])).toEqual({ asked: GROUPS[0]?.addresses, workloads: [['shop/deployment/billing'], []] }))

it('asks nothing if no topic is named', async () => expect(await read([])).toEqual({ asked: [], workloads: [[], []] }))
