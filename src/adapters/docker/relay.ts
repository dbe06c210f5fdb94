// Connects to a container's port through the Docker engine. A shell in that container opens the connection, and relays
// it over the standard input and output of an exec.
import { Duplex } from 'node:stream'
import { errorMessage, hasCode } from '../../errors.ts'
import { raceAbort } from '../../ports/async.ts'
import { type SocketAddress, setReferenced, socketError } from '../system/streams.ts'
import type { DockerContainer } from './containers.ts'
import { createFrameReader, type DockerEngine, getEngineStatus } from './engine.ts'

/** An address as this container sees it. */
export interface RelayTarget extends SocketAddress {
  readonly container: DockerContainer
}

/**
 * When one direction ends, the script ends the other. It waits for all its children, because a JVM as the container's
 * first process would leave them as zombies.
 */
const RELAY_BASH_SCRIPT = `
command -v cat > /dev/null || { echo 'its image has no cat'; exit 1; }
exec 3<> "/dev/tcp/$1/$2" || { printf %s -; exit 1; }
printf +
cat <&0 >&3 & up=$!
{ trap 'kill $!' TERM; cat <&3 & wait; kill $up; wait; } &
wait $up; kill $!; wait
`

/** Connects to host $1 and port $2. The first byte of the output is `+` if that has worked, and `-` if it has not. */
const RELAY_SCRIPT = `
unset BASH_ENV; export LC_ALL=C
! command -v bash > /dev/null || exec bash --norc -c "$3" kdr "$1" "$2"
command -v busybox > /dev/null || { echo 'its image has neither bash nor BusyBox'; exit 1; }
busybox nc -w 1 "$1" "$2" < /dev/null > /dev/null || { printf %s -; exit 1; }
printf +; exec busybox nc "$1" "$2"
`

/** The answer of a socket proxy or an authorization plugin that allows no exec. */
const FORBIDDEN_STATUS = 403
const MAX_MESSAGE_LENGTH = 1000

/** Builds the error for a relay that has ended with this output before it was connected. */
const toRelayError = (stdout: string, stderr: string): Error => {
  if (stdout === '-' && /^$|refused/i.test(stderr)) return socketError('ECONNREFUSED', 'connection refused')
  const why = `${stdout.replace(/^-/, '')}${stderr}`.trim().split('\n')[0] || 'the relay has ended'
  // Any other failure may pass, for example because the container was just stopping.
  const isLasting = /^its image|not found|Permission denied/.test(why)
  return socketError(isLasting ? 'EHOSTUNREACH' : 'ETUNNEL', why)
}

/** Resolves with the relayed connection once the script has connected. */
const awaitConnection = (socket: Duplex): Promise<Duplex> =>
  new Promise((resolve, reject) => {
    const relay = new Duplex({
      read: () => socket.resume(),
      write: (chunk: Buffer, _, done) => socket.write(chunk, done),
      final: (done) => socket.end(() => done()),
      destroy: (error, done) => {
        socket.destroy()
        done(error)
      },
    })
    const printed = { stdout: '', stderr: '' }
    let isConnected = false
    const onFrame = (stream: keyof typeof printed, content: Buffer): void => {
      if (isConnected) {
        if (stream === 'stdout' && !relay.push(content)) socket.pause()
      } else if (stream === 'stdout' && printed.stdout === '' && content.toString('latin1', 0, 1) === '+') {
        isConnected = true
        relay.push(content.subarray(1))
        resolve(
          Object.assign(relay, { ref: () => setReferenced(socket, true), unref: () => setReferenced(socket, false) }),
        )
      } else printed[stream] = `${printed[stream]}${content}`.slice(0, MAX_MESSAGE_LENGTH)
    }
    const onEnd = () => (isConnected ? relay.push(null) : reject(toRelayError(printed.stdout, printed.stderr)))
    relay.once('end', () => relay.destroy())
    socket.on('data', createFrameReader(onFrame)).once('end', onEnd).once('close', onEnd)
    socket.on('error', (cause) => {
      // The code of this error is about the engine, and proves nothing about the node.
      const error = socketError('ETUNNEL', `the connection to the Docker engine broke: ${cause.message}`)
      if (isConnected) relay.destroy(error)
      else reject(error)
    })
  })

const startRelay = ({ docker, call }: DockerEngine, { container, host, port }: RelayTarget, signal: AbortSignal) =>
  call(`run sh in ${container.name}`, signal, async (abortSignal) => {
    const exec = await docker.getContainer(container.id).exec({
      Cmd: ['sh', '-c', RELAY_SCRIPT, 'kdr', host, String(port), RELAY_BASH_SCRIPT],
      AttachStdin: true,
      AttachStdout: true,
      AttachStderr: true,
      abortSignal,
    })
    return exec.start({ hijack: true, stdin: true, abortSignal })
  })

/**
 * Opens a connection through the engine. `signal` limits only the opening. Throws ECONNREFUSED if no program listens,
 * and EHOSTUNREACH only if trying again cannot help.
 */
export const openRelay = async (engine: DockerEngine, target: RelayTarget, signal: AbortSignal): Promise<Duplex> => {
  // No exec starts in a paused container. Its port would accept the connection, and never answer.
  if (target.container.status === 'paused') return new Duplex({ read: () => {}, write: (_, __, done) => done() })
  const socket = await startRelay(engine, target, signal).catch((error: unknown) => {
    if (!hasCode(error, 'docker-refused')) throw error
    throw socketError(getEngineStatus(error) === FORBIDDEN_STATUS ? 'EHOSTUNREACH' : 'ETUNNEL', errorMessage(error))
  })
  return raceAbort(awaitConnection(socket), signal).catch((error: unknown) => {
    socket.destroy()
    throw error
  })
}
