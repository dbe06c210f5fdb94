// One project per tier: what is real differs, and so does how long it may take.
import { defineConfig } from 'vitest/config'
import { BaseSequencer, type TestSpecification } from 'vitest/node'

// Every tier is a new process, and would compile the whole source again.
const moduleCache = { fsModuleCache: true, fsModuleCachePath: '.cache/vitest' }

// Simulated runs make many short-lived objects: a larger young generation saves a quarter of their time.
const YOUNG_GENERATION_FLAGS = ['--min-semi-space-size=64', '--max-semi-space-size=64']

// Each backup and each command allocates buffers of some MiB. By default, V8 collects the whole heap after every 64 MiB
// of them, which doubles the time of these tests.
const BUFFER_FLAGS = ['--external-memory-accounted-in-global-limit', '--initial-old-space-size=1024']

const execArgv = [...YOUNG_GENERATION_FLAGS, ...BUFFER_FLAGS]

// In the background, a test gets a twentieth of a core while the machine is busy. All pairs are twenty times the work.
const simulationTimeout = process.env['KDR_TEST_BACKGROUND'] || process.env['KDR_PAIRS'] === 'all' ? 1_800_000 : 120_000

const MATCHERS = 'test/helpers/advice-matchers.ts'

const tier = (name: string, include: string[], test: Record<string, unknown> = {}) => ({
  test: { name, include, ...moduleCache, setupFiles: [MATCHERS], ...test },
})

// Node loads the TypeScript itself. Vite's loader turns every use of an import into a call, which costs a simulation
// about a quarter of its time.
const loader = { viteModuleRunner: false, nodeLoader: false }

/** These files replace modules or their exports. Only Vite's loader supports that. */
const RELOADING_FILES = [
  'test/simulated/restore/{planted-mistakes,restore-libraries}.test.ts',
  'test/unit/adapters/stores/renewed-credentials.test.ts',
]

// Tests without real servers share the modules of their worker: loading the source for each file took longer than the
// tests.
const inProcess = { isolate: false, exclude: RELOADING_FILES, experimental: loader }
const simulation = { testTimeout: simulationTimeout, hookTimeout: simulationTimeout, execArgv }

/** They resume released runs on the simulation, and so need its settings. */
const RELEASED_SIMULATIONS = 'test/released/opens-*.test.ts'

const LONG_SIMULATIONS = ['test/long/{*-simulated,disturbed-calls,hidden-facts}.test.ts']
const long = { testTimeout: 3_600_000, hookTimeout: 600_000 }

/** In a clean checkout, vitest starts the smallest files last. These are small, but take longest. */
const LONGEST_FILES = /\/real\/(backup-round-trip|released-4)\.test\.ts$/

class LongestFirstSequencer extends BaseSequencer {
  override async sort(files: TestSpecification[]) {
    const rank = ({ moduleId }: TestSpecification) => (LONGEST_FILES.test(moduleId) ? 0 : 1)
    return (await super.sort(files)).toSorted((a, b) => rank(a) - rank(b))
  }
}

export default defineConfig({
  test: {
    ...moduleCache,
    sequence: { sequencer: LongestFirstSequencer },
    projects: [
      tier(
        'unit',
        ['unit', 'manual', 'released', 'bundle'].map((folder) => `test/${folder}/**/*.test.ts`),
        {
          ...inProcess,
          exclude: [...RELOADING_FILES, RELEASED_SIMULATIONS],
          testTimeout: 60_000,
          hookTimeout: 60_000,
          setupFiles: [MATCHERS, 'test/helpers/property-seed.ts'],
        },
      ),
      tier('simulated', ['test/simulated/**/*.test.ts', 'test/contract/simulated.test.ts', RELEASED_SIMULATIONS], {
        ...inProcess,
        ...simulation,
      }),
      tier('reloading', RELOADING_FILES, simulation),
      tier('contract', ['test/contract/real-*.test.ts'], { testTimeout: 180_000, hookTimeout: 300_000 }),
      tier('real', ['test/real/**/*.test.ts'], { testTimeout: 300_000, hookTimeout: 600_000 }),
      tier('docker', ['test/docker/**/*.test.ts'], { testTimeout: 300_000, hookTimeout: 600_000 }),
      tier('kubernetes', ['test/kubernetes/**/*.test.ts'], { testTimeout: 300_000, hookTimeout: 600_000 }),
      tier('deployments', ['test/deployments/**/*.test.ts'], { hookTimeout: 600_000 }),
      tier('hosts', ['test/hosts/**/*.test.ts'], { testTimeout: 900_000, hookTimeout: 600_000 }),
      tier('pages', ['test/pages/**/*.test.ts'], { testTimeout: 60_000, hookTimeout: 120_000 }),
      tier('long', ['test/long/**/*.test.ts'], { ...long, exclude: LONG_SIMULATIONS }),
      tier('long-simulated', LONG_SIMULATIONS, { ...inProcess, ...long, execArgv }),
    ],
  },
})
