// What a drill on Kubernetes deploys: the manifests of deploy/ in a namespace of its own, made small enough for two cores.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { KubernetesObject, V1Container, V1Deployment, V1StatefulSet } from '@kubernetes/client-node'
import { parseDocuments } from '../../adapters/kubernetes/kubectl-yaml.ts'
import type { LabService, LabVersion } from '../../model/lab.ts'
import { INSTALLED } from '../installed.ts'
import { RELEASES } from '../versions.ts'

/** Name of the program that uses Kafka, and of its service. */
export const APPLICATION = 'app1'

interface Wanted {
  readonly kafka: LabVersion
  readonly namespace: string
  /** These replace the images of deploy/: each for the server in its name, an image with another name for all of Kafka. */
  readonly images: readonly string[]
  readonly services: readonly LabService[]
}

type Plain = Readonly<Record<string, unknown>>
type Workload = V1StatefulSet | V1Deployment

const isPlain = (value: unknown): value is Plain => typeof value === 'object' && value !== null && !Array.isArray(value)
const isNamed = (value: unknown): value is Plain & { readonly name: string } => isPlain(value) && typeof value['name'] === 'string'

/** Merges like `kubectl patch`: lists of named items by name; everything else is replaced. */
const merge = (base: unknown, patch: unknown): unknown => {
  if (Array.isArray(base) && Array.isArray(patch) && [...base, ...patch].every(isNamed)) {
    const changed = base.map((each) => merge(each, patch.find(({ name }) => name === each.name) ?? {}))
    return [...changed, ...patch.filter(({ name }) => base.every((each) => each.name !== name))]
  }
  if (!isPlain(base) || !isPlain(patch)) return patch
  return { ...base, ...Object.fromEntries(Object.entries(patch).map(([key, value]) => [key, key in base ? merge(base[key], value) : value])) }
}

const documents = (file: string): readonly KubernetesObject[] => parseDocuments(readFileSync(join(INSTALLED.deploy, file))) as readonly KubernetesObject[]

const small = (objects: readonly KubernetesObject[], patches: readonly KubernetesObject[]): readonly KubernetesObject[] =>
  objects.map((object) => {
    const patch = patches.find(({ kind, metadata }) => kind === object.kind && metadata?.name === object.metadata?.name)
    return patch === undefined ? object : (merge(object, patch) as KubernetesObject)
  })

const nameOf = (image: string): string => (image.split('/').at(-1) ?? '').split(/[:@]/)[0] ?? ''

const SERVERS = /(?:kafka|zookeeper|schema-registry|application)$/

/**
 * An image called kafka also contains ZooKeeper, except Confluent's, which contain one server each. An
 * image with another name contains all of Kafka.
 */
const imageFor = (container: V1Container, { images, kafka }: Wanted): string => {
  if (container.name === 'application') return images.find((image) => nameOf(image).endsWith('application')) ?? container.image ?? ''
  const server = container.name === 'controller' ? 'kafka' : container.name
  const any = server === 'schema-registry' ? undefined : images.find((image) => nameOf(image) === 'kafka' || !SERVERS.test(nameOf(image)))
  const given = images.find((image) => nameOf(image).endsWith(server)) ?? any
  if (given !== undefined) return given
  // deploy/ names the newest KRaft version.
  const own = container.image ?? ''
  return own.startsWith('apache/kafka:') ? `apache/kafka:${RELEASES[kafka].version}` : own
}

/** One Kubernetes node is enough for a drill: pods are spread only where possible. */
const placed = (workload: Workload, wanted: Wanted): Workload => {
  const pod = workload.spec?.template.spec
  if (pod === undefined || workload.spec === undefined) return workload
  const terms = pod.affinity?.podAntiAffinity?.requiredDuringSchedulingIgnoredDuringExecution ?? []
  const apart = terms.map((podAffinityTerm) => ({ weight: 100, podAffinityTerm }))
  const spec = {
    ...pod,
    affinity: { podAntiAffinity: { preferredDuringSchedulingIgnoredDuringExecution: apart } },
    containers: pod.containers.map((container) => ({ ...container, image: imageFor(container, wanted) })),
  }
  return { ...workload, spec: { ...workload.spec, template: { ...workload.spec.template, spec } } } as Workload
}

/** All manifests except the namespace itself. */
export const manifestsFor = (wanted: Wanted): readonly KubernetesObject[] => {
  const { kafka, namespace, services } = wanted
  const zookeeper = RELEASES[kafka].mode === 'zookeeper'
  const files = [
    [zookeeper ? 'kafka-production-deployment.yaml' : 'kafka-production-deployment-kraft.yaml', zookeeper ? 'zookeeper.yaml' : 'kraft.yaml'],
    ...(services.includes('schema-registry') ? [['schema-registry.yaml', 'schema-registry.yaml']] : []),
  ]
  const objects = files.flatMap(([file = '', patch = '']) => small(documents(file), documents(join('small', patch))))
  const application = services.includes('application') ? documents(join('small', 'application.yaml')) : []
  return [...objects, ...application]
    .filter(({ kind }) => kind !== 'Namespace')
    .map((object) => ({ ...object, metadata: { ...object.metadata, namespace } }))
    .map((object) => (object.kind === 'StatefulSet' || object.kind === 'Deployment' ? placed(object as Workload, wanted) : object))
}
