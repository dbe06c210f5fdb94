// The diagnosis rule for a restore that has begun and not ended. It needs no journal of that restore, because the signs
// are in the cluster itself: the fence, and the temporary settings that mark a topic as being loaded. The rule offers
// choices instead of one command, because the same signs may be mere leftovers in a cluster that is in use again.
import { compact } from '../../collections.ts'
import { advise, kdr, type Message, referTo } from '../../model/advice.ts'
import { toEvidence } from '../../model/evidence.ts'
import { isProbeTopic } from '../../model/partitions.ts'
import type { Survey, UnfinishedRestore } from '../../model/survey.ts'
import { plural } from '../../units.ts'
import {
  failCheck,
  type GradedOutcome,
  inconclusiveCheck,
  joinTruncated,
  passCheck,
  unknownCheck,
} from '../findings.ts'
import { getRegistryView } from '../schema-registry.ts'
import { type DiagnosisTableRule, RULE_NOT_APPLICABLE, ruleMatches } from './rules.ts'

/**
 * Returns the topics and groups that show signs of an unfinished restore, or null if kdr has seen none. That is no
 * good news yet: see `checkRestoreFinished`. A topic whose retention a restore has left switched off does not count.
 */
export const findUnfinishedRestore = ({ restoreSigns }: Survey): UnfinishedRestore | null => {
  if (restoreSigns === undefined) return null

  const { loading, fenced } = restoreSigns
  if (!fenced.known) return loading.length > 0 ? { loadingTopics: loading, fencedTopics: [], fencedGroups: [] } : null
  const { topics, groups } = fenced.value
  const hasSigns = loading.length + topics.length + groups.length > 0
  return hasSigns ? { loadingTopics: loading, fencedTopics: topics, fencedGroups: groups } : null
}

const countAndName = (names: readonly string[], noun: string): string | false =>
  names.length > 0 && `${plural(names.length, noun)} (${joinTruncated(names)})`

export const describeUnfinishedRestore = ({ loadingTopics, fencedTopics, fencedGroups }: UnfinishedRestore): string => {
  const loading = countAndName(loadingTopics, 'topic')
  const fenced = compact([countAndName(fencedTopics, 'topic'), countAndName(fencedGroups, 'group')]).join(' and ')
  const signs = compact([
    loading &&
      `${loading} may lack records, and still ${loadingTopics.length === 1 ? 'has' : 'have'} the restore's temporary settings`,
    fenced !== '' && `its DENY ACLs keep clients out of ${fenced}`,
  ])
  return `a restore has not finished: ${signs.join('; ')}`
}

/** Grades the signs for `kdr verify`. */
export const checkRestoreFinished = (survey: Survey): GradedOutcome => {
  const restore = findUnfinishedRestore(survey)
  if (restore !== null) return failCheck(describeUnfinishedRestore(restore))
  const { restoreSigns, partitions } = survey
  if (restoreSigns === undefined) return unknownCheck(partitions.known ? 'the signs of a restore' : partitions.why)
  // The mark of a topic that is being loaded is read together with its cleanup policy.
  const settings = partitions.known
    ? partitions.value.topics.flatMap(({ name, cleanupPolicy }) => (isProbeTopic(name) ? [] : [cleanupPolicy]))
    : [partitions]
  const unread = [restoreSigns.fenced, ...settings].find((fact) => !fact.known)
  if (unread === undefined)
    return passCheck(toEvidence(1, 'check'), 'no topic is being loaded, and no DENY ACL of a restore is left')
  const doubt = `whether a restore has left its DENY ACLs or topic settings: ${unread.why}`
  // Many logins may never read ACLs.
  return unread.code === 'timeout' ? unknownCheck(doubt) : inconclusiveCheck(`not known: ${doubt}`)
}

const describeChoices = (): Message =>
  advise`choose one. Resume the restore on the machine that has its journal: ${kdr('runs', 'resume')}.
    Or repeat the command that began it, which after a complete loss is: ${kdr('recover', 'complete-loss')}.
    Or, if these topics are in use and have their records, remove what the restore has left (docs/diagnosing.md)`

/** Whether the restore covers the registry's topic. A registry that starts on half of it reuses schema ids. */
const includesSchemas = (survey: Survey, { loadingTopics, fencedTopics }: UnfinishedRestore): boolean =>
  [...loadingTopics, ...fencedTopics].some((topic) => topic === getRegistryView(survey)?.topic)

/** The rule that reports an unfinished restore, once all brokers are up. */
export const unfinishedRestoreRule: DiagnosisTableRule = {
  layer: 'brokers',
  verdict: 'at-risk',
  serves: true,
  overridesUnknown: true,
  scenario: null,
  doNot: [],
  evaluate: ({ survey, status }) => {
    // While a broker is down, its own rule reports the cause.
    if ([...status.values()].some((broker) => broker.status !== 'up')) return RULE_NOT_APPLICABLE

    const restore = findUnfinishedRestore(survey)
    if (restore !== null)
      return {
        ...ruleMatches('at-risk', describeUnfinishedRestore(restore), 'DescribeAcls, DescribeConfigs'),
        advice: referTo('resume', describeChoices()),
        unfinishedRestore: restore,
        blocksServices: includesSchemas(survey, restore),
      }

    const fenced = survey.restoreSigns?.fenced
    return fenced?.known === false
      ? { ...RULE_NOT_APPLICABLE, stillUnknown: `whether a restore has left its DENY ACLs: ${fenced.why}` }
      : RULE_NOT_APPLICABLE
  },
}
