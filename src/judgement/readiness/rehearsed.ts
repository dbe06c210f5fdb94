// What a recovery would rely on, and whether anybody has tried it lately: backups, their verification, and drills.
import { examined } from '../../model/evidence.ts'
import { formatInstant, type Instant, type Millis } from '../../units.ts'
import { type Answer, type Check, type Facts, fail, pass, unseen } from './check.ts'

const DAY: Millis = 86_400_000

/** `3 d 4 h`, `2 h 5 min`: an age that people can compare with a schedule. */
const ageWords = (age: Millis): string => {
  const [days, rest] = [Math.floor(age / DAY), age % DAY]
  const [hours, minutes] = [Math.floor(rest / 3_600_000), Math.round((rest % 3_600_000) / 60_000)]
  if (days > 0) return hours === 0 || days > 9 ? `${days} d` : `${days} d ${hours} h`
  return [...(hours > 0 ? [`${hours} h`] : []), ...(hours === 0 || minutes > 0 ? [`${minutes} min`] : [])].join(' ')
}

const since = (now: Instant, at: Instant): string => `${ageWords(Math.max(0, now - at))} old (${formatInstant(at).slice(0, 16).replace('T', ' ')} UTC)`
const STORE = 'set backup: { store: … } in the configuration: a folder or s3://bucket/prefix'
const INSTALL = ['readiness', 'install']

const backup = ({ backups, survey: { takenAt: now }, limits, kdr }: Facts): Answer => {
  if (!backups.known) return unseen(backups.why, backups.hint ?? STORE)
  const { last, ofOthers } = backups.value
  const others = ofOthers === true ? '; the store has backups with another cluster id, and a rebuilt cluster has a new one' : ''
  if (last === null)
    return fail(`there is no complete backup of this cluster${others}`, 'make one, then schedule them', [kdr('backup', 'create'), kdr(...INSTALL)])
  const words = `${last.name} is ${since(now, last.at)}`
  if (now - last.at <= limits.backup) return pass(examined(1, 'backup'), words)
  return fail(
    `${words}, older than ${ageWords(limits.backup)}: later records exist only in the cluster`,
    'back up more often',
    [kdr('backup', 'create', '--incremental'), kdr(...INSTALL)],
    'high',
  )
}

const verified = ({ backups, survey: { takenAt: now }, limits, kdr }: Facts): Answer => {
  // Without a store, the check of the backup says so.
  if (!backups.known || (backups.value.last === null && backups.value.verified === null)) return null
  const { verified: found } = backups.value
  const command = kdr('backup', 'verify', 'latest')
  if (found === null)
    return fail('no backup of this cluster was ever verified: it may be unreadable', 'verify the last one, then do it every week', [command, kdr(...INSTALL)])
  const words = `the last verification, of ${found.name}, is ${since(now, found.at)}`
  if (found.outcome === 'corrupt')
    return fail(`${words} and found damage`, 'make a new full backup and verify it', [kdr('backup', 'create'), command], 'critical')
  if (found.outcome === 'incomplete')
    return fail(`${words} and found it incomplete`, 'make a complete backup and verify it', [kdr('backup', 'create'), command])
  return now - found.at <= limits.verified ? pass(examined(1, 'verification'), words) : fail(words, 'verify a backup every week', [command, kdr(...INSTALL)])
}

const drills = ({ drills: all, drillsUnseen, survey: { takenAt: now }, limits }: Facts): Answer => {
  const never = all.filter(({ last }) => last === null).map(({ scenario }) => scenario)
  const old = all.flatMap(({ scenario, last }) => (last !== null && now - last > limits.drill ? [{ scenario, last }] : []))
  if (never.length + old.length === 0) return pass(examined(all.length, 'drill'), `each scenario within ${ageWords(limits.drill)}`)
  if (drillsUnseen !== undefined)
    return unseen(`kdr cannot see the drills of other machines: ${drillsUnseen}`, 'let kdr read the backup store: drills leave their results there')
  const words = [
    ...(never.length === 0 ? [] : [`no drill is known of ${never.join(', ')}`]),
    ...(old.length === 0 ? [] : [`too long ago: ${old.map(({ scenario, last }) => `${scenario} (${ageWords(now - last)})`).join(', ')}`]),
  ]
  return fail(
    words.join('; '),
    'drill each scenario every month: a drill breaks only a disposable cluster',
    [...never, ...old.map(({ scenario }) => scenario)].map((scenario) => `kdr drill ${scenario}`),
  )
}

export const REHEARSED_CHECKS: readonly Check[] = [
  { id: 'backup', title: 'Last backup', severity: 'critical', ask: backup },
  { id: 'backup-verified', title: 'Last verified backup', severity: 'high', ask: verified },
  { id: 'drills', title: 'Drills', severity: 'low', ask: drills },
]
