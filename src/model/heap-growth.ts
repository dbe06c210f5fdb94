// Keeps V8 from collecting garbage too late. While large input is read, its young generation doubles to 128 MiB on Node 24, and the old one
// grows to four times what is in use. That is more than kdr needs for a cluster of 50,000 partitions.
import v8 from 'node:v8'

/** The old generation may grow by this, in percent of what is in use. Less would cost time: V8 would look through everything too often. */
const GROWTH = 100

let held = false

/**
 * From now on, the young generation does not grow, and the old one less. Call it when large input arrives: at the start of kdr, some growth
 * saves time. V8 reads its size limits only when the process starts, but these factors each time.
 */
export const holdHeap = (): void => {
  if (held) return
  held = true
  v8.setFlagsFromString('--semi-space-growth-factor=1')
  v8.setFlagsFromString(`--heap-growing-percent=${GROWTH}`)
}
