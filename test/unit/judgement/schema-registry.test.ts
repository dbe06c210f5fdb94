// What is judged of a schema registry: the row of the table, what a restart depends on, and what nothing licenses.
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import {
  noMemoryOnlySchemasGuard,
  noUnexpectedSchemasGuard,
  registryDependencyGuard,
  registryReadsGuard,
  uniqueUrlsGuard,
} from '../../../src/judgement/guards/registry.ts'
import { checkRegistryHealth } from '../../../src/judgement/registry-health.ts'
import { createSchemaFinder } from '../../../src/judgement/schema-ids.ts'
import {
  findDependencyProblem,
  listDuplicateUrls,
  listRegistryRestarts,
  subtractSchemas,
} from '../../../src/judgement/schema-registry.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { computeCoordinatorPartition } from '../../../src/model/contents.ts'
import type { Known } from '../../../src/model/known.ts'
import type { RegistryInstance, SchemaKey } from '../../../src/model/schema-registry.ts'
import type { Survey } from '../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import {
  getRegistryUrl,
  makeRegistryInstance,
  makeRegistrySurvey,
  makeSchemaKey,
  SCHEMA_KEYS,
} from '../../helpers/registry-survey.ts'
import {
  asKnown,
  changeNode,
  listUnknownVariants,
  makeRoundRobinRows,
  makeRow,
  makeTable,
  makeTopic,
  UNKNOWN_VALUE,
} from '../../helpers/survey.ts'

const NONE: Known<null> = asKnown(null)

it('detects two registry instances that are configured with the same URL, even if only one has joined the group', () => {
  const alone = makeRegistrySurvey({ identities: asKnown([{ url: 'http://sr:8081', eligible: true }]) })
  const both = (...settings: readonly Record<string, string>[]): Survey =>
    settings.reduce((survey, each, at) => changeNode(survey, `sr${at + 1}`, { configured: asKnown(each) }), alone)
  expect(listDuplicateUrls(both({ 'host.name': 'sr' }, { 'host.name': 'sr' }))).toEqual(['http://sr:8081'])
  expect(uniqueUrlsGuard().check(both({ 'host.name': 'sr' }, { 'host.name': 'sr' }), {})[0]).toMatchObject({
    guard: 'URLS',
    force: null,
  })
  expect(
    listDuplicateUrls(both({ 'host.name': 'sr' }, { 'host.name': 'sr', listeners: 'http://0.0.0.0:8082' })),
  ).toEqual([])
  expect(listDuplicateUrls(both({}, {}))).toEqual([])
  expect(listDuplicateUrls(changeNode(alone, 'sr1', { configured: UNKNOWN_VALUE }))).toEqual([])
})

it('takes the schema of the default context among subjects that are named after the topic', () => {
  const use = { topic: 'orders', of: 'value', id: 1, hasSubject: true, since: 0, data: Buffer.alloc(0) } as const
  const find = (...subjects: readonly string[]) =>
    createSchemaFinder(subjects.map((subject) => makeSchemaKey(subject, 1, 1)))(use)?.subject
  expect(find(':.dev:orders-value', 'orders-value')).toBe('orders-value')
  expect(find('users-value', ':.dev:orders-value')).toBe(':.dev:orders-value')
})

it('prints the command that recreates a missing schemas topic', () => {
  const base = makeRegistrySurvey()
  const gone: Survey = {
    ...base,
    partitions: makeTable([makeTopic('orders')], [...makeRoundRobinRows('orders', 6, 3)]),
  }
  expect(registryDependencyGuard().check(gone, {})[0]).toMatchObject({
    guard: 'KAFKA',
    instead: expect.stringContaining('kdr recover schema-registry --schemas FILE'),
  })
})

