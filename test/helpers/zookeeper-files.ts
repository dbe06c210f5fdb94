// Writes the files of a ZooKeeper server byte by byte, in the format of zookeeper.jute, FileSnap and FileTxnLog.
import { adler32 } from '../../src/model/formats/zookeeper-data.ts'

export const encodeInt32 = (value: number) => {
  const buffer = Buffer.alloc(4)
  buffer.writeInt32BE(value)
  return buffer
}
export const encodeInt64 = (value: bigint) => {
  const buffer = Buffer.alloc(8)
  buffer.writeBigInt64BE(value)
  return buffer
}
export const encodeField = (value: string | Buffer) => {
  const content = Buffer.from(value as string)
  return Buffer.concat([encodeInt32(content.length), content])
}
export const encodeFileHeader = (magic: string) => Buffer.concat([Buffer.from(magic), encodeInt32(2), encodeInt64(0n)])

/** The bytes of one session and one list of ACLs. */
export const encodeDataTree = (nodes: Readonly<Record<string, string>>) =>
  Buffer.concat([
    encodeFileHeader('ZKSN'),
    encodeInt32(1),
    encodeInt64(0x10n),
    encodeInt32(6000),
    encodeInt32(1),
    encodeInt64(1n),
    encodeInt32(1),
    encodeInt32(31),
    encodeField('world'),
    encodeField('anyone'),
    ...Object.entries(nodes).flatMap(([path, data]) => [
      encodeField(path),
      encodeField(data),
      encodeInt64(1n),
      Buffer.alloc(60),
    ]),
    encodeField('/'),
  ])

/** Adds the checksum of all bytes before it, as SnapStream does. */
export const appendChecksum = (content: Buffer) =>
  Buffer.concat([content, encodeInt64(BigInt(adler32(content))), encodeField('/')])

export const encodeSnapshot = (nodes: Readonly<Record<string, string>>) => appendChecksum(encodeDataTree(nodes))

export const encodeLogEntry = (body: Buffer) =>
  Buffer.concat([encodeInt64(BigInt(adler32(body))), encodeField(body), Buffer.from([0x42])])

export const encodeTxn = (zxid: bigint, type: number, record: Buffer, time = 1000n) => {
  const body = Buffer.concat([
    encodeInt64(1n),
    encodeInt32(1),
    encodeInt64(zxid),
    encodeInt64(time),
    encodeInt32(type),
    record,
  ])
  return encodeLogEntry(body)
}
export const encodeCreateTxn = (path: string, data: string) =>
  Buffer.concat([encodeField(path), encodeField(data), encodeInt32(0), Buffer.from([0]), encodeInt32(1)])
export const encodeSetDataTxn = (path: string, data: string) =>
  Buffer.concat([encodeField(path), encodeField(data), encodeInt32(1)])
export const encodeTxnLog = (...entries: readonly Buffer[]) =>
  Buffer.concat([encodeFileHeader('ZKLG'), ...entries, Buffer.alloc(4096)])
