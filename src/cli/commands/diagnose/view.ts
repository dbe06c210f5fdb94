// Everything that kdr diagnose says, for its screen and its JSON: the diagnosis, the impact, the open run, and the
// advice with commands as the operator can type them here.
import { type ClientImpact, computeClientImpact } from '../../../judgement/diagnosis/impact.ts'
import { type Diagnosis, nameNextCommand, type Survey } from '../../../model/survey.ts'
import { addClusterArgs, formatKdrCommand } from '../../wiring/cluster-names.ts'
import type { OpenRun, RunAdvice } from './open-run.ts'

interface DiagnosedCluster {
  readonly cluster: string
  /** The value of --config, if the operator gave one: kdr adds it to every command that it prints. */
  readonly config: string | undefined
  /** The same for --store. */
  readonly store?: string | undefined
  /** The flags that name a cluster without a configuration: kdr prints them instead of `--cluster`. */
  readonly flags?: readonly string[] | undefined
  /** false: kdr knows only the addresses of the brokers. */
  readonly hasPlatform: boolean
}

/** `doNot`, `next` and `instead` take the open run into account; those of `diagnosis` do not. */
export interface DiagnosisView extends DiagnosedCluster, Pick<Diagnosis, 'doNot' | 'next' | 'instead'> {
  readonly survey: Survey
  readonly diagnosis: Diagnosis
  readonly impact: ClientImpact
  readonly openRun: OpenRun | null
  /** The same for people. */
  readonly run: string | null
  /** `next` as a shell line; null: there is none. */
  readonly command: string | null
}

/** Advice for a repair by hand may end with the command to run afterwards. It has only plain words. */
const TRAILING_COMMAND_PATTERN = /(?<=: )kdr ((?:recover|runs resume)(?: [\w.,:/@-]+)+)$/

export const buildDiagnosisView = (
  cluster: DiagnosedCluster,
  survey: Survey,
  diagnosis: Diagnosis,
  advice: RunAdvice | null,
): DiagnosisView => {
  const { doNot, next, instead } = advice ?? diagnosis
  const complete = (words: readonly string[]): readonly string[] =>
    words.length === 0 ? words : addClusterArgs([...words, ...(advice?.takeOver ?? [])], cluster)
  const format = (words: readonly string[]): string => formatKdrCommand(complete(nameNextCommand(words, survey)))
  return {
    ...cluster,
    survey,
    diagnosis,
    impact: computeClientImpact(survey, diagnosis),
    openRun: advice?.run ?? null,
    run: advice?.text ?? null,
    doNot,
    next: complete(next),
    command: next.length === 0 ? null : format(next),
    instead: instead?.replace(TRAILING_COMMAND_PATTERN, (_, words: string) => format(words.split(' '))) ?? null,
  }
}
