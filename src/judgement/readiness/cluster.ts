// The cluster itself: its health now, room on its disks, what new topics get, certificates and versions.

import { examined } from '../../model/evidence.ts'
import { formatInstant, hours, type Instant, parseInstant, plural } from '../../units.ts'
import { few } from '../diagnosis/evidence.ts'
import { servingBrokers } from '../quorum/quorum-memory.ts'
import { type Answer, type Check, type Facts, fail, pass, SEE_DOCTOR, unseen } from './check.ts'
import { wantedReplicas } from './topics.ts'

const health = ({ diagnosis: { verdict, because, next }, survey, kdr }: Facts): Answer => {
  if (verdict === 'healthy') return pass(examined(servingBrokers(survey).length, 'broker'), because, unseen('no broker serves', SEE_DOCTOR))
  if (verdict === 'unknown') return unseen(because, SEE_DOCTOR)
  const words = `not healthy now (${verdict}): ${because}`
  return fail(words, next.length > 0 ? 'repair it first' : 'kdr diagnose says what to do', [kdr('diagnose')], verdict === 'at-risk' ? 'high' : 'critical')
}

const disks = ({ survey: { brokers }, limits: { diskUsed }, kdr }: Facts): Answer => {
  if (!brokers.known) return unseen(brokers.why, SEE_DOCTOR)
  const seen = brokers.value.flatMap(({ id, logDirs }) => (logDirs.known ? logDirs.value.map((dir) => ({ id, ...dir })) : []))
  const sized = seen.flatMap(({ id, path, usableBytes, totalBytes }) =>
    usableBytes === null || totalBytes === null || totalBytes === 0 ? [] : [{ id, path, used: 1 - usableBytes / totalBytes }],
  )
  const full = sized.filter(({ used }) => used >= diskUsed).sort((a, b) => b.used - a.used)
  const percent = (share: number) => `${Math.round(share * 100)} %`
  if (full.length > 0)
    return fail(
      `${few(
        full.map(({ id, path, used }) => `broker ${id} ${path} ${percent(used)} full`),
        3,
      )}: a broker with a full disk stops`,
      'kdr recover disk-full makes room; or add disks, or shorten the retention of large topics',
      [kdr('recover', 'disk-full', '--dry-run')],
    )
  const [blind] = brokers.value.filter(({ logDirs }) => !logDirs.known)
  if (blind?.logDirs.known === false) return unseen(`the disks of broker ${blind.id}: ${blind.logDirs.why}`, SEE_DOCTOR)
  // Kafka before 3.3 does not report sizes (KIP-827).
  if (sized.length === 0)
    return unseen('the brokers do not report the size of their disks (Kafka 3.3 and later do)', 'watch the disks with the node exporter', 'low')
  return pass(examined(sized.length, 'log directory'), `${percent(Math.max(...sized.map(({ used }) => used)))} used at the most`)
}

/** What a topic gets that names nothing itself, and what Kafka's own topics are created with. */
const DEFAULTS = ['default.replication.factor', 'offsets.topic.replication.factor', 'transaction.state.log.replication.factor'] as const
export const BROKER_SETTINGS: readonly string[] = [...DEFAULTS, 'min.insync.replicas']

const defaults = (facts: Facts): Answer => {
  const { settings, survey } = facts
  const asked = [...settings].flatMap(([id, values]) => (values.known ? [{ id, values: values.value }] : []))
  const [blind] = [...settings].flatMap(([id, values]) => (values.known ? [] : [{ id, why: values.why }]))
  const wanted = wantedReplicas(facts)
  // Only a new topic takes these: those that exist have a check of their own.
  const there = new Set(survey.partitions.known ? survey.partitions.value.topics.map(({ name }) => name) : [])
  const matters = DEFAULTS.filter(
    (key) => !(key.startsWith('offsets.') && there.has('__consumer_offsets')) && !(key.startsWith('transaction.') && there.has('__transaction_state')),
  )
  const low = matters.filter((key) => asked.some(({ values }) => Number(values.get(key) ?? wanted) < wanted))
  if (low.length > 0)
    return fail(
      `${few(low.map((key) => `${key}=${asked.map(({ values }) => values.get(key)).find((value) => Number(value) < wanted)}`))}: new topics begin with too few replicas`,
      `set ${low.map((key) => `${key}=${wanted}`).join(', ')} of every broker, and restart them one by one`,
    )
  if (blind !== undefined) return unseen(`the settings of broker ${blind.id}: ${blind.why}`, SEE_DOCTOR)
  const hidden = matters.filter((key) => asked.some(({ values }) => (values.get(key) ?? null) === null))
  if (hidden.length > 0) return unseen(`the brokers do not report ${few(hidden)}`, 'look at their settings by hand', 'low')
  return pass(examined(asked.length, 'broker'), `new topics get ${wanted} replicas or more`)
}

