// Gives the target's Schema Registry the schemas of the source during a failover or failback. They come from the source
// or its backup, and from the mirror's copy of the schemas topic.
//
// A failover or failback (a "move") takes the clients from the "source" cluster to the "target". The `incoming` mirror
// (MirrorMaker 2) copies in that direction. The "switch" is the moment at which the target becomes the active cluster.

import { onCode } from '../../errors.ts'
import { getPair, listMovedTopics, listTopicsOf } from '../../judgement/pair.ts'
import { getRegistryView } from '../../judgement/schema-registry.ts'
import { toTargetTopic } from '../../model/pair/mirror.ts'
import { joinSchemaRecords } from '../../model/schemas/merge.ts'
import { readSchemaRecords, TOPIC_DENIED_CODE } from '../../survey/read-schemas.ts'
import { seconds } from '../../units.ts'
import { checkRestoredSchemas } from '../registry/check-records.ts'
import { replaySchemas, type SavedSchemasLoader } from '../registry/replay.ts'
import { beforeSwitch, type PairMove, surveyPair } from './context.ts'
import type { SourceSettingsReader } from './settings.ts'

/**
 * Returns `copy`, the steps that copy the schemas before the switch, and `check`, the step that checks them afterwards.
 */
export const moveSchemas = (move: PairMove, readSettings: SourceSettingsReader) => {
  const topic = move.target.schemasTopic
  const load: SavedSchemasLoader = async (world, signal) => {
    const copyTopic = toTargetTopic(getPair(await surveyPair(world)).incoming.route, move.source.schemasTopic)
    const mirrored = await readSchemaRecords(world, copyTopic, signal).catch(onCode([], TOPIC_DENIED_CODE))
    const { schemas } = await readSettings(world)
    if (schemas.length + mirrored.length === 0) return null
    if (copyTopic !== topic) return { topic, records: joinSchemaRecords(schemas, mirrored) }
    // Here the mirror writes directly to the registry's own topic. Leave out the schema versions that have a tombstone
    // there, because they were deleted after the backup.
    const lastValues = new Map(mirrored.map((record) => [`${record.key}`, record.value]))
    return { topic, records: schemas.filter(({ key }) => lastValues.get(`${key}`) !== null) }
  }

  const { steps } = replaySchemas({
    id: 'copy-schemas',
    title: 'Give the Schema Registry the schemas that it lacks',
    // Overwriting a schema that only the target has must be accepted by name. `--accept-loss all` is not enough,
    // because every unattended failover passes it.
    needsNamedLoss: true,
    sampleTimeout: seconds(10),
    load: async (world, signal) => {
      const now = await surveyPair(world)
      const { isPlanned, incoming } = getPair(now)
      // In a planned move, the mirror has already copied every record of the source into the registry's own topic.
      const isDrained = isPlanned && incoming.route.policy === 'identity' && listMovedTopics(now).includes(topic)
      const saved = isDrained ? null : await load(world, signal)
      // If kdr may not read the registry's topic, skip the copy rather than delay the switch. The check after the
      // switch reports the missing permission.
      return saved && (await readSchemaRecords(world, topic, signal).catch(onCode(null, TOPIC_DENIED_CODE))) && saved
    },
  })

  // Check only that the schema ids exist. The copy step has already compared the schemas themselves, and the source may
  // no longer answer.
  const check = checkRestoredSchemas(
    async (world) => {
      const now = await surveyPair(world)
      const hasRegistry = listTopicsOf(now).has(topic) || listMovedTopics(now).includes(move.source.schemasTopic)
      return hasRegistry || getRegistryView(now) !== null ? { topic, records: [] } : null
    },
    () => null,
  )
  return { copy: steps.map(beforeSwitch), check }
}
