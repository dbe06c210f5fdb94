// Checks of the brokers: whether each is there, answers, and has disks that work.
import { examined } from '../../model/evidence.ts'
import type { Survey } from '../../model/survey.ts'
import { few } from '../diagnosis/evidence.ts'
import { brokerStatus } from '../diagnosis/status.ts'
import { type Bars, excused, type Finding, failed, from, type Outcome, passed, unseen } from './check.ts'

export const brokersUp = (survey: Survey, { before }: Bars): Finding => {
  if (!survey.brokers.known) return from(survey.brokers.by, unseen(survey.brokers.why))
  const ids = survey.brokers.value.map((broker) => broker.id)
  if (ids.length === 0) return from(survey.brokers.by, unseen('kdr found no broker'))
  const out = ids.map((id) => ({ id, ...brokerStatus(survey, id) })).filter((seen) => seen.status !== 'up')
  const not = out.filter(({ id }) => !before.brokers.includes(id))
  if (not.length === 0)
    return excused(
      membersMatched(survey, ids.length - out.length, ids.length),
      out.map(({ because }) => because),
      3,
    )
  const blind = not.every((seen) => seen.status === 'unknown')
  const detail = few(
    not.map((seen) => seen.because),
    3,
  )
  return from(survey.brokers.by, blind ? unseen(detail) : failed(detail))
}

/** A node whose broker id is not known may run a broker that counts as missing. */
const membersMatched = (survey: Survey, up: number, total: number): Finding => {
  if (!survey.members.known) return from(survey.members.by, unseen(survey.members.why))
  const matched = new Set(survey.brokers.known ? survey.brokers.value.flatMap((broker) => (broker.member.known ? [broker.member.value] : [])) : [])
  const loose = survey.members.value.filter((member) => member.roles.includes('broker') && !matched.has(member.name)).map((member) => member.name)
  return loose.length > 0
    ? from(survey.members.by, unseen(`which broker ${few(loose)} runs`))
    : from(survey.brokers.by, passed(examined(up, 'broker'), `${up} of ${total} registered and answering`, failed('no broker is up')))
}

interface Directory {
  readonly name: string
  /** The name in `FoundBefore.directories`. */
  readonly key: string
  readonly error: string | null
  readonly used: number | null
}

const directories = (survey: Survey): { readonly seen: readonly Directory[]; readonly blind: readonly string[] } => {
  const seen: Directory[] = []
  const blind: string[] = []
  for (const broker of survey.brokers.known ? survey.brokers.value : []) {
    if (!broker.logDirs.known || broker.logDirs.value.length === 0) {
      blind.push(`broker ${broker.id}${broker.logDirs.known ? '' : ` (${broker.logDirs.why})`}`)
      continue
    }
    for (const { path, error, usableBytes, totalBytes } of broker.logDirs.value) {
      const used = usableBytes === null || totalBytes === null || totalBytes <= 0 ? null : 1 - usableBytes / totalBytes
      seen.push({ name: `broker ${broker.id} ${path}`, key: `${broker.id} ${path}`, error, used })
    }
  }
  return { seen, blind: survey.brokers.known && survey.brokers.value.length > 0 ? blind : ['any broker'] }
}

const DIRS = 'DescribeLogDirs'

export const disk = (survey: Survey, { thresholds }: Bars): Finding => {
  const { seen, blind } = directories(survey)
  const full = seen.filter((dir) => dir.used !== null && dir.used >= thresholds.diskUsed)
  if (full.length > 0) return from(DIRS, failed(few(full.map((dir) => `${dir.name} is ${Math.round((dir.used ?? 0) * 100)} % full`))))
  const sizeless = seen.filter((dir) => dir.used === null && dir.error === null).map((dir) => dir.name)
  if (blind.length + sizeless.length > 0) return from(DIRS, unseen(`disk usage of ${few([...blind, ...sizeless])}`))
  const shares = seen.flatMap(({ used }) => used ?? [])
  const words = `at most ${Math.round(Math.max(0, ...shares) * 100)} % used`
  return from(DIRS, passed(examined(shares.length, 'log directory'), words, unseen('disk usage: no log directory is online')))
}

/** A known problem comes before missing information, and both before PASS. */
const worstOf = (problems: readonly string[], unknown: string | null, otherwise: Outcome): Outcome => {
  if (problems.length > 0) return failed(few(problems))
  return unknown === null ? otherwise : unseen(unknown)
}

export const offlineDirs = (survey: Survey, { before }: Bars): Finding => {
  const { seen, blind: all } = directories(survey)
  // A broker that was already down before the run cannot report its directories.
  const blind = all.filter((name) => !before.brokers.some((id) => name === `broker ${id}` || name.startsWith(`broker ${id} (`)))
  const words = (dirs: readonly Directory[]) => dirs.map((dir) => `${dir.name}: ${dir.error}`)
  const offline = seen.filter((dir) => dir.error !== null)
  const earlier = offline.filter((dir) => before.directories.includes(dir.key))
  const now = offline.filter((dir) => !earlier.includes(dir))
  const online = seen.length - offline.length
  const unknown = blind.length > 0 ? `log directories of ${few(blind)}` : null
  return excused(from(DIRS, worstOf(words(now), unknown, passed(examined(online, 'log directory'), `${online} online`))), words(earlier))
}

/** A broker that does not answer at its advertised address serves no client. */
export const advertised = (survey: Survey, { before }: Bars): Finding => {
  if (!survey.brokers.known) return from(survey.brokers.by, unseen(survey.brokers.why))
  const told = survey.brokers.value.flatMap(({ id, endpoint, advertised: answer }) => (answer === undefined ? [] : [{ id, endpoint, answer }]))
  const words = (brokers: typeof told) => brokers.map(({ id, endpoint }) => `broker ${id} does not answer at its advertised address ${endpoint}`)
  const lost = told.filter(({ answer }) => answer.known && !answer.value)
  const earlier = lost.filter(({ id }) => before.misadvertised.includes(id))
  const now = lost.filter((each) => !earlier.includes(each))
  const blind = told.filter(({ answer }) => !answer.known)
  const unknown = blind.length > 0 ? `whether broker ${few(blind.map(({ id }) => id))} answers at its advertised address` : null
  const answering = told.length - lost.length
  const well = passed(examined(answering, 'broker'), `${answering} answer at their advertised address`, unseen('kdr reached no advertised address'))
  return excused(from('ApiVersions', worstOf(words(now), unknown, well)), words(earlier))
}
