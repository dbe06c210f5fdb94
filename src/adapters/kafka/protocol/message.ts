// One kind of request: its key, version and layout. Kafka 3.5, 3.9 and 4.x accept every main version used here (KIP-896 removed
// older ones). Brokers from 2.8 on get an `older` version. If a broker offers neither, kdr finds out before it sends the request.
import type { WireReader, WireWriter } from './wire.ts'

export interface WireMessage<Question, Answer> {
  readonly name: string
  readonly key: number
  readonly version: number
  /** Flexible versions (KIP-482) have tagged fields, also in the header. */
  readonly flexible: boolean
  readonly encode: (writer: WireWriter, request: Question) => void
  readonly decode: (reader: WireReader) => Answer
  /** The message for a broker that does not offer this version yet. */
  readonly older?: WireMessage<Question, Answer>
  /** For a version that takes one item at a time, or not every request: splits or refuses a request, and joins the responses. */
  readonly splitting?: {
    split(request: Question): readonly Question[]
    join(request: Question, answers: readonly Answer[]): Answer
  }
}

export interface ResponseStatus {
  /** 0: no error. */
  readonly error: number
  readonly message: string | null
}

/** The beginning of most responses: the throttle time, which the link handles, and the error of the whole request. */
export const readResponseStatus = (reader: WireReader): ResponseStatus => {
  reader.i32() // throttle time
  return { error: reader.i16(), message: reader.nullableString() }
}

export const groupRowsByTopic = <T extends { readonly topic: string }>(rows: readonly T[]): { readonly topic: string; readonly partitions: readonly T[] }[] => {
  const topics = new Map<string, T[]>()
  for (const row of rows) {
    const list = topics.get(row.topic)
    if (list === undefined) topics.set(row.topic, [row])
    else list.push(row)
  }
  return Array.from(topics, ([topic, partitions]) => ({ topic, partitions }))
}

/** Writes rows by topic. `write` writes what the request has for one partition. */
export const writePartitionRows = <T extends { readonly topic: string }>(
  writer: WireWriter,
  rows: readonly T[],
  write: (list: WireWriter, row: T) => unknown,
): void => {
  writer.array(groupRowsByTopic(rows), (each, { topic, partitions }) => each.string(topic).array(partitions, write).tags())
}

/** The rows of all topics in an answer. `read` reads one partition, without the tagged fields at its end. */
export const readPartitionRows = <T>(reader: WireReader, read: (row: WireReader, topic: string) => T): readonly T[] => {
  const topics = reader.array((each) => {
    const topic = each.string()
    const rows = each.array((row) => {
      const answer = read(row, topic)
      row.tags()
      return answer
    })
    each.tags()
    return rows
  })
  return topics.flat()
}
