// Everything that kdr diagnose says, for its screen and its JSON: the diagnosis, the impact, the open run, and the
// advice with commands as the operator can type them here.
import { type ClientImpact, computeClientImpact } from '../../../judgement/diagnosis/impact.ts'
import { type Diagnosis, nameNextCommand, type Survey } from '../../../model/survey.ts'
import type { Millis } from '../../../units.ts'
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

/** One way to bring the service back. */
export interface RecoveryChoice {
  /** The arguments after kdr. */
  readonly command: readonly string[]
  /** The target for its time. */
  readonly rto: Millis
  readonly loss: string
}

/** The active direction of the cluster's pair. */
export interface MirrorDiagnosis {
  readonly pair: string
  readonly source: string
  readonly target: string
  readonly state: 'copying' | 'behind' | 'unknown' | 'moving' | 'failed-over'
  readonly text: string
  /** The age of the newest mirrored heartbeat; null: not known. */
  readonly lag: Millis | null
  /** What to do about the mirror once the cluster is healthy; null: nothing. */
  readonly advice: string | null
  /** Empty unless this is the active cluster, and it is down. The failover is the last one. */
  readonly choices: readonly RecoveryChoice[]
}

/** `doNot`, `next` and `instead` take the open run into account; those of `diagnosis` do not. */
export interface DiagnosisView extends DiagnosedCluster, Pick<Diagnosis, 'doNot' | 'next' | 'instead'> {
  readonly survey: Survey
  readonly diagnosis: Diagnosis
  readonly impact: ClientImpact
  /** null: the cluster belongs to no pair. */
  readonly mirror: MirrorDiagnosis | null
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
  mirror: MirrorDiagnosis | null = null,
): DiagnosisView => {
  const { doNot, next, instead } = advice ?? diagnosis
  // The survey of a deleted namespace has no name, and a recovery without one could choose another cluster.
  const listMissingName = ([command]: readonly string[]) =>
    command === 'recover' && survey.target.cluster === '' ? ['--cluster', cluster.cluster] : []
  const complete = (words: readonly string[]): readonly string[] =>
    words.length === 0
      ? words
      : addClusterArgs([...words, ...listMissingName(words), ...(advice?.takeOver ?? [])], cluster)
  const format = (words: readonly string[]): string => formatKdrCommand(complete(nameNextCommand(words, survey)))
  const mirrorAdvice = diagnosis.verdict === 'healthy' && next.length === 0 ? (mirror?.advice ?? null) : null
  return {
    ...cluster,
    survey,
    diagnosis,
    impact: computeClientImpact(survey, diagnosis),
    mirror: mirror && {
      ...mirror,
      choices: mirror.choices.map((choice) => ({
        ...choice,
        command: addClusterArgs(nameNextCommand(choice.command, survey), cluster),
      })),
    },
    openRun: advice?.run ?? null,
    run: advice?.text ?? null,
    doNot,
    next: complete(next),
    command: next.length === 0 ? null : format(next),
    instead: instead?.replace(TRAILING_COMMAND_PATTERN, (_, words: string) => format(words.split(' '))) ?? mirrorAdvice,
  }
}
