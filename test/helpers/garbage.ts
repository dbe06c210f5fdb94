// A test of memory must not count garbage: when V8 collects it depends on the earlier tests of the same worker.
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

setFlagsFromString('--expose-gc')
export const collectGarbage = runInNewContext('gc') as () => void

/** Returns the bytes of all buffers that are still in use. */
export const measureLiveBuffers = (): number => {
  // V8 frees collected buffers in another thread. The second collection waits for that.
  collectGarbage()
  collectGarbage()
  return process.memoryUsage().arrayBuffers
}
