import { describe, expect, it } from 'vitest'
import { createListenerChoice } from '../../../../src/adapters/nodes/listeners.ts'
import { createBootstrapRoute } from '../../../../src/cli/wiring/bootstrap-route.ts'
import { listNodesWithRole } from '../../../../src/model/facts.ts'
import { known } from '../../../../src/model/known.ts'
import type { ClusterNode } from '../../../../src/model/node.ts'
import { withFacts } from '../../../helpers/facts.ts'
import { makeHealthySurvey } from '../../../helpers/survey.ts'

const [BROKER] = listNodesWithRole(withFacts(makeHealthySurvey(), 'members'), 'broker') as [ClusterNode]

const openRoute = (first: readonly string[], advertised: readonly string[], node = BROKER) => {
  const listeners = createListenerChoice()
  const all = advertised.map((address, at) => ({ name: `L${at}`, address, protocol: 'PLAINTEXT' }))
  const world = { now: 0, lookups: 0, answering: [] as readonly string[] }
  const route = createBootstrapRoute(first, {
    clock: { monotonic: () => world.now },
    listeners,
    lookUp: async () => {
      world.lookups += 1
      return { endpoints: listeners.sort('k', all).slice(0, 1), nodes: [node] }
    },
    serves: async (addresses) => addresses.some((each) => world.answering.includes(each)),
  })
  const chooseWith = async (...answering: readonly string[]) => {
    Object.assign(world, { now: world.now + 1000, answering })
    await route.chooseAgain()
    return route.listAddresses()
  }
  return { route, world, chooseWith }
}

describe('the choice of bootstrap addresses', () => {
  it('switches to another listener that answers whenever the current one does not', async () => {
    const { chooseWith } = openRoute(['k:1'], ['k:1', 'k:2'])
    expect([await chooseWith(), await chooseWith('k:2'), await chooseWith('k:1')]).toEqual([['k:1'], ['k:2'], ['k:1']])
  })

  it('keeps the current listener if it answers again', async () => {
    expect(await openRoute(['k:1'], ['k:1', 'k:2']).chooseWith('k:1', 'k:2')).toEqual(['k:1'])
  })

  it('follows the only listener to its new port', async () => {
    expect(await openRoute(['k:1'], ['k:7']).chooseWith('k:7')).toEqual(['k:7'])
  })

  it("takes the brokers' addresses from the platform, such as Kubernetes, if kdr knows no bootstrap address yet", async () => {
    expect(await openRoute([], ['k:1']).chooseWith()).toEqual(['k:1'])
  })

  it.each<[string, Partial<ClusterNode>]>([
    ['is stopped', { state: known('stopped', 'test') }],
    ['has a blank disk', { volumes: BROKER.volumes.map((each) => ({ ...each, state: known('blank', 'test') })) }],
  ])('does not switch to an answering listener while the only broker %s', async (_, change) => {
    expect(await openRoute(['k:1'], ['k:1', 'k:2'], { ...BROKER, ...change }).chooseWith('k:2')).toEqual(['k:1'])
  })

  it('is made only once for requests that fail at the same time', async () => {
    const { route, world } = openRoute(['k:1'], ['k:1', 'k:2'])
    await Promise.all([route.chooseAgain(), route.chooseAgain()])
    await route.chooseAgain()
    expect(world.lookups).toBe(1)
  })
})
