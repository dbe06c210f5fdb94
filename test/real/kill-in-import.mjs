// Preloaded into kdr: kills it with SIGKILL when it is about to register its KDR_KILL_REGISTER-th version more.
// The placeholder that raises the id counter does not count.
import http from 'node:http'
import { syncBuiltinESMExports } from 'node:module'

const { request } = http
let left = Number(process.env.KDR_KILL_REGISTER)

http.request = (options, ...rest) => {
  const isRegistration = options.method === 'POST' && /^\/subjects\/[^/]+\/versions$/.test(options.path)
  if (isRegistration && !options.path.includes('__kdr_reserved_ids')) {
    left -= 1
    if (left < 0) process.kill(process.pid, 'SIGKILL')
  }
  return request(options, ...rest)
}
syncBuiltinESMExports()
