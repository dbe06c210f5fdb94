// Moves the volume of one node to a small disk in memory, fills it, and plays the driver that grows volumes.
import { runOnMachine } from '../../kubernetes/harness.ts'
import { waitUntil } from '../../real/waiting.ts'
import type { StrimziLab } from './test-cluster.ts'

const MACHINE = 'node1'
const SIZE_MIB = 64

/** The disk is mounted over the volume's folder on one Kubernetes node, so the pod must stay there. */
export const moveToSmallDisk = async (lab: StrimziLab, pod: string) => {
  const volume = `pv/${lab.read(`pvc/data-0-${pod}`, '.spec.volumeName')}`
  const folder = lab.read(volume, '.spec.hostPath.path')
  const run = (script: string) => runOnMachine(MACHINE, 'sh', '-ec', script)
  await lab.pause()
  await lab.removeFromPodSet(pod)
  // The shell stays in the folder that the mount hides.
  run(`cd ${folder}; mount -t tmpfs -o size=${SIZE_MIB}m tmpfs ${folder}; cp -a . ${folder}`)
  lab.pinVolume(pod, MACHINE)
  lab.unpause()
  await lab.waitForCondition(`pod/${pod}`, 'Ready')

  return {
    /** `file` is below the volume. Returns its size in bytes. */
    fill: (file: string): number =>
      Number(
        run(`cd ${folder}; mkdir -p $(dirname ${file}); cat /dev/zero >${file} 2>/dev/null || stat -c %s ${file}`),
      ),
    has: (file: string): boolean => run(`ls ${folder}/${file} 2>/dev/null || true`) !== '',
    /** Waits until the node's claim requests more, and gives it that. */
    growOnRequest: async (): Promise<void> => {
      const claim = `pvc/data-0-${pod}`
      const before = lab.read(claim, '.status.capacity.storage')
      const readRequest = () => lab.read(claim, '.spec.resources.requests.storage')
      await waitUntil(`${claim} requests more`, () => readRequest() !== before, 600_000)
      run(`mount -o remount,size=${SIZE_MIB * 1.5}m ${folder}`)
      const capacity = { storage: readRequest() }
      lab.patch(volume, { spec: { capacity } })
      lab.patch(claim, { status: { capacity } }, '--subresource=status')
    },
    /** The volume has its old data again: for the end of the cluster only. */
    unmount: (): void => void run(`umount --lazy ${folder} 2>/dev/null || true`),
  }
}

export type SmallDisk = Awaited<ReturnType<typeof moveToSmallDisk>>
