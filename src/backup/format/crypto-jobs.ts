// The cryptographic work on the bytes of an archive entry: SHA-256, and encrypting and decrypting the payload of an age
// file (https://age-encryption.org/v1). crypto-threads.ts runs these jobs.
//
// A payload is ChaCha20-Poly1305 in chunks of 64 KiB. The nonce of a chunk has its number and marks the last chunk, so
// a payload that is cut or reordered does not decrypt.

/**
 * Returns the functions that hash, encrypt and decrypt. Worker threads get the source text of this function, so that
 * they need no file of their own, in the sources or in the published package. It must therefore use nothing from
 * outside its body. `free` is called to release the output buffer that Node's cipher allocates for each chunk.
 */
export const createCryptoJobs = (crypto: typeof import('node:crypto'), free: (used: Buffer) => void) => {
  const CHUNK_BYTES = 65_536
  const TAG_BYTES = 16
  const CIPHER_OPTIONS = { authTagLength: TAG_BYTES }

  const countChunks = (bytes: number): number => Math.max(1, Math.ceil(bytes / CHUNK_BYTES))

  const nonce = Buffer.allocUnsafeSlow(12).fill(0)
  /** Returns the nonce of a chunk: its number in the first 11 bytes, and a last byte of 1 for the last chunk. */
  const setNonce = (chunk: number, chunks: number): Buffer => {
    nonce.writeUInt32BE(chunk, 7)
    nonce[11] = chunk === chunks - 1 ? 1 : 0
    return nonce
  }

  /**
   * Returns a function that appends to this memory. It uses `fill`, the only copy into shared memory that is fast.
   */
  const createAppender = ({ buffer, byteOffset, length }: Uint8Array) => {
    const into = Buffer.from(buffer, byteOffset, length)
    let at = 0
    return (bytes: Buffer): void => {
      if (bytes.length > 0) into.fill(bytes, at, at + bytes.length)
      at += bytes.length
      if (bytes.length === CHUNK_BYTES) free(bytes)
    }
  }

  const sha256 = (pieces: readonly Uint8Array[]): string => {
    const hash = crypto.createHash('sha256')
    for (const piece of pieces) hash.update(piece)
    return hash.digest('hex')
  }

  const computePayloadBytes = (contentBytes: number): number => contentBytes + TAG_BYTES * countChunks(contentBytes)

  /** Encrypts the pieces into `into`, which must have exactly the size of the payload. */
  const encrypt = (key: Uint8Array, pieces: readonly Uint8Array[], into: Uint8Array): void => {
    const [secret, append] = [crypto.createSecretKey(key), createAppender(into)]
    const chunks = Math.ceil(into.length / (CHUNK_BYTES + TAG_BYTES))
    // The chunks do not line up with the pieces, so the position in the input carries over from chunk to chunk.
    for (let chunk = 0, pieceIndex = 0, pieceOffset = 0; chunk < chunks; chunk += 1) {
      const cipher = crypto.createCipheriv('chacha20-poly1305', secret, setNonce(chunk, chunks), CIPHER_OPTIONS)
      for (
        let room = CHUNK_BYTES, piece = pieces[pieceIndex];
        room > 0 && piece !== undefined;
        piece = pieces[pieceIndex]
      ) {
        const part = piece.subarray(pieceOffset, pieceOffset + room)
        append(cipher.update(part))
        room -= part.length
        pieceOffset += part.length
        if (pieceOffset === piece.length) [pieceIndex, pieceOffset] = [pieceIndex + 1, 0]
      }
      cipher.final()
      append(cipher.getAuthTag())
    }
  }

  /** Overwrites the payload with its content, and returns the size of that, or null if the payload is damaged. */
  const decrypt = (key: Uint8Array, payload: Uint8Array): number | null => {
    const chunks = Math.ceil(payload.length / (CHUNK_BYTES + TAG_BYTES))
    const contentBytes = payload.length - chunks * TAG_BYTES
    // Reject an impossible length: the last chunk must have a whole authentication tag, and may be empty only if it is
    // the only chunk.
    if (contentBytes < 0 || countChunks(contentBytes) !== chunks) return null

    const [secret, append] = [crypto.createSecretKey(key), createAppender(payload)]
    for (let chunk = 0; chunk < chunks; chunk += 1) {
      const start = chunk * (CHUNK_BYTES + TAG_BYTES)
      const end = Math.min(start + CHUNK_BYTES, payload.length - TAG_BYTES)
      const decipher = crypto.createDecipheriv('chacha20-poly1305', secret, setNonce(chunk, chunks), CIPHER_OPTIONS)
      decipher.setAuthTag(payload.subarray(end, end + TAG_BYTES))
      const content = decipher.update(payload.subarray(start, end))
      try {
        decipher.final()
      } catch {
        return null
      }
      append(content)
    }
    return contentBytes
  }

  return { sha256, computePayloadBytes, encrypt, decrypt }
}
