// Lists the anonymous Docker volumes that removed containers have left behind, for `kdr diagnose`. They may still hold
// a node's data. Names and commands are never wrapped, so that they can be copied.
import { valueForDisplay } from '../../../model/known.ts'
import type { Survey } from '../../../model/survey.ts'
import { wrapText } from '../../output/text.ts'

export const listDetachedVolumes = ({ members }: Survey) =>
  valueForDisplay(members, []).flatMap(({ name, detached }) =>
    detached === undefined ? [] : [{ node: name, ...detached }],
  )

/**
 * Formats a block of lines for each node that may have left a volume. `matches` are the volumes that may be the node's.
 * The command `search` shows their contents, and `attach` creates the node's container on them.
 */
export const formatDetachedVolumes = (survey: Survey, width: number): readonly (readonly string[])[] =>
  listDetachedVolumes(survey).map(({ node, matches, isChosen, attach, search }) => [
    ...wrapText(`${node} may have left its data on an anonymous volume`, width),
    ...matches.flatMap(({ volume, path, contents }) => [volume, ...wrapText(`for ${path}: ${contents}`, width, '  ')]),
    ...(search === null
      ? []
      : [...wrapText("kdr reads volumes only as root on the engine's host. To search them from here:", width), search]),
    ...wrapText(
      isChosen ? 'If this is its data, attach it again:' : 'kdr chooses none. Put the right one in place of VOLUME:',
      width,
    ),
    attach,
  ])
