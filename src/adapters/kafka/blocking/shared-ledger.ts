// Shares overdue debts among pods, whose state folders end with them. The local ledger stays the one that is read, so
// kdr goes on with what it knows while the shared place is away.
import { createSerialQueue } from '../../../ports/async.ts'
import { seconds } from '../../../units.ts'
import { type Debt, type DebtLedger, isDebtOverdue, parseDebts } from './debts.ts'

/** Sets these entries, deletes those that are null, and returns all entries. */
type ExchangeEntries = (changes: Readonly<Record<string, unknown>>) => Promise<Readonly<Record<string, unknown>>>

const SHARED_LEDGER_MAX_AGE_MS = seconds(10)

export const shareLedger = (local: DebtLedger, place: string, exchange: ExchangeEntries): DebtLedger => {
  const unsent = new Map<string, Debt | null>()
  const queue = createSerialQueue()
  let syncedAt = performance.now()

  const sync = async () => {
    const changes = Object.fromEntries(unsent)
    const shared = parseDebts(Object.values(await exchange(changes)))
    for (const [id, debt] of Object.entries(changes)) if (unsent.get(id) === debt) unsent.delete(id)
    for (const debt of local.list().filter(isDebtOverdue))
      if (!unsent.has(debt.id) && !shared.some(({ id }) => id === debt.id)) local.remove(debt)
    for (const debt of shared) if (!unsent.has(debt.id)) local.write(debt)
  }
  const trySync = () => {
    syncedAt = performance.now()
    // Changes that could not be sent go with the next attempt.
    return queue(sync).catch(() => {})
  }
  const send = (id: string, debt: Debt | null) => {
    unsent.set(id, debt)
    void trySync()
  }

  return {
    place,
    loaded: trySync(),
    flush: async () => (unsent.size > 0 ? trySync() : undefined),
    list: () => {
      if (performance.now() - syncedAt > SHARED_LEDGER_MAX_AGE_MS) void trySync()
      return local.list()
    },
    write: (debt) => {
      local.write(debt)
      if (isDebtOverdue(debt)) send(debt.id, debt)
    },
    remove: (debt) => {
      const wasShared = local.list().some((each) => each.id === debt.id && isDebtOverdue(each))
      local.remove(debt)
      if (wasShared) send(debt.id, null)
    },
  }
}
