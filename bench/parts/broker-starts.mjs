// How long the recovery of many brokers takes if each needs 5 min to start. It runs in the simulation, so the times are
// the same on every machine.
import { rmSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { build } from 'esbuild'

const OUTAGES = [
  { down: '10 of 30', brokers: 30, racks: ['c'], minutes: 15 },
  { down: '33 of 100', brokers: 100, racks: ['c'], minutes: 15 },
  { down: 'all 30', brokers: 30, racks: ['a', 'b', 'c'], minutes: 45 },
]
const MODES = { kraft: 'KRaft', zookeeper: 'ZooKeeper' }

const loadSimulation = async () => {
  // The bundle must lie where it finds kdr's packages.
  const bundle = new URL(`../../.cache/slow-starts-${process.pid}.mjs`, import.meta.url)
  await build({
    entryPoints: [fileURLToPath(new URL('../../test/simulated/slow-starts.ts', import.meta.url))],
    outfile: fileURLToPath(bundle),
    bundle: true,
    platform: 'node',
    format: 'esm',
    packages: 'external',
  })
  return import(bundle).finally(() => rmSync(bundle))
}

export const brokerStarts = () => {
  let loading
  return OUTAGES.flatMap(({ down, brokers, racks, minutes }) =>
    Object.entries(MODES).map(([mode, name]) => ({
      what: `start ${down} brokers, ${name} (simulated)`,
      unit: 'min',
      target: () => minutes,
      run: async () => {
        loading ??= loadSimulation()
        return { ours: (await (await loading).measureRackRecovery(mode, brokers, racks)) / 60 }
      },
    })),
  )
}
