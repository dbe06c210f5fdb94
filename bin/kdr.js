#!/usr/bin/env node
// Starts kdr, or says in words an old Node understands which Node it needs: nothing here may use newer syntax,
// and nothing heavy may be loaded before `kdr --help` has answered.
var supported = parseInt(process.versions.node, 10) >= 26

function fail(words) {
  process.stderr.write('kdr: ' + words + '\n')
  process.exitCode = 2
}

function made(folder) {
  try {
    process.getBuiltinModule('fs').mkdirSync(folder, 448)
  } catch (error) {
    return error.code === 'EEXIST'
  }
  return true
}

// Compiled code is kept for the next start. Node's own place for it is the temporary folder, where another user could
// put code for kdr to run. One folder after the other: Node never ends where it makes several and there can be none.
function keepCompiled() {
  var cache = process.env.XDG_CACHE_HOME || (process.env.HOME && process.env.HOME + '/.cache')
  if (cache && made(cache) && made(cache + '/kdr-compiled'))
    process.getBuiltinModule('module').enableCompileCache(cache + '/kdr-compiled')
}

if (!supported) {
  fail('needs Node 26 or later; this is Node ' + process.versions.node + ' (' + process.execPath + ')')
} else {
  keepCompiled()
  // They are for whoever develops a package, and Node only leaves them out for files below node_modules. The packages
  // are in dist.
  process.noDeprecation = true
  import('../dist/cli/main.js').then(
    function (main) {
      return main.start(process.argv)
    },
    function (error) {
      var unbuilt =
        error &&
        error.code === 'ERR_MODULE_NOT_FOUND' &&
        /dist.cli.main\.js'? imported from/.test(String(error.message))
      fail(
        unbuilt
          ? 'is not built yet: run npm ci && npm run build in ' + new URL('..', import.meta.url).pathname
          : String((error && error.stack) || error),
      )
    },
  )
}
