// Preloaded into kdr: kills it with SIGKILL right after a chosen journal line is durable. KDR_KILL_TYPE names
// a kind of line (its first one counts; with KDR_KILL_STEP, of that step), KDR_KILL_LINE a line by number, from 1.
// KDR_KILL_DELAY: so many ms after it. KDR_KILL_ONCE: a file; every intent and act counts that this file does not have
// yet, and is then added to it. KDR_KILL_SIGNAL: another signal, such as SIGSTOP.
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'

const { KDR_KILL_TYPE, KDR_KILL_STEP, KDR_KILL_LINE, KDR_KILL_ONCE, KDR_KILL_DELAY = '0' } = process.env
const { KDR_KILL_SIGNAL = 'SIGKILL' } = process.env
const { writeSync, fsyncSync } = fs
let due = null

const isFirstOfItsKind = (type, text) => {
  if (KDR_KILL_ONCE === undefined || (type !== 'step.intent' && type !== 'step.acted')) return false
  const kind = `${type} ${/"key":"([^"]+)"/.exec(text)?.[1]}\n`
  if (fs.readFileSync(KDR_KILL_ONCE, 'utf8').includes(kind)) return false
  fs.appendFileSync(KDR_KILL_ONCE, kind)
  return true
}

fs.writeSync = (handle, data, ...rest) => {
  const text = data.toString()
  const [, line] = /^\{"v":1,"seq":(\d+),/.exec(text) ?? []
  const [, type] = /"type":"([a-z.]+)"/.exec(text) ?? []
  if (
    line !== undefined &&
    ((type === KDR_KILL_TYPE && (KDR_KILL_STEP === undefined || text.includes(`"step":"${KDR_KILL_STEP}"`))) ||
      Number(line) + 1 === Number(KDR_KILL_LINE) ||
      isFirstOfItsKind(type, text))
  )
    due = handle
  return writeSync(handle, data, ...rest)
}
fs.fsyncSync = (handle) => {
  fsyncSync(handle)
  if (handle !== due) return
  due = null
  if (KDR_KILL_DELAY === '0') process.kill(process.pid, KDR_KILL_SIGNAL)
  else setTimeout(() => process.kill(process.pid, KDR_KILL_SIGNAL), Number(KDR_KILL_DELAY))
}
syncBuiltinESMExports()
