// One project per tier: what is real differs, and so does how long it may take.
import { defineConfig } from 'vitest/config'
import { BaseSequencer, type TestSpecification } from 'vitest/node'

// Every tier is a new process, and would compile the whole source again.
const experimental = { fsModuleCache: true, fsModuleCachePath: '.cache/vitest' }

// Simulated runs make many short-lived objects: a larger young generation saves a quarter of their time.
const execArgv = ['--min-semi-space-size=64', '--max-semi-space-size=64']

// In the background, a test gets a twentieth of a core while the machine is busy. All pairs are twenty times the work.
const simulationTimeout = process.env['KDR_TEST_BACKGROUND'] || process.env['KDR_PAIRS'] === 'all' ? 1_800_000 : 120_000

const tier = (name: string, include: string[], test: Record<string, unknown> = {}) => ({
  test: { name, include, experimental, setupFiles: ['test/helpers/advice-matchers.ts'], ...test },
})

// From version 24 on, Node loads TypeScript itself. Vite's loader turns every use of an import into a call, which costs
// a simulation about a quarter of its time.
const loader = Number.parseInt(process.versions.node, 10) >= 24 ? { viteModuleRunner: false, nodeLoader: false } : {}

/** These files call `vi.resetModules`, most of them through `useCommandLine`. Only Vite's loader supports that. */
const RELOADING_FILES = [
  'test/simulated/losses/assess-comparison.test.ts',
  'test/simulated/*/{abandon-command,incident-report,left-changes,missing-data,objectives,quiet-cluster,restore-broker-failure}.test.ts',
  'test/simulated/restore/planted-mistakes.test.ts',
  'test/simulated/output/command-screens.test.ts',
  'test/simulated/*/{one-diagnosis,restore-gaps,restore-releases}.test.ts',
  'test/unit/adapters/stores/renewed-credentials.test.ts',
  'test/simulated/diagnosis/{reset-ways-out,shrunken-logs,write-test}.test.ts',
]

// Tests without real servers share the modules of their worker: loading the source for each file took longer than the
// tests.
const inProcess = { isolate: false, exclude: RELOADING_FILES, experimental: { ...experimental, ...loader } }
const simulation = { testTimeout: simulationTimeout, hookTimeout: simulationTimeout, execArgv }

/** In a clean checkout, vitest starts the smallest files last. These are small, but take longest. */
const LONGEST_FILES = /\/real\/(every-scenario-4|backup-round-trip)\.test\.ts$/

class LongestFirstSequencer extends BaseSequencer {
  override async sort(files: TestSpecification[]) {
    const rank = ({ moduleId }: TestSpecification) => (LONGEST_FILES.test(moduleId) ? 0 : 1)
    return (await super.sort(files)).toSorted((a, b) => rank(a) - rank(b))
  }
}

export default defineConfig({
  test: {
    experimental,
    sequence: { sequencer: LongestFirstSequencer },
    projects: [
      tier(
        'unit',
        ['unit', 'manual', 'released', 'bundle'].map((folder) => `test/${folder}/**/*.test.ts`),
        { ...inProcess, testTimeout: 60_000 },
      ),
      tier('simulated', ['test/simulated/**/*.test.ts', 'test/contract/simulated.test.ts'], {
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
      tier('long', ['test/long/**/*.test.ts'], { testTimeout: 3_600_000, hookTimeout: 600_000 }),
    ],
  },
})
