// The deployments of the corpus on Kubernetes.
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { type ChartValues, renderChart } from './chart.ts'
import { type NamespaceSetup, startNamespace, toManifestFile } from './namespace.ts'

const listPods = (statefulSet: string, length: number): readonly string[] =>
  Array.from({ length }, (_, at) => `${statefulSet}-${at}`)

const toRow = (name: string, voters: readonly string[], setup: NamespaceSetup) => ({
  name,
  voters,
  brokers: setup.brokers,
  start: () => startNamespace(setup),
})

const buildTlsSecret = () => {
  const args = 'req -x509 -newkey rsa:2048 -nodes -subj /CN=kafka -keyout -'.split(' ')
  const pem = execFileSync('openssl', args, { encoding: 'utf8', stdio: 'pipe' })
  return { apiVersion: 'v1', kind: 'Secret', metadata: { name: 'kafka-tls' }, stringData: { 'broker.pem': pem } }
}

export const RUNBOOK = toRow('runbook', listPods('zookeeper', 3), {
  render: () => readFileSync(new URL('runbook.yaml', import.meta.url), 'utf8'),
  others: () => [buildTlsSecret()],
  isChart: false,
  service: 'kafka-headless',
  brokers: listPods('kafka', 3),
})

export const buildChartRow = (name: string, values: Omit<ChartValues, 'release'>) => {
  const statefulSet = values.brokers === 0 ? 'kafka-controller' : 'kafka-broker'
  return toRow(name, listPods('kafka-controller', values.controllers), {
    render: (namespace) => toManifestFile(renderChart({ ...values, release: 'kafka', namespace })),
    isChart: true,
    service: `${statefulSet}-headless`,
    brokers: listPods(statefulSet, values.brokers || values.controllers),
  })
}

export const OWN_LABELS = toRow('own-labels', ['bus-0'], {
  render: () => readFileSync(new URL('own-labels.yaml', import.meta.url), 'utf8'),
  isChart: false,
  service: 'bus',
  brokers: ['bus-0'],
})
