// Says which consumer groups a diagnosis watches, and whether it may wait for their next commit.
import { topicGlobToRegExp } from '../../backup/read/topic-selection.ts'
import { DEFAULT_IGNORED_GROUPS, OUTSIDE_LOG_WINDOW_MS } from '../../model/group-progress.ts'
import type { World } from '../world.ts'

export const createIgnoredGroupTest = ({ settings }: World): ((group: string) => boolean) => {
  const ignored = (settings.thresholds.ignoreGroups ?? DEFAULT_IGNORED_GROUPS).map(topicGlobToRegExp)
  return (group) => ignored.some((pattern) => pattern.test(group))
}

/** A second sample of a group takes `OUTSIDE_LOG_WINDOW_MS`. kdr skips it if the operator's --timeout is not longer. */
export const mayWaitForGroups = ({ timeout }: World): boolean =>
  timeout === undefined || timeout > OUTSIDE_LOG_WINDOW_MS
