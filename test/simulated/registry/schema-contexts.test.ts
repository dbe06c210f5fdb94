// Contexts of a registry have modes of their own: each is put into mode IMPORT, which only an empty one takes
// (KafkaSchemaRegistry.setMode, InMemoryCache.mode), and none is left in it.
import { describe, expect, it } from 'vitest'
import { serializeSchemaManifest, sortSchemasForImport } from '../../../src/backup/format/schema-manifest.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import type { SchemaVersion } from '../../../src/model/schema-registry.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { registryRunbook } from '../../helpers/runbooks.ts'
import { composeRun } from '../harness.ts'
import { exportManifestFile, openWithSchemas, REGISTRY_URLS, readServedVersions } from '../registry-setup.ts'

const [FIRST] = REGISTRY_URLS
const SHOP = ':.shop:'
const BOOKS = ':.books:'

const inContext = (context: string, id: number): SchemaVersion => ({
  subject: `${context}order-value`,
  version: 1,
  id,
  deleted: false,
  type: 'AVRO',
  schema: '"string"',
  references: [],
})

describe('a schema import into several contexts', () => {
  it.each([
    ['from the beginning', null],
    ['after an interruption with all versions imported', { [SHOP]: 'IMPORT', [BOOKS]: 'IMPORT' }],
    ['after an interruption while the modes were reset', { [SHOP]: 'READWRITE', [BOOKS]: 'IMPORT' }],
  ] as const)('imports every version and leaves every context in READWRITE mode, %s', async (_, left) => {
    const simulation = await openWithSchemas()
    const { manifest } = await exportManifestFile(simulation, false)
    const whole = { ...manifest, versions: [...manifest.versions, inContext(SHOP, 71), inContext(BOOKS, 72)] }
    const text = serializeSchemaManifest(whole)
    simulation.files.set('contexts.json', text)
    const file = { path: 'contexts.json', sha256: await simulation.ports.files.digest(text) }
    await simulation.faults.inject('lose-schemas', {}, NO_ABORT)
    const { registry } = simulation.write
    if (left !== null) {
      for (const context of [null, SHOP, BOOKS]) await registry.setMode(FIRST, context, 'IMPORT', NO_ABORT)
      for (const version of sortSchemasForImport(whole.versions, file.path))
        await registry.importVersion(FIRST, version, NO_ABORT)
      await registry.deleteVersion(FIRST, 'retired', 1, NO_ABORT)
      await registry.setConfig(FIRST, 'customer', { compatibilityLevel: 'FULL' }, NO_ABORT)
      for (const [context, mode] of Object.entries(left)) await registry.setMode(FIRST, context, mode, NO_ABORT)
    }
    const { deps } = composeRun(simulation, {
      scenario: registryRunbook,
      schemas: file,
    })
    const result = await executeRun(deps)
    expect(result.outcome, result.why).toBe('recovered')
    expect(await readServedVersions(simulation, FIRST)).toContain(`${SHOP}order-value 1 71`)
    for (const context of [null, SHOP, BOOKS])
      expect(await simulation.ports.registry.mode(FIRST, context, NO_ABORT)).toBe('READWRITE')
  })
})
