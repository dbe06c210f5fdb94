// Recognises the objects that Helm manages, and formats the helm commands that kdr prints for the user.
import type { V1ObjectMeta } from '@kubernetes/client-node'
import { shellQuote } from '../../model/escaping.ts'
import type { FollowUp } from '../../model/verdict.ts'
import { type CommandTarget, listKubeContextFlags } from './kubectl-commands.ts'

/** Helm adds this annotation when it installs an object, so the output of `helm get manifest` does not have it. */
export const HELM_RELEASE_ANNOTATION = 'meta.helm.sh/release-name'

type HelmMarks = Pick<V1ObjectMeta, 'labels' | 'annotations'>

export const hasHelmLabels = ({ labels }: HelmMarks): boolean =>
  [labels?.['app.kubernetes.io/managed-by'], labels?.['heritage']].includes('Helm') ||
  (labels?.['helm.sh/chart'] ?? labels?.['chart']) !== undefined

export const findHelmRelease = ({ labels, annotations }: HelmMarks): string | undefined =>
  annotations?.[HELM_RELEASE_ANNOTATION] ?? labels?.['app.kubernetes.io/instance'] ?? labels?.['release']

export const formatHelm = (target: CommandTarget, command: string): string =>
  [`helm -n ${shellQuote(target.namespace)}`, ...listKubeContextFlags(target, '--kube-context'), command].join(' ')

/**
 * Advises the user to let Helm adopt the objects that kdr has created. Without `--take-ownership`, Helm refuses
 * them with "invalid ownership metadata".
 */
export const adviseHelmAdoption = (target: CommandTarget, release = 'RELEASE'): FollowUp => ({
  text: 'if you deploy with Helm, let it adopt the new objects. Use Helm 3.17 or later, and the old chart version and values',
  command: formatHelm(target, `upgrade --install ${shellQuote(release)} CHART --values VALUES --take-ownership`),
})
