// Finds out from inside its pod whether a node hangs. Strimzi's probes keep a frozen pod Ready, and only the nodes
// themselves may connect to a controller, so nothing else shows a hung one.
import { unlessAborted } from '../../../errors.ts'
import { METADATA_LOG_DIR } from '../../../model/disks.ts'
import { type Millis, seconds } from '../../../units.ts'
import { systemClock } from '../../system/clock.ts'
import type { KubeClient } from '../client.ts'
import { execInPod } from '../network/exec.ts'
import type { ExpectedPod } from '../read/roster.ts'
import type { StrimziNode } from './pod-sets.ts'

const HANG_PROBE_TIMEOUT_MS = seconds(3)

/** Prints `state` for each Java process (T: stopped by a signal), and `idle` with the age of the metadata log. */
const PROBE_SCRIPT = `
for f in /proc/[0-9]*/stat; do
  read -r _ name state _ 2>/dev/null < "$f" && [ "$name" = '(java)' ] && echo "state $state"
done
newest=$(ls -t /var/lib/kafka/data*/kafka-log*/${METADATA_LOG_DIR}/*.log 2>/dev/null | head -n 1)
[ -n "$newest" ] && echo "idle $(($(date +%s) - $(stat -c %Y "$newest")))"
`

interface HangSigns {
  readonly isFrozen: boolean
  /** The time since the node last wrote to its metadata log. It is omitted if the probe found no such log. */
  readonly metadataLogIdle?: Millis
}

export const parseHangProbe = (output: string): HangSigns => {
  const states = Array.from(output.matchAll(/^state (\w)$/gm), ([, state]) => state)
  const idle = /^idle (\d+)$/m.exec(output)?.[1]
  return {
    isFrozen: states.length > 0 && states.every((state) => state === 'T'),
    ...(idle !== undefined && { metadataLogIdle: seconds(Number(idle)) }),
  }
}

/**
 * Returns whether an idle controller still appends to the metadata log, so that an old log is a sign of a hang. By
 * default it does every 500 ms, and the value 0 turns that off.
 */
export const writesMetadataWhenIdle = (node: Pick<StrimziNode, 'kafka'> | undefined): boolean => {
  const interval = Number(node?.kafka?.spec?.kafka?.config?.['metadata.max.idle.interval.ms'] ?? 500)
  return interval > 0 && interval <= seconds(10)
}

/**
 * Runs the probe in a node's pod. If that fails, it reports no sign of a hang. Rejects only with the signal's reason.
 */
export const probeHang = (client: KubeClient, { name, container }: ExpectedPod, signal: AbortSignal) => {
  const signalWithTimeout = AbortSignal.any([signal, systemClock.deadline(HANG_PROBE_TIMEOUT_MS)])
  return execInPod(client, name, container?.name ?? '', ['sh', '-c', PROBE_SCRIPT], signalWithTimeout)
    .then(({ stdout }) => stdout)
    .catch(unlessAborted(signal, () => ''))
    .then(parseHangProbe)
}
