// The fields that each type of journal line must have. Further fields are allowed, because a newer kdr may have written
// the line. A field that an older kdr does not write is `nullish`.
import * as v from 'valibot'
import { isPlainObject } from '../collections.ts'
import { parseInstant } from '../units.ts'
import type { JournalEntry } from './events.ts'

const text = v.string()
const number = v.pipe(v.number(), v.finite())
const anything = v.optional(v.unknown())
/** valibot's own objects and records also accept an array. */
const plainObject = v.custom<Readonly<Record<string, unknown>>>(isPlainObject)
const texts = v.array(text)

const actorSchema = v.object({ user: text, host: text, pid: number })
const previewSchema = v.object({ sentence: text, changes: texts, commands: texts })
const gateSchema = v.object({
  effect: text,
  ask: text,
  challenge: text,
  text: texts,
  flags: texts,
})
const shortfallsSchema = v.array(v.object({ what: text, records: v.nullable(number), accepted: v.boolean() }))
const followUpsSchema = v.array(v.object({ text: text, topics: v.optional(texts), groups: v.optional(texts) }))
const coverageSchema = v.object({ extent: text, what: text })
const lostRecordsSchema = v.pipe(plainObject, v.record(text, number))
const lossFindingSchema = v.object({ witness: text, partitions: lostRecordsSchema, doubts: texts })
const verdictSchema = v.object({
  cause: v.nullable(text),
  detail: v.nullable(text),
  shortfalls: shortfallsSchema,
  coverage: v.array(coverageSchema),
  loss: v.nullish(v.object({ kind: text, records: v.nullable(number), why: v.nullable(text) })),
  incident: v.nullish(v.object({ earlierRuns: texts, over: v.boolean() })),
  incidentTime: v.nullish(v.object({ failedAt: v.nullable(text), seconds: number })),
  left: v.nullish(v.array(v.object({ kind: text, what: text, undo: text, commands: texts }))),
  missedTargets: texts,
  ownSteps: v.object({ leftOut: texts, notDone: texts }),
})
const commandSchema = v.object({ words: texts })
const adviceSchema = v.object({
  command: v.nullable(commandSchema),
  text: v.array(v.union([text, commandSchema])),
})
const downNodeSchema = v.object({
  member: text,
  hasProcess: v.boolean(),
  since: v.nullable(text),
  workedFrom: v.optional(text),
  failingSince: v.optional(text),
  restarts: v.optional(v.object({ count: number, since: text, lastSeconds: number })),
})
const outlineSchema = v.array(v.object({ number: number, title: text }))
const TASK_FIELDS = { step: text, key: text, title: v.nullish(text), number: v.nullish(number) }
const PAGE_FIELDS = {
  role: text,
  by: text,
  cause: text,
  alert: v.nullish(text),
  resolves: v.nullish(texts),
}

const locationSchema = v.union([
  v.object({ context: v.nullable(text), server: text }),
  v.object({ context: v.nullable(text), engine: text, project: text }),
])

const LOCATION_FIELDS = {
  location: v.nullish(locationSchema),
  pairLocations: v.nullish(v.record(text, locationSchema)),
}

const RUN_STARTED_FIELDS = {
  ...LOCATION_FIELDS,
  kdrVersion: v.nullish(text),
  run: text,
  scenario: text,
  title: text,
  cluster: text,
  platform: text,
  identity: text,
  options: anything,
  mode: text,
  actor: actorSchema,
  rtoTargetSeconds: number,
  rpoTargetRecords: v.nullable(number),
  rpoTargetSeconds: v.nullish(number),
  pastRunsSeconds: v.array(number),
  fence: number,
  planDigest: text,
  config: v.nullish(text),
  clusterFlags: v.nullish(texts),
  command: v.nullish(texts),
  earlierRuns: v.nullish(texts),
  faultAt: v.nullish(text),
  ownSteps: v.nullish(v.array(v.object({ id: text, title: text, effect: text, anchor: text }))),
  sharedIn: v.nullish(text),
  outline: v.nullish(outlineSchema),
}

const RUN_FINISHED_FIELDS = {
  run: text,
  outcome: text,
  examined: v.nullish(v.object({ what: text, count: number })),
  exitCode: number,
  verdict: v.nullish(verdictSchema),
  rtoSeconds: v.nullable(number),
  rpoRecords: v.nullable(number),
  rpoSeconds: v.nullish(number),
  lossAccepted: v.nullish(texts),
  why: text,
  hint: v.nullable(text),
  advice: v.nullish(adviceSchema),
  stoppedAt: v.nullish(v.object({ number: number, of: number, title: text })),
}

