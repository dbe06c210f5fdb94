// Each rule that protects the schemas of a Schema Registry. The target is the second instance.
import { describe } from 'vitest'
import {
  noMemoryOnlySchemasGuard,
  noUnexpectedSchemasGuard,
  registryDependencyGuard,
  registryReadsGuard,
  uniqueUrlsGuard,
} from '../../../../src/judgement/guards/registry.ts'
import type { RegistryInstance, RegistryView } from '../../../../src/model/schema-registry.ts'
import { checking, hiding, itJudges } from '../../../helpers/refusals.ts'
import {
  getRegistryUrl,
  makeRegistryInstance,
  makeRegistrySurvey,
  SCHEMA_KEYS,
} from '../../../helpers/registry-survey.ts'
import { asKnown, UNKNOWN_VALUE } from '../../../helpers/survey.ts'

const TARGET = { member: 'sr2' }
const healthy = makeRegistrySurvey()
const unread = hiding(healthy, 'registry')
const unlisted = makeRegistrySurvey({ instances: [makeRegistryInstance(1)] })
const DOWN = { reads: asKnown(false) }
const HUNG = { ...DOWN, hangs: true, held: UNKNOWN_VALUE } as const
const SILENT = { reads: UNKNOWN_VALUE }
const EMPTY_TOPIC = { stored: asKnown({ records: 0, keys: [], configs: {}, modes: {} }) }
const withInstances = (
  other: Partial<RegistryInstance>,
  own: Partial<RegistryInstance>,
  view: Partial<RegistryView> = {},
) => makeRegistrySurvey({ instances: [makeRegistryInstance(1, other), makeRegistryInstance(2, own)], ...view })

describe('registry-topic', () => {
  itJudges(checking(registryDependencyGuard(), null), [
    ['a healthy topic', healthy],
    ['a topic without a leader', makeRegistrySurvey({}, { leader: -1 }), 'KAFKA: *-> repair Kafka'],
    ['unread partitions', hiding(healthy, 'partitions'), 'KAFKA waits:'],
  ])
})

describe('registry-urls', () => {
  const identity = { url: getRegistryUrl(1), eligible: true }
  itJudges(checking(uniqueUrlsGuard(), null), [
    ['different URLs', healthy],
    ['the same URL twice', makeRegistrySurvey({ identities: asKnown([identity, identity]) }), 'URLS: more than one'],
    ['unread URLs', makeRegistrySurvey({ identities: UNKNOWN_VALUE }), 'URLS waits: *timed out'],
  ])
})

describe('last-registry', () => {
  itJudges(checking(registryReadsGuard(), TARGET), [
    ['while another instance serves', healthy],
    ['the only instance', makeRegistrySurvey({ instances: [makeRegistryInstance(2)] })],
    ['an instance that does not serve', withInstances(DOWN, DOWN)],
    ['the last instance that serves', withInstances(DOWN, {}), 'READS: no other'],
    ['the last instance that may serve', withInstances(DOWN, SILENT), 'READS: no other'],
    ['if the other instance is in doubt', withInstances(SILENT, {}), 'READS waits: no other'],
    ['an unread registry', unread, 'READS waits:'],
    ['an instance that is not listed', unlisted, 'READS waits:'],
  ])
})

describe('schemas-in-memory', () => {
  itJudges(
    checking(
      noMemoryOnlySchemasGuard(() => SCHEMA_KEYS.slice(2)),
      TARGET,
    ),
    [
      ['schemas that the topic has', healthy],
      ['schemas that neither the topic nor the export has', withInstances(DOWN, {}, EMPTY_TOPIC), 'MEMORY: 2 schemas'],
      ['an instance that does not serve', withInstances({}, DOWN, EMPTY_TOPIC)],
      ['a hung instance whose schemas the topic has', withInstances({}, HUNG)],
      ['a hung instance beside one with unsaved schemas', withInstances({}, HUNG, EMPTY_TOPIC), 'MEMORY: 2 schemas'],
      ['a hung instance beside an unread one', withInstances({ held: UNKNOWN_VALUE }, HUNG), 'MEMORY waits: *(sr1'],
      ['unread schemas', withInstances({}, { held: UNKNOWN_VALUE }), 'MEMORY waits: *(sr2'],
      ['an unread topic', makeRegistrySurvey({ stored: UNKNOWN_VALUE }), 'MEMORY waits: *(_schemas'],
      ['an unread registry', unread, 'MEMORY waits:'],
      ['an instance that is not listed', unlisted, 'MEMORY waits:'],
    ],
  )
})

describe('registry-empty', () => {
  itJudges(
    checking(
      noUnexpectedSchemasGuard(() => []),
      null,
    ),
    [
      ['an empty registry', makeRegistrySurvey(EMPTY_TOPIC)],
      ['schemas that the export lacks', healthy, 'EMPTY: '],
      ['an unread topic', makeRegistrySurvey({ stored: UNKNOWN_VALUE }), 'EMPTY waits: *timed out'],
    ],
  )
})
