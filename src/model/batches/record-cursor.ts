// Walks through the encoded records of a batch without making an object for any of them.

/** A varint of this many bytes has 49 bits, which a number holds exactly. */
const MAX_EXACT_VARINT_BYTES = 7

/** The cursor's fields describe the record that `read` has read last. */
export class RecordCursor {
  readonly bytes: Buffer
  timestampDelta = 0
  offsetDelta = 0
  /** The position of the key. From there to `end`, a record is the same in any batch. */
  keyAt = 0
  /** The position after the record. */
  end = 0
  #at = 0
  #isValid = true

  constructor(bytes: Buffer) {
    this.bytes = bytes
  }

  /** Reads the first fields of the record at this position. */
  read(at: number): void {
    this.#at = at
    this.#isValid = true
    const length = this.#readVarint()
    this.end = this.#at + length
    this.#at += 1 // attributes, unused
    this.timestampDelta = this.#readVarint()
    this.offsetDelta = this.#readVarint()
    this.keyAt = this.#at
  }

  /** Reads a record, and tells whether its numbers are exact and its key, value and headers fill its length. */
  check(at: number): boolean {
    this.read(at)
    this.#skipField(-1)
    this.#skipField(-1)
    let headers = this.#readVarint()
    for (; headers > 0 && this.#isValid; headers -= 1) {
      this.#skipField(0)
      this.#skipField(-1)
    }
    return this.#isValid && headers === 0 && this.#at === this.end && this.end <= this.bytes.length
  }

  /** Skips a field with a length before it. `leastLength` is -1 if the field may be null. */
  #skipField(leastLength: number): void {
    const length = this.#readVarint()
    if (length < leastLength) this.#isValid = false
    else if (length > 0) this.#at += length
  }

  #readVarint(): number {
    // Nearly all values have one or two bytes, and need no floating point.
    const low = this.bytes[this.#at] ?? 0x80
    const high = low < 0x80 ? 0 : (this.bytes[this.#at + 1] ?? 0x80)
    if (high >= 0x80) return this.#readLongVarint()
    this.#at += low < 0x80 ? 1 : 2
    const value = (low & 0x7f) | (high << 7)
    return (value >>> 1) ^ -(value & 1)
  }

  #readLongVarint(): number {
    let value = 0
    for (let count = 0, scale = 1; count < MAX_EXACT_VARINT_BYTES; count += 1, scale *= 0x80) {
      const byte = this.bytes[this.#at++] ?? 0x80
      value += (byte & 0x7f) * scale
      if (byte < 0x80) return value % 2 === 0 ? value / 2 : -(value + 1) / 2
    }
    this.#isValid = false
    return 0
  }
}