describe('the diagnosis of a Schema Registry', () => {
  it.each([
    ['is healthy if every instance answers and one leads', makeRegistrySurvey(), 'healthy', /.*/],
    [
      'is a registry failure if an instance does not serve reads',
      makeRegistrySurvey({ instances: [makeRegistryInstance(1), makeRegistryInstance(2, { reads: asKnown(false) })] }),
      'schema-registry',
      /sr2/,
    ],
    [
      'is a registry failure if an instance is stopped',
      changeNode(
        makeRegistrySurvey({ instances: [makeRegistryInstance(1), makeRegistryInstance(2, { reads: UNKNOWN_VALUE })] }),
        'sr2',
        {
          state: asKnown('stopped'),
        },
      ),
      'schema-registry',
      /sr2/,
    ],
    [
      'is a registry failure if no instance leads',
      makeRegistrySurvey({ leader: NONE }),
      'schema-registry',
      /no leader/,
    ],
    [
      'is a registry failure if the leader does not answer',
      makeRegistrySurvey({ leader: asKnown({ url: 'http://gone:1', answers: asKnown(false) }) }),
      'schema-registry',
      /gone/,
    ],
    [
      'is a registry failure if two instances advertise the same URL',
      makeRegistrySurvey({ identities: asKnown([1, 1].map((at) => ({ url: getRegistryUrl(at), eligible: true }))) }),
      'schema-registry',
      /advertises/,
    ],
    [
      'is unknown if the state of an instance could not be read',
      makeRegistrySurvey({ instances: [makeRegistryInstance(1), makeRegistryInstance(2, { reads: UNKNOWN_VALUE })] }),
      'unknown',
      /19082/,
    ],
    [
      'is unknown if the leader could not be read, even though reads succeed',
      makeRegistrySurvey({ leader: UNKNOWN_VALUE, identities: UNKNOWN_VALUE }),
      'unknown',
      /leader/,
    ],
    [
      'is unknown if the registry could not be read',
      { ...makeRegistrySurvey(), registry: UNKNOWN_VALUE },
      'unknown',
      /registry/,
    ],
  ] as const)('%s', (_, survey, verdict, because) => {
    const found = diagnoseCluster(survey)
    expect(found.verdict, spellCommands(found.because)).toBe(verdict)
    expect(found.because).toMatch(because)
  })

  it('is never healthy if a part of the registry could not be read', () => {
    for (const dim of listUnknownVariants(makeRegistrySurvey()).filter(({ path }) =>
      /^registry(\.(instances\[\d\]\.reads|leader|leader\.answers))?$/.test(path),
    )) {
      expect(diagnoseCluster(dim.survey).verdict, dim.path).not.toBe('healthy')
    }
  })
})

describe('the check of the Kafka topics that a Schema Registry needs', () => {
  it.each([
    ['passes a healthy cluster', makeRegistrySurvey(), null],
    ['refuses if _schemas has no leader', makeRegistrySurvey({}, { leader: -1 }), '_schemas-0'],
    ['refuses if _schemas is below min ISR', makeRegistrySurvey({}, { isr: [1] }), '_schemas-0'],
    [
      'refuses if _schemas has the cleanup policy delete',
      makeRegistrySurvey({}, {}, { cleanupPolicy: asKnown('delete') }),
      '_schemas',
    ],
    [
      'refuses if _schemas has the cleanup policy compact,delete',
      makeRegistrySurvey({}, {}, { cleanupPolicy: asKnown('compact,delete') }),
      '_schemas',
    ],
    [
      'refuses if _schemas has two partitions',
      makeRegistrySurvey({}, {}, {}, [makeRow('_schemas', 1, [1, 2, 3])]),
      '_schemas',
    ],
    [
      'refuses if the cleanup policy of _schemas is unknown',
      makeRegistrySurvey({}, {}, { cleanupPolicy: UNKNOWN_VALUE }),
      '_schemas',
    ],
    [
      "refuses if the registry's group has no coordinator",
      withoutCoordinator(),
      `__consumer_offsets-${computeCoordinatorPartition('schema-registry', 3)}`,
    ],
    ['refuses if _schemas is gone', withoutTopic(), '_schemas'],
  ] as const)('%s', (_, survey, protects) => {
    expect(findDependencyProblem(survey)?.protects ?? null).toEqual(protects === null ? null : [protects])
    expect(registryDependencyGuard().check(survey, {})[0]?.force ?? null).toBeNull()
    expect(registryDependencyGuard().check(survey, {}).length === 0).toBe(protects === null)
  })

  it('computes the coordinator partition of a group as Kafka does', () => {
    // kafka.coordinator.group.GroupMetadataManager.partitionFor: Utils.abs("schema-registry".hashCode) % 50.
    expect(computeCoordinatorPartition('schema-registry', 50)).toBe(29)
    // Its hash is Integer.MIN_VALUE, which Utils.abs turns into 0.
    expect(computeCoordinatorPartition('polygenelubricants', 50)).toBe(0)
  })
})

