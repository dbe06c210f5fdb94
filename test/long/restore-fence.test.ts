// The fence on Kafka's own authorizer, where kdr is no super user. kdr has the login `java`, the client `rdkafka`.
import { expect, it } from 'vitest'
import { systemClock } from '../../src/adapters/system/clock.ts'
import type { WriteWorld } from '../../src/ports/world.ts'
import { deleteFenceAcls, raiseClientFence } from '../../src/steps/restore/raise-fence.ts'
import { valueOr } from '../helpers/facts.ts'
import { AUTHORIZER, startLosableNode } from '../real/live-clients/losable-node.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'
import { parseAcl } from '../simulated/authorizer.ts'

const ACLS = ['ALLOW User:java ALL TOPIC *', 'ALLOW User:java ALTER CLUSTER', 'ALLOW User:rdkafka WRITE TOPIC *']

it('a restore blocks clients from 10,000 topics with ACLs and unblocks them again, without blocking kdr itself', async () => {
  const node = await startLosableNode([AUTHORIZER])
  const waitForOwnAcls = () =>
    waitUntil(
      'only the own ACLs exist',
      async () => valueOr(await node.kafka.acls(newDeadline()), []).length === ACLS.length,
    )
  await node.kafka.createAcls(ACLS.map(parseAcl), newDeadline())
  await waitForOwnAcls()
  const [kdr, client] = [node.logIn('java'), node.logIn('rdkafka')]
  const world = {
    clock: systemClock,
    backup: kdr,
    change: { restore: kdr },
    reportProgress: () => {},
  } as unknown as WriteWorld
  const names = { topics: Array.from({ length: 10_000 }, (_, at) => `topic-${at}`), groups: [] }
  const countWritable = async (kafka: typeof kdr) => {
    const { topics } = await kafka.authorizedOperations(names.topics, [], newDeadline())
    return [...topics.values()].filter((operations) => !operations.known || operations.value.has('WRITE')).length
  }
  const request = { ...names, candidates: ['User:*', 'User:java', 'User:rdkafka'], restored: [] }
  const receipt = await raiseClientFence(world, request, newDeadline(900_000))
  expect(receipt).toEqual({ obstacle: null, ownPrincipals: ['User:java'], raisedAt: expect.any(String) })
  expect([await countWritable(kdr), await countWritable(client)]).toEqual([10_000, 0])
  await deleteFenceAcls(world, names, newDeadline(900_000))
  await waitForOwnAcls()
  expect(await countWritable(client)).toBe(10_000)
})
