import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { mapStrings } from '../../../src/engine/journal-values.ts'
import { createRedactor, findEnvSecrets, REDACTED } from '../../../src/engine/redact.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { startCpuStopwatch } from '../../helpers/cpu-time.ts'

const none = createRedactor([])

describe('the redaction of known secrets', () => {
  it('hides a secret in plain, JSON, URL and Base64 encoding', () => {
    const secret = 'p@ss "w"/ö\\x'
    const redact = createRedactor([secret])
    const forms = [
      secret,
      JSON.stringify(secret),
      JSON.stringify(JSON.stringify(secret)),
      encodeURIComponent(secret),
      Buffer.from(`kdr:${secret}`).toString('base64'),
    ]
    for (const form of forms) expect(redact(`before ${form} after`)).toMatch(/^before .*‹redacted›.* after$/)
    for (const form of forms.slice(0, 4)) expect(redact(form)).not.toContain('ss')
  })

  it('hides overlapping secrets completely', () => {
    const redact = createRedactor(['abcd', 'abcdefgh', 'fghij'])
    expect(redact('xabcdefghijy')).toBe(`x${REDACTED}y`)
  })

  it('leaves nothing of a registered secret, in any surrounding text', async () => {
    const value = fc
      .string({ minLength: 4, maxLength: 24 })
      .filter((text) => text.trim().length >= 4 && !REDACTED.includes(text.trim()) && !/[‹›]/.test(text))
    const piece = fc.string({ maxLength: 12 })
    await fc.assert(
      fc.property(
        fc.array(value, { minLength: 1, maxLength: 4 }),
        fc.array(piece, { minLength: 2, maxLength: 6 }),
        fc.nat(3),
        (secrets, pieces, form) => {
          const write = [
            (text: string) => text,
            (text: string) => JSON.stringify(text),
            encodeURIComponent,
            (text: string) => Buffer.from(text).toString('base64'),
          ][form]
          const text = pieces.map((before, at) => before + (write?.(secrets[at % secrets.length] ?? '') ?? '')).join('')
          const out = createRedactor(secrets)(text)
          for (const secret of secrets) {
            // A marker next to other text may spell a value by chance: only what stands between markers counts.
            for (const rest of out.split(REDACTED)) expect(rest).not.toContain(secret)
          }
        },
      ),
      { numRuns: 500 },
    )
  })

  it('does not change text that contains no secret', async () => {
    const redact = createRedactor(['zzzz-zzzz'])
    await fc.assert(fc.property(fc.stringMatching(/^[a-m ]{0,40}$/), (text) => redact(text) === text))
  })
})

