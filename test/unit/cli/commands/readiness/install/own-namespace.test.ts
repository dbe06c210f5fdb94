// What kdr readiness install prints for pods that must outlive the namespace of Kafka.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { parseAllDocuments } from 'yaml'
import { createKdrRunner } from '../../../../../helpers/kdr.ts'

const kdr = createKdrRunner()
afterAll(() => kdr.remove())
const inNamespace = (namespace: string) => ({ platform: { kubernetes: { namespace, kubeconfig: 'missing' } } })
const clusters = { prod: inNamespace('kafka'), second: inNamespace('kafka'), logs: inNamespace('logging') }
writeFileSync(join(kdr.home, 'kdr.yaml'), JSON.stringify({ backup: { store: '/backups' }, clusters }))

const run = (words: string) =>
  kdr(['readiness', 'install', ...`${words} --run-as 10001 --cpu-limit 1 --mesh skip`.split(' ')])
const install = async (words: string) => {
  const { code, out, err } = await run(words)
  expect(code, err).toBe(0)
  return parseAllDocuments(out).map((each) => each.toJS())
}
const name = ({ kind, metadata }: { kind: string; metadata: { name: string; namespace: string } }) =>
  `${metadata.namespace}/${kind}/${metadata.name}`

it.each(['protect --prometheus-operator', 'schedule'])(
  'leaves only the Roles in the namespace of Kafka, and prints these alone for the deployment: %s',
  async (part) => {
    const all = await install(`${part} --cluster prod --own-namespace kdr`)
    const roles = await install('roles --cluster prod --own-namespace kdr')
    expect(all.filter(({ metadata }) => metadata.namespace !== 'kdr')).toEqual(roles)
    expect(roles.map(name)).toEqual(['kafka/Role/kdr-backup-from-kdr', 'kafka/RoleBinding/kdr-backup-from-kdr'])
    expect(roles[1].subjects).toEqual([{ kind: 'ServiceAccount', name: 'kdr-backup', namespace: 'kdr' }])
    expect(all.map(name)).toContain('kdr/ServiceAccount/kdr-backup')
    expect(all.find(({ data }) => data?.['config.yaml']).data['config.yaml']).toContain('namespace: kafka')
  },
)

it('lets no cluster overwrite the objects of another that shares the namespace', async () => {
  const printed = await Promise.all(
    Object.keys(clusters).map((cluster) => install(`protect --cluster ${cluster} --own-namespace kdr`)),
  )
  const own = printed.flat().filter(({ kind }) => !/^(?:ServiceAccount|Role)/.test(kind))
  expect(own.map(name)).toContain('kdr/Deployment/kdr-kafka-protect')
  expect(new Set(own.map(name)).size).toBe(own.length)
})

it('looks for the CronJobs in their own namespace, and for the volumes in that of Kafka', async () => {
  const { out } = await run('alerts --cluster prod --own-namespace kdr --metrics jmx')
  expect(out).toContain('kube_cronjob_status_last_successful_time{namespace="kdr",cronjob=~"kdr-kafka-backup|')
  expect(out).toContain('kubelet_volume_stats_capacity_bytes{namespace="kafka"}')
})

it('keeps the names and the namespace of earlier releases without the flag', async () => {
  expect((await install('protect --cluster prod')).map(name)).toEqual([
    'kafka/ServiceAccount/kdr-backup',
    'kafka/Role/kdr-backup',
    'kafka/RoleBinding/kdr-backup',
    'kafka/ConfigMap/kdr-backup',
    'kafka/PersistentVolumeClaim/kdr-backups',
    'kafka/Role/kdr-owed-answers',
    'kafka/RoleBinding/kdr-owed-answers',
    'kafka/ConfigMap/kdr-owed-answers',
    'kafka/Deployment/kdr-protect',
    'kafka/Deployment/kdr-metrics',
    'kafka/ConfigMap/kdr-alerts',
    'kafka/ConfigMap/kdr-dashboard',
  ])
})

it.each([
  ['roles', 'a namespace of their own'],
  ['protect --own-namespace kafka', 'kafka is the namespace of Kafka'],
  ['protect --own-namespace kdr --for systemd', 'is for pods on Kubernetes'],
  ['workers --own-namespace kdr', 'run in the namespace of Kafka'],
  ['protect --own-namespace K_dr', 'small letters'],
])('refuses %s', async (words, why) => {
  expect(await run(`${words} --cluster prod`)).toMatchObject({ code: 2, out: '', err: expect.stringContaining(why) })
})
