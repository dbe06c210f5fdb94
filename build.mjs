// Builds dist: kdr with the packages that it uses, in few files. A short command spends most of its time on finding,
// opening and linking files. Packages under `dependencies` have binaries, so npm installs those; all others become part
// of dist.
import { createHash } from 'node:crypto'
import { copyFileSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { builtinModules } from 'node:module'
import path from 'node:path'
import { build } from 'esbuild'
import { getLicence, renderLicences } from './build-licences.mjs'

const manifest = JSON.parse(readFileSync('package.json', 'utf8'))
const dependencies = { ...manifest.dependencies, ...manifest.optionalDependencies }

/** Every command loads this; it is one file. */
const MAIN = ['src/cli/main.ts']
/**
 * Most commands load this, too: what looks at a cluster and judges it, as `kdr diagnose` does. It is the second file.
 */
const CLUSTER = [
  'src/cli/commands/diagnose/diagnose.ts',
  'src/cli/wiring/compose-world.ts',
  'src/adapters/process/open-process.ts',
  'src/lab/labs.ts',
]
const NEEDS_NO_CLUSTER = /cli\/commands\/(completion|config|help)\b/
const REPACK_THREAD = 'src/backup/restore/repack-thread-main.ts'
const LAB_PROGRAMS = ['deploy/lab-programs/registry/main.ts', 'deploy/lab-programs/application/main.ts']

/**
 * Packages load these for features that kdr does not use: docker-modem's own ssh, BuildKit, the Kubernetes client's own
 * HTTP, and RSA keys for old versions of Node.
 */
const UNUSED = /^(ssh2|@grpc\/.*|protobufjs|undici|node-rsa)$/

/**
 * `import … from 'node:x'`, which also loads what Node keeps for later: `fetch` with node:http. `getBuiltinModule` does
 * not.
 */
const BUILTIN = new RegExp(
  `^import (?!type )([^;'"]+?) from ['"]((?:node:)?(?:${builtinModules.join('|')}))['"];?$`,
  'gm',
)

const fromNode = (statement, what, module) => {
  const [, whole = '', names = ''] = /^([^{]*?),?\s*(?:\{([^}]*)\})?$/.exec(what)
  const values = names.split(',').filter((name) => name.trim() !== '' && !name.trim().startsWith('type '))
  const wanted = [
    whole.replace('* as ', ''),
    values.length === 0 ? '' : `{${values.join(',').replaceAll(' as ', ': ')}}`,
  ]
  const taken = wanted
    .filter((each) => each !== '')
    .map((each) => `const ${each} = globalThis.process.getBuiltinModule('${module}');`)
  // Source maps count lines.
  const lines = (text) => text.split('\n').length
  return taken.join(' ') + '\n'.repeat(lines(statement) - lines(taken.join(' ')))
}

/**
 * The same in CommonJS. Commander would load a module to start subcommands that are programs of their own: kdr has
 * none.
 */
const REQUIRED = new RegExp(`\\brequire\\(['"]((?:node:)?(?:${builtinModules.join('|')}))['"]\\)`, 'g')
const required = (file) => (_, module) =>
  module === 'node:child_process' && file.includes('commander')
    ? 'null'
    : `globalThis.process.getBuiltinModule('${module}')`

/** esbuild sees only its own `require`. With that, a package is in the bundle and runs when it is first asked for. */
const REQUIRE = /^const require = createRequire\(import\.meta\.url\)$/m

/** Any other use would look for the package at run time: in a clone it is there, but npm installs only `dependencies`. */
const bundleRequires = (source, file) => {
  const rest = source.replace(REQUIRE, '')
  for (const [, name] of rest.matchAll(/createRequire\(import\.meta\.url\)(?:\('([^']+)'\))?/g))
    if (!(name in dependencies)) throw new Error(`${file}: write const require = createRequire(import.meta.url)`)
  return rest
}
/**
 * Maps a whole file to its first line. Stack traces name lines of kdr, but only files of packages: their maps would be
 * larger than all code.
 */
const FIRST_LINE = `\n//# sourceMappingURL=data:application/json;base64,${btoa('{"version":3,"sources":[""],"mappings":"AAAA"}')}`

/** Google's HTTP client expects the named exports of this CommonJS package. */
const PROXY_AGENT_IMPORT = /await import\((?='https-proxy-agent')/g

const files = {
  name: 'files',
  setup({ onLoad, onResolve }) {
    onLoad({ filter: /\.(ts|[cm]?js)$/, namespace: 'file' }, ({ path: file }) => {
      const source = readFileSync(file, 'utf8').replace(BUILTIN, fromNode).replace(REQUIRED, required(file))
      return file.endsWith('.ts')
        ? { contents: bundleRequires(source, file), loader: 'ts' }
        : { contents: source.replace(PROXY_AGENT_IMPORT, 'require(') + FIRST_LINE, loader: 'js' }
    })
    onResolve({ filter: UNUSED }, ({ path: name }) => ({ path: name, namespace: 'unused' }))
    onLoad({ filter: /./, namespace: 'unused' }, () => ({ contents: '' }))
  },
}

/**
 * esbuild makes a file for every set of `import()` that share code: dozens of small ones for one command. So each
 * `import()` names what is loaded before it anyway, and that stays together.
 */
const together = {
  name: 'together',
  setup({ onLoad, onResolve }) {
    onResolve({ filter: /^\.\.?\/.*\.ts$/ }, ({ kind, path: file, resolveDir }) =>
      kind === 'dynamic-import' ? { path: path.join(resolveDir, file), namespace: 'later' } : null,
    )
    // inquirer shares a package with kdr's first file, which would otherwise become a file of its own.
    onResolve({ filter: /^inquirer$/ }, ({ kind, path: name }) =>
      kind === 'dynamic-import' ? { path: name, namespace: 'later' } : null,
    )
    onLoad({ filter: /./, namespace: 'later' }, ({ path: file }) => {
      const before = NEEDS_NO_CLUSTER.test(file) ? MAIN : [...MAIN, ...CLUSTER]
      const lines = [
        ...before.map((each) => `import ${JSON.stringify(path.resolve(each))}`),
        `export * from ${JSON.stringify(file)}`,
      ]
      return { contents: lines.join('\n'), resolveDir: path.resolve(path.dirname(file)) }
    })
  },
}

/** Every package that has code in the bundle, with its folder. */
const listBundledPackages = (outputs) => {
  const inputs = outputs.flatMap((output) =>
    Object.entries(output.inputs).flatMap(([file, { bytesInOutput }]) => (bytesInOutput > 0 ? [file] : [])),
  )
  const folders = new Set(inputs.flatMap((file) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+(?=\/)/.exec(file) ?? []))
  return [...folders]
    .sort()
    .map((folder) => ({ ...JSON.parse(readFileSync(path.join(folder, 'package.json'), 'utf8')), folder }))
}

/** The packages that npm installs beside dist, in their locked versions, with the binaries for every platform. */
const listInstalledPackages = () =>
  Object.entries(JSON.parse(readFileSync('package-lock.json', 'utf8')).packages)
    .filter(([folder, { dev }]) => folder !== '' && !dev)
    .map(([folder, locked]) => ({ name: folder.split('node_modules/').at(-1), ...locked }))

const toComponent = (type, { name, version, license }) => ({
  type,
  name,
  version,
  purl: `pkg:npm/${name.replace('@', '%40')}@${version}`,
  ...(typeof license === 'string' && { licenses: [{ expression: getLicence({ name, license }) }] }),
})

/** CycloneDX: scanners cannot see bundled packages otherwise. */
const renderSbom = (packages) => {
  const components = new Map(packages.map((each) => [`${each.name}@${each.version}`, toComponent('library', each)]))
  const metadata = { component: toComponent('application', manifest) }
  return JSON.stringify(
    { bomFormat: 'CycloneDX', specVersion: '1.5', version: 1, metadata, components: [...components.values()] },
    null,
    2,
  )
}

/**
 * `import()` of a CommonJS package gives only its default export in dist, though it gives every export when tests run
 * the source. Returns the places that expect more.
 */
const namedImportsOfCommonJs = ({ inputs }) =>
  Object.entries(inputs).flatMap(([file, { imports }]) => {
    const names = imports
      .filter(({ kind, path: target }) => kind === 'dynamic-import' && inputs[target]?.format === 'cjs')
      .map(({ original }) => original)
    const takesMore = (name) =>
      readFileSync(file, 'utf8')
        .replaceAll(/\{ default: \w+ \} = await import\(|typeof import\(/g, '')
        .match(/\bimport\(['"][^'"]+/g)
        ?.some((call) => call.slice(8) === name)
    return [...new Set(names)].filter(takesMore).map((name) => `${file}: import('${name}')`)
  })

/**
 * By file of dist: the module or package that kdr's own code loads from it by `import()`. test/bundle checks that each
 * one is used.
 */
const onDemand = ({ inputs, outputs }) => {
  const edges = Object.entries(inputs).flatMap(([file, { imports }]) => (file.startsWith('src/') ? imports : []))
  const names = new Map(
    edges.filter(({ kind }) => kind === 'dynamic-import').map(({ path: target, original }) => [target, original]),
  )
  const nameOf = (target) =>
    /^later:.*\.ts$/.test(target) ? path.relative('src', target.slice('later:'.length)) : names.get(target)
  const parts = Object.entries(outputs).filter(([, { entryPoint }]) => names.has(entryPoint))
  return Object.fromEntries(parts.map(([file, { entryPoint }]) => [path.basename(file), nameOf(entryPoint)]))
}

/** The JSON Schema of kdr.yaml, as `kdr config schema` prints it. */
const renderConfigSchema = async () => {
  const entryPoints = ['src/config/json-schema.ts']
  const { outputFiles } = await build({ entryPoints, bundle: true, format: 'esm', platform: 'node', write: false })
  const code = Buffer.from(outputFiles[0].contents).toString('base64')
  return (await import(`data:text/javascript;base64,${code}`)).renderConfigJsonSchema()
}

/** Tells this build from others with the same version. */
const digestSource = () => {
  const hash = createHash('sha256')
  for (const file of readdirSync('src', { recursive: true }).sort())
    if (file.endsWith('.ts')) hash.update(readFileSync(path.join('src', file)))
  return hash.digest('hex').slice(0, 8)
}

const options = {
  ...{ bundle: true, format: 'esm', platform: 'node', target: 'node26', external: Object.keys(dependencies) },
  ...{
    outbase: 'src',
    outdir: 'dist',
    minify: true,
    lineLimit: 200,
    sourcemap: true,
    sourcesContent: false,
    metafile: true,
  },
}

rmSync('dist', { recursive: true, force: true })
const thread = await build({
  ...options,
  entryPoints: [REPACK_THREAD],
  entryNames: 'threads/[name]-[hash]',
  plugins: [files],
})
const threadFile = Object.keys(thread.metafile.outputs).find((file) => file.endsWith('.js'))
const built = await Promise.all([
  build({
    ...options,
    define: {
      REPACK_THREAD_FILE: JSON.stringify(path.posix.relative('dist/parts', threadFile)),
      SOURCE_DIGEST: JSON.stringify(digestSource()),
    },
    entryPoints: MAIN,
    splitting: true,
    chunkNames: 'parts/[name]-[hash]',
    plugins: [files, together],
  }),
  // The lab's own programs also run in containers, so each is a single file.
  build({
    ...options,
    entryPoints: LAB_PROGRAMS,
    outbase: 'deploy/lab-programs',
    outdir: 'dist/lab',
    plugins: [files],
  }),
])
const broken = namedImportsOfCommonJs(built[0].metafile)
if (broken.length > 0) {
  rmSync('dist', { recursive: true })
  const advice = 'Import the package statically in a file of its own, and load that file by import().'
  throw new Error(
    `A CommonJS package that import() loads has only its default export in dist. ${advice}\n${broken.join('\n')}`,
  )
}
writeFileSync('dist/kdr.schema.json', await renderConfigSchema())
writeFileSync('dist/on-demand.json', JSON.stringify(onDemand(built[0].metafile), null, 2))
const bundled = listBundledPackages(built.flatMap(({ metafile }) => Object.values(metafile.outputs)))
writeFileSync('dist/sbom.cdx.json', renderSbom([...bundled, ...listInstalledPackages()]))
// npm packs no file named package-lock.json, and the image can also be built from an installed kdr.
copyFileSync('package-lock.json', 'dist/locked-packages.json')
// This file comes last: prepare.mjs takes it as the sign of a finished build.
writeFileSync('dist/THIRD-PARTY.txt', renderLicences(bundled))