interface Expiring {
  readonly name: string
  readonly until: Instant
}

/** Why kdr could not ask some brokers. An expired certificate is one such reason. */
const unasked = (servers: Facts['servers']): readonly string[] => {
  if (servers === null) return []
  return servers.known ? [...servers.value].flatMap(([id, facts]) => (facts.known ? [] : [`broker ${id}: ${facts.why}`])) : [servers.why]
}

const certificates = ({ servers, loginUntil, survey: { takenAt: now }, limits }: Facts): Answer => {
  const seen: Expiring[] = loginUntil === null ? [] : [{ name: "kdr's client certificate", until: loginUntil }]
  if (servers?.known === true)
    for (const [id, facts] of servers.value)
      if (facts.known && facts.value.certificateUntil !== null) seen.push({ name: `the certificate of broker ${id}`, until: facts.value.certificateUntil })
  const blind = unasked(servers)
  const expired = blind.find((why) => why.includes('certificate has expired'))
  if (expired !== undefined) return fail(expired, 'renew it, and restart the broker', [], 'critical')
  if (seen.length === 0) return null
  const soon = seen.filter(({ until }) => until - now < limits.certificate).sort((a, b) => a.until - b.until)
  const [first] = soon
  if (first === undefined && blind.length > 0) return unseen(`the certificate of ${few(blind, 1)}`, SEE_DOCTOR)
  if (first === undefined)
    return pass(examined(seen.length, 'certificate'), `valid until ${formatInstant(Math.min(...seen.map(({ until }) => until))).slice(0, 10)} or later`)
  const gone = first.until <= now
  const others = soon.length > 1 ? `, and ${plural(soon.length - 1, 'more', 'more')}` : ''
  return fail(
    `${first.name}${others} ${gone ? 'expired' : 'expires'} on ${formatInstant(first.until).slice(0, 10)}: then nothing connects, kdr neither`,
    'renew it, and restart the broker',
    [],
    gone ? 'critical' : 'high',
  )
}

/** When the releases came out that `ServerFacts` can name. The Apache project repairs the last three, about a year. */
const RELEASED: Readonly<Record<string, string>> = {
  '2.8': '2021-04',
  '3.0': '2021-09',
  '3.4': '2023-02',
  '3.6': '2023-10',
  '3.7': '2024-02',
  '3.8': '2024-07',
  '3.9': '2024-11',
  '4.0': '2025-03',
  '4.1': '2025-09',
}
const SUPPORTED = hours(24 * 365)

const versions = ({ servers, survey: { takenAt: now } }: Facts): Answer => {
  if (servers === null) return null
  if (!servers.known) return unseen(servers.why, SEE_DOCTOR, 'low')
  const seen = [...servers.value].flatMap(([id, facts]) => (facts.known ? [{ id, release: facts.value.release }] : [])).sort((a, b) => a.id - b.id)
  const old = seen.flatMap(({ id, release }) => {
    const since = RELEASED[release ?? ''] ?? ''
    return release !== null && now - parseInstant(since) > SUPPORTED ? [{ id, release, since }] : []
  })
  const [oldest] = [...old].sort((a, b) => (a.since < b.since ? -1 : 1))
  const blind = unasked(servers)
  if (oldest === undefined && blind.length > 0) return unseen(`the version of ${few(blind, 1)}`, SEE_DOCTOR, 'low')
  if (oldest === undefined) return pass(examined(seen.length, 'broker'), 'released within the last year')
  return fail(
    `broker ${few(old.map(({ id }) => id))} ${old.length === 1 ? 'runs' : 'run'} Kafka ${oldest.release}, released in ${oldest.since}`,
    'upgrade the brokers one by one: the Apache project repairs a release for about a year; your vendor may do so for longer',
  )
}

export const CLUSTER_CHECKS: readonly Check[] = [
  { id: 'health', title: 'Health', severity: 'critical', ask: health },
  { id: 'disks', title: 'Room on the disks', severity: 'high', ask: disks },
  { id: 'new-topics', title: 'New topics', severity: 'medium', ask: defaults },
  { id: 'certificates', title: 'TLS certificates', severity: 'high', ask: certificates },
  { id: 'version', title: 'Supported version', severity: 'low', ask: versions },
]
