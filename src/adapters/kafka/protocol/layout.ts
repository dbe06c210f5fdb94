// Layouts describe the fields of flexible messages (KIP-482) in their order on the wire. One layout gives the type, the
// encoder and the decoder.
//
// For example, `struct({ name: str, count: i32 })` writes and reads `{ name: 'orders', count: 3 }`.
import type { TopicPartition } from '../../../ports/kafka.ts'
import type { WireReader, WireWriter } from './wire.ts'

/** The layout of one field or struct. It writes a value of type `In`, and reads one of type `Out`. */
export interface WireLayout<In, Out = In> {
  readonly write: (writer: WireWriter, value: In) => unknown
  readonly read: (reader: WireReader) => Out
  /**
   * Marks a field that writes the same bytes in every request. The encoder must not look it up in the request's value:
   * a value from a run's journal throws when a missing field is read.
   */
  readonly isConstant?: true
  /** Converts each value before it is written. */
  readonly from: <T>(convert: (value: T) => In) => WireLayout<T, Out>
  /** Converts each value after it is read. */
  readonly map: <T>(convert: (value: Out) => T) => WireLayout<In, T>
}

const defineLayout = <In, Out = In>(
  write: (writer: WireWriter, value: In) => unknown,
  read: (reader: WireReader) => Out,
): WireLayout<In, Out> => ({
  write,
  read,
  from: (convert) => defineLayout((writer, value) => write(writer, convert(value)), read),
  map: (convert) => defineLayout(write, (reader) => convert(read(reader))),
})

type AnyLayout = WireLayout<never, unknown>
/** The type of the value that a layout writes. */
export type Encoded<Layout> = Layout extends { readonly write: (writer: WireWriter, value: infer In) => unknown }
  ? In
  : never
/** The type of the value that a layout reads. */
export type Decoded<Layout extends AnyLayout> = ReturnType<Layout['read']>

/** A part of a response that is read by hand. */
export const readWith = <Out>(read: (reader: WireReader) => Out) => defineLayout<never, Out>(() => {}, read)

/** The layout of a type that `WireWriter` and `WireReader` have a method for. */
const primitive = <Type extends 'i8' | 'i16' | 'i32' | 'i64' | 'f64' | 'bool' | 'bytes' | 'uuid'>(type: Type) =>
  defineLayout<ReturnType<WireReader[Type]>>(
    (writer, value) => writer[type](value as never),
    (reader) => reader[type]() as ReturnType<WireReader[Type]>,
  )

export const i8 = primitive('i8')
export const i16 = primitive('i16')
export const i32 = primitive('i32')
export const i64 = primitive('i64')
export const f64 = primitive('f64')
export const bool = primitive('bool')
export const blob = primitive('bytes')
export const uuid = primitive('uuid')
export const u16 = i16
  .from((value: number) => (value > 0x7fff ? value - 0x10000 : value))
  .map((value) => value & 0xffff)
export const strOrNull = defineLayout<string | null>(
  (writer, value) => writer.string(value),
  (reader) => reader.nullableString(),
)
export const str: WireLayout<string> = strOrNull.map((text) => text ?? '')

/** A null array is read as an empty one. */
export const arrayOf = <In, Out>(item: WireLayout<In, Out>) =>
  defineLayout<readonly In[] | null, readonly Out[]>(
    (writer, items) => writer.array(items, item.write),
    (reader) => reader.array(item.read),
  )

export const i32s = arrayOf(i32)

const asConstant = <Out>(layout: WireLayout<undefined, Out>): WireLayout<undefined, Out> => ({
  ...layout,
  isConstant: true,
})

/** A field of a request that always has this value. */
export const fixed = <In>(layout: WireLayout<In, unknown>, value: NoInfer<In>) =>
  asConstant(layout.from((_: undefined) => value))

/** A field of a response that kdr does not use. */
export const skipped = (layout: AnyLayout) => layout.map(() => undefined)

type LayoutFields = Readonly<Record<string, AnyLayout>>
type EncodedFields<Fields> = {
  readonly [Key in keyof Fields as undefined extends Encoded<Fields[Key]> ? never : Key]: Encoded<Fields[Key]>
}
/** The value from which a struct is written. It is null if all fields are fixed. */
type StructInput<Fields> = keyof EncodedFields<Fields> extends never ? null : EncodedFields<Fields>
type DecodedFields<Fields extends LayoutFields> = {
  readonly [Key in keyof Fields as Decoded<Fields[Key]> extends undefined ? never : Key]: Decoded<Fields[Key]>
}

/** Reads the fields in their order into `into`. It leaves out those that yield no value, such as `skipped` ones. */
const readFields = <T>(reader: WireReader, fields: LayoutFields, into: Record<string, unknown>): T => {
  for (const key in fields) {
    const value = fields[key]?.read(reader)
    if (value !== undefined) into[key] = value
  }
  return into as T
}

