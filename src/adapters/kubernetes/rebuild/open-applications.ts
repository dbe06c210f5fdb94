// Connects the code for the applications of a cluster on Kubernetes to kdr's interfaces. It remembers the workloads
// that the operator has approved by name, so that every later survey has them without a new search.
import { unique } from '../../../collections.ts'
import { hasCode } from '../../../errors.ts'
import { isKnownFalse } from '../../../model/known.ts'
import type { RebuildReader, RebuildWriter, SavedDeploymentSource } from '../../../ports/platform.ts'
import type { KubeManifest } from '../objects.ts'
import { checkApplicationPermissions } from '../permissions.ts'
import { findWorkloadsByAddress } from '../read/pod-workloads.ts'
import { identifyManifests } from '../read/unlabelled.ts'
import { listSavedObjects } from '../strimzi/save.ts'
import { listOtherNamespaces } from './application-names.ts'
import {
  holdKubeApplication,
  listKubeApplications,
  readNamedApplications,
  releaseKubeApplication,
} from './applications.ts'
import { searchKubeApplications } from './other-applications.ts'
import type { KubeRebuildContext } from './plan.ts'

/** `configured` has the names of the configuration's `applications`. */
export const openKubeApplications = (
  { client, selectors }: KubeRebuildContext,
  configured: readonly string[],
  getSaved: () => SavedDeploymentSource | null,
): {
  readonly reader: Pick<RebuildReader, 'applications' | 'others'>
  readonly writer: Pick<RebuildWriter, 'hold' | 'release'>
} => {
  let identified: Promise<void> | undefined
  const readDeclared = async (): Promise<readonly KubeManifest[]> => {
    const manifests = selectors.readManifests()
    identified ??= identifyManifests(selectors, manifests, client.namespace)
    await identified
    const saved = getSaved()
    return [...manifests, ...(saved === null ? [] : listSavedObjects(saved, 'Kafka'))]
  }
  const context = { client, selectors, readDeclared }

  /** The namespaces that kdr asks even if it may not list namespaces. */
  const listKnownNamespaces = async (): Promise<readonly string[]> =>
    unique([
      client.namespace,
      ...listOtherNamespaces(configured, client.namespace).map(({ namespace }) => namespace),
      ...(await readDeclared()).flatMap(({ metadata }) => metadata.namespace ?? []),
    ])

  const offered = new Set<string>()
  const followed = new Set<string>()

  return {
    reader: {
      applications: async (named, signal) => {
        const [usual, approved] = await Promise.all([
          listKubeApplications(context, named, signal),
          readNamedApplications(context, [...followed], signal),
        ])
        return [...usual, ...approved.filter(({ name }) => usual.every((each) => each.name !== name))]
      },
      others: {
        search: async (known, signal) => searchKubeApplications(context, await listKnownNamespaces(), known, signal),
        read: async (name, signal) => {
          const permissions = await checkApplicationPermissions(client, [name], signal)
          if (permissions.some(({ allowed }) => isKnownFalse(allowed))) return 'forbidden'
          try {
            const [application] = await readNamedApplications(context, [name], signal)
            if (application === undefined) return 'missing'
            offered.add(name)
            if (application.savedReplicas !== null) followed.add(name)
            return application
          } catch (error) {
            if (hasCode(error, 'forbidden')) return 'forbidden'
            throw error
          }
        },
        findByAddress: async (addresses, deadline) =>
          findWorkloadsByAddress(client, await listKnownNamespaces(), addresses, deadline),
      },
    },
    writer: {
      hold: (application, signal) => {
        if (offered.has(application.name)) followed.add(application.name)
        return holdKubeApplication(client, application, signal)
      },
      release: (application, replicas, signal) => releaseKubeApplication(client, application, replicas, signal),
    },
  }
}
