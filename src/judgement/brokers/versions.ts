// Detects that the brokers run different versions of Kafka, as in an upgrade that is under way or has stopped.

import { nameBrokers } from '../../model/broker-names.ts'
import { valueForDisplay } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'

/**
 * Some releases offer the same API versions as earlier ones, so kdr cannot tell them apart. This maps the detected
 * release to the range of releases that it may be.
 */
const RELEASE_RANGES: Readonly<Record<string, string>> = {
  '2.8': '2.8 or earlier',
  '3.4': '3.1 to 3.4',
  '3.6': '3.5 or 3.6',
}
const AFTER_KNOWN_RELEASES = '4.2 or later'

export const nameRelease = (release: string): string => RELEASE_RANGES[release] ?? release

interface VersionGroup {
  readonly version: string
  readonly brokers: readonly number[]
}

/** Groups the brokers that answer by their version of Kafka, with the oldest version first. */
export const groupBrokersByVersion = ({ brokers }: Survey): readonly VersionGroup[] => {
  const versions = valueForDisplay(brokers, []).flatMap(({ id, release }) => {
    // `release` is undefined if kdr has not read it, and null if it is newer than those that kdr knows.
    if (release === undefined) return []
    return [{ id, version: release === null ? AFTER_KNOWN_RELEASES : nameRelease(release) }]
  })
  return [...Map.groupBy(versions, ({ version }) => version)]
    .map(([version, group]) => ({ version, brokers: group.map(({ id }) => id) }))
    .sort((a, b) => (a.version < b.version ? -1 : 1))
}

/** Returns a clause that names the versions, or null if kdr sees only one. */
export const describeMixedVersions = (now: Survey): string | null => {
  const groups = groupBrokersByVersion(now)
  if (groups.length < 2) return null

  const clauses = groups.map(({ version, brokers }) => `${version} on ${nameBrokers(brokers)}`)
  return `the brokers run different versions of Kafka (${clauses.join('; ')})`
}
