// Opens a temporary lab: a Kafka cluster of local processes for one drill, which is removed when the drill ends. The
// drill's journal and lock are in the lab's folder and are deleted with it, so that no later command offers to resume
// the drill.
import { readFreeBytes } from '../../adapters/system/state-folder.ts'
import { requireJava } from '../../lab/kafka-runtime.ts'
import { getTemporaryLabFolder, removeAbandonedLabs, withTemporaryLab } from '../../lab/temporary-lab.ts'
import type { LabVersion } from '../../model/lab.ts'
import type { LocalState, World } from '../../operations/world.ts'
import { minutes } from '../../units.ts'
import type { Invocation } from '../invocation.ts'
import { buildLabSettings } from './cluster-names.ts'
import { composeWorld } from './compose-world.ts'
import { getLabPaths } from './labs.ts'
import { openLocalState } from './world.ts'

/** The timeout for reading the lab's state. It is long, because a single broker takes the whole load of the drill. */
const LAB_SURVEY_TIMEOUT_MS = minutes(1)

export interface TemporaryWorld {
  readonly world: World

  readonly state: LocalState
}

/**
 * Removes the labs that killed drills have left behind, and checks that Java is installed. The returned `use` starts a
 * new lab, runs `work` in it, and removes it.
 */
export const prepareTemporaryLab = async (invocation: Invocation, progress: (line: string) => void) => {
  const { env, globals, interruption } = invocation
  const paths = getLabPaths(env)
  const folder = getTemporaryLabFolder(paths.home)
  for (const abandoned of await removeAbandonedLabs(paths.home))
    progress(`removed ${abandoned}, which an earlier drill had left`)
  await requireJava()

  const inFolder: Invocation = {
    ...invocation,
    options: {},
    globals: { timeout: LAB_SURVEY_TIMEOUT_MS, ...globals },
    env: { ...env, XDG_STATE_HOME: folder },
  }

  const use = <T>(kafka: LabVersion, work: (opened: TemporaryWorld) => Promise<T>): Promise<T> =>
    withTemporaryLab({ ...paths, kafka, progress, signal: interruption.signal }, async (lab, sasl) => {
      const settings = { ...buildLabSettings(lab.name, lab), sasl }
      const world = await composeWorld({ name: lab.name, kind: 'lab', settings }, 'write', inFolder)
      try {
        return await work({ world, state: await openLocalState(inFolder.env) })
      } finally {
        await world.close()
      }
    })

  return { home: paths.home, folder, freeBytes: readFreeBytes(paths.home), use }
}
