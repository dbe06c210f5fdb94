// Compares each instance of the Schema Registry with the registry's topic, its group and the other instances.

import { compact, unique } from '../collections.ts'
import { isKnownTrue, type Known, listKnownValues, mapKnown } from '../model/known.ts'
import {
  describeSchemaVersion,
  GLOBAL_SUBJECT,
  type RegistryInstance,
  type RegistryView,
  type SchemaKey,
  toVersionKey,
} from '../model/schema-registry.ts'
import { keepLasting } from './lasting.ts'
import type { RequestScope } from './requests.ts'

/** One reading of the registry. */
export interface RegistryReading {
  readonly view: RegistryView
  /** The URLs of the instances that match no member of the group. */
  readonly unmatched: readonly string[]
  /** The schemas of the group's leader, if that is none of the known instances. */
  readonly heldByOtherLeader: Known<readonly SchemaKey[]> | null
}

interface Difference {
  readonly kind: 'missed' | 'behind-peers' | 'old-mode' | 'outside-group' | 'foreign-leader'
  readonly url: string
  readonly what: string
}

const listLive = (keys: readonly SchemaKey[]) => keys.filter(({ deleted }) => !deleted)

const subtractVersions = (keys: readonly SchemaKey[], others: readonly SchemaKey[]) => {
  const present = new Set(others.map(describeSchemaVersion))
  return keys.filter((key) => !present.has(describeSchemaVersion(key)))
}

/** Lists the changes in the topic that an instance does not show. Schemas that the topic has lost are not listed. */
const listMissedChanges = ({ stored }: RegistryView, { held }: RegistryInstance): readonly string[] => {
  if (!stored.known || stored.value.isDenied || !held.known) return []
  const { keys, removed = [] } = stored.value
  const deleted = new Set([...removed, ...keys.filter((key) => key.deleted).map(toVersionKey)])
  return [
    ...subtractVersions(listLive(keys), listLive(held.value)).map(describeSchemaVersion),
    ...subtractVersions(listLive(held.value), listLive(keys))
      .filter((key) => deleted.has(toVersionKey(key)))
      .map((key) => `the deletion of ${describeSchemaVersion(key)}`),
  ]
}

/** Lists the live versions that an instance lacks, although both the topic and another instance show them. */
const listVersionsOfPeers = (
  { view: { stored, instances }, heldByOtherLeader }: RegistryReading,
  { held }: RegistryInstance,
): readonly string[] => {
  if (!stored.known || stored.value.isDenied || !held.known) return []
  const lacking = subtractVersions(listLive(stored.value.keys), held.value).map(describeSchemaVersion)
  if (lacking.length === 0) return []
  const inMemory = listKnownValues(compact([...instances.map((each) => each.held), heldByOtherLeader]))
  const shown = new Set(listLive(inMemory.flat()).map(describeSchemaVersion))
  return lacking.filter((version) => shown.has(version))
}

/** A registry without modes always reports READWRITE, so kdr compares only that mode. */
const listInstancesInOldMode = ({ stored, instances }: RegistryView): readonly RegistryInstance[] =>
  stored.known && !stored.value.isDenied && stored.value.modes[GLOBAL_SUBJECT] === 'READWRITE'
    ? instances.filter(({ mode }) => mode.known && mode.value !== 'READWRITE')
    : []

/** Lists the instances outside the group. One may advertise an unknown name, so the group must also be too small. */
const listOutsiders = ({ view: { instances, identities }, unmatched }: RegistryReading): readonly string[] => {
  const serving = instances.filter(({ member, reads }) => member !== null && isKnownTrue(reads))
  if (!identities.known || identities.value.length === 0) return []
  const isShort = identities.value.length < unique(serving.map(({ member }) => member)).length
  return isShort ? serving.map(({ url }) => url).filter((url) => unmatched.includes(url)) : []
}

/** Lists the schemas in which a leader that is none of the instances differs from both the topic and the instances. */
const listForeignSchemas = ({ view: { stored, instances }, heldByOtherLeader: ofLeader }: RegistryReading) => {
  const inMemory = listKnownValues(instances.map(({ held }) => held))
  if (ofLeader?.known !== true || !stored.known || inMemory.length === 0) return []
  const lackedByInstances = inMemory.flatMap((held) => subtractVersions(stored.value.keys, held))
  return [
    ...subtractVersions(listLive(ofLeader.value), [...stored.value.keys, ...inMemory.flat()]),
    ...subtractVersions(listLive(stored.value.keys), [...ofLeader.value, ...lackedByInstances]),
  ].map(describeSchemaVersion)
}

const listRegistryDifferences = (reading: RegistryReading): readonly Difference[] => [
  ...reading.view.instances.flatMap((instance) =>
    listMissedChanges(reading.view, instance).map((what): Difference => ({ kind: 'missed', url: instance.url, what })),
  ),
  ...reading.view.instances.flatMap((instance) =>
    listVersionsOfPeers(reading, instance).map(
      (what): Difference => ({ kind: 'behind-peers', url: instance.url, what }),
    ),
  ),
  ...listInstancesInOldMode(reading.view).map(({ url }): Difference => ({ kind: 'old-mode', url, what: '' })),
  ...listOutsiders(reading).map((url): Difference => ({ kind: 'outside-group', url, what: '' })),
  ...listForeignSchemas(reading).map((what): Difference => ({ kind: 'foreign-leader', url: '', what })),
]

/** Reads the registry, again and again while its parts differ. Returns the last view with the lasting differences. */
export const readComparedRegistry = async (
  { clock, surveySignal }: RequestScope,
  read: () => Promise<RegistryReading>,
): Promise<RegistryView> => {
  let reading = await read()
  const lookAgain = async () => {
    reading = await read()
    return listRegistryDifferences(reading)
  }
  const lasting = await keepLasting(clock, listRegistryDifferences(reading), lookAgain, surveySignal)
  const list = (kind: Difference['kind'], url = '') =>
    lasting.filter((each) => each.kind === kind && each.url === url).map(({ what }) => what)

  const { view } = reading
  return {
    ...view,
    instances: view.instances.map((instance) => ({
      ...instance,
      ...(list('missed', instance.url).length > 0 && { missed: list('missed', instance.url) }),
      ...(list('behind-peers', instance.url).length > 0 && { behindPeers: list('behind-peers', instance.url) }),
      ...(list('old-mode', instance.url).length > 0 && { hasOldMode: true as const }),
      ...(list('outside-group', instance.url).length > 0 && { isOutsideGroup: true as const }),
    })),
    leader: mapKnown(view.leader, (leader) =>
      leader !== null && list('foreign-leader').length > 0 ? { ...leader, isForeign: true as const } : leader,
    ),
  }
}
