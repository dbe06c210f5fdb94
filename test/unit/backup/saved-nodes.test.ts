import { readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { openDirectoryStore } from '../../../src/adapters/directory/open-directory.ts'
import { readSavedNodes, writeSavedNodes } from '../../../src/backup/store/saved-nodes.ts'
import type { SavedNode } from '../../../src/model/node.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { createTestFolder } from '../../helpers/temp-folder.ts'

const makeNode = (name: string): SavedNode => ({ name, roles: ['broker'], settings: { KAFKA_LOG_DIRS: '/own' } })

it("kdr saves the nodes' settings to the backup store only when they change, and keeps the settings of a node that has disappeared", async () => {
  const path = createTestFolder('saved-nodes')
  const store = await openDirectoryStore({ path, create: true })
  const [a, b] = [makeNode('a'), makeNode('b')]
  for (const seen of [{ a: null }, { a, b }, { b }, { b: null }])
    await writeSavedNodes(store, 'shop', new Map(Object.entries<SavedNode | null>(seen)), NO_ABORT)
  expect(readdirSync(join(path, 'surveys'))).toEqual(['nodes_shop.000001.json', 'nodes_shop.000002.json'])
  expect(await readSavedNodes(store, 'shop', NO_ABORT)).toEqual([a])
  expect(await readSavedNodes(store, 'sho', NO_ABORT)).toEqual([])
  writeFileSync(join(path, 'surveys/nodes_shop.000002.json'), '{')
  expect(await readSavedNodes(store, 'shop', NO_ABORT)).toEqual([])
})