function withoutTopic(): Survey {
  return {
    ...makeRegistrySurvey(),
    partitions: makeTable(
      [makeTopic('orders'), makeTopic('__consumer_offsets')],
      makeRoundRobinRows('__consumer_offsets', 3, 3),
    ),
  }
}

function withoutCoordinator(): Survey {
  const at = computeCoordinatorPartition('schema-registry', 3)
  const survey = makeRegistrySurvey()
  return survey.partitions.known
    ? {
        ...survey,
        partitions: asKnown(
          survey.partitions.value.map((one) =>
            one.topic === '__consumer_offsets' && one.partition === at ? { ...one, leader: -1 } : one,
          ),
        ),
      }
    : survey
}

describe('the safety checks for a Schema Registry', () => {
  const target = { member: 'sr1' }

  it('refuse to restart an instance unless another one serves reads, or it is the only one', () => {
    const other = (reads: RegistryInstance['reads']) =>
      makeRegistrySurvey({ instances: [makeRegistryInstance(1), makeRegistryInstance(2, { reads })] })
    expect(registryReadsGuard().check(other(asKnown(true)), target)).toEqual([])
    expect(registryReadsGuard().check(other(asKnown(false)), target)[0]).toMatchObject({ guard: 'READS', force: null })
    expect(registryReadsGuard().check(other(UNKNOWN_VALUE), target)[0]).toMatchObject({ guard: 'READS', force: null })
    expect(registryReadsGuard().check(makeRegistrySurvey({ instances: [makeRegistryInstance(1)] }), target)).toEqual([])
  })

  it('refuse a restart that would lose schemas that exist only in memory, unless a schema export has them', () => {
    const empty = makeRegistrySurvey({ stored: asKnown({ records: 0, keys: [], configs: {}, modes: {} }) })
    expect(noMemoryOnlySchemasGuard(() => []).check(empty, target)[0]).toMatchObject({
      guard: 'MEMORY',
      force: null,
      protects: expect.arrayContaining(['orders-value 1 (id 7)']),
    })
    expect(noMemoryOnlySchemasGuard(() => SCHEMA_KEYS).check(empty, target)).toEqual([])
    expect(
      noMemoryOnlySchemasGuard(() => []).check(makeRegistrySurvey({ stored: UNKNOWN_VALUE }), target)[0] ?? null,
    ).toMatchObject({
      lacksData: true,
    })
  })

  it('refuse a restore if the schemas topic has schemas that the schema export lacks', () => {
    const check = (now: Survey, target: object) =>
      noUnexpectedSchemasGuard(() => SCHEMA_KEYS).check(now, target)[0] ?? null
    expect(check(makeRegistrySurvey(), {})).toBeNull()
    const foreign = makeRegistrySurvey({
      stored: asKnown({ records: 1, keys: [makeSchemaKey('other', 1, 7)], configs: {}, modes: {} }),
    })
    expect(check(foreign, {})).toMatchObject({ guard: 'EMPTY', force: null, protects: ['other 1 (id 7)'] })
    expect(check(makeRegistrySurvey({ stored: UNKNOWN_VALUE }), {})).toMatchObject({ lacksData: true, force: null })
  })

  it('refuse if two instances advertise the same URL', () => {
    expect(uniqueUrlsGuard().check(makeRegistrySurvey(), {})).toEqual([])
    expect(
      uniqueUrlsGuard().check(
        makeRegistrySurvey({ identities: asKnown([1, 1].map((at) => ({ url: getRegistryUrl(at), eligible: true }))) }),
        {},
      )[0] ?? null,
    ).toMatchObject({ guard: 'URLS' })
  })

  it('never permit a restart because of missing information', () => {
    const paths = /^(partitions|registry)|minIsr$/
    for (const dim of listUnknownVariants(makeRegistrySurvey()).filter(
      ({ path }) => paths.test(path) && /^(partitions(\.size)?|registry)$|_schemas\.minIsr/.test(path),
    )) {
      expect(registryDependencyGuard().check(dim.survey, {}), dim.path).not.toEqual([])
    }
  })
})

