// Saves and reads the role and the settings of each container of a Docker Compose project, so that kdr still knows them
// when the containers are gone. kdr saves them together with its snapshots of the cluster's offsets (saved surveys).
// They rarely change, so they have their own numbered files in the backup store, one for each change.

import * as v from 'valibot'
import { compact } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { withChecksum } from '../../model/formats/checksum.ts'
import { NODE_ROLES, type SavedNode } from '../../model/node.ts'
import type { BackupStore, BackupStoreReader } from '../../ports/backup-store.ts'
import { parseChecksummedJson } from '../format/json.ts'
import { listStoredNames, putIfAbsent, readSmallObject } from './small-objects.ts'

const SAVED_NODES_FORMAT = 'kdr/nodes/1'
const SEQUENCE_PATTERN = /\.(\d{6})\.json$/

const savedNodesSchema = v.object({
  schema: v.literal(SAVED_NODES_FORMAT),
  nodes: v.array(
    v.object({ name: v.string(), roles: v.array(v.picklist(NODE_ROLES)), settings: v.record(v.string(), v.string()) }),
  ),
})

/**
 * Returns the prefix of a project's files. A project name has no dot, so the final dot keeps the prefix from matching
 * another project.
 */
const toSavedNodesPrefix = (project: string): string => `surveys/nodes_${project}.`

/** Returns the nodes in a file, or null if the file is damaged. */
const parseSavedNodes = (text: string): readonly SavedNode[] | null => {
  try {
    return parseChecksummedJson(savedNodesSchema, text, (why) => new KdrError(why, { code: 'bad-survey' })).nodes
  } catch {
    return null
  }
}

/**
 * Reads the project's newest file. `sequence` is its number, or 0 if there is none. `nodes` is null if it is damaged.
 */
const readNewestSavedNodes = async (store: BackupStoreReader, project: string, signal: AbortSignal) => {
  const name = (await listStoredNames(store, toSavedNodesPrefix(project), signal)).findLast((each) =>
    SEQUENCE_PATTERN.test(each),
  )
  if (name === undefined) return { sequence: 0, nodes: [] }
  const nodes = parseSavedNodes(String(await readSmallObject(store, name, signal)))
  return { sequence: Number(SEQUENCE_PATTERN.exec(name)?.[1]), nodes }
}

/**
 * Returns the nodes in the newest file. If that file is damaged, the list is empty, because an older file may name the
 * wrong disks. Throws the store's errors.
 */
export const readSavedNodes = async (
  store: BackupStoreReader,
  project: string,
  signal: AbortSignal,
): Promise<readonly SavedNode[]> => (await readNewestSavedNodes(store, project, signal)).nodes ?? []

/**
 * Writes a new file if the nodes in `current` differ from the saved ones. A null value removes its node, and nodes that
 * are not in `current` stay as they were. Throws the store's errors.
 */
export const writeSavedNodes = async (
  store: BackupStore,
  project: string,
  current: ReadonlyMap<string, SavedNode | null>,
  signal: AbortSignal,
): Promise<void> => {
  const newest = await readNewestSavedNodes(store, project, signal)
  const others = (newest.nodes ?? []).filter(({ name }) => !current.has(name))
  const nodes = compact([...others, ...current.values()]).sort((a, b) => a.name.localeCompare(b.name, 'en'))
  if (JSON.stringify(newest.nodes) === JSON.stringify(nodes)) return
  const name = `${toSavedNodesPrefix(project)}${String(newest.sequence + 1).padStart(6, '0')}.json`
  await putIfAbsent(store, name, `${JSON.stringify(withChecksum({ schema: SAVED_NODES_FORMAT, nodes }))}\n`, signal)
}
