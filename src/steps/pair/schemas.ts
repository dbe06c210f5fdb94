// Copies the Schema Registry's schemas in a failover or failback, from the source cluster that the clients leave to the
// target cluster that they move to.
//
// kdr takes the schemas from two places: from the source or its backup, and from the copy of the schemas topic that
// MirrorMaker 2 (the `incoming` mirror) has made on the target. It copies them before the switch.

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
 * Returns `copy`, the tasks that copy the schemas before the switch, and `check`, the task that checks them afterwards.
 */
export const moveSchemas = (move: PairMove, readSettings: SourceSettingsReader) => {
  const topic = move.target.schemasTopic
  const loadSourceSchemas: SavedSchemasLoader = async (world, signal) => {
    const copyTopic = toTargetTopic(getPair(await surveyPair(world)).incoming.route, move.source.schemasTopic)
    const mirrored = await readSchemaRecords(world, copyTopic, signal).catch(onCode([], TOPIC_DENIED_CODE))
    const { schemas } = await readSettings(world)
    if (schemas.length + mirrored.length === 0) return null

    // If the mirror renames topics, the target's registry does not read the copy. It then needs the schemas of both
    // places.
    if (copyTopic !== topic) return { topic, records: joinSchemaRecords(schemas, mirrored) }
    // Otherwise the registry already has the mirrored schemas, and needs only the source's. Leave out those that have a
    // tombstone in the copy, because they were deleted after the backup.
    const lastValues = new Map(mirrored.map((record) => [`${record.key}`, record.value]))
    return { topic, records: schemas.filter(({ key }) => lastValues.get(`${key}`) !== null) }
  }

  const { steps } = replaySchemas({
    id: 'copy-schemas',
    title: 'Give the Schema Registry the schemas that it lacks',
    // If the copy would overwrite a schema that only the target has, the operator must accept that by name.
    // `--accept-loss all` is not enough, because every unattended failover has that flag.
    needsNamedLoss: true,
    sampleTimeout: seconds(10),
    load: async (world, signal) => {
      const now = await surveyPair(world)
      const { isPlanned, incoming } = getPair(now)
      // Nothing is left to copy after a planned move whose mirror keeps the names of topics (the identity policy). The
      // mirror has then copied every schema into the registry's own topic.
      const isFullyMirrored = isPlanned && incoming.route.policy === 'identity' && listMovedTopics(now).includes(topic)
      const saved = isFullyMirrored ? null : await loadSourceSchemas(world, signal)
      // This read only tests whether kdr may read the registry's topic. If it may not, skip the copy rather than delay
      // the switch. The check after the switch reports the missing permission.
      const live = saved && (await readSchemaRecords(world, topic, signal).catch(onCode(null, TOPIC_DENIED_CODE)))
      return saved && live && { ...saved, flavour: getRegistryView(now)?.flavour, isCurrent: isPlanned }
    },
  })

  // The check gets no saved schemas to compare (`records: []`), so it only tests that the schema ids exist. The copy
  // task has already compared the schemas, and the source may no longer answer.
  const check = checkRestoredSchemas(
    async (world) => {
      const now = await surveyPair(world)
      const hasRegistry = listTopicsOf(now).has(topic) || listMovedTopics(now).includes(move.source.schemasTopic)
      return hasRegistry || getRegistryView(now) !== null ? { topic, records: [] } : null
    },
    // Sample the records of all topics.
    () => null,
  )
  return { copy: steps.map(beforeSwitch), check }
}
