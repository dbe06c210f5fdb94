// The memory for the manifest of a backup that no machine here could hold: kdr's writer makes it, and `kdr backup show`
// reads it.
import { rmSync } from 'node:fs'
import path from 'node:path'
import { generateBackup } from '../archive.mjs'

const PARTITIONS = 200_000
/** The bytes of a segment in a large backup. */
const SEGMENT = 12e6

const writeAndRead = async (machine, terabytes) => {
  const store = path.join(machine.home, 'manifest')
  try {
    const written = await generateBackup(
      store,
      PARTITIONS,
      machine,
      Math.ceil((terabytes * 1e12) / SEGMENT / PARTITIONS),
    )
    return { written, read: await machine.run([...machine.program, 'backup', 'show', 'latest', '--store', store]) }
  } finally {
    rmSync(store, { recursive: true, force: true })
  }
}

/** Both rows share one backup. */
export const manifest = ({ terabytes }) => {
  let both = null
  const row = (key, words) => ({
    what: `Peak memory of ${words} the manifest of ${terabytes} TB, 200,000 partitions`,
    unit: 'MiB',
    target: () => 300,
    run: async (machine) => {
      both ??= writeAndRead(machine, terabytes)
      return { ours: (await both)[key].rss }
    },
  })
  return [row('written', 'writing'), row('read', 'reading')]
}
