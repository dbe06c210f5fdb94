// Preloaded into plain Node (`--import`), it runs the source: for programs of their own beside tests and benchmarks.
// Node 20 cannot read TypeScript, and dist has no single modules.
import { readFile } from 'node:fs/promises'
import { register } from 'node:module'
import { isMainThread } from 'node:worker_threads'
import { transform } from 'esbuild'

// Node runs the hook below in a thread, which loads this file again.
if (isMainThread) register(import.meta.url)

export const load = async (url, context, next) => {
  if (!url.endsWith('.ts')) return next(url, context)
  const { code } = await transform(await readFile(new URL(url), 'utf8'), {
    loader: 'ts',
    sourcemap: 'inline',
    sourcefile: url,
  })
  return { format: 'module', source: code, shortCircuit: true }
}
