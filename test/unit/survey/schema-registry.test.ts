// Which node a registry's URL belongs to, however either of them spells the address.
import { describe, expect, it } from 'vitest'
import type { ClusterNode } from '../../../src/model/node.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { DEFAULT_REGISTRY_SURVEY_SETTINGS, readRegistryView } from '../../../src/survey/schema-registry.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { asKnown, makeHealthySurvey, makeNode } from '../../helpers/survey.ts'

const clock = { deadline: (_: number, outer: AbortSignal) => outer } as never

/** `host` leads the group. Every request to any URL is answered and recorded. */
const look = async (
  urls: readonly string[],
  addresses: readonly string[],
  host = 'elsewhere',
  more: Partial<ClusterNode> = {},
) => {
  const asked: string[] = []
  const identity = { host, port: 8081, scheme: 'http', master_eligibility: true }
  const bytes = (value: object) => Buffer.from(JSON.stringify(value))
  const ports = {
    registry: {
      subjects: async (at: string) => {
        asked.push(at)
        return []
      },
      mode: async () => null,
    },
    kafka: {
      describeGroup: async () => ({
        state: 'Stable',
        members: [{ metadata: bytes(identity), assignment: bytes({ error: 0, master_identity: identity }) }],
      }),
    },
  } as never
  const members: readonly ClusterNode[] = addresses.map((address, at) =>
    makeNode(`registry-${at}`, ['schema-registry'], at, { addresses: [address], ...more }),
  )
  const stage = { clock, surveySignal: NO_ABORT, timeout: 1000, schemasTimeout: null }
  const found = await readRegistryView(
    { ...stage, ports, settings: { ...DEFAULT_REGISTRY_SURVEY_SETTINGS, urls } },
    asKnown(members),
  )
  if (!found.known || found.value === null) throw new Error('no registry was seen')
  const { instances, leader } = found.value
  return {
    nodes: instances.map((instance) => instance.member),
    leader: leader.known ? leader.value?.url : leader.why,
    asked,
    view: found.value,
  }
}

describe('the URL of a Schema Registry', () => {
  it.each([
    ['http://registry:8081', 'registry:8081'],
    ['http://[fd00::7]:8081', '[fd00::7]:8081'],
    ['http://[FD00:0:0::7]:8081', '[fd00::7]:8081'],
    ['https://[fd00::7]', '[fd00::7]:443'],
    ['http://registry:8081', 'Registry:8081'],
    ['http://registry:8081/below', 'registry:8081'],
  ])('%s is matched to the node at %s', async (url, address) => {
    expect((await look([url], [address])).nodes).toEqual(['registry-0'])
  })

  it('is not matched to a node on another port or host', async () => {
    expect((await look(['http://[fd00::7]:8081'], ['[fd00::7]:8082', '[fd00::8]:8081'])).nodes).toEqual([
      null,
      'registry-0',
      'registry-1',
    ])
  })
})

it('takes the schemas topic and the group of a Schema Registry from the configuration of its instances', async () => {
  const settings = asKnown({ 'kafkastore.topic': 'Prod_schemas', 'schema.registry.group.id': 'prod' })
  expect((await look([], ['registry:8081'], 'registry', { configured: settings })).view).toMatchObject({
    topic: 'Prod_schemas',
    group: 'prod',
  })
  expect((await look([], ['registry:8081'])).view).toMatchObject({ topic: '_schemas', group: 'schema-registry' })
})

describe('Apicurio with its Confluent-compatible API', () => {
  const urls = ['http://apicurio:8080/apis/ccompat/v7']

  it('is healthy if it answers, although it has no leader election group and no schemas topic', async () => {
    const found = await look(urls, [])
    expect(found.leader).toBe(urls[0])
    expect(diagnoseCluster({ ...makeHealthySurvey(), registry: asKnown(found.view) }).verdict).toBe('healthy')
  })

  it('gets the advice to restart it like an application if it does not answer', async () => {
    const { view } = await look(urls, [])
    const down = { ...view, instances: view.instances.map((instance) => ({ ...instance, reads: asKnown(false) })) }
    expect(diagnoseCluster({ ...makeHealthySurvey(), registry: asKnown(down) })).toMatchObject({
      verdict: 'schema-registry',
      next: [],
      instead: expect.stringContaining('restart it like your applications'),
    })
  })
})

describe('a Schema Registry leader that advertises an IPv6 address', () => {
  it('is matched to the node that listens there, and is not asked a second time', async () => {
    const { leader, asked } = await look([], ['[fd00::7]:8081', '[fd00::8]:8081'], 'fd00::8')
    expect(leader).toBe('http://[fd00::8]:8081')
    expect(asked).toHaveLength(2)
  })
})
