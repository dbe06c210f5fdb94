// kdr config schema: prints the JSON Schema of the configuration file, for editors.
import { buildConfigJsonSchema } from '../../../config/json-schema.ts'
import type { ExitName } from '../../../errors.ts'
import { defineCommand, type Invocation } from '../../invocation.ts'

export const spec = defineCommand({
  moreHelp: () => '\nName the file in the first line of kdr.yaml:\n  # yaml-language-server: $schema=./kdr.schema.json',
  examples: ['kdr config schema > kdr.schema.json'],
})

export const run = async ({ terminal }: Invocation): Promise<ExitName> => {
  terminal.json(buildConfigJsonSchema())
  return 'ok'
}