describe('the redaction of a secret that a server repeats', () => {
  const password = 'p@ss "w"/ö&<it\'s>!'
  const url = 'https://kdr:pw%2Fof-hook@hooks.example/services/T024BE7LD/Xq7tR2mPz9Lk4Vb8?sig=c2ln%2BbmF0dXJl&v=1'

  it.each([
    ['a password in HTML with named entities', password, 'p@ss &quot;w&quot;/ö&amp;&lt;it&apos;s&gt;!'],
    ['a password in HTML with numeric entities', password, 'p&#64;ss &#34;w&#34;&#x2F;&#246;&amp;&lt;it&#x27;s&gt;!'],
    ["a password in PHP's JSON", password, String.raw`p@ss \"w\"\/\u00f6&<it's>!`],
    ["a password in Go's JSON", password, String.raw`p@ss \"w\"/ö\u0026\u003cit's\u003e!`],
    ["a password in Python's percent-encoding", password, 'p%40ss%20%22w%22/%C3%B6%26%3Cit%27s%3E%21'],
    ['a password in form encoding', password, new URLSearchParams({ p: password }).toString().slice(2)],
    ['a password that is percent-encoded twice', password, encodeURIComponent(encodeURIComponent(password))],
    ['a password in JSON inside HTML', password, String.raw`p@ss \&quot;w\&quot;\/ö&amp;&lt;it&#39;s&gt;!`],
    ['the path of a secret URL', url, '/services/T024BE7LD/Xq7tR2mPz9Lk4Vb8'],
    ['the HTML-escaped path of a secret URL', url, '&#x2F;services&#x2F;T024BE7LD&#x2F;Xq7tR2mPz9Lk4Vb8'],
    ['the query of a secret URL in HTML', url, 'sig=c2ln%2BbmF0dXJl&amp;v=1'],
    ['one path segment of a secret URL', url, 'Xq7tR2mPz9Lk4Vb8'],
    ['a decoded parameter of a secret URL', url, 'c2ln+bmF0dXJl'],
    ['the password of a URL', url, 'pw/of-hook'],
    ['the login of a URL in Base64', url, Buffer.from('kdr:pw/of-hook').toString('base64')],
    ['the short path of a secret URL', 'https://hooks.example/x7Qp2', '/x7Qp2'],
    ['a token without its scheme', 'GenieKey 4f9c-77ab-x1', '4f9c-77ab-x1'],
    ['the password of a basic login', `Basic ${Buffer.from('kdr:hun7er!').toString('base64')}`, 'hun7er!'],
    ['the key of a connection string', 'AccountName=acme;AccountKey=Zm9v+YmFy==;Suffix=net', 'Zm9v+YmFy=='],
    [
      'one key of a file with several keys',
      '# two keys\nAGE-SECRET-KEY-1AAAA\nAGE-SECRET-KEY-1BBBB',
      'AGE-SECRET-KEY-1BBBB',
    ],
  ])('hides %s', (_, secret, repeated) => {
    expect(createRedactor([secret])(`a&amp;b ${repeated} c%20d`)).toBe(`a&amp;b ${REDACTED} c%20d`)
  })

  it('does not hide the host name or ordinary words just because they also occur in a secret URL or a passphrase', () => {
    const text = 'hooks.example has no services for the topic orders'

    expect(createRedactor([url, 'standing orders'])(text)).toBe(text)
  })
})

