// A restore names Strimzi's resources that its backup has and the cluster lacks.
import { expect, it } from 'vitest'
import { listLackingObjects } from '../../../src/adapters/kubernetes/strimzi/compare-saved.ts'
import type { StrimziObject } from '../../../src/adapters/kubernetes/strimzi/save.ts'
import type { RestoreOptions } from '../../../src/backup/restore/options.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import type { DeclarationReader } from '../../../src/ports/platform.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { openSimulation } from '../harness.ts'
import { backUpSimulation, composeRestore, findRestoreReport, openSourceCluster } from '../restore-setup.ts'

const makeObject = (kind: string, name: string, more = {}): StrimziObject => ({
  apiVersion: 'v1',
  kind,
  metadata: { name },
  ...more,
})

const SAVED = [
  makeObject('Secret', 'c-cluster-ca', { data: { 'ca.key': 'old-key' } }),
  makeObject('Secret', 'app', { data: { 'user.crt': 'old-certificate' } }),
  makeObject('KafkaUser', 'app'),
  makeObject('KafkaTopic', 'shop-orders', { spec: { topicName: 'orders' } }),
  makeObject('KafkaTopic', 'people'),
]
const replace = (...changed: StrimziObject[]) =>
  SAVED.map(
    (old) => changed.find(({ kind, metadata }) => kind === old.kind && metadata.name === old.metadata.name) ?? old,
  )
const RENEWED = replace(makeObject('Secret', 'app', { data: { 'user.crt': 'renewed' } }))
const REAPPLIED = replace(makeObject('Secret', 'c-cluster-ca', { data: { 'ca.key': 'new-key' } }))

it.each<[string, readonly StrimziObject[] | null, Partial<RestoreOptions>, readonly string[]]>([
  ['nothing if only a certificate was renewed', RENEWED, {}, []],
  ['a CA that has another key', REAPPLIED, {}, ['Secret c-cluster-ca']],
  [
    'everything that is gone',
    [],
    {},
    ['Secrets c-cluster-ca, app', 'KafkaUser app', 'KafkaTopics shop-orders, people'],
  ],
  ['only the KafkaTopic of a chosen topic', [], { topics: ['orders'] }, ['KafkaTopic shop-orders']],
  ['nothing for topics under other names', [], { topicPrefix: 'trial.' }, []],
  [
    'all of them without Strimzi',
    null,
    {},
    ["Strimzi's Secrets c-cluster-ca, app; KafkaUser app; KafkaTopics shop-orders, people"],
  ],
])('names %s', async (_, live, options, expected) => {
  const store = createMemoryStore()
  const objects = SAVED.map((manifest) => ({ kind: manifest.kind, name: manifest.metadata.name, manifest }))
  const name = await backUpSimulation(await openSourceCluster(), store, 'full', [], null, null, [], {
    objects,
    lacks: [],
  })
  const target = openSimulation({ seed: 2, topics: [{ name: '__consumer_offsets', partitions: 1 }] })
  const list = async (kind: string) => live?.filter((each) => each.kind === kind) ?? []
  const find = async ({ metadata }: StrimziObject) =>
    (await list('Secret')).find((each) => each.metadata.name === metadata.name) ?? null
  const declarations: DeclarationReader = {
    topics: async () => null,
    forecastAccess: async () => null,
    listLacking: async (saved) => live && listLackingObjects(saved, { list, find }),
  }
  Object.assign(target.ports.platform, { declarations })
  const { deps, events } = composeRestore(target, store, { name, ...options })

  const result = await executeRun(deps)

  expect(result.exit, result.why).toBe('ok')
  const named = findRestoreReport(events)?.notRestored.map(({ what }) => what)
  expect(named?.filter((what) => /Secret|Kafka/.test(what))).toEqual(expected)
  expect(JSON.stringify(events)).not.toContain('old-key')
})
