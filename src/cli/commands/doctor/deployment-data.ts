// The check of `kdr doctor` that no old copy of a node's data lies beside the deployment files, which are the compose
// files from which kdr would rebuild a lost cluster. The rebuilt nodes would otherwise start on that old data.
import { readdirSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { joinTruncated, unique } from '../../../collections.ts'
import type { Survey } from '../../../model/survey.ts'
import { type DoctorFinding, defineDoctorCheck } from './machine.ts'

const CHECK = defineDoctorCheck('deployment-data', 'Deployment without broker data', 'optional')

/** The search is limited, because a compose file may lie in a home folder or a large repository. */
const MAX_DEPLOYMENT_SEARCH_DEPTH = 4
const SKIPPED_FOLDERS = ['.git', '.local', '.cache', 'node_modules']
/** A data folder of Kafka has the file `meta.properties`, and one of ZooKeeper has the folder `version-2`. */
const DATA_MARKERS = ['meta.properties', 'version-2']

const findLocalDataFolders = (folder: string, depth = 0): readonly string[] => {
  try {
    const entries = readdirSync(folder, { withFileTypes: true })
    if (entries.some(({ name }) => DATA_MARKERS.includes(name))) return [folder]
    return entries
      .filter(
        (entry) => depth < MAX_DEPLOYMENT_SEARCH_DEPTH && entry.isDirectory() && !SKIPPED_FOLDERS.includes(entry.name),
      )
      .flatMap(({ name }) => findLocalDataFolders(join(folder, name), depth + 1))
  } catch {
    // Skip a folder that cannot be read. This user could not copy it along with the deployment files either.
    return []
  }
}

/**
 * Reports data folders among the deployment files. This applies only to Docker Compose, which mounts folders beside its
 * files. A folder that a node mounts now is not a copy.
 */
export const checkDeploymentData = (
  deployment: readonly string[],
  { target, members }: Survey,
): readonly DoctorFinding[] => {
  if (target.platform !== 'docker' || !members.known) return []
  const inUse = members.value.flatMap(({ volumes }) => volumes.map(({ name }) => name))
  const roots = deployment.map((path) => (statSync(path, { throwIfNoEntry: false })?.isFile() ? dirname(path) : path))
  const copies = unique(roots.flatMap((root) => findLocalDataFolders(root))).filter(
    (folder) => !inUse.some((mount) => `${folder}/`.startsWith(`${mount}/`)),
  )
  if (copies.length === 0) return []
  return [
    CHECK.fail(
      `the deployment has data of Kafka or ZooKeeper that this cluster does not use: ${joinTruncated(copies)}`,
      'keep these folders empty in the recovery kit: after a loss, the nodes would find old data there',
    ),
  ]
}
