// The age library now makes post-quantum keys by default. Most users have X25519 keys, for which kdr has its own code,
// and older versions of the program `age` know no others.
import * as age from 'age-encryption'

export const generateX25519Key = (): Promise<string> => age.generateX25519Identity()
