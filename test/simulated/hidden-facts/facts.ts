// Finds the facts of a survey by walking through it, and makes them unknown. Every `Known` value is a fact, however
// deeply it is nested.
import { type Known, known, unknown } from '../../../src/model/known.ts'
import { PartitionTable } from '../../../src/model/partitions.ts'

export interface Fact {
  /** The path of a `Known` value, such as `members.volumes.state`, or a read, such as `platform.replicas()`. */
  readonly kind: string
  /** The node, broker or topic that it is about; null: all of them. */
  readonly of: string | null
}

export const HIDDEN_REASON = 'hidden by the test'

export const covers = (hidden: Fact, { kind, of }: Fact): boolean =>
  hidden.kind === kind && (hidden.of === null || hidden.of === of)

/** Collects facts, and lists each kind for every single node and for all nodes. */
export class FactSet {
  readonly #owners = new Map<string, Set<string | null>>()

  readonly add = ({ kind, of }: Fact): void => {
    this.#owners.set(kind, (this.#owners.get(kind) ?? new Set()).add(of))
  }

  list(): readonly Fact[] {
    return [...this.#owners].flatMap(([kind, owners]) => [...new Set([null, ...owners])].map((of) => ({ kind, of })))
  }
}

type Fields = Readonly<Record<string, unknown>>

interface Visitor {
  readonly enters: (path: string) => boolean
  readonly change: (observed: Known<unknown>, fact: Fact) => Known<unknown>
}

const nameItem = (item: unknown, index: number): string => {
  const { name, id, member } = Object(item) as Fields
  return String([name, id, member].find((each) => typeof each === 'string' || typeof each === 'number') ?? index)
}

const mapItems = <T>(items: readonly T[], change: (item: T, index: number) => T): readonly T[] => {
  const changed = items.map(change)
  return changed.some((item, index) => item !== items[index]) ? changed : items
}

const mapFields = (fields: Fields, visitor: Visitor, { kind, of }: Fact): Fields => {
  const isFact = typeof fields['known'] === 'boolean' && 'by' in fields
  let result = fields
  for (const [field, value] of Object.entries(fields)) {
    if (typeof value !== 'object') continue
    const path = isFact ? kind : `${kind}${kind && '.'}${field}`
    const changed = visitor.enters(path) ? mapFacts(value, visitor, { kind: path, of }) : value
    if (changed !== value) result = { ...result, [field]: changed }
  }
  return isFact ? (visitor.change(result as never, { kind, of }) as never) : result
}

/** Copies only the objects in which the visitor changes something. */
const mapFacts = <T>(value: T, visitor: Visitor, at: Fact = { kind: '', of: null }): T => {
  if (typeof value !== 'object' || value === null) return value
  const mapItem = (item: unknown, name: string) => mapFacts(item, visitor, { kind: at.kind, of: at.of ?? name })
  if (Array.isArray(value)) return mapItems(value, (item, index) => mapItem(item, nameItem(item, index))) as T
  if (value instanceof Map) return new Map([...value].map(([key, item]) => [key, mapItem(item, String(key))])) as T
  if (value instanceof PartitionTable) {
    const topics = mapFacts(value.topics, visitor, at)
    // The rows say with null that their eligible leader replicas are unknown.
    if (!visitor.change(known(null, ''), { kind: `${at.kind}.elr`, of: null }).known)
      return value.map((row) => ({ ...row, elr: null, lastKnownElr: null })) as T
    return topics === value.topics ? value : (PartitionTable.of(topics, [...value.rows()]) as T)
  }
  return Object.getPrototypeOf(value) === Object.prototype ? (mapFields(value as Fields, visitor, at) as T) : value
}

/** Changes what kdr sees of a state. It returns the same copy each time, because polls compare their surveys. */
export type View = <State extends object>(state: State) => State

const createView = (visitor: Visitor): View => {
  const copies = new WeakMap<object, object>()
  return (state) => {
    if (!copies.has(state)) copies.set(state, mapFacts(state, visitor))
    return copies.get(state) as typeof state
  }
}

/** Replaces the value of a fact wherever it is known. */
export const replaceFact = (fact: Fact, change: (value: never, by: string) => Known<unknown>): View =>
  createView({
    enters: (path) => fact.kind.startsWith(path),
    change: (observed, at) =>
      observed.known && covers(fact, at) ? change(observed.value as never, observed.by) : observed,
  })

export const hideFact = (fact: Fact): View => replaceFact(fact, (_, by) => unknown(HIDDEN_REASON, by))

/** Reports each known fact that a judgement looks at. Hiding any other fact cannot change its answer. */
export const watchFacts = (onRead: (fact: Fact) => void, onFound: (fact: Fact, isKnown: boolean) => void): View =>
  createView({
    enters: () => true,
    change: (observed, fact) => {
      onFound(fact, observed.known)
      if (!observed.known) return observed
      return {
        value: observed.value,
        by: observed.by,
        get known() {
          onRead(fact)
          return true as const
        },
      }
    },
  })
