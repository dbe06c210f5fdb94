// Builds the view of `kdr diagnose`, which is the data behind both its screen and its JSON. It has the diagnosis, the
// impact on clients, any recovery that is under way or unfinished (the open run), and the advice.
//
// The advice is either `next`, the kdr command to run, or `instead`, a text for what must be done by hand.
//
// `spellCommands` turns each message into a string whose kdr commands have the operator's flags, such as --cluster.
// `Spelt<T>` is the type `T` after that.

import {
  addClientReport,
  type ClientFinding,
  type ClientReport,
  EMPTY_CLIENT_REPORT,
  findVerdictFinding,
} from '../../judgement/diagnosis/client-findings.ts'
import { type ClientImpact, computeClientImpact } from '../../judgement/diagnosis/impact.ts'
import {
  type AdviceRecord,
  formatKdrCommand,
  isNamedLoss,
  listLayoutParts,
  type Message,
  type Spelt,
  spellCommands,
  toAdviceRecord,
  trackCommands,
} from '../../model/advice.ts'
import type { ClientView } from '../../model/client-view.ts'
import { addSelection, type CommandSelection } from '../../model/kdr-command.ts'
import type { DescribedChange } from '../../model/left-changes.ts'
import { type Diagnosis, nameNextCommand, type Survey } from '../../model/survey.ts'
import type { RunStore } from '../../ports/run-store.ts'
import type { Millis } from '../../units.ts'
import type { OpenRun, RunAdvice } from './open-run.ts'

interface DiagnosedCluster {
  /** The flags that a printed command needs to select this cluster. */
  readonly selection?: CommandSelection | undefined
  readonly cluster: string
  /** Whether kdr knows what runs the nodes, such as Kubernetes. If not, it knows only the addresses of the brokers. */
  readonly hasPlatform: boolean
}

/** One way to bring the service back. */
export interface RecoveryChoice {
  /** The scenario under its name on this cluster, or null for the failover. */
  readonly scenario: string | null
  /** The arguments after kdr. */
  readonly command: readonly string[]
  /** The time that this way may take, as its recovery time objective. */
  readonly rto: Millis
  readonly loss: string
}

/** The state of the mirror in the active direction of the cluster's pair. */
export interface MirrorDiagnosis<Text = Message> {
  readonly pair: string
  readonly source: string
  readonly target: string
  readonly state: 'copying' | 'behind' | 'unknown' | 'moving' | 'failed-over'
  readonly text: string
  /** The age of the newest mirrored heartbeat, or null if it is not known. */
  readonly lag: Millis | null
  /** What to do about the mirror once the cluster is healthy, or null if nothing. */
  readonly advice: Text | null
  /** The ways to restore service, with the failover last. Empty unless this is the active cluster and it is down. */
  readonly choices: readonly RecoveryChoice[]
}

/**
 * Everything that `kdr diagnose` reports. Its own `doNot`, `next` and `instead` take the open run into account; those
 * in `diagnosis` do not.
 */
export interface DiagnosisView extends DiagnosedCluster, Pick<Spelt<Diagnosis>, 'doNot' | 'next' | 'instead'> {
  readonly action: RunAdvice['action']
  readonly survey: Survey
  readonly diagnosis: Spelt<Diagnosis>
  /** The diagnosis of the servers alone, without the findings about clients. kdr chooses recoveries by this one. */
  readonly serverDiagnosis: Diagnosis
  readonly clients: Spelt<ClientReport>
  /** The kind of the finding about clients that is the main result, or null if the main result is about the servers. */
  readonly verdictFinding: ClientFinding['kind'] | null
  /** What kdr has read about clients. With `--watch`, the next diagnosis compares its groups with these. */
  readonly clientView?: ClientView | undefined
  readonly impact: ClientImpact
  /** Whether a recovery has just verified the cluster, which includes writes. */
  readonly isVerified?: boolean
  /** The state of the mirror, or null if the cluster belongs to no pair. */
  readonly mirror: MirrorDiagnosis<string> | null
  readonly openRun: OpenRun | null
  /** The open run, described for people. */
  readonly run: string | null
  /** What unfinished and abandoned runs have left changed. */
  readonly left?: readonly DescribedChange<string>[]
  /** The journals in which kdr has looked for the open run. */
  readonly runs?: RunStore
  /** The notes about backup stores from which kdr could not read the runs of colleagues in time. */
  readonly unreadRuns?: readonly string[]
  /** The advice of `instead` as data, with its commands apart from its text. */
  readonly advice: AdviceRecord | null
  /** The records that `instead` gives up, if it names any. */
  readonly repairLoss: string | undefined
  /** `next` as a shell line; null: there is none. */
  readonly command: string | null
}

/** Combines the diagnosis of the servers with the clients, the open run and the mirror into one view. */
export const buildDiagnosisView = (
  cluster: DiagnosedCluster,
  survey: Survey,
  serverDiagnosis: Diagnosis,
  runAdvice: RunAdvice | null,
  mirror: MirrorDiagnosis | null = null,
  clients = EMPTY_CLIENT_REPORT,
): DiagnosisView => {
  const diagnosis = addClientReport(serverDiagnosis, clients)
  const { next, instead } = runAdvice ?? serverDiagnosis
  const { doNot } = runAdvice ?? diagnosis
  const selection = trackCommands(cluster.selection)
  // Advise on the mirror only if the cluster itself needs nothing.
  const mirrorAdvice = serverDiagnosis.verdict === 'healthy' && next.length === 0 ? (mirror?.advice ?? null) : null
  const repair = instead ?? mirrorAdvice

  const texts = {
    diagnosis,
    serverDiagnosis,
    clients,
    impact: computeClientImpact(survey, diagnosis, clients.findings),
    mirror,
    run: runAdvice?.text ?? null,
    doNot,
    next: addSelection(next, selection),
    command: next.length === 0 ? null : formatKdrCommand(nameNextCommand(next, survey)),
    instead: repair,
  }

  return {
    ...cluster,
    selection,
    ...spellCommands(texts, selection),
    survey,
    action: runAdvice === null ? serverDiagnosis.recovery : runAdvice.action,
    verdictFinding: serverDiagnosis.isSlowVerdict
      ? 'unresponsive-broker'
      : (findVerdictFinding(serverDiagnosis, clients)?.kind ?? null),
    openRun: runAdvice?.run ?? null,
    advice: repair === null ? null : toAdviceRecord(repair),
    repairLoss: listLayoutParts(repair ?? '').find(isNamedLoss)?.loss,
  }
}
