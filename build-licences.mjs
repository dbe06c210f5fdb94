// The licences of the bundled packages, for dist/THIRD-PARTY.txt and the SBOM.
import { readdirSync, readFileSync } from 'node:fs'
import path from 'node:path'

/** Where package.json offers a choice, or has no SPDX name. */
const CHOSEN_LICENCES = { 'node-forge': 'BSD-3-Clause', 'url-template': 'BSD-3-Clause' }

/** For a package that names its licence, but comes without the text. */
const STANDARD_TEXTS = {
  'Apache-2.0': 'Licensed under the Apache License, Version 2.0. Its text is in the file LICENSE of kdr.',
  ISC: `Permission to use, copy, modify, and/or distribute this software for any purpose
with or without fee is hereby granted, provided that the above copyright notice
and this permission notice appear in all copies.

THE SOFTWARE IS PROVIDED "AS IS" AND THE AUTHOR DISCLAIMS ALL WARRANTIES WITH
REGARD TO THIS SOFTWARE INCLUDING ALL IMPLIED WARRANTIES OF MERCHANTABILITY AND
FITNESS. IN NO EVENT SHALL THE AUTHOR BE LIABLE FOR ANY SPECIAL, DIRECT,
INDIRECT, OR CONSEQUENTIAL DAMAGES OR ANY DAMAGES WHATSOEVER RESULTING FROM LOSS
OF USE, DATA OR PROFITS, WHETHER IN AN ACTION OF CONTRACT, NEGLIGENCE OR OTHER
TORTIOUS ACTION, ARISING OUT OF OR IN CONNECTION WITH THE USE OR PERFORMANCE OF
THIS SOFTWARE.`,
  MIT: `Permission is hereby granted, free of charge, to any person obtaining a copy of
this software and associated documentation files (the "Software"), to deal in
the Software without restriction, including without limitation the rights to
use, copy, modify, merge, publish, distribute, sublicense, and/or sell copies of
the Software, and to permit persons to whom the Software is furnished to do so,
subject to the following conditions:

The above copyright notice and this permission notice shall be included in all
copies or substantial portions of the Software.

THE SOFTWARE IS PROVIDED "AS IS", WITHOUT WARRANTY OF ANY KIND, EXPRESS OR
IMPLIED, INCLUDING BUT NOT LIMITED TO THE WARRANTIES OF MERCHANTABILITY, FITNESS
FOR A PARTICULAR PURPOSE AND NONINFRINGEMENT. IN NO EVENT SHALL THE AUTHORS OR
COPYRIGHT HOLDERS BE LIABLE FOR ANY CLAIM, DAMAGES OR OTHER LIABILITY, WHETHER
IN AN ACTION OF CONTRACT, TORT OR OTHERWISE, ARISING FROM, OUT OF OR IN
CONNECTION WITH THE SOFTWARE OR THE USE OR OTHER DEALINGS IN THE SOFTWARE.`,
}

export const getLicence = ({ name, license }) => CHOSEN_LICENCES[name] ?? license

const readFiles = (folder, pattern) =>
  readdirSync(folder)
    .filter((file) => pattern.test(file))
    .map((file) => readFileSync(path.join(folder, file), 'utf8').trim())

/** Throws for a package that could not be passed on with its notice. */
const readNotice = ({ name, license, author, folder }) => {
  const texts = readFiles(folder, /^((un)?licen[cs]e|copying|notice)/i)
  if (texts.length > 0) return texts.join('\n\n')
  const stated = /^Copyright .*/m.exec(readFiles(folder, /^readme/i).join('\n'))?.[0]
  const copyright = stated?.replace(/ &lt;.*/, '') ?? (author && `Copyright (c) ${author.name ?? author}`)
  if (!copyright || !STANDARD_TEXTS[license])
    throw new Error(`${name} has no licence text: add it to build-licences.mjs`)
  return `${copyright}\n\n${STANDARD_TEXTS[license]}`
}

export const renderLicences = (packages) => {
  const texts = packages.map((each) => `${each.name} ${each.version} (${getLicence(each)})\n\n${readNotice(each)}\n`)
  const heading = 'dist contains code of these packages. kdr uses each under the licence after its name.'
  return `${heading}\n\n${texts.join(`\n${'-'.repeat(80)}\n\n`)}`
}
