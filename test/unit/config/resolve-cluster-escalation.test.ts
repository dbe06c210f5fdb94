// Who is called for which cluster, and when a secret is read.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { type ConfigRequest, loadConfig } from '../../../src/config/load.ts'
import { resolveEscalation } from '../../../src/config/resolve-cluster.ts'
import { createSuiteFolder } from '../../helpers/temp-folder.ts'

const folder = createSuiteFolder('ladder')

const learned: string[] = []
const ladder = (text: string, cluster: string | null, env: Record<string, string> = {}) => {
  writeFileSync(join(folder, 'kdr.yaml'), text)
  const request: ConfigRequest = {
    file: undefined,
    env,
    cwd: folder,
    registerSecrets: (secrets) => void learned.push(...secrets),
  }
  return resolveEscalation(loadConfig(request), cluster, request)
}
const PROD = 'clusters: { prod: { platform: { process: { state: s } } } }'

it('the escalation levels are notified at 50, 80 and 100 % of the recovery time objective by default, unless a level sets its own threshold', () => {
  const text = `escalation: { levels: [{ role: a }, { role: b }, { role: c }, { role: d }, { role: e, at: 80 }] }\n${PROD}`
  expect(ladder(text, 'prod')?.levels.map(({ at }) => at)).toEqual([50, 80, 100, 100, 80])
})

it("prefers a cluster's own escalation levels to the global levels", () => {
  const text = `escalation: { levels: [{ role: all }] }\nclusters:\n  a: { platform: { process: { state: s } }, escalation: { levels: [{ role: own }] } }\n  b: { platform: { process: { state: s } } }`
  expect([ladder(text, 'a'), ladder(text, 'b'), ladder(text, null)].map((of) => of?.levels[0]?.role)).toEqual([
    'own',
    'all',
    'all',
  ])
  expect(ladder(PROD, 'prod')).toBeNull()
})

it('reads a notification secret only when it is needed, and then registers it for redaction', () => {
  const text = `escalation: { levels: [{ role: a, notify: [{ slack: { env: SLACK } }, { command: ./call.sh }] }] }\n${PROD}`
  const [without] = ladder(text, 'prod')?.levels[0]?.channels ?? []
  expect(() => (without?.kind === 'slack' ? without.url() : null)).toThrow(
    'escalation.levels.0.notify.0.slack refers to $SLACK, which is not set',
  )
  const [slack, command] = ladder(text, 'prod', { SLACK: 'https://hooks.example/T0/secret' })?.levels[0]?.channels ?? []
  expect(learned).toEqual([])
  expect(slack?.kind === 'slack' ? slack.url() : null).toBe('https://hooks.example/T0/secret')
  expect(learned).toEqual(['https://hooks.example/T0/secret'])
  expect(command).toEqual({ kind: 'command', command: [join(folder, 'call.sh')] })
})

it('rejects invalid notification channels and duplicate escalation roles', () => {
  const wrong = (notify: string) => () => ladder(`escalation: { levels: [{ role: a, notify: [${notify}] }] }`, null)
  expect(wrong('{ slack: https://hooks.example/T0/secret }')).toThrow('never the secret itself')
  expect(wrong('{ slak: { env: X } }')).toThrow('is not a known key (did you mean slack?)')
  expect(wrong('{ email: a@b.example, slack: { env: X } }')).toThrow('only one of them')
  expect(wrong('{ email: -oQ/tmp@x.example }')).toThrow('expected an email address')
  expect(() => ladder('escalation: { levels: [{ role: a }, { role: a }] }', null)).toThrow('the same role twice')
})
