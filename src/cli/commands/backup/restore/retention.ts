// Checks the flags of `kdr backup restore NAME retention`, which sets the retention of topics back to the values in the
// backup, and loads no records.
import { usageError } from '../../../../errors.ts'
import { getRestoreFlag, listRestoreOptions } from '../../../../model/restore-flags.ts'
import { toFlagName } from '../../../flags.ts'

/**
 * Throws a usage error if a flag for loading records was given, because it would have no effect here. In particular,
 * the operator might wrongly expect --exclude-topic to protect a topic from retention.
 */
export const rejectLoadFlags = (given: object): void => {
  const loadFlags = listRestoreOptions(({ needsLoad }) => needsLoad).map(getRestoreFlag)
  const stray = Object.keys(given)
    .map(toFlagName)
    .find((flag) => loadFlags.includes(flag))
  if (stray !== undefined)
    throw usageError(`${stray} does not apply to retention, which loads no records`, 'choose the topics with --topic')
}
