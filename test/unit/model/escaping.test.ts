// Foreign text stays text: checked with the parser of a real Markdown renderer, not against a list of characters.
import * as fc from 'fast-check'
import { marked } from 'marked'
import { describe, expect, it } from 'vitest'
import { escapeControlChars, escapeHtml, escapeMarkdown } from '../../../src/model/escaping.ts'

/** The text of the tokens, and the kinds of all tokens that are more than text. */
const readOf = (markdown: string): { readonly text: string; readonly marks: readonly string[] } => {
  const marks: string[] = []
  let text = ''
  const walk = (
    tokens: readonly { readonly type: string; readonly text?: string; readonly tokens?: unknown }[],
  ): void => {
    for (const token of tokens) {
      if (token.type === 'text' || token.type === 'escape') text += token.text ?? ''
      else if (token.type !== 'paragraph') marks.push(token.type)
      if (token.type === 'paragraph') walk(token.tokens as Parameters<typeof walk>[0])
    }
  }
  walk(marked.lexer(markdown, { gfm: true }))
  return { text, marks }
}

const CASES = [
  '**bold** and _not_',
  '__consumer_offsets',
  '<img src=x onerror=alert(1)>',
  '[click](javascript:alert(1))',
  '![x](http://example.com/x.png)',
  'https://example.com and www.example.com',
  '# heading',
  '- item',
  '1. item',
  '---',
  '> quote',
  '`code`',
  '~~gone~~',
  '&lt;b&gt;',
  'a \\* b \\',
  '| a | b |',
  '[ref]: http://example.com',
  '```',
  '    four spaces',
]

describe('escapeMarkdown', () => {
  it.each(CASES)('makes %s render as plain text', (text) => {
    const read = readOf(`Found: ${escapeMarkdown(text)}`)
    expect(read).toEqual({ text: `Found: ${text}`, marks: [] })
    expect(readOf(escapeMarkdown(text).trim()).marks).toEqual([])
  })

  it('keeps any text inside its table cell', async () => {
    const letters = fc.constantFrom(...'ab1 \\`*_{}[]<>()#+-.!|~&;:/@="\'\n\r\u001b')
    const property = fc.property(fc.string({ unit: letters, maxLength: 20 }), (text) => {
      const [table] = marked.lexer(`| a | b |\n| --- | --- |\n| ${escapeMarkdown(text)} | end |\n`, { gfm: true })
      if (table?.type !== 'table') throw new Error('no table')
      const [cell, end] =
        (table as { rows: { tokens: { type: string; text?: string }[]; text: string }[][] }).rows[0] ?? []
      expect(end?.text).toBe('end')
      expect(cell?.tokens.filter(({ type }) => type !== 'text' && type !== 'escape')).toEqual([])
      expect(cell?.tokens.map((token) => token.text).join('')).toBe(escapeControlChars(text).trim())
    })
    await fc.assert(property, { numRuns: 3000 })
  })
})

it('escapes every character that could begin an HTML element, an entity or a new line', () => {
  expect(escapeHtml('<a href="x" title=\'y\'>&amp;\n\u202e')).toBe(
    '&lt;a href=&quot;x&quot; title=&#39;y&#39;&gt;&amp;amp; \\u202e',
  )
})
