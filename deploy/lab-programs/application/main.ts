// The lab's application, as a process of its own: `node main.js -Dkdr.lab=ID application FILE`. It uses
// the cluster as real programs do, so that a drill sees whether they are stopped and come back.
import { readFileSync } from 'node:fs'
import { errorMessage } from '../../../src/errors.ts'
import { createLabAppServer, parseLabAppSettings, startLabAppTraffic } from './application.ts'

const SHUTDOWN_TIMEOUT_MS = 5000

const log = (line: string): void => {
  process.stderr.write(`[${new Date().toISOString()}] ${line}\n`)
}

try {
  const settings = parseLabAppSettings(readFileSync(process.argv.at(-1) ?? '', 'utf8'))
  const traffic = startLabAppTraffic(settings, log)
  const server = createLabAppServer(traffic)
  server.once('error', (error) => {
    log(`FATAL ${errorMessage(error)}`)
    process.exit(1)
  })
  server.listen(settings.listen, () => log(`INFO Listening on http://${settings.listen.host}:${settings.listen.port}`))
  process.once('SIGTERM', () => {
    log('INFO Shutting down')
    server.close()
    setTimeout(() => process.exit(0), SHUTDOWN_TIMEOUT_MS).unref()
    const exit = () => process.exit(0)
    traffic.close().then(exit, exit)
  })
} catch (error) {
  log(`FATAL ${errorMessage(error)}`)
  process.exit(1)
}
