// A backup of 1 GB by four kdr that share it, beside the same by one. All run on this machine, so its cores limit both.
import { rmSync } from 'node:fs'
import path from 'node:path'
import { NAME } from '../lab.mjs'
import { inTurn } from '../measure.mjs'
import { produce } from '../records.mjs'

const WORKERS = 4
const TOPIC = 'shared'
/** Twelve partitions, on all three brokers. */
const PLACES = Array.from({ length: 12 }, (_, at) => (at % 3) + 1).join()

const measureBoth = async ({ home, run, kdr }) => {
  const place = path.join(home, 'backup')
  const create = (...flags) =>
    kdr(['backup', 'create', '--cluster', NAME, '--store', place, '--topic', TOPIC, '--output', 'json', ...flags])
  const fresh = (measured) => async () => {
    rmSync(place, { recursive: true, force: true })
    await run(['sync'])
    const began = performance.now()
    await measured()
    return { wall: (performance.now() - began) / 1000 }
  }
  const together = async () => {
    const [{ out }] = await Promise.all(
      Array.from({ length: WORKERS }, (_, at) => create('--shard', `${at + 1}/${WORKERS}`)),
    )
    await kdr(['backup', 'seal', JSON.parse(out).name, '--store', place])
  }
  const { four, one } = await inTurn(3, { one: fresh(() => create()), four: fresh(together) }, { warm: 0 })
  return { ours: four, theirs: one }
}

export const workers = ({ codecs }) =>
  codecs.map((codec) => ({
    what: `\`kdr backup create\` of 1 GB, ${codec}, by four kdr ÷ by one`,
    lab: 'once',
    target: () => undefined,
    run: async (machine, lab) => {
      await lab.tool('kafka-topics', '--create', '--topic', TOPIC, '--replica-assignment', PLACES)
      try {
        await produce(lab, TOPIC, codec)
        return await measureBoth(machine)
      } finally {
        await lab.remove(TOPIC)
      }
    },
  }))
