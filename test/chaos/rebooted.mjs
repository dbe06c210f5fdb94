// Preloaded into kdr after a blackout: a test cannot reboot its machine, so the uptime counts from KDR_BOOTED_AT, in ms.
import { syncBuiltinESMExports } from 'node:module'
import os from 'node:os'

os.uptime = () => (Date.now() - Number(process.env.KDR_BOOTED_AT)) / 1000
syncBuiltinESMExports()
