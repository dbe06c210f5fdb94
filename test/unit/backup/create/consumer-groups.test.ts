// The consumer groups in an archive: written one by one, and checked like the reader does.
import { expect, it } from 'vitest'
import { serializeGroupBackups } from '../../../../src/backup/create/consumer-groups.ts'
import type { GroupBackup } from '../../../../src/backup/format/manifest.ts'
import { checkNewMetadata } from '../../../../src/backup/read/check-manifest.ts'
import { SAMPLE_METADATA } from '../../../helpers/sample-archive.ts'

const group = (name: string, offset: string): GroupBackup => ({
  group: name,
  state: 'Empty',
  protocolType: 'consumer',
  offsets: [
    { topic: 'orders', partition: 0, offset, leaderEpoch: -1, metadata: 'two\nlines "quoted" ü', archivedIndex: null },
  ],
})

it.each([[[]], [[group('a', '1')]], [[group('a\nb', '1'), { ...group('c', '2'), offsets: [] }, group('d', '3')]]])(
  'serializes consumer groups in pieces that add up to the same text as JSON.stringify',
  (groups: readonly GroupBackup[]) => {
    expect(Buffer.concat([...serializeGroupBackups(groups)]).toString('utf8')).toBe(
      `${JSON.stringify(groups, null, 1)}\n`,
    )
  },
)

it('rejects a consumer group whose offsets could not be read back, and names the group', () => {
  const { groups: _, ...rest } = SAMPLE_METADATA
  expect(() => checkNewMetadata('x', rest, [group('a', '1'), group('b', '-1')])).not.toThrow()
  expect(() => checkNewMetadata('x', rest, [group('a', '1'), group('b', 'first')])).toThrow(
    /kdr deleted the new backup x.*group b: offsets\.0\.offset: must be an offset/,
  )
})
