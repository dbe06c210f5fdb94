// Runs all checks of `kdr readiness`, which say what would hurt if disaster struck now, and sorts the worst first. The
// checks of backups and drills are here; the others are in the files beside this one.

import { compact } from '../../collections.ts'
import { advise, kdr, kdrNext, type Message, uniqueMessages } from '../../model/advice.ts'
import { type Capability, findLack, isManagedService } from '../../model/capabilities.ts'
import { toEvidence, toPlainWord } from '../../model/evidence.ts'
import { nameScenario } from '../../model/survey.ts'
import { formatInstant, minutes, plural } from '../../units.ts'
import { explainUnreachable } from '../diagnosis/unreachable.ts'
import { CHECK_SEVERITIES, type CheckOutcome, type CheckResult, failCheck } from '../findings.ts'
import { BACKUP_DRILL_CHECK } from './backup-drill.ts'
import {
  describeAge,
  formatAge,
  passReadiness,
  type ReadinessCheck,
  type ReadinessFacts,
  unknownReadiness,
} from './check.ts'
import { CLUSTER_READINESS_CHECKS, TOPIC_READINESS_CHECKS } from './cluster.ts'
import { DEPLOYMENT_CHECK } from './deployment.ts'
import { PAIR_READINESS_CHECKS } from './pair.ts'
import { PLATFORM_READINESS_CHECKS } from './platform.ts'
import { RESTORE_READINESS_CHECKS } from './restore.ts'

const SET_STORE_HINT = 'set backup: { store: … } in the configuration: a folder or s3://bucket/prefix'

const checkLastBackup = ({ backups, survey: { takenAt: now }, limits }: ReadinessFacts): CheckOutcome | null => {
  if (!backups.known) return unknownReadiness(backups.why, backups.hint ?? SET_STORE_HINT)

  const { last, ofOthers, partial } = backups.value
  const partialNote = partial === undefined ? '' : `; ${partial} has only some topics`
  const otherClusterNote =
    ofOthers === true ? '; the store has backups with another cluster id, and a rebuilt cluster has a new one' : ''
  const install = kdr('readiness', 'install')
  if (last === null)
    return failCheck(
      `there is no complete backup of this cluster${partialNote}${otherClusterNote}`,
      'make one, then schedule them',
      [kdr('backup', 'create'), install],
    )

  const text = `${last.name} is ${describeAge(now, last.at)}`
  if (now - last.at <= limits.backup) return passReadiness(toEvidence(1, 'backup'), text)
  const evidence = `${text}, older than ${formatAge(limits.backup)}: later records exist only in the cluster`

  return failCheck(
    evidence + partialNote,
    'back up more often',
    [kdr('backup', 'create', '--incremental'), install],
    'high',
  )
}

/**
 * How long `kdr protect`, which backs up continuously, may go without a backup. On an idle cluster it writes one every
 * 10 min, and the interval of its `--every` flag comes on top.
 */
const PROTECT_SILENCE_MS = minutes(15)

/** Checks that kdr protect still writes backups. The check does not apply where scheduled jobs make them. */
const checkProtection = ({ backups, survey: { takenAt: now } }: ReadinessFacts): CheckOutcome | null => {
  const protectedAt = backups.known ? backups.value.protectedAt : undefined
  if (protectedAt === undefined) return null
  const text = `the last complete backup of kdr protect is ${describeAge(now, protectedAt)}`
  if (now - protectedAt <= PROTECT_SILENCE_MS) return passReadiness(toEvidence(1, 'backup'), text)
  return failCheck(`${text}: it has stopped, or it fails`, 'read its log, or install it again', [
    kdr('readiness', 'install', 'protect'),
  ])
}

const checkLastVerification = ({ backups, survey: { takenAt: now }, limits }: ReadinessFacts): CheckOutcome | null => {
  // If there is no store or no backup, `checkLastBackup` already reports that.
  if (!backups.known || (backups.value.last === null && backups.value.verified === null)) return null

  const { verified: found } = backups.value
  const [create, verify, install] = [
    kdr('backup', 'create'),
    kdr('backup', 'verify', 'latest'),
    kdr('readiness', 'install'),
  ]
  if (found === null)
    return failCheck(
      'no backup of this cluster was ever verified: it may be unreadable',
      'verify the last one, then do it every week',
      [verify, install],
    )

  const text = `the last verification, of ${found.name}, is ${describeAge(now, found.at)}`
  if (found.outcome === 'corrupt')
    return failCheck(`${text} and found damage`, 'make a new full backup and verify it', [create, verify], 'critical')
  if (found.outcome === 'incomplete')
    return failCheck(`${text} and found it incomplete`, 'make a complete backup and verify it', [create, verify])
  if (now - found.at <= limits.verified) return passReadiness(toEvidence(1, 'verification'), text)
  return failCheck(text, 'verify a backup every week', [verify, install])
}

