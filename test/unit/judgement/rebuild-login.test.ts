// Whether kdr's login works on an empty cluster, by what the brokers allow it and by the ACLs.
import { expect, it } from 'vitest'
import { checkReadiness, summarizeReadiness } from '../../../src/judgement/readiness/readiness.ts'
import { judgeRebuildLogin, type LoginFacts } from '../../../src/judgement/rebuild-login.ts'
import { unknownBecause } from '../../../src/model/known.ts'
import { valueOr } from '../../helpers/facts.ts'
import { makeReadyFacts } from '../../helpers/readiness.ts'
import { asKnown, makeHealthySurvey, UNKNOWN_VALUE } from '../../helpers/survey.ts'
import { parseAcl } from '../../simulated/authorizer.ts'

const EVERYTHING = new Set(
  'READ WRITE CREATE DELETE ALTER DESCRIBE ALTER_CONFIGS CLUSTER_ACTION IDEMPOTENT_WRITE'.split(' '),
)

const toAcls = (...texts: readonly string[]) => asKnown(texts.map(parseAcl))
const allowAll = (principal: string) => toAcls(`ALLOW ${principal} ALL CLUSTER`, `ALLOW ${principal} ALL TOPIC *`)

const SOME_ACLS = {
  acls: toAcls('ALLOW User:kdr ALTER CLUSTER', 'ALLOW User:* READ TOPIC *'),
  onCluster: new Set(['ALTER', 'DESCRIBE']),
  onTopic: new Set(['READ', 'DESCRIBE']),
}

/** `settings`: those in the files of the brokers; null: kdr cannot read them. */
const judge = (facts: Partial<LoginFacts>, settings: Readonly<Record<string, string>> | null = null) => {
  const survey = makeHealthySurvey()
  const configured = settings === null ? UNKNOWN_VALUE : asKnown(settings)
  const members = asKnown(valueOr(survey.members, []).map((node) => ({ ...node, configured })))
  const usual = {
    principal: 'User:kdr',
    mechanism: 'plain',
    acls: toAcls(),
    onCluster: EVERYTHING,
    onTopic: EVERYTHING,
  }
  return judgeRebuildLogin({ ...usual, ...facts }, { ...survey, members })
}

it.each([
  ['no ACL names it, so it must be a super user', { acls: allowAll('User:app') }, null],
  ['it may do more than its ACLs allow', { acls: SOME_ACLS.acls }, null],
  ['its certificate may do more than the ACLs of any principal allow', { acls: SOME_ACLS.acls, principal: null }, null],
  ['super.users names it', { acls: allowAll('User:kdr') }, { 'super.users': 'User:admin; User:kdr' }],
  ['the brokers allow everyone without ACLs', SOME_ACLS, { 'allow.everyone.if.no.acl.found': 'true' }],
])("expects kdr's login to survive a rebuild if %s", (_, facts, settings) => {
  expect(judge(facts, settings).state).toBe('survives')
})

it.each([
  ['it may do only what its ACLs allow', SOME_ACLS, null, 'its ACLs'],
  ['its certificate may do only what ACLs allow', { ...SOME_ACLS, principal: null }, null, 'its ACLs'],
  [
    'it has every ACL, and is not a super user',
    { acls: allowAll('User:kdr') },
    { 'super.users': 'User:kdr2' },
    'its ACLs',
  ],
  ['it may not read ACLs', { acls: unknownBecause('refused', 'denied', 'test') }, null, 'its ACLs'],
  ['it is a super user with a SCRAM password', { mechanism: 'scram-sha-512' }, null, 'its SCRAM password'],
])("warns that kdr's login would not survive a rebuild if %s", (_, facts, settings, lost) => {
  expect(judge(facts, settings)).toMatchObject({ state: 'lost', because: expect.stringContaining(lost) })
})

it('cannot tell whether a login with every ACL survives a rebuild if the broker configuration is unreadable', () => {
  expect(judge({ acls: allowAll('User:kdr') }).state).toBe('unknown')
})

it.each([
  ['needs its ACLs', SOME_ACLS, 'FAIL', 'findings'],
  ['has a SCRAM password, which the deployment may create', { mechanism: 'scram-sha-512' }, 'FAIL', 'ready'],
  ['may be a super user', { acls: allowAll('User:kdr') }, 'UNKNOWN', 'ready'],
])('judges the readiness of a login that %s', (_, facts, result, summary) => {
  const results = checkReadiness(makeReadyFacts({ rebuildLogin: judge(facts) }), [])
  expect(results.find(({ id }) => id === 'rebuild-login')).toMatchObject({ result })
  expect(summarizeReadiness(results)).toBe(summary)
})
