import type { V1Container } from '@kubernetes/client-node'
import { expect, it } from 'vitest'
import { listDeclaredNodes } from '../../../../../src/adapters/kubernetes/open-kubernetes.ts'
import { parseOwnSettings } from '../../../../../src/adapters/kubernetes/read/own-settings.ts'
import {
  getRolesOfPod,
  getTemplateRoles,
  parseRoleSelectors,
} from '../../../../../src/adapters/kubernetes/read/roster.ts'
import { identifyManifests, identifyWorkloads } from '../../../../../src/adapters/kubernetes/read/unlabelled.ts'
import { compact } from '../../../../../src/collections.ts'

const makeStatefulSet = (name: string, container: Partial<V1Container>) => ({
  apiVersion: 'apps/v1',
  kind: 'StatefulSet',
  metadata: { name, namespace: 'shop' },
  spec: {
    serviceName: name,
    selector: { matchLabels: { app: name } },
    template: { metadata: { labels: { app: name } }, spec: { containers: [{ name, image: 'kafka', ...container }] } },
  },
})

const makeBroker = (name: string, connect: string) =>
  makeStatefulSet(name, {
    command: ['sh', '-c', `exec kafka-server-start.sh s --override zookeeper.connect=${connect}`],
  })
const ENSEMBLES = ['zk', 'solr'].map((name) => makeStatefulSet(name, { image: 'zookeeper' }))

const listRoles = async (all: typeof ENSEMBLES, configured = {}) => {
  const selectors = parseRoleSelectors(configured)
  await identifyManifests(selectors, all, 'shop')
  return all.map((each) => getTemplateRoles(each, selectors).join())
}

it('finds unlabelled brokers by their command, and only the ZooKeeper ensemble that they connect to', async () => {
  expect(await listRoles([makeBroker('bus', 'zk-cs.shop.svc:2181'), ...ENSEMBLES])).toEqual(['broker', 'zookeeper', ''])
  expect(await listRoles([makeBroker('bus', 'zk.other.svc:2181'), ...ENSEMBLES])).toEqual(['broker', '', ''])
})

it('does not search for unlabelled brokers if labels or a configured selector already identify the brokers', async () => {
  expect(await listRoles([makeBroker('kafka', 'a:1'), makeBroker('bus', 'b:1')])).toEqual(['broker', ''])
  expect(await listRoles([makeBroker('bus', 'b:1')], { broker: 'app=lost' })).toEqual([''])
})

it("reads a node's roles and addresses from the ConfigMap in the manifests of a lost cluster", async () => {
  const [node] = await listDeclaredNodes({ namespace: 'shop', selectors: {} }, [
    'test/deployments/kubernetes/own-labels.yaml',
  ])
  expect(node).toEqual({ roles: ['broker', 'controller'], addresses: expect.arrayContaining(['bus-0.bus:9092']) })
})

it('does not count an idle client pod with a Kafka image as a broker', () => {
  const pod = makeStatefulSet('kafka', { command: ['sleep', 'infinity'] }).spec.template
  expect(getRolesOfPod(pod, parseRoleSelectors({}))).toEqual([])
})

it("kdr takes the roles of a workload without pods from the settings that it saved earlier, unless the workload's start command shows the roles", async () => {
  const bus = makeStatefulSet('bus', { env: [{ name: 'NODE_ROLE', value: 'combined' }] })
  const running = parseRoleSelectors({})
  await identifyWorkloads(running, [bus, makeBroker('plain', 'zk:2181')], [], {
    configMap: async () => null,
    process: async (workload) =>
      parseOwnSettings([workload === bus ? 'process.roles=broker,controller' : 'zookeeper.connect=zk:2181']),
  })
  expect(running.toSave.get('plain')).toBeNull()
  const identifyLost = async (manifest: typeof bus) => {
    const lost = parseRoleSelectors({}, async () => compact([...running.toSave.values()]))
    await identifyManifests(lost, [manifest], 'shop')
    return lost.identified[0]?.identity
  }
  expect(await listRoles([bus])).toEqual([''])
  expect(await identifyLost(bus)).toMatchObject({
    roles: ['broker', 'controller'],
    sources: { roles: 'a saved state' },
  })
  expect((await identifyLost(makeBroker('bus', 'zk:2181')))?.roles).toEqual(['broker'])
})
