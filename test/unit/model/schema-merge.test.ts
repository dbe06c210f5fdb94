// The merge of saved records into a registry's topic.
import { expect, it } from 'vitest'
import { unique } from '../../../src/collections.ts'
import { isOwnSubject } from '../../../src/model/schema-registry.ts'
import { joinSchemaRecords, planIdSkip, planSchemaMerge } from '../../../src/model/schemas/merge.ts'
import {
  encodeSchemaRecord,
  encodeSubjectRecord,
  findHighestId,
  listUnimportableTypes,
  parseSchemaRecord,
  replaySchemaRecords,
  type SchemaRecord,
  SchemasTopicState,
} from '../../../src/model/schemas/records.ts'
import { formatSchemaVersions } from '../../helpers/sample-schemas.ts'

const toVersion = (subject: string, version: number, id: number, name: string, ...references: readonly string[]) => ({
  subject,
  version,
  id,
  deleted: false,
  type: 'AVRO',
  schema: `"${name}"`,
  references: references.map((to) => ({ name: to, subject: to, version: 1 })),
})
const put = (...args: Parameters<typeof toVersion>) => encodeSchemaRecord(toVersion(...args))
const merge = (...args: Parameters<typeof planSchemaMerge>) => [...args[0], ...planSchemaMerge(...args).records]
const list = (records: readonly SchemaRecord[]) => formatSchemaVersions(replaySchemaRecords(records).versions)

it('a schema merge restores the backed-up records of the schemas topic byte for byte and in order, even if kdr cannot parse them', () => {
  const saved = [
    { key: Buffer.from([255, 0]), value: Buffer.from([254]) },
    put('a', 1, 1, 'A'),
    encodeSubjectRecord('NEW_KIND', 'a', { any: 'thing' }),
    encodeSubjectRecord('DELETE_SUBJECT', 'a', { subject: 'a', version: 1 }),
  ]
  expect(merge([], saved).filter((record) => !isOwnSubject(parseSchemaRecord(record)))).toEqual(saved)
})

it("a schema merge keeps the registry's current compatibility setting, and does not apply a deletion from the backup to a newer schema version", () => {
  const level = (compatibilityLevel: string) => encodeSubjectRecord('CONFIG', null, { compatibilityLevel })
  const saved = [level('FULL'), put('a', 2, 5, 'A'), encodeSubjectRecord('DELETE_SUBJECT', 'a', { version: 2 })]
  const merged = merge([level('NONE'), put('a', 1, 1, 'N')], saved)
  expect(list(merged)).toEqual(['a 1 1', 'a 2 5 deleted'])
  expect(replaySchemaRecords(merged).configs).toEqual({ '': 'NONE' })
})

it('a schema merge leaves out a backed-up schema whose id is taken, and the schemas that refer to it, but allows the same id in another context', () => {
  const saved = [put('a', 1, 1, 'A'), put('b', 1, 2, 'B', 'a'), put(':.t:c', 1, 1, 'C')]
  expect(list(merge([put('a', 1, 1, 'N')], saved))).toEqual([':.t:c 1 1', 'a 1 1'])
})

it('a schema merge updates the references to a schema version that it has to renumber', () => {
  const merged = merge([put('a', 1, 1, 'N'), put('b', 1, 2, 'B', 'a')], [put('a', 1, 5, 'A')])
  expect(list(merged)).toEqual(['a 1 5', 'a 2 1', 'b 1 2'])
  expect(replaySchemaRecords(merged).versions[2]?.references).toMatchObject([{ subject: 'a', version: 2 }])
})

it('a schema merge prevents the id of a lost schema from being reused, even if another context has higher ids', () => {
  const live = [put('a', 1, 1, 'A'), put(':.t:c', 1, 50, 'C')]
  expect(
    findHighestId(new SchemasTopicState(merge(live, [], { highestLost: 2 })).toSchemaSet().versions, ''),
  ).toBeGreaterThan(2)
})

/** The id counter of a registry that starts after compaction has removed the keys with a tombstone. */
const findCounter = (records: readonly SchemaRecord[], context = '') =>
  findHighestId(new SchemasTopicState(records).toSchemaSet().versions, context)

it('a schema merge keeps its placeholder through compaction, unless the saved schemas are the current ones', () => {
  const saved = [put('a', 1, 1, 'A')]
  expect([findCounter(merge([], saved)), findCounter(merge([], saved, { isCurrent: true }))]).toEqual([1001, 1])
})

