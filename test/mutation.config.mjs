// vitest's configuration for test/mutation.mjs. Each mutant gets a new worker, which would spend most of its time loading
// hundreds of modules. So the tests are bundled once, after Stryker has put all mutants into the source.
import { readdirSync } from 'node:fs'
import path from 'node:path'
import { buildSync } from 'esbuild'

const SETUP = 'test/helpers/advice-matchers.ts'
const TESTS = readdirSync('test/unit', { recursive: true })
  .filter((file) => /^(judgement\/guards\/|engine\/approval|backup\/prune\/plan).*\.test\.ts$/.test(file))
  // These load whole scenarios or try random input, which every surviving mutant would wait for.
  .filter((file) => !/start-stop(-unknown|-scaled-down)?\.test/.test(file))
  .map((file) => `test/unit/${file}`)
const entryPoints = [SETUP, ...TESTS]

buildSync({
  entryPoints,
  bundle: true,
  splitting: true,
  format: 'esm',
  platform: 'node',
  packages: 'external',
  outbase: '.',
  outdir: 'bundled',
})

const loadBundle = (id) => {
  const file = path.relative('.', id)
  return entryPoints.includes(file)
    ? `import ${JSON.stringify(path.resolve('bundled', file.replace(/ts$/, 'js')))}`
    : null
}

export default {
  plugins: [{ name: 'bundled-tests', enforce: 'pre', load: loadBundle }],
  test: {
    include: TESTS,
    setupFiles: [SETUP],
    isolate: false,
    testTimeout: 60_000,
    server: { deps: { external: [/\/bundled\//] } },
  },
}