const FIELDS_BY_TYPE: Readonly<Record<JournalEntry['type'], v.ObjectEntries>> = {
  'run.started': RUN_STARTED_FIELDS,
  'run.resumed': {
    ...LOCATION_FIELDS,
    kdrVersion: v.nullish(text),
    mode: text,
    actor: actorSchema,
    fence: number,
    reason: v.nullable(text),
    copy: v.nullish(text),
    earlierRuns: v.nullish(texts),
    sharedIn: v.nullish(text),
    outline: v.nullish(outlineSchema),
  },
  'phase.started': { phase: text, title: text },
  'phase.finished': { phase: text, seconds: number },
  'choice.made': {
    choose: text,
    title: v.nullish(text),
    branch: text,
    because: text,
    number: v.nullish(number),
  },
  'gate.asked': { ...TASK_FIELDS, gate: gateSchema },
  'gate.answered': { ...TASK_FIELDS, approved: v.boolean(), by: text, answer: text },
  'guard.refused': { ...TASK_FIELDS, guard: text, because: text, protects: texts, forced: v.boolean() },
  'step.intent': {
    ...TASK_FIELDS,
    effect: text,
    target: anything,
    preview: previewSchema,
    optional: v.nullish(v.boolean()),
  },
  'step.acted': { ...TASK_FIELDS, process: v.nullish(v.object({ pid: number, start: text })) },
  'step.settled': {
    ...TASK_FIELDS,
    effect: text,
    target: anything,
    detail: text,
    seconds: number,
    proves: v.nullable(text),
    lossSeconds: v.nullish(number),
    loss: v.nullish(lossFindingSchema),
    shortfalls: v.nullish(shortfallsSchema),
    coverage: v.nullish(coverageSchema),
  },
  'step.nothing': { ...TASK_FIELDS, why: text },
  'step.failed': { ...TASK_FIELDS, why: text, hint: v.nullable(text), kind: text },
  'step.skipped': { ...TASK_FIELDS, reason: text },
  'failure.answered': { ...TASK_FIELDS, choice: text, by: text },
  'loss.found': { loss: lossFindingSchema },
  'baseline.kept': { target: plainObject },
  'schema-ids.reserved': { highestId: number, contexts: v.array(text) },
  'change.confirmed': { task: text, target: plainObject },
  'todo.foreseen': { followUps: followUpsSchema },
  'evidence.kept': { file: text, sha256: text },
  note: { text: text },
  'cluster.sampled': {
    clusterId: v.nullish(text),
    partitions: v.nullish(number),
    underReplicated: v.nullable(number),
    leaderless: v.nullable(number),
    consumerLag: v.nullable(number),
    untimed: v.nullish(texts),
    down: v.nullish(v.array(downNodeSchema)),
  },
  'rto.used': {
    percent: number,
    elapsedSeconds: number,
    rtoTargetSeconds: number,
    rpoSeconds: v.nullable(number),
    rpoTargetSeconds: v.nullable(number),
  },
  'page.begun': { ...PAGE_FIELDS, text: text },
  'page.ended': { ...PAGE_FIELDS, delivered: v.boolean(), why: v.nullable(text) },
  'run.finished': RUN_FINISHED_FIELDS,
  'drill.scored': { acknowledged: number, lost: number, problems: texts },
}

const SCHEMA_BY_TYPE = new Map(Object.entries(FIELDS_BY_TYPE).map(([type, fields]) => [type, v.object(fields)]))

const lineSchema = v.object({
  type: text,
  seq: v.number(),
  at: v.pipe(
    text,
    v.check((at) => !Number.isNaN(parseInstant(at))),
  ),
})

/** No real target is nested this deeply. Deeper values would exhaust the stack of code that walks through them. */
const MAX_NESTING_DEPTH = 100

const isShallow = (value: unknown, depthLeft = MAX_NESTING_DEPTH): boolean => {
  if (typeof value !== 'object' || value === null) return true
  return depthLeft > 0 && Object.values(value).every((item) => isShallow(item, depthLeft - 1))
}

/**
 * Checks that a journal line has the fields that its readers need. The hash chain shows a change only in the next line,
 * so the last line, and the line right before a break, must be checked directly. For types that only a newer kdr has,
 * checks just the fields that all lines have.
 */
export const isJournalLine = (value: unknown): boolean =>
  v.is(lineSchema, value) && isShallow(value) && v.is(SCHEMA_BY_TYPE.get(value.type) ?? anything, value)
