// Keeps the debts of brokers. A debt is a request that can block a thread, and that has no answer yet. Each debt is a
// small file in the state folder, so that all kdr processes count the same ones, also after their sender has ended.
import { mkdirSync, renameSync, writeFileSync } from 'node:fs'
import { hostname } from 'node:os'
import { join } from 'node:path'
import * as v from 'valibot'
import { type Millis, minutes } from '../../../units.ts'
import { readProcessStart } from '../../system/actor.ts'
import { openStateFiles } from '../../system/run-store.ts'
import { BLOCKING_KINDS } from './requests.ts'

const markSchema = v.record(v.string(), v.string())

const debtSchema = v.object({
  id: v.string(),
  cluster: v.string(),
  endpoint: v.string(),
  /** The id of the broker at `endpoint`. Behind a bootstrap address, it may be any of these. */
  brokers: v.pipe(v.array(v.number()), v.readonly()),
  /** The kinds of 0.11.0 that are no longer known all needed a disk. */
  kind: v.fallback(v.picklist(BLOCKING_KINDS), 'disk'),
  request: v.string(),
  subject: v.optional(v.string()),
  sentAt: v.number(),
  /** Set if an operator's command has sent the request, and not one of the jobs that kdr prints. */
  isOperators: v.optional(v.boolean()),
  /** The process that waits for the answer. Null once no answer can reach it. */
  waiter: v.nullable(v.object({ host: v.string(), pid: v.number(), start: v.nullable(v.string()) })),
  /** Set once the answer is overdue, although the broker answers other requests: see `evidence.ts`. */
  marks: v.optional(
    v.object({
      metadata: markSchema,
      ends: markSchema,
      /** The partitions that the request has named. It waits for one of them. */
      suspects: v.pipe(v.array(v.string()), v.readonly()),
      outOfSync: v.optional(v.array(v.string())),
      hasOneDisk: v.optional(v.boolean()),
      threads: v.optional(v.number()),
    }),
  ),
  /** When evidence that can mislead has ended the debt. It holds no read back then, but its thread still counts. */
  lapsedAt: v.optional(v.number()),
})

export type Debt = v.InferOutput<typeof debtSchema>
export type DebtMarks = NonNullable<Debt['marks']>
export type OverdueDebt = Debt & { readonly marks: DebtMarks }

export interface DebtLedger {
  /** Says what an operator deletes to make kdr forget the debts, such as `the folder /state/kdr/owed-answers`. */
  readonly place: string
  /** For a ledger that is kept elsewhere: resolves once kdr has tried to read it, and to write its last changes. */
  readonly loaded?: Promise<void>
  flush?(): Promise<void>
  list(): readonly Debt[]
  write(debt: Debt): void
  remove(debt: Debt): void
}

/** Skips the values that are no debts. */
export const parseDebts = (values: readonly unknown[]): readonly Debt[] =>
  values.map((value) => v.safeParse(debtSchema, value)).flatMap(({ success, output }) => (success ? output : []))

export const isDebtOverdue = (debt: Debt): debt is OverdueDebt => debt.marks !== undefined

let thisProcess: Debt['waiter'] = null

export const getThisProcess = (): Debt['waiter'] => {
  thisProcess ??= { host: hostname(), pid: process.pid, start: readProcessStart(process.pid) }
  return thisProcess
}

export const getDebtAge = ({ sentAt }: Debt): Millis => Math.abs(Date.now() - sentAt)

/** kdr cannot see the processes of another host that shares the state folder. It takes them for ended after this time. */
const FOREIGN_WAITER_MS = minutes(1)

export const hasLiveWaiter = (debt: Debt): boolean => {
  const { waiter } = debt
  if (waiter === null) return false
  if (waiter.host !== hostname()) return getDebtAge(debt) < FOREIGN_WAITER_MS
  return readProcessStart(waiter.pid) === waiter.start
}

/** Opens a ledger that only this process knows. */
export const openMemoryLedger = (): DebtLedger => {
  const debts = new Map<string, Debt>()
  return {
    place: 'this process',
    list: () => [...debts.values()],
    write: (debt) => void debts.set(debt.id, debt),
    remove: ({ id }) => void debts.delete(id),
  }
}

/** The debts that this process could not write. kdr must also work with a state folder that is full or read-only. */
const unwritten = openMemoryLedger()
/** The debts whose files this process could not delete. */
const unremoved = new Set<string>()

export const openFolderLedger = (folder: string): DebtLedger => {
  const files = openStateFiles<unknown>(folder)
  const readFiles = (): readonly Debt[] => {
    try {
      return parseDebts(files.list().map(files.read))
    } catch {
      return []
    }
  }
  return {
    place: `the folder ${folder}`,
    list: () => {
      const all = [...readFiles(), ...unwritten.list()]
      return [...new Map(all.map((debt) => [debt.id, debt])).values()].filter(({ id }) => !unremoved.has(id))
    },
    // The file is not synced, because most debts last for a millisecond.
    write: (debt) => {
      try {
        mkdirSync(folder, { recursive: true, mode: 0o700 })
        writeFileSync(join(folder, `.${debt.id}`), JSON.stringify(debt), { mode: 0o600 })
        renameSync(join(folder, `.${debt.id}`), join(folder, debt.id))
        unwritten.remove(debt)
      } catch {
        unwritten.write(debt)
      }
    },
    remove: (debt) => {
      unwritten.remove(debt)
      try {
        files.remove(debt.id)
      } catch {
        if (files.read(debt.id) !== null) unremoved.add(debt.id)
      }
    },
  }
}