const ARCHIVE_NAME_PREFIXES = ['full_backup_', 'incremental_backup_']

const checkExpiryRules = ({ backups }: ReadinessFacts): CheckOutcome | null => {
  const rules = backups.known ? backups.value.expiryRules : undefined
  if (rules === undefined) return null
  if (!rules.known)
    return unknownReadiness(
      rules.why,
      'check that no rule expires or archives backups; on S3, grant s3:GetLifecycleConfiguration',
      'low',
    )

  const harmful = rules.value
    .filter(({ prefix }) => ARCHIVE_NAME_PREFIXES.some((name) => name.startsWith(prefix) || prefix.startsWith(name)))
    .map((rule) => {
      const when =
        'days' in rule ? `after ${plural(rule.days, 'day')}` : `from ${formatInstant(rule.date).slice(0, 10)} on`
      const action = rule.archiveClass === undefined ? 'expires archives' : `moves archives to ${rule.archiveClass}`
      return `the lifecycle rule ${rule.id} ${action} ${when}`
    })
  if (harmful.length === 0)
    return passReadiness(
      toEvidence(1, 'bucket'),
      'no lifecycle rule expires current archives, or makes them unreadable',
    )
  return failCheck(
    `${harmful.join('; ')}, although later backups may still need them`,
    advise`let the bucket expire or archive only noncurrent versions,
      and delete old backups with ${kdr('backup', 'prune')}`,
  )
}

const checkDrills = ({ drills, drillsUnseen, survey, limits }: ReadinessFacts): CheckOutcome | null => {
  const now = survey.takenAt
  const all = drills.map(({ scenario, last }) => ({ scenario: nameScenario(scenario, survey), last }))
  const neverDrilled = all.filter(({ last }) => last === null).map(({ scenario }) => scenario)
  const overdue = all.flatMap(({ scenario, last }) =>
    last !== null && now - last > limits.drill ? [{ scenario, last }] : [],
  )
  if (neverDrilled.length + overdue.length === 0)
    return passReadiness(toEvidence(all.length, 'drill'), `each scenario within ${formatAge(limits.drill)}`)
  if (drillsUnseen !== undefined)
    return unknownReadiness(
      `kdr cannot see the drills of other machines: ${drillsUnseen}`,
      'let kdr read the backup store: drills leave their results there',
    )

  const text = compact([
    neverDrilled.length > 0 && `no drill is known of ${neverDrilled.join(', ')}`,
    overdue.length > 0 &&
      `too long ago: ${overdue.map(({ scenario, last }) => `${scenario} (${formatAge(now - last)})`).join(', ')}`,
  ])
  const commands = [...neverDrilled, ...overdue.map(({ scenario }) => scenario)].map((scenario) =>
    kdr('drill', scenario),
  )

  return failCheck(
    text.join('; '),
    'drill each scenario every month: a drill breaks only a disposable cluster',
    commands,
  )
}

const READINESS_CHECKS: readonly ReadinessCheck[] = [
  DEPLOYMENT_CHECK,
  ...CLUSTER_READINESS_CHECKS,
  ...TOPIC_READINESS_CHECKS,
  ...PLATFORM_READINESS_CHECKS,
  ...PAIR_READINESS_CHECKS,
  { id: 'backup', title: 'Last backup', severity: 'critical', evaluate: checkLastBackup },
  { id: 'protect', title: 'kdr protect', severity: 'medium', evaluate: checkProtection },
  { id: 'backup-verified', title: 'Last verified backup', severity: 'high', evaluate: checkLastVerification },
  { id: 'backup-expiry', title: 'Lifecycle rules of the bucket', severity: 'high', evaluate: checkExpiryRules },
  ...RESTORE_READINESS_CHECKS,
  BACKUP_DRILL_CHECK,
  { id: 'drills', title: 'Drills', severity: 'low', evaluate: checkDrills },
]
export const READINESS_CHECK_IDS: readonly string[] = READINESS_CHECKS.map(({ id }) => id)

