import { expect, it } from 'vitest'
import {
  decodeIncomplete,
  decodeMetadataLack,
  encodeMetadataLack,
} from '../../../../src/backup/format/stored-reasons.ts'

// Released versions write and read exactly these words.
it.each([
  ['settings', 'kdr could not read the settings of pay', 'settings', 'pay'],
  ['inheritedSettings', 'kdr could not read the settings that pay inherits', 'inheritedSettings', undefined],
  ['acls', 'kdr could not read ACLs', 'acls', undefined],
  ['quotas', 'kdr could not read quotas', 'quotas', undefined],
  ['scramUsers', 'kdr could not read SCRAM users', 'scramUsers', undefined],
  ['brokerSettings', 'kdr could not read the settings of the brokers', 'brokerSettings', undefined],
  ['clientSettings', 'kdr could not read the settings of groups and client metrics', 'clientSettings', undefined],
  ['delegationTokens', 'kdr could not read delegation tokens', 'delegationTokens', undefined],
  ['schemas', 'kdr could not read the schemas', 'schemas', undefined],
  ['someSchemas', 'schemas', 'schemas', undefined],
  ['groups', 'consumer groups or their offsets may be missing', 'groups', undefined],
  ['group', 'kdr could not read the offsets of group pay', 'groups', 'pay'],
  ['shareGroups', 'kdr could not read the share groups', 'shareGroups', undefined],
  ['shareGroup', 'kdr could not read the offsets of share group pay', 'shareGroups', 'pay'],
] as const)('writes and reads the reason %s in its released words', (reason, words, part, name) => {
  const why = encodeMetadataLack(reason, 'broker 1: no answer', 'pay')
  expect(why).toBe(`${words}: broker 1: no answer`)
  expect(decodeMetadataLack(why)).toEqual({ part, name })
  expect(decodeIncomplete(why)).toBe(part === 'groups' || part === 'shareGroups' ? 'unread-groups' : 'other')
})

it.each(['a b', '$& GROUP', 'two\nlines'])('keeps the group name %j', (name) => {
  expect(decodeMetadataLack(encodeMetadataLack('group', 'no answer', name))).toEqual({ part: 'groups', name })
})

it('takes any other reason for a lack of records', () => {
  expect(decodeMetadataLack('schemas-0: kdr could not read its offsets: no answer')).toBeNull()
})
