// The two main parts of a backup drill: restoring a real backup into a lab with the steps of `kdr backup restore`, and
// comparing the lab with the backup.
import { DEFAULT_RESTORE_OPTIONS, type RestoreArchive, type RestoreOptions } from '../../backup/restore/options.ts'
import { createDrillApprover } from '../../engine/approval.ts'
import type { EventSink } from '../../engine/events.ts'
import type { RunResult } from '../../engine/interaction.ts'
import type { Redactor } from '../../engine/redact.ts'
import { errorMessage, KdrError, onKdrError } from '../../errors.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { OperationPorts } from '../../operations/ports.ts'
import { performRun } from '../../operations/run.ts'
import type { World } from '../../operations/world.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import { buildRestoreRunbook } from '../../scenarios/restore/runbook.ts'
import { compareLabWithBackup, type LabComparison } from './compare.ts'
import { keepOnlyRecords } from './records-only.ts'
import type { BackupDrillProblem } from './report.ts'
import { createSlowBrokerHandler } from './slow-broker.ts'

/**
 * The lab of a backup drill. Its restore gets a session of its own, without the team's own steps, a notifier, or a
 * store for sharing its journal. So it cannot reach anything but the lab.
 */
export interface DrillLab {
  readonly world: World
  readonly ports: OperationPorts
  readonly events: EventSink
  readonly redact: Redactor
}

export interface DrilledBackup {
  readonly name: string
  /** The archives of the backup: the full backup first, then the incremental ones. */
  readonly archives: readonly RestoreArchive[]
  /** The topic patterns that the operator gave; empty for all topics. */
  readonly globs: readonly string[]
  /** The topics that the globs select. */
  readonly topics: readonly string[]
}

interface LabRestoreOutcome {
  /** Whether the restore has reached its end, so that there is something to compare. */
  readonly isLoaded: boolean
  readonly problems: readonly BackupDrillProblem[]
}

/**
 * Turns the result of the restore into problems of the drill. A missed time target (exit `breached`) is no problem,
 * because a restore into one local broker says nothing about the time on the real cluster.
 */
const judgeRestore = ({ exit, verdict, why }: RunResult): LabRestoreOutcome => {
  if (exit === 'ok' || exit === 'breached') return { isLoaded: true, problems: [] }
  if (verdict.cause === 'incomplete')
    return { isLoaded: true, problems: verdict.shortfalls.map(({ what }) => ({ kind: 'incomplete', what })) }
  return { isLoaded: false, problems: [{ kind: exit === 'corrupt' ? 'damaged' : 'not-restored', what: why }] }
}

/** Runs the restore, and returns its problems. After an interruption, it throws the reason. */
export const restoreIntoLab = async (
  { world, ports, events, redact }: DrillLab,
  backup: DrilledBackup,
): Promise<LabRestoreOutcome> => {
  // The archives are not verified before the restore. The load checks every checksum anyway, and damage cannot harm a
  // lab.
  const chain = { archives: backup.archives.map(keepOnlyRecords), lossy: null }
  const failureHandler = createSlowBrokerHandler(world.ports.clock)
  const result = await performRun<RestoreOptions>(ports, { onEvent: failureHandler.sink }, async () => ({
    world,
    session: {
      events,
      connect: () => ({ redact }),
      openOperator: async () => ({ approver: createDrillApprover(), failureHandler, mode: 'drill' }),
    },
    runbook: buildRestoreRunbook({ open: async () => chain }),
    options: {
      ...DEFAULT_RESTORE_OPTIONS,
      store: '',
      name: backup.name,
      topics: backup.globs,
      ignoresSchemas: true,
      // The drill proves every stored record, also those that only --restore-purged loads.
      retainedOnly: false,
    },
    need: null,
    skipsBaseline: true,
  }))

  ports.interrupt.signal.throwIfAborted()
  return judgeRestore(result)
}

/** Compares the lab with the backup, and returns errors as problems. After an interruption, it throws the reason. */
export const compareLab = async (
  {
    world: { ports },
    ports: {
      interrupt: { signal },
    },
  }: DrillLab,
  { archives, topics }: DrilledBackup,
  onProgress: (bytes: number) => void,
): Promise<{ readonly comparison: LabComparison | null; readonly problems: readonly BackupDrillProblem[] }> => {
  const readLogStart = async (at: TopicPartition): Promise<bigint> => {
    const [row] = await ports.kafka.offsets({ kind: 'log-start' }, [at], signal)
    if (row?.offset.known === true) return row.offset.value
    throw new KdrError(`the lab does not say where ${formatPartition(at)} begins: ${row?.offset.why ?? 'no answer'}`, {
      code: 'not-compared',
    })
  }

  const toProblem = (error: KdrError): BackupDrillProblem => ({
    kind: error.exit === 'corrupt' ? 'damaged' : 'not-compared',
    what: errorMessage(error),
  })

  return compareLabWithBackup({ archives, topics, kafka: ports.backup, readLogStart, onProgress, signal }).then(
    (comparison) => ({ comparison, problems: [] }),
    onKdrError(signal, (error) => ({ comparison: null, problems: [toProblem(error)] })),
  )
}
