// Reads and writes Kafka's wire format: big-endian integers, varints, compact strings and arrays, UUIDs and tagged
// fields (KIP-482). kafkajs's Encoder and Decoder lack compact nullables and UUIDs, and silently read past the end of
// a short response.

const ZERO_UUID = Buffer.alloc(16)

/** Writes one message body. Compact lengths are written as n + 1; null is 0. */
export class WireWriter {
  #buffer: Buffer
  #length = 0

  constructor(capacity = 256) {
    this.#buffer = Buffer.allocUnsafe(capacity)
  }

  /** Makes room for this many bytes, and returns the position at which to write them. */
  #reserve(bytes: number): number {
    const at = this.#length
    if (at + bytes > this.#buffer.length) {
      const larger = Buffer.allocUnsafe(Math.max(this.#buffer.length * 2, at + bytes))
      this.#buffer.copy(larger, 0, 0, at)
      this.#buffer = larger
    }
    this.#length = at + bytes
    return at
  }

  i8(value: number): this {
    const at = this.#reserve(1)
    this.#buffer[at] = value
    return this
  }

  bool(value: boolean): this {
    return this.i8(value ? 1 : 0)
  }

  i16(value: number): this {
    const at = this.#reserve(2)
    this.#buffer.writeInt16BE(value, at)
    return this
  }

  i32(value: number): this {
    const at = this.#reserve(4)
    this.#buffer.writeInt32BE(value, at)
    return this
  }

  i64(value: bigint): this {
    const at = this.#reserve(8)
    this.#buffer.writeBigInt64BE(value, at)
    return this
  }

  f64(value: number): this {
    const at = this.#reserve(8)
    this.#buffer.writeDoubleBE(value, at)
    return this
  }

  raw(bytes: Buffer): this {
    const at = this.#reserve(bytes.length)
    bytes.copy(this.#buffer, at)
    return this
  }

  /** Writes an unsigned varint, from 0 to 2^32 - 1. */
  uvarint(value: number): this {
    let rest = value >>> 0
    while (rest >= 0x80) {
      this.i8((rest & 0x7f) | 0x80)
      rest >>>= 7
    }
    return this.i8(rest)
  }

  /** Writes a compact string. Pass null only for a nullable field. */
  string(value: string | null): this {
    if (value === null) return this.uvarint(0)
    const bytes = Buffer.from(value, 'utf8')
    return this.uvarint(bytes.length + 1).raw(bytes)
  }

  /** A string in a message before flexible versions. */
  oldString(value: string): this {
    const bytes = Buffer.from(value, 'utf8')
    return this.i16(bytes.length).raw(bytes)
  }

  /** Compact bytes. */
  bytes(value: Buffer): this {
    return this.uvarint(value.length + 1).raw(value)
  }

  /** Writes a compact array. Pass null only for a nullable field. */
  array<T>(items: readonly T[] | null, each: (writer: this, item: T) => unknown): this {
    if (items === null) return this.uvarint(0)
    this.uvarint(items.length + 1)
    for (const item of items) each(this, item)
    return this
  }

  /** An array in a message before flexible versions. */
  oldArray<T>(items: readonly T[], each: (writer: this, item: T) => unknown): this {
    this.i32(items.length)
    for (const item of items) each(this, item)
    return this
  }

  /** Writes a UUID that is given in Kafka's notation, base64url. null is written as the zero UUID. */
  uuid(value: string | null): this {
    return this.raw(value === null ? ZERO_UUID : Buffer.from(value, 'base64url'))
  }

  /** Writes an empty list of tagged fields, because kdr sends none. */
  tags(): this {
    return this.i8(0)
  }

  finish(): Buffer {
    return this.#buffer.subarray(0, this.#length)
  }
}

/** The response ends too early, or has an impossible length. */
export class WireError extends Error {
  override readonly name = 'WireError'
}

const MAX_PREALLOCATED_ITEMS = 16

/** Reads one message body. Throws WireError past its end. */
export class WireReader {
  readonly #buffer: Buffer
  #at = 0
  /** The throttle time of the response in ms, once its layout has read it. */
  throttleTime = 0

  constructor(buffer: Buffer) {
    this.#buffer = buffer
  }

  get remaining(): number {
    return this.#buffer.length - this.#at
  }

  /** Moves past this many bytes, and returns the position at which they begin. */
  #take(bytes: number): number {
    if (bytes < 0 || bytes > this.remaining) throw new WireError(`wanted ${bytes} bytes, ${this.remaining} are left`)
    const at = this.#at
    this.#at = at + bytes
    return at
  }

  i8(): number {
    return this.#buffer.readInt8(this.#take(1))
  }

  bool(): boolean {
    return this.i8() !== 0
  }

  i16(): number {
    return this.#buffer.readInt16BE(this.#take(2))
  }

  i32(): number {
    return this.#buffer.readInt32BE(this.#take(4))
  }

  i64(): bigint {
    return this.#buffer.readBigInt64BE(this.#take(8))
  }

  f64(): number {
    return this.#buffer.readDoubleBE(this.#take(8))
  }

  raw(bytes: number): Buffer {
    const at = this.#take(bytes)
    return this.#buffer.subarray(at, at + bytes)
  }

  uvarint(): number {
    let value = 0
    for (let shift = 0; shift < 35; shift += 7) {
      const byte = this.i8()
      value |= (byte & 0x7f) << shift
      // The byte was read as signed, so it is negative if its top bit says that another byte follows.
      if (byte >= 0) return value >>> 0
    }
    throw new WireError('a varint has more than 5 bytes')
  }

  nullableString(): string | null {
    const length = this.uvarint()
    return length === 0 ? null : this.raw(length - 1).toString('utf8')
  }

  string(): string {
    return this.nullableString() ?? ''
  }

  /**
   * Skips a compact string and returns its position for `stringAt`: some responses have a hundred times as many strings
   * as kdr needs.
   */
  skipString(): number {
    const position = this.#at
    this.#take(Math.max(0, this.uvarint() - 1))
    return position
  }

  /** Reads a string that was skipped. */
  stringAt(position: number): string | null {
    return this.readAt(position, () => this.nullableString())
  }

  /** The position of the next byte, to read from there later. */
  get position(): number {
    return this.#at
  }

  /**
   * Reads from an earlier position, then restores the current one: large responses take less memory as bytes than as
   * objects.
   */
  readAt<T>(position: number, read: (reader: this) => T): T {
    const next = this.#at
    this.#at = position
    try {
      return read(this)
    } finally {
      this.#at = next
    }
  }

  skip(bytes: number): void {
    this.#take(bytes)
  }

  /** Skips a compact array of items that have this many bytes each. */
  skipArray(bytes: number): void {
    this.#take(Math.max(0, this.uvarint() - 1) * bytes)
  }

  /** Calls `each` to read over every item of a compact array. Returns how many there are, and keeps nothing of them. */
  skipItems(each: (reader: this) => void): number {
    const count = Math.max(0, this.uvarint() - 1)
    for (let left = count; left > 0; left -= 1) each(this)
    return count
  }

  oldString(): string {
    const length = this.i16()
    return length < 0 ? '' : this.raw(length).toString('utf8')
  }

  /** Compact bytes; empty where they are null. */
  bytes(): Buffer {
    return this.raw(Math.max(0, this.uvarint() - 1))
  }

  nullableArray<T>(each: (reader: this) => T): T[] | null {
    const length = this.uvarint()
    return length === 0 ? null : this.#items(length - 1, each)
  }

  array<T>(each: (reader: this) => T): T[] {
    return this.nullableArray(each) ?? []
  }

  oldArray<T>(each: (reader: this) => T): T[] {
    return this.#items(Math.max(0, this.i32()), each)
  }

  #items<T>(count: number, each: (reader: this) => T): T[] {
    if (count > this.remaining) throw new WireError(`an array of ${count} items cannot fit in ${this.remaining} bytes`)
    // Give a small array its exact size. V8 would allocate 17 slots at the first push, and most arrays here list two or
    // three replicas.
    const items: T[] = count > MAX_PREALLOCATED_ITEMS ? [] : new Array(count)
    for (let at = 0; at < count; at += 1) items[at] = each(this)
    return items
  }

  i32s(): number[] {
    return this.array((reader) => reader.i32())
  }

  /** Reads a UUID, and returns it in Kafka's notation, base64url. Returns null for the zero UUID. */
  uuid(): string | null {
    const bytes = this.raw(16)
    return bytes.equals(ZERO_UUID) ? null : bytes.toString('base64url')
  }

  /** Skips tagged fields: an answer may have some that this version does not know. */
  tags(): void {
    this.tagged(() => {})
  }

  /** Calls `each` with every tagged field: its tag, and a reader for its content only. */
  tagged(each: (tag: number, field: WireReader) => void): void {
    for (let count = this.uvarint(); count > 0; count -= 1) {
      const tag = this.uvarint()
      each(tag, new WireReader(this.raw(this.uvarint())))
    }
  }
}