it('skips ids in every context, only once, and above the placeholder of an earlier loss', () => {
  const skip = (records: readonly SchemaRecord[], highestId: number) => [
    ...records,
    ...planIdSkip(records, highestId).records,
  ]
  const skipped = skip([put('a', 1, 1, 'A'), put(':.t:c', 1, 7, 'C')], 7)
  expect([findCounter(skipped), findCounter(skipped, ':.t:')]).toEqual([1007, 1007])
  expect(planIdSkip([...skipped, put('b', 1, 1008, 'B')], 7)).toEqual({ records: [], nextId: 1008 })
  expect(findCounter(skip(skipped, 1007))).toBe(2007)
})

it('a schema merge restores newer schemas into the skipped ids, and adds a placeholder only for higher ones', () => {
  const old = [put('a', 1, 1, 'A')]
  const live = [...old, ...planIdSkip(old, 1).records]
  const merged = merge(live, [...old, put('b', 1, 2, 'B')])
  expect([list(merged), findCounter(merged)]).toEqual([['a 1 1', 'b 1 2'], 1001])
  const taken = merge(live, [...old, put('b', 1, 1001, 'B')])
  expect([list(taken), findCounter(taken)]).toEqual([['a 1 1', 'b 1 1001'], 2001])
})

it('combines an older and a newer copy of the schemas topic into the newer one, in either order', () => {
  const older = [put('a', 1, 1, 'A')]
  const newer = [...older, encodeSubjectRecord('DELETE_SUBJECT', 'a', { version: 1 })]
  expect([joinSchemaRecords(older, newer), joinSchemaRecords(newer, older)]).toEqual([newer, newer])
})

it('a schema merge never changes the schema of an existing id unless asked to, even if it is interrupted at any point and repeated', () => {
  let seed = 1
  const random = (below: number) => {
    seed = (seed * 48_271) % 2_147_483_647
    return seed % below
  }
  const register = (count: number) => {
    const all = unique(Array.from({ length: count }, () => `${random(3)}${random(6)}`))
    const texts = unique(all.map(([, text]) => text))
    return all.map(([subject = '', text = ''], at) =>
      put(subject, all.slice(0, at + 1).filter(([other]) => other === subject).length, texts.indexOf(text) + 1, text),
    )
  }
  const toMeanings = (records: readonly SchemaRecord[]) =>
    Object.fromEntries(replaySchemaRecords(records).versions.map(({ id, schema }) => [id, schema]))
  for (let round = 0; round < 500; round += 1) {
    const [live, saved] = [register(random(5)), register(7)]
    const mergeTwice = (into: readonly SchemaRecord[], savedWins: boolean) => {
      const options = { savedWins, highestLost: 8 }
      const merged = merge(merge(into, saved, options).slice(0, into.length + random(12)), saved, options)
      expect(planSchemaMerge(merged, saved, options).records).toEqual([])
      return merged
    }
    const kept = mergeTwice(live, false)
    expect(toMeanings(kept)).toEqual({ ...toMeanings(saved), ...toMeanings(live) })
    expect(new SchemasTopicState(kept).findHighestId('')).toBeGreaterThan(8)
    const overwritten = mergeTwice(kept, true)
    expect(toMeanings(overwritten)).toMatchObject({ ...toMeanings(live), ...toMeanings(saved) })
    expect(list(overwritten)).toEqual(expect.arrayContaining([...list(saved)]))
    expect(Object.values(toMeanings(overwritten))).toEqual(expect.arrayContaining(Object.values(toMeanings(live))))
  }
})

it('a schema merge writes a saved schema in the spelling that its id has now, as Confluent ignores any other', () => {
  const spell = (subject: string, schema: string) => encodeSchemaRecord({ ...toVersion(subject, 1, 1, ''), schema })
  const [now, then] = ['{"type":"fixed","size":1}', '{"size":1,"type":"fixed"}']
  const saved = [spell('b', then)]
  const merged = merge([spell('a', now)], saved)
  expect(replaySchemaRecords(merged).versions.map(({ subject, schema }) => `${subject} ${schema}`)).toEqual([
    `a ${now}`,
    `b ${now}`,
  ])
  expect(planSchemaMerge(merged, saved).records).toEqual([])
})

it('names the types of saved records that an import by REST leaves out, unless they are deleted', () => {
  const records = [
    put('a', 1, 1, 'A'),
    encodeSubjectRecord('CONFIG', null, { compatibilityLevel: 'FULL' }),
    encodeSubjectRecord('ASSOC', 'a', { resourceName: 'orders' }),
  ]
  expect(listUnimportableTypes(records)).toEqual(['ASSOC'])
  expect(listUnimportableTypes([...records, encodeSubjectRecord('ASSOC', 'a', null)])).toEqual([])
})