/**
 * Returns the layout of fields that are not followed by tagged fields. Whole responses use it, so that kdr stops
 * reading after the last field that it needs.
 */
export const untagged = <Fields extends LayoutFields>(fields: Fields) =>
  defineLayout<StructInput<Fields>, DecodedFields<Fields>>(
    (writer, value) => {
      for (const key in fields) {
        const field = fields[key]
        field?.write(writer, (field.isConstant ? undefined : (value as Record<string, never> | null)?.[key]) as never)
      }
    },
    (reader) => readFields(reader, fields, {}),
  )

const NO_TAGS = asConstant(
  defineLayout<undefined, void>(
    (writer) => writer.tags(),
    (reader) => reader.tags(),
  ),
)

/** Fields that end with tagged fields: kdr sends none, and skips those that it gets. */
export const struct = <Fields extends LayoutFields>(fields: Fields) =>
  untagged({ ...fields, taggedFields: NO_TAGS }) as unknown as ReturnType<typeof untagged<Fields>>

export const structs = <Fields extends LayoutFields>(fields: Fields) => arrayOf(struct(fields))

/** A request that consists of one list, and perhaps of fixed fields behind it. */
export const listRequest = <In>(
  list: WireLayout<In, unknown>,
  fixedFields: Readonly<Record<string, WireLayout<undefined, unknown>>> = {},
) => {
  const rest = struct(fixedFields)
  return defineLayout<In, unknown>((writer, items) => {
    list.write(writer, items)
    rest.write(writer, null)
  }, list.read)
}

/**
 * Returns a layout that reads the given tagged fields, each by its tag number. It must be the last field of an
 * `untagged` layout.
 */
export const tagged = <Fields extends Readonly<Record<string, readonly [tag: number, layout: AnyLayout]>>>(
  fields: Fields,
) => {
  const byTag = new Map(Object.entries(fields).map(([key, [tag, layout]]) => [tag, { [key]: layout }]))
  return defineLayout<undefined, { readonly [Key in keyof Fields]?: Decoded<Fields[Key][1]> }>(
    NO_TAGS.write,
    (reader) => {
      const values = {}
      reader.tagged((tag, field) => readFields(field, byTag.get(tag) ?? {}, values))
      return values
    },
  )
}

/** A struct after one byte that says whether it is there. */
export const optionalStruct = <In, Out>(layout: WireLayout<In, Out>) =>
  defineLayout<In | null, Out | null>(
    (writer, value) => (value === null ? writer.i8(-1) : layout.write(writer.i8(1), value)),
    (reader) => (reader.i8() < 0 ? null : layout.read(reader)),
  )

/** For how many ms the broker reads no further request. The reader keeps it for the connection. */
export const throttleTime = defineLayout(i32.write, (reader) => {
  reader.throttleTime = reader.i32()
  return reader.throttleTime
})

/** Returns a layout that reads the throttle time, with which most responses begin, and then `layout`. */
export const throttled = <Out>(layout: WireLayout<never, Out>) =>
  defineLayout(layout.write, (reader) => {
    throttleTime.read(reader)
    return layout.read(reader)
  })

type TopicRow = Pick<TopicPartition, 'topic'>

export const groupRowsByTopic = <Row extends TopicRow>(rows: readonly Row[]) => [
  ...Map.groupBy(rows, ({ topic }) => topic),
]

/** One struct for each partition. On the wire they are grouped by topic; in kdr each row names its topic. */
export const partitionRows = <Fields extends LayoutFields>(fields: Fields) => {
  const row = { ...fields, taggedFields: NO_TAGS }
  const { write } = untagged(row) as WireLayout<unknown>
  return defineLayout<readonly (TopicRow & EncodedFields<Fields>)[], readonly (TopicRow & DecodedFields<Fields>)[]>(
    (writer, rows) =>
      writer.array(groupRowsByTopic(rows), (each, [topic, topicRows]) =>
        each.string(topic).array(topicRows, write).tags(),
      ),
    (reader) => {
      const readTopic = () => {
        const topic = reader.string()
        const rows = reader.array(() => readFields<TopicRow & DecodedFields<Fields>>(reader, row, { topic }))
        reader.tags()
        return rows
      }
      return reader.array(readTopic).flat()
    },
  )
}

/** Partition numbers, grouped by topic. */
export const partitionIds = structs({ topic: str, partitions: i32s })
  .from((rows: readonly TopicPartition[]) =>
    groupRowsByTopic(rows).map(([topic, topicRows]) => ({
      topic,
      partitions: topicRows.map(({ partition }) => partition),
    })),
  )
  .map((topics) =>
    topics.flatMap(({ topic, partitions }) => partitions.map((partition): TopicPartition => ({ topic, partition }))),
  )