/** A result as `kdr readiness` prints it. Its JSON has every field, and calls the detail `evidence`. */
export interface ReadinessResult extends Required<Omit<CheckResult, 'detail'>> {
  readonly evidence: Message
  /** The configuration accepts this finding, so it does not affect the overall result. */
  readonly accepted: boolean
}

const RESULT_RANK = { FAIL: 0, UNKNOWN: 1, NOT_CHECKED: 2, PASS: 3 } as const

/**
 * The feature that a check needs of the cluster, by the check's id. If a managed service does not offer the feature,
 * the check is skipped.
 */
const CAPABILITY_BY_CHECK: Readonly<Record<string, Capability>> = {
  disks: 'diskSizes',
  'restore-space': 'diskSizes',
  throttles: 'reassignments',
  'quorum-size': 'quorum',
  'min-isr': 'minIsr',
  'min-isr-blocks': 'minIsr',
  'unclean-election': 'uncleanElection',
}
/** The checks that are skipped for a managed service, which chooses its own defaults and hides its Kafka version. */
const SERVICE_OWNED_CHECKS: ReadonlySet<string> = new Set(['new-topics', 'version'])

const explainNotChecked = ({ survey }: ReadinessFacts, id: string, { result }: CheckOutcome): string | null => {
  if (SERVICE_OWNED_CHECKS.has(id) && isManagedService(survey)) return 'the service decides this'
  const capability = CAPABILITY_BY_CHECK[id]
  return result === 'UNKNOWN' && capability !== undefined ? findLack(survey, capability) : null
}

const compareResults = (a: ReadinessResult, b: ReadinessResult): number =>
  Number(a.accepted) - Number(b.accepted) ||
  Number(a.result === 'PASS') - Number(b.result === 'PASS') ||
  CHECK_SEVERITIES.indexOf(a.severity) - CHECK_SEVERITIES.indexOf(b.severity) ||
  RESULT_RANK[toPlainWord(a.result)] - RESULT_RANK[toPlainWord(b.result)]

/**
 * Returns the fix for a check that could not see the cluster. If neither Kafka nor the platform answers, it also
 * returns that as the evidence, so that all such checks name the same cause.
 */
const explainUnseen = ({ survey }: ReadinessFacts): { readonly fix: Message; readonly evidence?: string } => {
  const unreachable = explainUnreachable(survey)
  return unreachable === null
    ? { fix: advise`${kdrNext('doctor')} says what kdr needs to see it` }
    : { fix: unreachable.advice, evidence: unreachable.why }
}

/** Runs all checks, and sorts them by severity with the passed ones last. Checks that do not apply are left out. */
export const checkReadiness = (facts: ReadinessFacts, accepted: readonly string[]): readonly ReadinessResult[] =>
  READINESS_CHECKS.flatMap(({ id, title, severity, evaluate, acceptsSingly }): ReadinessResult[] => {
    const answer = evaluate(facts, accepted)
    if (answer === null) return []
    const withoutFix = { id, title, severity, fix: null, commands: [], accepted: false }
    const skipped = explainNotChecked(facts, id, answer)
    if (skipped !== null) return [{ ...withoutFix, result: 'NOT_CHECKED', evidence: skipped }]
    const { detail: evidence, commands = [], ...outcome } = answer
    const result = { ...withoutFix, ...outcome, evidence, commands: uniqueMessages(commands) }
    if (answer.result === 'PASS') return [result]
    const isAccepted = accepted.includes(id) && !(acceptsSingly && answer.result === 'FAIL')
    return [{ ...result, ...(result.fix === null && explainUnseen(facts)), accepted: isAccepted }]
  }).sort(compareResults)

/**
 * Returns the overall result of the checks above `low`: `findings` if one has failed, else `unknown` if one is unknown.
 */
export const summarizeReadiness = (results: readonly ReadinessResult[]): 'ready' | 'findings' | 'unknown' => {
  const important = results.filter(({ severity, accepted }) => severity !== 'low' && !accepted)
  if (important.some(({ result }) => result === 'FAIL')) return 'findings'
  return important.some(({ result }) => result === 'UNKNOWN') ? 'unknown' : 'ready'
}