describe('the redaction of unknown secrets by pattern', () => {
  const cases: readonly [name: string, text: string, hidden: string, kept: string][] = [
    ['a property', 'ssl.keystore.password=hunter22 next', 'hunter22', 'ssl.keystore.password='],
    ['a JSON field', '{"password":"hunter22","user":"kdr"}', 'hunter22', '"user":"kdr"'],
    ['a JSON field with an escaped quote', '{"password":"hun\\"ter22","user":"kdr"}', 'ter22', '"user":"kdr"'],
    ['YAML', 'password: hunter22', 'hunter22', 'password:'],
    [
      'a JAAS configuration',
      'sasl.jaas.config=org.apache.kafka.X required username="kdr" password="hunter22";',
      'hunter22',
      'sasl.jaas.config=',
    ],
    [
      'JAAS within JSON',
      JSON.stringify({ 'sasl.jaas.config': 'X required username="kdr" password="hunter22";', next: 1 }),
      'hunter22',
      '"next":1',
    ],
    ['a header', 'Authorization: Basic a2RyOmh1bnRlcjIy', 'a2RyOmh1bnRlcjIy', 'Authorization: Basic'],
    ['a bearer token', 'curl -H "Bearer abcdef0123456789"', 'abcdef0123456789', 'Bearer'],
    ['a URL', 'https://kdr:hunter22@registry:8081/subjects', 'hunter22', '@registry:8081'],
    ['the address of a bucket', 's3://KEY:wJal/rXUt@backups/prod', 'rXUt', '@backups/prod'],
    ["a registry's login", 'basic.auth.user.info=kdr:hunter22 next', 'hunter22', ' next'],
    ["a registry's login in a variable", 'SCHEMA_REGISTRY_BASIC_AUTH_USER_INFO: kdr:hunter22', 'hunter22', 'USER_INFO'],
    ['a user of a JAAS file', 'required user_admin="hunter22" user_kdr="hunter22";', 'hunter22', 'user_kdr='],
    ['a JAAS user within JSON', JSON.stringify({ line: 'user_admin="hunter22";' }), 'hunter22', 'user_admin='],
    ['a flag', 'tool --password hunter22 --verbose', 'hunter22', '--verbose'],
    ['a flag with quotes', "tool --ssl-key-password 'my hunter22' next", 'hunter22', ' next'],
    ['a flag whose value begins with a dollar sign', 'tool --password $ecr3t --verbose', 'ecr3t', '--verbose'],
    ['a flag in a list', '["tool","--password","hunter22","next"]', 'hunter22', '"next"'],
    ['a flag of keytool', 'keytool -storepass hunter22 -alias kdr', 'hunter22', '-alias kdr'],
    ['the login of curl', 'curl -s -u kdr:hunter22 http://registry', 'hunter22', 'http://registry'],
    ['an AWS key id', 'key AKIAIOSFODNN7EXAMPLE used', 'AKIAIOSFODNN7EXAMPLE', 'used'],
    ['an AWS secret', 'aws_secret_access_key = wJalrXUtnFEMIK7MDENG', 'wJalrXUtnFEMIK7MDENG', 'aws_secret_access_key'],
    ['a private key', '-----BEGIN PRIVATE KEY-----\nMIIEvQ\nabc\n-----END PRIVATE KEY-----\nafter', 'MIIEvQ', 'after'],
    ['half a private key', 'x -----BEGIN RSA PRIVATE KEY-----\nMIIEvQIBADANBg\n', 'MIIEvQIBADANBg', 'x '],
  ]
  it.each(cases)('hides the secret in %s', (_, text, hidden, kept) => {
    const out = none(text)
    expect(out).not.toContain(hidden)
    expect(out).toContain(REDACTED)
    expect(out).toContain(kept)
  })

  it('keeps JSON valid', () => {
    const text = JSON.stringify({
      password: 'a"b\\c',
      token: 12345678,
      nested: { secret: 'x y', text: 'password="q\\"uoted"' },
      flag: true,
      credentials: null,
    })
    expect(() => JSON.parse(none(text)) as unknown).not.toThrow()
  })

  it.each([
    'RequestHeader(apiKey=ALTER_PARTITION,\n  apiVersion=3',
    'RequestHeader(apiKey=ALTER_PARTITION, apiVersion=3, clientId=2, correlationId=7)',
    'Error getting request for apiKey: METADATA, apiVersion: 13',
    '{"requestHeader":{"requestApiKey":1,"requestApiVersion":17}}',
  ])("leaves the type of Kafka's request alone: %s", (text) => {
    expect(none(text)).toBe(text)
  })

  it.each(['apiKey=ABCDEFGHIJKLMNOP, region=eu', 'apiKey=k3yOfTheUser, apiVersion=2'])(
    'hides the key in %s',
    (text) => {
      expect(none(text)).toContain(`apiKey=${REDACTED},`)
    },
  )

  it.each(['no backup store at /etc/passwd: it is not a folder', 'invalid credentials: the server refused them'])(
    'leaves prose alone: %s',
    (text) => {
      expect(none(text)).toBe(text)
    },
  )

  it.each([
    '--secret kdr-backup',
    '--no-ask-password start kafka',
    '--password-file /etc/pw',
    '--password --verbose',
    '--password $PASSWORD',
    `--password $\{KAFKA_PW}`,
    '--password <password>',
  ])('leaves a flag alone that is followed by no secret: %s', (text) => {
    expect(none(text)).toBe(text)
  })

  it("does not redact kdr's own advice to set a password again", () => {
    const advice = 'Kafka does not reveal passwords: set the password again'
    expect(none(advice)).toBe(advice)
    expect(none('password: set the table')).not.toContain('set')
  })

  it('hides passwords on the command line of a JVM', () => {
    expect(none('java -Djavax.net.ssl.keyStorePassword=hunter22 kafka.Kafka --password=hunter22')).not.toContain(
      'hunter22',
    )
  })

  it.each([
    'secret.',
    'my-secret-1.',
    'a.',
    'token ',
    'password="',
    'a://b:',
    '-----BEGIN PRIVATE KEY-----_',
    'sasl.jaas.config=\\"',
    'authorization ',
    'Basic  ',
    '--a',
    'curl ',
    'user_',
    's3://a:',
    'password            ',
  ])('redacts 500 kB of the repeated text %s within 3 s of CPU time', (word) => {
    const readCpuTime = startCpuStopwatch()
    none(word.repeat(500_000 / word.length))
    expect(readCpuTime()).toBeLessThan(3000)
  })

  it('leaves references to environment variables alone', () => {
    expect(none('password: { env: KDR_PASSWORD }')).toBe('password: { env: KDR_PASSWORD }')
  })
})

