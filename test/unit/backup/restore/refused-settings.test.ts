import { expect, it } from 'vitest'
import { decodeRefusedSettings } from '../../../../src/backup/restore/refused-settings.ts'

it('reads the refused settings from a plan of kdr 0.6.0', () => {
  const items = ['topic a.b: segment.ms=5', 'topic a.b: segment.bytes', 'topic a.b: replication factor 4']
  expect(decodeRefusedSettings({ notRestored: items.map((what) => ({ what, why: 'policy' })) })).toEqual([
    { topic: 'a.b', key: 'segment.ms', value: '5', why: 'policy' },
  ])
})
