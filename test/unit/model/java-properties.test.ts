// Properties files as java.util.Properties reads them. The expected values are Java's own.
import { describe, expect, it } from 'vitest'
import { parseJaas } from '../../../src/config/client-login.ts'
import { decodeJavaProperties, parseJavaProperties } from '../../../src/model/formats/java-properties.ts'

const read = (text: string) => Object.fromEntries(parseJavaProperties(text))

describe('a Java properties file', () => {
  it.each([
    ['a=b', { a: 'b' }],
    ['a:b', { a: 'b' }],
    ['a b', { a: 'b' }],
    ['a \t = \f b ', { a: 'b ' }],
    ['a  :  = b', { a: '= b' }],
    ['  a = b', { a: 'b' }],
    ['a', { a: '' }],
    ['a=', { a: '' }],
    ['a=b=c:d', { a: 'b=c:d' }],
    ['# a=b\n! c=d\n\n  # e=f\ng=h # no comment', { g: 'h # no comment' }],
    ['a\\ b\\:c\\=d = e', { 'a b:c=d': 'e' }],
    ['a = one, \\\n    two, \\\r\n\ttwo', { a: 'one, two, two' }],
    ['a = b\\\\\nc = d', { a: 'b\\', c: 'd' }],
    ['a = b\\\n# c', { a: 'b# c' }],
    ['a = b\\\n\nc = d', { a: 'b', c: 'd' }],
    ['a = b\\', { a: 'b' }],
    ['# c \\\na = b', { a: 'b' }],
    ['\\\n# a = b', {}],
    ['a=\\t\\u00e9\\q\\"', { a: '\té' + 'q"' }],
    ['a=1\r\nb=2\rc=3', { a: '1', b: '2', c: '3' }],
    ['a=1\na=2', { a: '2' }],
    ['constructor=1', { constructor: '1' }],
  ])('is parsed as in Java if it contains %j', (text, expected) => expect(read(text)).toEqual(expected))

  it('is refused if it has an invalid Unicode escape, as in Java', () =>
    expect(() => read('path=C:\\users')).toThrow(RangeError))

  it('is refused without quoting the value', () =>
    expect(() => read('password=\\usecret')).toThrow(/^\\u without four hexadecimal digits$/))

  it('may be UTF-8 with or without a BOM, UTF-16 or ISO-8859-1', () => {
    expect(decodeJavaProperties(Buffer.from('\ufeffa=é'))).toBe('a=é')
    expect(decodeJavaProperties(Buffer.from('a=é'))).toBe('a=é')
    expect(decodeJavaProperties(Buffer.from('a=é', 'latin1'))).toBe('a=é')
    // Windows-1252 would have the euro sign here.
    expect(decodeJavaProperties(Buffer.from('a=\x80', 'latin1'))).toBe('a=\x80')
    expect(decodeJavaProperties(Buffer.from('\ufeffa=é', 'utf16le'))).toBe('a=é')
  })
})

describe('sasl.jaas.config', () => {
  const PLAIN = 'org.apache.kafka.common.security.plain.PlainLoginModule'
  it.each([
    [`${PLAIN} required username="kdr" password="a b;c=d";`, { username: 'kdr', password: 'a b;c=d' }],
    [
      `${PLAIN}  required\n  username='kdr'\n  password="say \\"x\\\\y\\"" ;`,
      { username: 'kdr', password: 'say "x\\y"' },
    ],
    [`${PLAIN} required username=kdr password=pass-1; // as on the wiki`, { username: 'kdr', password: 'pass-1' }],
    [`${PLAIN} required;`, {}],
  ])('is parsed into module and options from %s', (text, options) => {
    const jaas = parseJaas(text)
    expect(jaas?.module).toBe('PlainLoginModule')
    expect(Object.fromEntries(jaas?.options ?? [])).toEqual(options)
  })

  it.each([
    '',
    PLAIN,
    `${PLAIN} required username="kdr"`,
    `${PLAIN} required username;`,
    `${PLAIN} required username="kdr" password;`,
  ])('is rejected if it is %j', (text) => expect(parseJaas(text)).toBeNull())
})
