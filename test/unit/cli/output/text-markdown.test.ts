// The pages of kdr show on a terminal.
import { expect, it } from 'vitest'
import { wrapMarkdownPage } from '../../../../src/cli/output/text.ts'

const PAGE = `1. [ ] **Check the cluster** (read)\n   Restarting the wrong broker stops a second one.\n\n   \`\`\`sh\n   kafka-topics --describe --under-replicated-partitions\n   \`\`\``

it('wraps text below its item, and no command', () => {
  expect(wrapMarkdownPage(PAGE, { interactive: true, columns: 30 })).toEqual([
    '1. [ ] **Check the cluster**',
    '       (read)',
    '   Restarting the wrong broker',
    '   stops a second one.',
    '',
    '   ```sh',
    '   kafka-topics --describe --under-replicated-partitions',
    '   ```',
  ])
})

it('leaves the page as it is for a file or a pipe', () => {
  expect(wrapMarkdownPage(PAGE, { interactive: false, columns: 30 }).join('\n')).toBe(PAGE)
})
