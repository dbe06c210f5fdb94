// Counts the work that runs in other threads, such as compression and hashing. Node itself does not list it. Virtual
// time stands still during such work, or a simulated run would depend on the speed of the machine.

let pendingCount = 0

export const hasPendingThreadWork = (): boolean => pendingCount > 0

export const trackThreadWork = <T>(work: Promise<T>): Promise<T> => {
  pendingCount += 1
  return work.finally(() => {
    pendingCount -= 1
  })
}
