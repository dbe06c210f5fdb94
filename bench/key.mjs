// A new age key, and the environment in which kdr encrypts and decrypts with it.
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { identityToRecipient } from 'age-encryption'
import { generateX25519Key } from '../test/helpers/age-key.ts'

export const createKey = async ({ home }) => {
  const [file, config] = [path.join(home, 'key.txt'), path.join(home, 'key.yaml')]
  const identity = await generateX25519Key()
  writeFileSync(file, `${identity}\n`, { mode: 0o600 })
  const encryption = { recipients: [await identityToRecipient(identity)], identity: { file } }
  writeFileSync(config, JSON.stringify({ backup: { encryption } }))
  return { file, env: { KDR_CONFIG: config } }
}
