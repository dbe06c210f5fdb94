// The manual as its tests read it: pages, links, headings, and the shell blocks that are marked to run.
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import path from 'node:path'

export const PROJECT_ROOT = path.join(import.meta.dirname, '..', '..')

const listFiles = (folder: string): readonly string[] =>
  readdirSync(path.join(PROJECT_ROOT, folder), { recursive: true, encoding: 'utf8' }).map((name) => `${folder}/${name}`)

/** The pages for contributors that lie beside their code. */
export const SOURCE_PAGES = listFiles('src').filter((file) => file.endsWith('.md'))

export const MANUAL_PAGES: readonly string[] = [
  'README.md',
  'CONTRIBUTING.md',
  'ARCHITECTURE.md',
  'EXTENDING.md',
  'CHANGELOG.md',
  'SECURITY.md',
  'bench/README.md',
  'test/README.md',
  ...SOURCE_PAGES,
  ...listFiles('docs'),
].filter((page) => page.endsWith('.md'))

export const readPage = (page: string): string => readFileSync(path.join(PROJECT_ROOT, page), 'utf8')

/** Shell blocks that say ` ```sh run `, in order. */
export const listRunnableBlocks = (page: string): readonly string[] =>
  Array.from(readPage(page).matchAll(/^```sh run\n([\s\S]*?)^```$/gm), ([, block = '']) => block)

/** A page without its code blocks. */
const readProse = (page: string): string => readPage(page).replaceAll(/^```[\s\S]*?^```$/gm, '')

/** From this heading to the next one of its level or above. */
export const readSection = (page: string, heading: string): string => {
  const [, hashes = '', after = ''] = readPage(page).match(new RegExp(`^(#+) ${heading}\\n([\\s\\S]*)`, 'm')) ?? []
  return after.split(new RegExp(`^#{1,${hashes.length}} `, 'm'))[0] ?? ''
}

/** The cells of every table row in a text, without the header rows. */
export const parseTableRows = (text: string): readonly (readonly string[])[] =>
  text
    .split('\n')
    .filter((line, at, lines) => line.startsWith('| ') && !/^\| -/.test(line) && !/^\| -/.test(lines[at + 1] ?? ''))
    .map((line) =>
      line
        .split(/(?<!\\)\|/)
        .slice(1, -1)
        .map((cell) => cell.trim()),
    )

export const listCodeSpans = (text: string): readonly string[] =>
  Array.from(text.matchAll(/`([^`]+)`/g), ([, code = '']) => code)

/** By GitHub's rules. */
const toAnchor = (heading: string): string =>
  heading
    .replaceAll('`', '')
    .toLowerCase()
    .replaceAll(/[^\p{L}\p{N}\s_-]/gu, '')
    .trim()
    .replaceAll(' ', '-')

const listAnchors = (page: string): readonly string[] =>
  Array.from(readProse(page).matchAll(/^#+ (.+)$/gm), ([, heading = '']) => toAnchor(heading))

/** Links to other hosts are not checked. */
export const findDeadLinks = (page: string): readonly string[] => {
  const links = Array.from(readProse(page).matchAll(/\]\(([^)\s]+)\)/g), ([, link = '']) => link)
  return links.filter((link) => {
    if (/^https?:/.test(link)) return false
    const [file = '', anchor] = link.split('#')
    const target = file === '' ? page : path.join(path.dirname(page), file)
    if (!existsSync(path.join(PROJECT_ROOT, target))) return true
    return anchor !== undefined && !listAnchors(target).includes(anchor)
  })
}
