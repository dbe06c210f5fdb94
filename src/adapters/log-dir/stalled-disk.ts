// Finds out whether a disk answers reads. A read of a stalled disk waits in the kernel and cannot be aborted. So kdr
// first tries the disk from processes that it can leave behind.
import { KdrError } from '../../errors.ts'
import type { DiskShell } from './shell.ts'

/** How long a survey waits for a disk. It must still read everything else in time, and the next survey tries again. */
export const SURVEY_PROBE_SECONDS = 2
/** How long a step waits before it gives up reading a node's files. A busy disk may need several seconds. */
export const READ_PROBE_SECONDS = 25

const describeSilence = (waitSeconds: number): string => `the disk gives no answer to a read within ${waitSeconds} s`

export const STALLED_DISK_REASON = describeSilence(SURVEY_PROBE_SECONDS)

/** Defines the shell function `is_stalled SECONDS DIR…`. A read that fails is an answer too. */
export const IS_STALLED_FUNCTION = `is_stalled() {
  readers=; ticks=0; max_ticks=$(($1 * 25)); shift
  for dir; do
    ls -A "$dir" > /dev/null 2>&1 & readers="$readers $!"
    cat "$dir/meta.properties" < /dev/null > /dev/null 2>&1 & readers="$readers $!"
    df -Pk "$dir" < /dev/null > /dev/null 2>&1 & readers="$readers $!"
  done
  for reader in $readers; do
    while kill -0 "$reader" 2> /dev/null; do
      # shellcheck disable=SC2086 # The ids are separate arguments.
      [ "$ticks" -lt "$max_ticks" ] || { kill -9 $readers 2> /dev/null; return 0; }
      if sleep 0.04 2> /dev/null; then ticks=$((ticks + 1)); else sleep 1; ticks=$((ticks + 25)); fi
    done
  done
  return 1
}
`

export const isDiskStalled = async (run: DiskShell, dirs: readonly string[], waitSeconds: number): Promise<boolean> =>
  dirs.length > 0 &&
  (await run(['sh', '-c', `${IS_STALLED_FUNCTION}is_stalled "$@"`, 'kdr', `${waitSeconds}`, ...dirs])).code === 0

export const stalledDiskError = (node: string): KdrError =>
  new KdrError(`cannot read the files of ${node}: ${describeSilence(READ_PROBE_SECONDS)}`, { code: 'data-unreachable' })
