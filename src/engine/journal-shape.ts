// Checks that a journal line has the fields that its readers need. The hash chain shows a change only in the next line, so the last line,
// and the line right before a break, must be checked directly.
import { parseInstant } from '../units.ts'
import type { JournalEntry } from './events.ts'

type Check = (value: unknown) => boolean
type Fields = Readonly<Record<string, Check>>

const isObject = (value: unknown): value is Readonly<Record<string, unknown>> => typeof value === 'object' && value !== null && !Array.isArray(value)

const text: Check = (value) => typeof value === 'string'
const number: Check = (value) => Number.isFinite(value)
const flag: Check = (value) => typeof value === 'boolean'
const any: Check = () => true
const list =
  (item: Check): Check =>
  (value) =>
    Array.isArray(value) && value.every(item)
const orNull =
  (check: Check): Check =>
  (value) =>
    value === null || check(value)
/** An older kdr does not write this field. */
const maybe =
  (check: Check): Check =>
  (value) =>
    value === undefined || value === null || check(value)
const object =
  (fields: Fields): Check =>
  (value) =>
    isObject(value) && Object.entries(fields).every(([name, check]) => check(value[name]))

const texts = list(text)
const actor = object({ user: text, host: text, pid: number })
const preview = object({ sentence: text, changes: texts, commands: texts })
const gate = object({ effect: text, ask: text, challenge: text, text: texts, flags: texts })
const step = { step: text, key: text }
const page = { role: text, by: text, cause: text, alert: maybe(text), resolves: maybe(texts) }

const STARTED: Fields = {
  run: text,
  scenario: text,
  title: text,
  cluster: text,
  platform: text,
  identity: text,
  options: any,
  mode: text,
  actor,
  rtoTargetSeconds: number,
  rpoTargetRecords: orNull(number),
  rpoTargetSeconds: maybe(number),
  pastRunsSeconds: list(number),
  fence: number,
  planDigest: text,
  config: maybe(text),
  clusterFlags: maybe(texts),
}

const FINISHED: Fields = {
  run: text,
  outcome: text,
  examined: maybe(object({ what: text, count: number })),
  exitCode: number,
  rtoSeconds: orNull(number),
  rpoRecords: orNull(number),
  rpoSeconds: maybe(number),
  lossAccepted: maybe(texts),
  why: text,
  hint: orNull(text),
}

const SHAPES: Readonly<Record<JournalEntry['type'], Fields>> = {
  'run.started': STARTED,
  'run.resumed': { mode: text, actor, fence: number, reason: orNull(text) },
  'phase.started': { phase: text, title: text },
  'phase.finished': { phase: text, seconds: number },
  'choice.made': { choose: text, title: maybe(text), branch: text, because: text },
  'gate.asked': { ...step, gate },
  'gate.answered': { ...step, approved: flag, by: text, answer: text },
  'guard.refused': { ...step, guard: text, because: text, protects: texts, forced: flag },
  'step.intent': { ...step, effect: text, target: any, preview, optional: maybe(flag) },
  'step.acted': step,
  'step.settled': { ...step, title: maybe(text), effect: text, target: any, detail: text, seconds: number, proves: orNull(text), lossSeconds: maybe(number) },
  'step.nothing': { ...step, why: text },
  'step.failed': { ...step, title: maybe(text), why: text, hint: orNull(text), kind: text },
  'step.skipped': { ...step, reason: text },
  'failure.answered': { ...step, choice: text, by: text },
  'evidence.kept': { file: text, sha256: text },
  note: { text },
  'cluster.sampled': { partitions: maybe(number), underReplicated: orNull(number), leaderless: orNull(number), consumerLag: orNull(number) },
  'rto.used': { percent: number, elapsedSeconds: number, rtoTargetSeconds: number, rpoSeconds: orNull(number), rpoTargetSeconds: orNull(number) },
  'page.begun': { ...page, text },
  'page.ended': { ...page, delivered: flag, why: orNull(text) },
  'run.finished': FINISHED,
  'drill.scored': { acknowledged: number, lost: number, problems: texts },
}

const SHAPE_OF = new Map(Object.entries(SHAPES).map(([type, fields]) => [type, object(fields)]))

/** Deeper than any target. Deeper values would exhaust the stack of code that walks through them. */
const DEEPEST = 100

const isShallow = (value: unknown, left = DEEPEST): boolean => {
  if (typeof value !== 'object' || value === null) return true
  return left > 0 && Object.values(value).every((item) => isShallow(item, left - 1))
}

/** For types that only a newer kdr has, checks just the fields that all lines have. */
export const isJournalLine = (value: unknown): boolean =>
  isObject(value) &&
  typeof value['type'] === 'string' &&
  typeof value['seq'] === 'number' &&
  typeof value['at'] === 'string' &&
  !Number.isNaN(parseInstant(value['at'])) &&
  isShallow(value) &&
  (SHAPE_OF.get(value['type'])?.(value) ?? true)
