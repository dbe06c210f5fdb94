// Checks that a manifest is consistent, before kdr uses it: every byte of every part belongs to one entry, every segment belongs
// to one partition and is in order, and the manifest file beside the archive matches.
import { canonicalJson, splitChecksum } from '../../model/checksum.ts'
import { sidecarName } from '../format/backup-manifest.ts'
import { corrupt, type Problem } from '../format/damage.ts'
import { mostManifest } from '../format/json-text.ts'
import { partName } from '../format/layout.ts'
import type { Manifest, Sidecar } from '../format/manifest.ts'
import { indexManifest, type ManifestIndex } from '../format/manifest-index.ts'
import { sidecarOf } from '../format/manifest-text.ts'
import { readJson } from '../format/parse-json.ts'
import { ManifestChecks } from './check-rows.ts'

/** The fields that contradict the manifest, or the note that it has more fields. */
const sidecarProblems = (text: string, sidecar: Sidecar, manifest: Manifest): string[] => {
  const follows: Readonly<Record<string, unknown>> = { ...sidecarOf(manifest, sidecar.parts, sidecar.manifest) }
  const differing = Object.entries(sidecar).flatMap(([key, value]) => (JSON.stringify(value) === JSON.stringify(follows[key]) ? [] : [key]))
  if (differing.length > 0) return [`it differs from the manifest in the archive: ${differing.join(', ')}`]
  const { content } = splitChecksum(readJson(text, (what) => corrupt({ where: sidecarName(sidecar.name), what })))
  return canonicalJson(content) === canonicalJson(sidecar) ? [] : ['it has fields that kdr did not write']
}

/** Checks the names of the backup and its parts, before kdr can read the manifest. */
export const nameProblems = (sidecar: Sidecar, name: string): readonly string[] => [
  ...(sidecar.name === name ? [] : [`it belongs to ${sidecar.name}`]),
  ...sidecar.parts.flatMap((part, index) => (part.name === partName(name, index + 1) ? [] : [`${part.name} is not a part of ${name}`])),
]

export interface CheckedManifest {
  readonly index: ManifestIndex
  readonly problems: readonly Problem[]
}

/** `text` is that of the manifest file. */
export const checkManifest = (
  text: string,
  sidecar: Sidecar,
  manifest: Manifest,
  where: { readonly sidecar: string; readonly manifest: string },
): CheckedManifest => {
  const checks = new ManifestChecks(sidecar, manifest)
  const index = indexManifest(manifest, checks)
  const problems = [
    ...(manifest.status === 'in-progress' ? ['it is the manifest of an unfinished archive'] : []),
    ...(sidecar.manifest.bytes <= mostManifest(sidecar.manifest.length) ? [] : ['its size is not plausible for a compressed manifest']),
    ...(manifest.topics_count === manifest.topics.length ? [] : ['its number of topics is wrong']),
    ...(manifest.consumer_groups_count === manifest.consumer_groups.length ? [] : ['its number of groups is wrong']),
    ...checks.end(),
    ...index.problems,
  ]
  return {
    index,
    problems: [
      ...sidecarProblems(text, sidecar, manifest).map((what) => ({ what, where: where.sidecar })),
      ...problems.map((what) => ({ what, where: where.manifest })),
    ],
  }
}
