// The texts that an operator types to approve a number. They are words, because a question that asks for a bare figure,
// such as `0`, reads like a typing error.
import { plural } from '../units.ts'

/** `maxRecords` is the largest possible number of lost records, or null if kdr knows no limit. */
export const askForRecordLoss = (maxRecords: number | null) => {
  if (maxRecords === null) return { challenge: 'accept an unknown loss' }
  // Where kdr asks although its count is 0, records that it does not count are at risk.
  return { challenge: maxRecords === 0 ? 'accept a possible loss' : `lose ${plural(maxRecords, 'record')}`, maxRecords }
}

/** A single topic is approved by its name. */
export const phraseTopicDeletion = (topics: readonly string[]): string =>
  topics.length === 1 ? topics.join() : `delete ${topics.length} topics`
