// The layers of the source: which may import which, and which may load a package. Types count, too.
import { readdirSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { describe, expect, it } from 'vitest'

const SRC = path.join(import.meta.dirname, '..', '..', 'src')

/** From the edge down to plain data: each layer imports only those after it. */
const LAYERS = [
  'cli/wiring',
  'cli',
  'drill',
  'operations',
  'scenarios',
  'steps',
  'report',
  'judgement',
  'backup',
  'engine',
  'survey',
  'ports',
  'model',
  'collections',
  'errors',
  'error-codes',
  'message',
  'units',
  'version',
]
/** Beside them: what these import besides themselves. */
const BESIDE: Readonly<Record<string, readonly string[]>> = {
  config: ['model', 'collections', 'errors', 'error-codes', 'units'],
  adapters: ['ports', 'model', 'collections', 'errors', 'error-codes', 'units', 'version'],
  lab: ['adapters', 'ports', 'model', 'collections', 'errors', 'error-codes', 'units'],
}
/** Only the wiring of the command line knows adapters and labs; it shares the types of the command line. */
const ALSO: Readonly<Record<string, readonly string[]>> = {
  'cli/wiring': ['adapters', 'lab', 'config'],
  cli: ['cli/wiring', 'config'],
  operations: ['config'],
}

/** The folders of these layers: each imports only those after it. `.` stands for the files beside the folders. */
const FOLDERS = {
  backup: [
    ...['protect', 'open', 'prune', 'shards', 'merge', 'create'],
    ...['window', 'recover', 'choose', 'resets', 'moment', 'restore', 'legacy', 'continuation', 'verify', 'runs'],
    ...['history', 'write', 'read', 'store', 'format'],
  ],
  steps: [
    ...['abandon', 'pair', 'rebuild', 'data', 'restore', 'applications', 'registry', 'checks'],
    ...['quorum', 'revive', 'disks', 'partitions', 'brokers', 'replicas', 'outage', '.'],
  ],
}

/** Packages, and the parts of Node that touch the machine, by the layers that may load them. */
const LOADS: readonly (readonly [RegExp, readonly string[]])[] = [
  [/^(commander|inquirer|@inquirer\/.*|chalk)$/, ['cli']],
  [/^(kafkajs|execa|@kubernetes\/.*|dockerode|@(aws-sdk|azure|googleapis)\/.*|ws)(\/|$)/, ['adapters', 'lab']],
  [
    /^node:(fs|fs\/promises|net|tls|child_process|os|timers|timers\/promises|process)$/,
    ['cli', 'cli/wiring', 'config', 'adapters', 'lab', 'backup'],
  ],
]

interface Import {
  readonly file: string
  readonly what: string
}

const files = readdirSync(SRC, { recursive: true, encoding: 'utf8' }).filter((file) => file.endsWith('.ts'))
const layerOf = (file: string): string =>
  file.startsWith('cli/wiring/') ? 'cli/wiring' : (file.split('/')[0] ?? '').replace('.ts', '')
const imports: readonly Import[] = files.flatMap((file) => {
  const found = readFileSync(path.join(SRC, file), 'utf8').matchAll(
    /(?:^(?:import|export) [^'\n]*?(?:\{[^}]*\} )?from |^import |\bimport\()'([^']+)'/gm,
  )
  return [...found].map(([, name = '']) => ({
    file,
    what: name.startsWith('.') ? path.join(path.dirname(file), name) : name,
  }))
})
const own = imports.filter(({ what }) => files.includes(what))

const mayImport = (layer: string): readonly string[] => [
  layer,
  ...(BESIDE[layer] ?? LAYERS.slice(LAYERS.indexOf(layer) + 1)),
  ...(ALSO[layer] ?? []),
]

describe('the source', () => {
  it('has every file in a known layer', () => {
    const places = [...LAYERS, ...Object.keys(BESIDE)]
    expect(files.filter((file) => !places.includes(layerOf(file)))).toEqual([])
    expect(own.length).toBeGreaterThan(files.length)
  })

  it('imports only from lower layers', () => {
    const wrong = own.filter(({ file, what }) => !mayImport(layerOf(file)).includes(layerOf(what)))
    expect(wrong.map(({ file, what }) => `${file} imports ${what}`)).toEqual([])
  })

  it.each(Object.entries(FOLDERS))('imports only from lower folders within src/%s', (layer, folders) => {
    const isInside = (file: string) => layerOf(file) === layer
    const rank = (file: string) => folders.indexOf(path.dirname(file).split('/')[1] ?? '.')
    expect(files.filter((file) => isInside(file) && rank(file) < 0)).toEqual([])
    const wrong = own.filter(({ file, what }) => isInside(file) && isInside(what) && rank(what) < rank(file))
    expect(wrong.map(({ file, what }) => `${file} imports ${what}`)).toEqual([])
  })

  it('decides by the kind of a note only in the history of the store', () => {
    const byKind = /\bkind [!=]== '(noticed|restored|accepted|truncated|seen|loaded|copied|given-up)'/
    const users = files.filter((file) => byKind.test(readFileSync(path.join(SRC, file), 'utf8')))
    expect(users.filter((file) => !file.startsWith('backup/history/'))).toEqual([])
    expect(users).toContain('backup/history/notes.ts')
  })

  it('loads client libraries and system modules only in the layers that may use them', () => {
    const wrong = imports.filter(({ file, what }) =>
      LOADS.some(([name, layers]) => name.test(what) && !layers.includes(layerOf(file))),
    )
    expect(wrong.map(({ file, what }) => `${file} loads ${what}`)).toEqual([])
  })

  it('runs other programs in one module only, and loads execa only when it is needed', () => {
    const loaders = imports.filter(({ what }) => /^((node:)?child_process|execa)$/.test(what))
    expect([...new Set(loaders.map(({ file }) => file))]).toEqual(['adapters/system/programs.ts'])
    expect(readFileSync(path.join(SRC, 'adapters/system/programs.ts'), 'utf8')).not.toMatch(
      /^import (?!type ).* from 'execa'/m,
    )
  })

  it('never uses AbortSignal.timeout, whose time runs on while a request waits for a quota', () => {
    const users = files.filter((file) => readFileSync(path.join(SRC, file), 'utf8').includes('AbortSignal.timeout('))
    expect(users).toEqual([])
  })

  it('decides by the recovery of a diagnosis, and sets its words only from it', () => {
    const byWords = /\bnext\[\d|\bnext\.(includes|indexOf|slice)\(|\bnext: \[/
    const users = files.filter((file) => byWords.test(readFileSync(path.join(SRC, file), 'utf8')))
    // The commands that follow or resume a run are no recoveries.
    expect(users).toEqual(['operations/diagnose/open-run.ts'])
  })

  it('has no import cycles, including type imports and dynamic imports', () => {
    const of = new Map(
      files.map((file) => [file, new Set(own.flatMap((each) => (each.file === file ? [each.what] : [])))]),
    )
    const circles: string[] = []
    const done = new Set<string>()
    const visit = (file: string, way: readonly string[]): void => {
      if (way.includes(file)) circles.push([...way.slice(way.indexOf(file)), file].join(' → '))
      if (way.includes(file) || done.has(file)) return
      for (const what of of.get(file) ?? []) visit(what, [...way, file])
      done.add(file)
    }
    for (const file of files) visit(file, [])
    expect(circles).toEqual([])
  })
})
