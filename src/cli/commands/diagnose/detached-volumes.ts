// The volumes that removed containers have left behind, as kdr diagnose lists them. Names and commands stay whole.
import { valueOr } from '../../../model/known.ts'
import type { Survey } from '../../../model/survey.ts'
import { wrapText } from '../../output/text.ts'

export const listDetachedVolumes = ({ members }: Survey) =>
  valueOr(members, []).flatMap(({ name, detached }) => (detached === undefined ? [] : [{ node: name, ...detached }]))

/** The lines for each node. */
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
