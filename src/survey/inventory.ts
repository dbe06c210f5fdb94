// Reads the inventory of a cluster. A part that kdr cannot read is unknown, so these functions throw only if the signal
// is aborted.
import { type Inventory, NOT_IN_INVENTORY, surveyToInventory } from '../model/inventory/inventory.ts'
import { toKnown } from '../model/known.ts'
import { replaySchemaRecords } from '../model/schemas/records.ts'
import type { ReadPorts, ReadWorld } from '../ports/world.ts'
import { readAccessAndGroups, readClusterContents } from './contents.ts'
import { readSchemaRecords } from './read-schemas.ts'

/** Reads the schemas from the registry's topic, which works while no instance runs. */
export const readInventorySchemas = (
  ports: Pick<ReadWorld, 'kafka' | 'backup'>,
  topic: string,
  signal: AbortSignal,
): Promise<Inventory['schemas']> =>
  toKnown(readSchemaRecords(ports, topic, signal).then(replaySchemaRecords), topic, signal)

/** Reads all parts. Without `schemasTopic`, the inventory lacks the schemas. */
export const readClusterInventory = async (
  ports: Pick<ReadPorts, 'kafka' | 'backup'>,
  schemasTopic: string | null,
  signal: AbortSignal,
): Promise<Inventory> => {
  const readingContents = readClusterContents(ports, null, signal, () => {})
  const [contents, rights, schemas] = await Promise.all([
    toKnown(readingContents, 'Metadata', signal),
    toKnown(readAccessAndGroups(ports, signal), 'DescribeAcls', signal),
    schemasTopic === null ? NOT_IN_INVENTORY : readInventorySchemas(ports, schemasTopic, signal),
  ])
  return { ...surveyToInventory({ contents, rights }), schemas }
}
