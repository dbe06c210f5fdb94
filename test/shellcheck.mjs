// npm run check:shell: runs shellcheck on the shell scripts of the project, also on those that are embedded in src.
//
// An embedded script is a top-level constant whose name ends in _SCRIPT, a literal after `'sh', '-c'`, or the result
// of a function in BUILT_SCRIPTS. Most constants are put together from others, so this loads their modules and checks
// the values that kdr really runs.
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { pathToFileURL } from 'node:url'
import { build } from 'esbuild'

const root = path.join(import.meta.dirname, '..')
const output = path.join(root, '.cache', 'shellcheck')

/** Scripts that a function builds, by module: a name, and a call with sample arguments. */
const BUILT_SCRIPTS = {
  'src/adapters/kubernetes/access/secrets.ts': { login: `buildLoginScript('kafka-acls', '--command-config', true)` },
  'src/adapters/process/start-script.ts': {
    start: `renderStartScript(
      { name: 'kafka1', home: '/a b', argv: ['java', 'kafka.Kafka'] },
      { argv: ['kafka-storage', 'format'], dirs: ['/a b/data', '/more'], guarded: true },
    )`,
  },
}

/** shellcheck knows neither zsh nor fish. The tests of completion run these scripts in their shells. */
const OTHER_SHELLS = ['ZSH_SCRIPT', 'FISH_SCRIPT']

const read = (file) => readFileSync(path.join(root, file), 'utf8')
const listed = execFileSync('git', ['ls-files', '--cached', '--others', '--exclude-standard'], { cwd: root })
const files = String(listed).trim().split('\n')
const sources = files.filter((file) => /^src\/.*\.ts$/.test(file))

const isShellFile = (file) => file.endsWith('.sh') || (!path.extname(file) && /^#!.*\b(ba)?sh\b/.test(read(file)))

/** The scripts of one module: by name, an expression that gives the script inside that module. */
const listScriptExpressions = (file) => {
  const constants = Array.from(read(file).matchAll(/^(?:export )?const (\w+_SCRIPT) =/gm), ([, name]) => name)
  return [
    ...constants.filter((name) => !OTHER_SHELLS.includes(name)).map((name) => [name, name]),
    ...Object.entries(BUILT_SCRIPTS[file] ?? {}),
  ]
}

/** Bundles the modules that have scripts, each with a further export of their values, and loads the bundle. */
const loadModuleScripts = async () => {
  const modules = sources.filter((file) => listScriptExpressions(file).length > 0)
  const exportScripts = ({ path: absolute }) => {
    const file = path.relative(root, absolute)
    if (!modules.includes(file)) return undefined
    const rows = listScriptExpressions(file).map(([name, text]) => `{ name: '${file}/${name}', text: ${text} }`)
    return { contents: `${read(file)}\nexport const shellScripts = [${rows.join(', ')}]`, loader: 'ts' }
  }

  const outfile = path.join(output, 'scripts.mjs')
  const contents = modules.map((file, at) => `export { shellScripts as of${at} } from './${file}'`).join('\n')
  await build({
    stdin: { contents, resolveDir: root },
    bundle: true,
    packages: 'external',
    platform: 'node',
    format: 'esm',
    outfile,
    plugins: [{ name: 'export-scripts', setup: (bundler) => bundler.onLoad({ filter: /\.ts$/ }, exportScripts) }],
  })
  return Object.values(await import(pathToFileURL(outfile).href)).flat()
}

/** Short scripts that stand where they are run. A word takes the place of each value that is filled in. */
const listInlineScripts = (file) =>
  Array.from(read(file).matchAll(/'(?:ba)?sh',\s+'-c',\s+(?:'([^'\\]+)'|`([^`\\]+)`)/g), ([, plain, template], at) => ({
    name: `${file}/inline-${at + 1}`,
    text: plain ?? template.replaceAll(/\$\{[^}]*\}/g, 'value'),
  }))

const writeScript = ({ name, text }) => {
  const file = path.join(output, name)
  const shell = name.endsWith('BASH_SCRIPT') ? 'bash' : 'sh'
  mkdirSync(path.dirname(file), { recursive: true })
  writeFileSync(file, text.startsWith('#!') ? text : `#!/bin/${shell}\n${text}\n`)
  return path.relative(root, file)
}

rmSync(output, { recursive: true, force: true })
const embedded = [...(await loadModuleScripts()), ...sources.flatMap(listInlineScripts)].map(writeScript)
const scripts = files.filter(isShellFile)

const { status, error } = spawnSync('shellcheck', [...process.argv.slice(2), ...scripts, ...embedded], {
  cwd: root,
  stdio: 'inherit',
})
if (error !== undefined) console.error(`cannot run shellcheck: ${error.message}. Install the package shellcheck.`)
else console.log(`shellcheck: ${scripts.length} files and ${embedded.length} embedded scripts`)
process.exitCode = status ?? 1
