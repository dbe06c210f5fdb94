// Turns the bytes of a file that a user brings into text.
import { getBOMEncoding } from '@exodus/bytes/encoding-lite.js'

/** Without a byte order mark, UTF-16 shows by the zero byte of its first character (YAML 1.2, section 5.2). */
const getUnmarkedEncoding = ([first, second]: Uint8Array): string => {
  if (first === 0) return 'utf-16be'
  return second === 0 ? 'utf-16le' : 'utf-8'
}

/**
 * Decodes UTF-8 or UTF-16, as editors and PowerShell save it, and drops the byte order mark. Bytes that are not valid
 * become U+FFFD. With `fatal`, they throw a TypeError instead.
 */
export const decodeText = (bytes: Uint8Array, { fatal = false } = {}): string =>
  new TextDecoder(getBOMEncoding(bytes) ?? getUnmarkedEncoding(bytes), { fatal }).decode(bytes)
