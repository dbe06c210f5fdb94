// Formats a record as one line of JSON, with the fields of `kcat -J`. A field that is not UTF-8 is base64 instead, and
// a field such as `payload_encoding` says so.
import { isUtf8 } from 'node:buffer'
import type { BatchView } from './batch.ts'
import type { DecodedRecord } from './records.ts'

const formatBytesField = (name: string, bytes: Buffer | null): string => {
  if (bytes === null) return `"${name}":null`
  const text = bytes.toString()
  // Decoding puts the replacement character in place of bytes that are not UTF-8.
  return !text.includes('\ufffd') || isUtf8(bytes)
    ? `"${name}":${JSON.stringify(text)}`
    : `"${name}":"${bytes.toString('base64')}","${name}_encoding":"base64"`
}

/** The list has names and values in turn. If one of them is not text, all are base64. */
const formatHeadersField = ({ headers }: DecodedRecord): string => {
  if (headers.length === 0) return ''
  const items = headers.flatMap(({ key, value }) => [key, value])
  const isText = items.every((bytes) => bytes === null || isUtf8(bytes))
  const list = JSON.stringify(items.map((bytes) => bytes?.toString(isText ? 'utf8' : 'base64') ?? null))
  return `"headers":${list},${isText ? '' : '"headers_encoding":"base64",'}`
}

/** Returns the formatter of a partition's records. No broker has sent them, so `broker` is -1. */
export const createRecordFormatter = (topic: string, partition: number) => {
  const start = `{"topic":${JSON.stringify(topic)},"partition":${partition},"offset":`
  return (record: DecodedRecord, { logAppendTime }: BatchView): string =>
    `${start}${record.offset},"tstype":"${logAppendTime ? 'logappend' : 'create'}","ts":${record.timestamp},"broker":-1,` +
    `${formatHeadersField(record)}${formatBytesField('key', record.key)},${formatBytesField('payload', record.value)}}\n`
}
