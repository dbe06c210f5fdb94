// For tests of an algorithm's cost. Unlike the wall clock, processor time does not grow on a busy machine.

/** Returns the milliseconds of processor time that this process has used since the call. */
export const startCpuStopwatch = (): (() => number) => {
  const start = process.cpuUsage()
  return () => {
    const { user, system } = process.cpuUsage(start)
    return (user + system) / 1000
  }
}
