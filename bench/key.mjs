// A new age key, and the environment in which kdr encrypts and decrypts with it.
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { generateIdentity, identityToRecipient } from 'age-encryption'

export const createKey = async ({ home }) => {
  const [file, config] = [path.join(home, 'key.txt'), path.join(home, 'key.yaml')]
  const identity = await generateIdentity()
  writeFileSync(file, `${identity}\n`, { mode: 0o600 })
  const encryption = { recipients: [await identityToRecipient(identity)], identity: { file } }
  writeFileSync(config, JSON.stringify({ backup: { encryption } }))
  return { file, env: { KDR_CONFIG: config } }
}
