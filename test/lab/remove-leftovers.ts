// Takes down the labs of a stopped test run. Its argument is the list that `recordLabsFolder` has written.
import { readFileSync, rmSync } from 'node:fs'
import { listLabs } from '../../src/lab/labs.ts'
import { takeLabDown } from '../../src/lab/lifecycle.ts'

for (const line of readFileSync(process.argv[2] ?? '', 'utf8').match(/.+/g) ?? []) {
  const { home, labs } = JSON.parse(line)
  try {
    for (const name of listLabs(labs)) await takeLabDown(name, labs)
    rmSync(home, { recursive: true, force: true })
  } catch (error) {
    console.error(`${home} is left: ${error}`)
  }
}
