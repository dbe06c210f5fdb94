// The texts that an operator types to approve a number. A question that asks for a bare figure, such as `0`, reads like
// a typing error. So it asks for a `phrase`, and the figure alone, the `challenge`, approves too.
import { plural } from '../units.ts'

/** Where kdr asks although its count is 0, records that it does not count are at risk. */
const phraseRecordLoss = (records: number): string =>
  records === 0 ? 'accept a possible loss' : `lose ${plural(records, 'record')}`

/** `records` is the largest possible number of lost records, or null if kdr knows no limit. */
export const askForRecordLoss = (records: number | null) =>
  records === null
    ? { challenge: 'unknown', phrase: 'accept an unknown loss' }
    : { challenge: `${records}`, phrase: phraseRecordLoss(records) }

/** A single topic is approved by its name, and needs no phrase. */
export const phraseTopicDeletion = ({ topics }: { readonly topics: readonly unknown[] }): string | undefined =>
  topics.length === 1 ? undefined : `delete ${topics.length} topics`
