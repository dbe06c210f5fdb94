// Lists unusual facts without judging them: what the running servers keep logging, and nearly full disks. They are for
// the outage that no rule knows, and change neither the verdict nor the exit code. tight-limits.ts adds limits and quotas.
import { compareNames, joinTruncated, takeTurns, unique } from '../../collections.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { escapeControlChars } from '../../model/escaping.ts'
import { maskNumberedWords } from '../../model/formats/log-lines.ts'
import { valueForDisplay } from '../../model/known.ts'
import { type ClusterNode, isQuorumOnly, type RepeatedLine } from '../../model/node.ts'
import type { Survey } from '../../model/survey.ts'
import { hasQuorum } from '../brokers/status.ts'
import { getDiskCapacities } from '../plans/reassignment.ts'
import { isMeasured, listBrokersOnNodes, listVolumeSizes } from '../survey-views.ts'
import { listLeftUpdateStrategies } from '../update-strategy.ts'

/** The kinds of notice, each with its subject. The screen has one label for each subject. */
export const NOTICE_SUBJECTS = {
  'broker-errors': 'logs',
  'repeated-log': 'logs',
  'tight-limit': 'limits',
  quota: 'limits',
  'disk-usage': 'disks',
  'update-strategy': 'platform',
} as const

export type NoticeKind = keyof typeof NOTICE_SUBJECTS

export const isNotice = ({ kind }: { readonly kind: string }): boolean => kind in NOTICE_SUBJECTS

const MAX_NOTICED_LINES = 5
const READ_THE_LOG = 'kdr cannot tell whether clients suffer from that. Read the log of the broker.'

const buildNotice = (kind: NoticeKind, names: readonly string[], text: string, advice: string | null = null) => ({
  kind,
  names,
  text: escapeControlChars(text),
  advice,
  command: null,
})

/** Returns what a node repeats, its errors first. tight-limits.ts reports refused records. */
const pickLines = ({ repeatedLines = [], refusals = [] }: ClusterNode, quoted: string): readonly RepeatedLine[] => {
  const isRefusal = (text: string) =>
    text.includes('append operation') && refusals.some((each) => 'topic' in each && text.includes(`${each.topic}-`))
  const isQuoted = (text: string) => maskNumberedWords(quoted).includes(maskNumberedWords(text))
  const lines = repeatedLines.filter(({ text }) => !isRefusal(text) && !isQuoted(text))
  return lines.sort((a, b) => Number(b.isSevere) - Number(a.isSevere))
}

/** The root cause comes first, because the screen may cut the end. */
const quoteLine = ({ message, exception }: RepeatedLine): string =>
  exception === null || message.includes(exception) ? `"${message}"` : `"${exception}" with "${message}"`

/**
 * Quotes what the servers repeat, unless it is in `quoted`. They take turns, because a consequence on one server is
 * often more frequent than its cause on another. An error begins, or else a server of a failing quorum.
 */
export const noticeRepeatedLines = (survey: Survey, quoted: string) => {
  const byServer = valueForDisplay(survey.members, []).map((node) => {
    const [broker] = listBrokersOnNodes(survey, [node.name])
    const server = { name: `${broker ?? node.name}`, isBroker: broker !== undefined }
    return pickLines(node, quoted).map((line) => ({ ...line, ...server }))
  })
  const rank = ([first]: (typeof byServer)[number]): number =>
    first === undefined ? 0 : 2 * Number(first.isSevere) + Number(!first.isBroker && !hasQuorum(survey))
  const all = takeTurns(byServer.toSorted((a, b) => rank(b) - rank(a) || (b[0]?.count ?? 0) - (a[0]?.count ?? 0)))
  return [...Map.groupBy(all, ({ text, isBroker }) => `${isBroker} ${maskNumberedWords(text)}`).values()]
    .flatMap((same) =>
      same.slice(0, 1).map((first) => ({ ...first, names: unique(same.map(({ name }) => name)).sort(compareNames) })),
    )
    .slice(0, MAX_NOTICED_LINES)
    .map((line) => {
      const { names, isBroker, isSevere } = line
      const servers = isBroker ? nameBrokers(names) : joinTruncated(names)
      const text = `${servers} ${names.length === 1 ? 'keeps' : 'keep'} logging ${quoteLine(line)}`
      return isBroker && isSevere
        ? buildNotice('broker-errors', names, text, READ_THE_LOG)
        : buildNotice('repeated-log', names, text)
    })
}

export const noticeUpdateStrategies = (survey: Survey) =>
  listLeftUpdateStrategies(survey).map(({ name, text, advice, command }) => ({
    ...buildNotice('update-strategy', [name], text, command === null ? advice : `${advice}:`),
    command,
  }))

/** Names the servers with a disk of which at least the share `diskUsed` is used, except for the `reported` brokers. */
export const noticeDisks = (survey: Survey, diskUsed: number, reported: readonly number[] = []) => {
  const ofBrokers = valueForDisplay(survey.brokers, [])
    .filter(({ id }) => !reported.includes(id))
    .flatMap(({ id }) =>
      Array.from(getDiskCapacities(survey, id) ?? [], ([path, size]) => ({
        ...size,
        path,
        name: `${id}`,
        owner: `broker ${id}`,
      })),
    )
  const ofQuorum = valueForDisplay(survey.members, [])
    .filter(isQuorumOnly)
    .flatMap((node) =>
      listVolumeSizes(node)
        .filter(isMeasured)
        .map((disk) => ({ ...disk, name: node.name, owner: node.name })),
    )
  const disks = [...ofBrokers, ...ofQuorum]
    .map((disk) => ({ ...disk, used: 1 - disk.usable / disk.total }))
    .filter(({ used }) => used >= diskUsed)
    .sort((a, b) => b.used - a.used)
  const [fullest] = disks
  if (fullest === undefined) return null

  const others = unique(disks.map(({ owner }) => owner)).slice(1)
  const more = others.length === 0 ? '' : `; also nearly full: ${joinTruncated(others)}`
  const text = `a disk of ${fullest.owner} is ${Math.round(fullest.used * 100)} % full (${fullest.path})${more}`
  return buildNotice('disk-usage', unique(disks.map(({ name }) => name)), text)
}
