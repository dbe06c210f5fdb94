// The guards of a Schema Registry recovery. These prevent a restart that deletes the last working copy of the schemas,
// and a restore over existing schemas. The operator cannot overrule them. The "manifest" is the exported list of
// schemas that the recovery restores from.
import type { Guard, GuardRefusal } from '../../engine/task.ts'
import { advise, kdr, kdrNext, type Message } from '../../model/advice.ts'
import { isKnownFalse, isKnownTrue, listKnownValues } from '../../model/known.ts'
import { describeSchemaVersion, type SchemaKey } from '../../model/schema-registry.ts'
import type { Survey } from '../../model/survey.ts'
import { buildRefusal, buildUnknownRefusal, joinTruncated } from '../findings.ts'
import {
  adviseOnDuplicateUrls,
  findDependencyProblem,
  getRegistryView,
  listDuplicateUrls,
  listUnexpectedSchemas,
  listUnsavedSchemas,
} from '../schema-registry.ts'
import { defineGuard } from './define.ts'

/** What these guards need of a step's target. */
export interface RegistryInstanceTarget {
  readonly member: string
}

const adviseRepairingKafka = (): Message => advise`repair Kafka first: ${kdrNext('diagnose')} shows how`

/**
 * Refuses to restart the registry while Kafka or the registry's topic does not work. The instance could not start
 * again, and would lose the schemas in its memory.
 */
export const registryDependencyGuard = <T>(): Guard<T> =>
  defineGuard({
    name: 'KAFKA',
    needs: [],
    check: (now) => {
      const problem = findDependencyProblem(now)
      if (problem === null) return null
      if (problem.lacksData) return buildUnknownRefusal('KAFKA', problem.because, problem.protects)
      return buildRefusal('KAFKA', problem.because, problem.protects, problem.instead ?? adviseRepairingKafka())
    },
  })

/** Refuses while instances advertise the same URL. They cannot elect a leader, however often they restart. */
export const uniqueUrlsGuard = <T>(): Guard<T> =>
  defineGuard({
    name: 'URLS',
    needs: ['registry'],
    check: (now) => {
      const identities = getRegistryView(now)?.identities
      if (identities?.known !== true)
        return buildUnknownRefusal(
          'URLS',
          `the advertised URLs could not be read: ${identities?.why ?? 'the registry'}`,
          [],
        )

      const duplicates = listDuplicateUrls(now)
      if (duplicates.length === 0) return null
      return buildRefusal(
        'URLS',
        'more than one instance advertises the same URL',
        duplicates,
        adviseOnDuplicateUrls(now),
      )
    },
  })

const checkReads = (now: Survey, { member: node }: RegistryInstanceTarget): GuardRefusal | null => {
  const view = getRegistryView(now)
  const target = view?.instances.find((instance) => instance.member === node)
  if (view === null || target === undefined)
    return buildUnknownRefusal('READS', `the registry of ${node} could not be read`, [node])

  const others = view.instances.filter((instance) => instance !== target)
  if (
    others.length === 0 ||
    (target.reads.known && !target.reads.value) ||
    others.some(({ reads }) => isKnownTrue(reads))
  )
    return null

  const because = `no other instance serves reads: ${joinTruncated(others.map(({ url }) => url))}`
  const isAnyUnknown = others.some(({ reads }) => !reads.known)
  return isAnyUnknown
    ? buildUnknownRefusal('READS', because, [node])
    : buildRefusal('READS', because, [node], 'bring another instance back first')
}

/** Refuses to restart the last of several instances that serves reads. Instances restart one at a time. */
export const registryReadsGuard = <T extends RegistryInstanceTarget>(): Guard<T> =>
  defineGuard({
    name: 'READS',
    needs: ['registry'],
    check: checkReads,
  })

/**
 * Refuses to restart an instance that has schemas only in its memory, unless the manifest has them too. `held` are the
 * schemas in its memory, and `stored` are those in the registry's topic. The memory of a hung instance cannot be read,
 * so that of the other instances stands in for it.
 */
export const noMemoryOnlySchemasGuard = <T extends RegistryInstanceTarget>(
  manifest: () => readonly SchemaKey[],
): Guard<T> =>
  defineGuard({
    name: 'MEMORY',
    needs: ['registry'],
    check: (now, { member: node }) => {
      const view = getRegistryView(now)
      const target = view?.instances.find((instance) => instance.member === node)
      if (view === null || target === undefined)
        return buildUnknownRefusal('MEMORY', `the registry of ${node} could not be read`, [node])
      // An instance that is down has no schemas in memory that could still be saved.
      if (isKnownFalse(target.reads) && !target.hangs) return null
      const witnesses = target.hangs ? view.instances.filter(({ reads }) => !isKnownFalse(reads)) : [target]
      for (const { member, url, held } of witnesses)
        if (!held.known)
          return buildUnknownRefusal('MEMORY', `its schemas could not be read (${member ?? url}: ${held.why})`, [node])
      if (!view.stored.known)
        return buildUnknownRefusal('MEMORY', `its schemas could not be read (${view.topic}: ${view.stored.why})`, [
          node,
        ])

      const inMemory = listKnownValues(witnesses.map(({ held }) => held)).flat()
      const onlyInMemory = listUnsavedSchemas(view, inMemory, manifest())
      if (onlyInMemory.length === 0) return null
      const risk = 'a restart would lose them'
      const because = `${onlyInMemory.length} schemas exist only in its memory, not in ${view.topic}: ${risk}`

      return buildRefusal(
        'MEMORY',
        because,
        onlyInMemory.map(describeSchemaVersion),
        advise`run ${kdr('schemas', 'export', 'FILE')}, then run this again with --schemas FILE`,
      )
    },
  })

/**
 * Refuses an import if the registry has other schemas than the manifest. Confluent's registry would answer with error
 * 42205, and kdr never forces the import.
 */
export const noUnexpectedSchemasGuard = <T>(manifest: () => readonly SchemaKey[]): Guard<T> =>
  defineGuard({
    name: 'EMPTY',
    needs: ['registry'],
    check: (now) => {
      const stored = getRegistryView(now)?.stored
      if (stored?.known !== true)
        return buildUnknownRefusal(
          'EMPTY',
          `the schemas of the registry could not be read: ${stored?.why ?? 'the registry could not be read'}`,
          [],
        )

      const foreign = listUnexpectedSchemas(manifest(), stored.value.keys)
      if (foreign.length === 0) return null
      const because = `${foreign.length} schemas in the registry are not in the manifest`

      return buildRefusal(
        'EMPTY',
        because,
        foreign.map(describeSchemaVersion),
        'compare the registry with the manifest by hand: kdr overwrites nothing',
      )
    },
  })
