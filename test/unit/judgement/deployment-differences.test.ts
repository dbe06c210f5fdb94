import { describe, expect, it } from 'vitest'
import { compareDeployment, describeDifference } from '../../../src/judgement/deployment-differences.ts'
import { checkReadiness, summarizeReadiness } from '../../../src/judgement/readiness/readiness.ts'
import {
  type DeployedNode,
  type DeploymentFact,
  omitSecretValues,
  toSettingFact,
} from '../../../src/model/deployment-facts.ts'
import { known, unknown } from '../../../src/model/known.ts'
import { makeReadyFacts } from '../../helpers/readiness.ts'

type Nodes = readonly DeployedNode[]

const node = (name: string, ...facts: readonly DeploymentFact[]): DeployedNode => ({ name, facts })
const image = (value: string): DeploymentFact => ({ name: 'image', value })
const password = (value: string) => toSettingFact('ssl.key.password', value)
const RETENTION = toSettingFact('log.retention.hours', '720')
const IN_FILE = { ...RETENTION, source: '/config/server.properties' }

describe('the comparison', () => {
  it.each<[string, Nodes, Nodes, readonly string[]]>([
    ['equal nodes', [node('a', image('k:1'), password('x'))], [node('a', password('x'), image('k:1'))], []],
    ['nodes on one side', [node('a')], [node('b')], ['a: only in the files', 'b: only in the cluster']],
    ['a stopped leftover', [], [{ ...node('old'), isIdle: true }], []],
    [
      'the same difference on two nodes',
      [node('a', image('k:1')), node('b', image('k:1'))],
      [node('a', image('k:2')), node('b', image('k:2'))],
      ['a, b: image is k:2 in the cluster, but k:1 in the files'],
    ],
    [
      'a setting that was removed',
      [node('a', RETENTION)],
      [node('a')],
      ['a: log.retention.hours is missing in the cluster, but 720 in the files'],
    ],
    ['a default of the image', [node('a')], [node('a', { ...RETENTION, isOptional: true })], []],
    ['another spelling', [node('a', { ...image('x'), aliases: ['y'] })], [node('a', image('y'))], []],
    [
      'a new password',
      [node('a', password('old'))],
      [node('a', password('new'))],
      ['a: ssl.key.password differs (values not shown)'],
    ],
    [
      'a password that a backup left out',
      [node('a', password('old'))],
      omitSecretValues([node('a', password('new'))]),
      [],
    ],
    [
      'a settings file that the files lack',
      [node('a')],
      [node('a', IN_FILE, { ...password('x'), source: IN_FILE.source })],
      ['a: /config/server.properties is present in the cluster, but missing in the files'],
    ],
    ['a settings file that kdr could not read', [node('a', IN_FILE)], [{ ...node('a'), unread: ['forbidden'] }], []],
  ])('judges %s', (_, files, cluster, expected) => {
    expect(compareDeployment(files, cluster).differences.map((each) => describeDifference(each))).toEqual(expected)
  })

  it('has neither a secret nor anything that is derived from one', () => {
    const compare = (a: string, b: string) => compareDeployment([node('a', password(a))], [node('a', password(b))])
    expect(compare('one', 'two').differences).toHaveLength(1)
    expect(compare('one', 'two')).toEqual(compare('three', 'four'))
  })
})

describe('the check of kdr readiness', () => {
  const FILES = [node('a', image('k:1'))]
  const listIds = (cluster: Nodes) => compareDeployment(FILES, cluster).differences.map(({ id }) => id)
  const judge = (cluster: Nodes, accepted: readonly string[] = []) => {
    const deployment = known({ ...compareDeployment(FILES, cluster), fix: 'copy them', commands: ['cp a b'] }, 'test')
    const results = checkReadiness(makeReadyFacts({ deployment }), accepted)
    return { ...results.find(({ id }) => id === 'deployment'), summary: summarizeReadiness(results) }
  }
  const NEWER = [node('a', image('k:2'))]

  it('names each difference with its id, and how to refresh the files', () => {
    expect(judge(FILES)).toMatchObject({ result: 'PASS', summary: 'ready' })
    expect(judge(NEWER)).toMatchObject({
      result: 'FAIL',
      summary: 'findings',
      evidence: expect.stringContaining(`image is k:2 in the cluster, but k:1 in the files (${listIds(NEWER)})`),
      commands: ['cp a b'],
    })
  })

  it('accepts one difference and no other', () => {
    const accepted = listIds(NEWER)
    expect(judge(NEWER, accepted)).toMatchObject({ result: 'PASS', summary: 'ready' })
    const more = judge([node('a', image('k:2'), RETENTION)], accepted)
    expect(more.summary).toBe('findings')
    expect(more.evidence).toContain('log.retention.hours')
    expect(more.evidence).not.toContain('image')
    expect(judge([node('a', image('k:3'))], accepted).summary).toBe('findings')
    expect(judge(NEWER, ['deployment']).summary).toBe('findings')
  })

  it('does not pass what it could not read', () => {
    expect(judge([{ ...node('a', image('k:1')), unread: ['ConfigMap x'] }]).result).toBe('UNKNOWN')
    const facts = makeReadyFacts({ deployment: unknown('no such file', 'test') })
    expect(summarizeReadiness(checkReadiness(facts, []))).toBe('unknown')
    expect(summarizeReadiness(checkReadiness(facts, ['deployment']))).toBe('ready')
  })
})
