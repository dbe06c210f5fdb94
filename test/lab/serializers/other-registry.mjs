// Takes the place of the lab's registry, and runs another one with the same properties file:
// node other-registry.mjs COMMAND … FILE. The other one ends with this process.
import { spawn } from 'node:child_process'

const child = spawn('setpriv', ['--pdeathsig', 'KILL', process.argv[2], process.argv.at(-1)], { stdio: 'inherit' })
process.on('SIGTERM', () => child.kill())
child.on('exit', (code) => process.exit(code ?? 143))
