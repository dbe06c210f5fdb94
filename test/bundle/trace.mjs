// Preloaded into bin/kdr.js (`--import`). It appends a file of dist to $KDR_TEST_TRACE once kdr has used what
// `import()` gave it from that file: called a function, or read another value. Loading alone does not count, nor does
// reading the flags of a command.
import { appendFileSync } from 'node:fs'
import { register } from 'node:module'
import { isMainThread } from 'node:worker_threads'

const used = new Set()
const note = (file) => {
  if (!used.has(file)) appendFileSync(process.env.KDR_TEST_TRACE, `${file}\n`)
  used.add(file)
}

const traced = (value, file) => {
  if (typeof value !== 'function') {
    if (value !== undefined) note(file)
    return value
  }
  const noting =
    (trap) =>
    (...args) => {
      note(file)
      return Reflect[trap](...args)
    }
  return new Proxy(value, { apply: noting('apply'), construct: noting('construct') })
}

// Node runs the hook below in a thread, which loads this file again.
if (isMainThread) {
  globalThis.kdrTrace = async (loading, file) =>
    new Proxy(
      { ...(await loading) },
      { get: (module, name) => (name === 'spec' ? module.spec : traced(module[name], file)) },
    )
  register(import.meta.url)
}

export const load = async (url, context, next) => {
  const loaded = await next(url, context)
  if (!/\/dist\/(?:cli|parts)\/[^/]+\.js$/.test(url)) return loaded
  return {
    ...loaded,
    source: String(loaded.source).replaceAll(/\bimport\(\s*"\.[^"]*?([^"/]+)"\s*\)/g, 'globalThis.kdrTrace($&,"$1")'),
  }
}