const reads = fc.constantFrom(asKnown(true), asKnown(false), UNKNOWN_VALUE)
const keys = fc.uniqueArray(
  fc.record({
    subject: fc.constantFrom('a', 'b'),
    version: fc.integer({ min: 1, max: 3 }),
    id: fc.integer({ min: 1, max: 4 }),
    deleted: fc.boolean(),
  }),
  { selector: ({ subject, version }) => `${subject} ${version}` },
)

describe('a Schema Registry with random state', () => {
  it('has a serving instance restarted only if every instance serves but none leads', async () => {
    await fc.assert(
      fc.property(reads, reads, fc.boolean(), (first, second, leads) => {
        const survey = makeRegistrySurvey({
          instances: [makeRegistryInstance(1, { reads: first }), makeRegistryInstance(2, { reads: second })],
          ...(leads ? {} : { leader: NONE }),
        })
        for (const { instance: one } of listRegistryRestarts(survey)) {
          const serves = one.reads.known && one.reads.value
          if (serves) expect(leads || !(first.known && first.value && second.known && second.value)).toBe(false)
        }
      }),
    )
  })

  it('refuses a restore if the schemas topic has a schema that the schema export lacks, and allows it otherwise', async () => {
    await fc.assert(
      fc.property(keys, keys, (stored, wanted) => {
        const survey = makeRegistrySurvey({
          stored: asKnown({ records: stored.length, keys: stored, configs: {}, modes: {} }),
        })
        const names = (list: readonly SchemaKey[]) =>
          new Set(list.map(({ subject, version, id }) => `${subject} ${version} ${id}`))
        const refused = noUnexpectedSchemasGuard(() => wanted).check(survey, {}).length > 0
        const alien = [...names(stored)].some((name) => !names(wanted).has(name))
        if (alien) expect(refused).toBe(true)
        if (subtractSchemas(stored, wanted).length === 0) expect(refused).toBe(false)
      }),
    )
  })

  it('is healthy only if every instance has exactly the stored schemas, and those include all expected ones', async () => {
    await fc.assert(
      fc.property(keys, keys, keys, (stored, held, expected) => {
        const survey = makeRegistrySurvey({
          instances: [makeRegistryInstance(1, { held: asKnown(held) })],
          stored: asKnown({ records: 9, keys: stored, configs: {}, modes: {} }),
        })
        const { result } = checkRegistryHealth(survey, expected).find(({ id }) => id === 'registry-schemas') ?? {
          result: 'none',
        }
        const same =
          subtractSchemas(stored, held).length +
            subtractSchemas(held, stored).length +
            subtractSchemas(expected, stored).length ===
          0
        const whenSame = stored.length === 0 ? 'NOT_CHECKED' : 'PASS'
        expect(result).toBe(same ? whenSame : 'FAIL')
      }),
      { examples: [[[], [], []]] },
    )
  })
})