describe('findEnvSecrets', () => {
  it('recognises secrets by the names of their environment variables', () => {
    const found = findEnvSecrets({
      KDR_PASSWORD: 'one-one',
      GH_TOKEN: 'two-two',
      MY_API_KEY: 'three',
      AWS_SECRET_ACCESS_KEY: 'four-four',
      HOME: '/root',
      X_PASSWD: 'abc',
      AZURE_TOKEN_CREDENTIALS: 'prod',
      AWS_WEB_IDENTITY_TOKEN_FILE: '/var/run/token',
      USE_TOKEN: 'true',
    })
    expect(found).toEqual(['one-one', 'two-two', 'three', 'four-four'])
  })
})

it('redacts the strings inside a nested value, but not its keys, numbers or booleans', () => {
  expect(
    mapStrings({ a: ['hunter22', 1, null, true], hunter22: { b: 'x hunter22' } }, (text) =>
      createRedactor(['hunter22'])(spellCommands(text)),
    ),
  ).toEqual({
    a: [REDACTED, 1, null, true],
    hunter22: { b: `x ${REDACTED}` },
  })
})

describe('cluster names and advised commands', () => {
  const names = ['Payments-EU-West-1', 'az://company-backups/kafka/prod', '/etc/kdr/Prod2024.yaml']
  const commands = [
    `kdr recover topic orders --cluster ${names[0]} --store ${names[1]} --config ${names[2]}`,
    'kdr recover multi-broker --accept-loss tokens:0,1 --accept-loss api-keys:2-5 --bootstrap secrets.lan:9092',
    'kubectl -n streaming delete secret kafka-0',
  ].join('\n')

  it('are not redacted if an unrelated secret variable happens to equal a part of them', async () => {
    const words = [...names, ...commands.split(/[\s:,]/)]
    const part = fc
      .tuple(fc.constantFrom(...words), fc.nat(6), fc.nat(40))
      .map(([word, from, length]) => word.slice(from, from + length))
    const variable = fc.stringMatching(/^[A-Z]{1,6}_(TOKEN|SECRET|PASSWORD|CREDENTIALS)$/)
    await fc.assert(
      fc.property(fc.dictionary(variable, fc.oneof(part, fc.uuid())), (environment) => {
        expect(createRedactor([], { guesses: findEnvSecrets(environment), names })(commands)).toBe(commands)
      }),
    )
  })

  it('stay readable even if the password is one of their words, such as "kafka", while that word is still hidden where it is used as a password', () => {
    const redact = createRedactor(['kafka'], { names })
    expect(redact(commands)).toBe(commands)
    expect(redact(`password=kafka password:1234 ${btoa('kafka')}`)).not.toMatch(/kafka|1234|a2Fma2/)
  })

  it('are exempt from redaction without exempting real secrets, or suspected secrets that appear in a log', () => {
    const redact = createRedactor(['swordfish'], { guesses: ['orders', 'x7Kq2p'], names })
    expect(redact('swordfish x7Kq2p orders')).toBe(`${REDACTED} ${REDACTED} orders`)
    expect(redact('login with orders', { isLog: true })).toBe(`login with ${REDACTED}`)
  })
})
