// An address that the user did not give must lead to this cluster.
import { once } from 'node:events'
import { connect, createServer } from 'node:net'
import { expect, it } from 'vitest'
import { withoutLoopback } from '../../../../src/adapters/kubernetes/network/dial.ts'
import { createClusterIdCheck } from '../../../../src/cli/wiring/cluster-addresses.ts'
import { listNodesWithRole } from '../../../../src/model/facts.ts'
import type { Known } from '../../../../src/model/known.ts'
import { withFacts } from '../../../helpers/facts.ts'
import { listenDuringTest } from '../../../helpers/local-server.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { asKnown, makeHealthySurvey, makeVolume, UNKNOWN_VALUE } from '../../../helpers/survey.ts'

const listBrokers = (clusterId: Known<string>) =>
  listNodesWithRole(withFacts(makeHealthySurvey(), 'members'), 'broker').map((node) => ({
    ...node,
    volumes: [makeVolume('data', { clusterId })],
  }))

const check = (answer: string, onDisksNow: Known<string>) =>
  createClusterIdCheck({ members: async () => listBrokers(onDisksNow) }, listBrokers(asKnown('own')))(
    answer,
    'kafka.example:9092',
    NO_ABORT,
  )

it('refuses a broker whose cluster id differs from the id on the disks of the cluster', async () => {
  await expect(check('other', asKnown('own'))).rejects.toMatchObject({ code: 'other-cluster' })
})

it("kdr accepts a broker whose cluster id matches the id on the cluster's disks, also after a rebuild, or any id if the disks cannot be read", async () => {
  await expect(check('own', asKnown('own'))).resolves.toBeUndefined()
  await expect(check('rebuilt', asKnown('rebuilt'))).resolves.toBeUndefined()
  await expect(check('other', UNKNOWN_VALUE)).resolves.toBeUndefined()
})

it('dials a loopback address that a pod advertises only if the bootstrap address is also loopback', async () => {
  const server = createServer((socket) => socket.end('hello'))
  const port = await listenDuringTest(server)
  const read = (bootstrap: string) =>
    once(withoutLoopback((host, to) => connect(to, host), [bootstrap])('127.0.0.1', port), 'data')
  await expect(read('kafka:9092')).rejects.toThrow('--bootstrap')
  expect(String(await read(`localhost:${port}`))).toBe('hello')
})
