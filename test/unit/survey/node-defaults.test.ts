// The defaults of the nodes that act on a setting replace the one of the broker that has answered.
import { expect, it } from 'vitest'
import { mapKnown } from '../../../src/model/known.ts'
import { getEffectiveMinIsr, MIN_ISR_KEY, UNCLEAN_ELECTION_KEY } from '../../../src/model/partitions.ts'
import { createSurveyTaker } from '../../../src/survey/observe.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { createSimulation } from '../../simulated/simulation.ts'

/** Surveys a cluster whose topics leave both settings to the nodes. A null answer is a node that does not tell. */
const survey = async (mode: 'kraft' | 'zookeeper', key: string, answers: readonly (string | null)[]) => {
  const { ports, state, endpoints, zookeeperServers } = createSimulation({
    seed: 1,
    mode,
    faults: { unseenFiles: true },
  })
  const asked = mode === 'kraft' && key === UNCLEAN_ELECTION_KEY ? state.ensemble.nodes : state.brokers
  const kafka: typeof ports.kafka = {
    ...ports.kafka,
    metadata: async (signal) => {
      const view = await ports.kafka.metadata(signal)
      return { ...view, partitions: view.partitions.mapTopics((topic) => ({ ...topic, leftToNodes: [key] })) }
    },
    topicConfigsOnNode: async (endpoint) =>
      new Map([[key, answers[asked.findIndex(({ address }) => address === endpoint)] ?? null]]),
  }
  const take = createSurveyTaker({ ...ports, kafka }, { endpoints, zookeeper: zookeeperServers, deadline: seconds(6) })
  return (await take(['members', 'brokers', 'coordination', 'partitions'], null, NO_ABORT)).partitions
}

it.each([
  ['kraft', ['false', 'false', 'false'], { value: false }],
  ['kraft', ['false', null, 'true'], { value: true }],
  ['kraft', ['false', null, 'false'], { code: 'node-unread' }],
  ['zookeeper', ['false', 'false', 'true'], { value: true }],
  ['zookeeper', ['false', 'false', null], { code: 'node-unread' }],
] as const)('judges unclean election in a %s cluster whose electing nodes say %j', async (mode, answers, expected) => {
  const table = await survey(mode, UNCLEAN_ELECTION_KEY, answers)
  expect(table.known && table.value.topic('orders')?.uncleanElection).toMatchObject(expected)
})

it("takes min ISR from a partition's own brokers if they differ", async () => {
  const row = { topic: 'orders', replicas: [2, 1, 3], leader: 2 }
  const values = mapKnown(await survey('zookeeper', MIN_ISR_KEY, ['1', '2', '3']), (table) =>
    (['leader', 'highest', 'lowest'] as const).map((which) => getEffectiveMinIsr(table, row, which)),
  )
  expect(values).toMatchObject({ value: [{ value: 2 }, { value: 3 }, { value: 1 }] })
})
