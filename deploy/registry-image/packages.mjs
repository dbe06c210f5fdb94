// What the image of the lab's Schema Registry and application holds beside these two programs: the npm packages with
// binaries, which are not part of dist. Run with kdr's folder:
//   packages.mjs KDR            folder and name of every package, their own dependencies included
//   packages.mjs KDR stamp a digest of all that the image is made of: it changes when the image has to be made again
import { createHash } from 'node:crypto'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import path from 'node:path'

const PROGRAMS = ['registry', 'application'].map((program) => path.join('dist', 'lab', program, 'main.js'))
const manifestOf = (folder) => JSON.parse(readFileSync(path.join(folder, 'package.json'), 'utf8'))

/** Its folder, wherever the package manager put it; null where it is left out, as other platforms' binaries are. */
const folderOf = (name, from) =>
  createRequire(path.join(from, 'package.json'))
    .resolve.paths(name)
    .map((folder) => path.join(folder, name))
    .find((folder) => existsSync(path.join(folder, 'package.json'))) ?? null

/** Folders by name of all packages that the one in `from` needs, and that these need. */
const neededBy = (from, { dependencies = {}, optionalDependencies = {} }, found = new Map()) => {
  for (const name of Object.keys({ ...dependencies, ...optionalDependencies })) {
    const folder = folderOf(name, from)
    if (folder === null && !(name in optionalDependencies)) throw new Error(`there is no package ${name} for ${from}`)
    if (folder === null || found.has(name)) continue
    found.set(name, folder)
    neededBy(folder, manifestOf(folder), found)
  }
  return found
}

const stampOf = (root, packages) => {
  const hash = createHash('sha256').update(`${process.version} ${process.arch}\n`)
  const recipe = readdirSync(import.meta.dirname).map((name) => path.join(import.meta.dirname, name))
  for (const file of [...recipe.sort(), ...['package.json', ...PROGRAMS].map((name) => path.join(root, name))])
    hash.update(`${path.basename(file)}\n`).update(readFileSync(file))
  for (const [name, folder] of packages) hash.update(`${name} ${manifestOf(folder).version}\n`)
  return hash.digest('hex').slice(0, 16)
}

const root = path.resolve(process.argv[2] ?? '')
// kdr's own optional packages are for logins, which these programs do not have.
const packages = neededBy(root, { dependencies: manifestOf(root).dependencies })
const lines =
  process.argv[3] === 'stamp' ? [stampOf(root, packages)] : [...packages].map(([name, folder]) => `${folder} ${name}`)
for (const line of lines) process.stdout.write(`${line}\n`)
