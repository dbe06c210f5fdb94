// Finds out from /proc whether clients are connected to a local broker. That kdr cannot connect does not prove that no
// client can: one may have an old connection, use another listener, or not check the certificate.
import { readdir, readFile, readlink } from 'node:fs/promises'
import { compact } from '../../collections.ts'
import { onCode } from '../../errors.ts'
import type { Clock } from '../../ports/clock.ts'
import type { Millis } from '../../units.ts'

/** A connection that lasts less than this is a handshake that has failed. */
const HANDSHAKE_MS: Millis = 300
const ESTABLISHED = '01'

const readEstablishedSockets = async (pid: number) => {
  const tables = await Promise.all([
    readFile(`/proc/${pid}/net/tcp`, 'utf8'),
    readFile(`/proc/${pid}/net/tcp6`, 'utf8').catch(onCode('', 'ENOENT')),
  ])
  // Java's sockets are IPv6 ones even for an IPv4 peer, which then has the address without that prefix.
  const toEnd = (end = '') => end.replace(/^0{16}FFFF0000/, '')
  return tables
    .flatMap((table) => table.split('\n'))
    .map((line) => line.trim().split(/\s+/))
    .filter((fields) => fields[3] === ESTABLISHED)
    .map((fields) => ({ local: toEnd(fields[1]), remote: toEnd(fields[2]), link: `socket:[${fields[9]}]` }))
}

const listOpenFiles = async (pid: number): Promise<readonly string[]> => {
  const folder = `/proc/${pid}/fd`
  const links = (await readdir(folder)).map((fd) => readlink(`${folder}/${fd}`).catch(onCode(null, 'ENOENT')))
  return compact(await Promise.all(links))
}

/** Lists the peers that are connected to these ports, except the broker itself and kdr. */
const listPeers = async (pid: number, ports: readonly number[]): Promise<readonly string[]> => {
  const sockets = await readEstablishedSockets(pid)
  const ownFiles = new Set((await Promise.all([pid, process.pid].map(listOpenFiles))).flat())
  const ownEnds = new Set(sockets.filter(({ link }) => ownFiles.has(link)).map(({ local }) => local))
  return sockets
    .filter(({ local, remote }) => ports.includes(Number.parseInt(local.slice(-4), 16)) && !ownEnds.has(remote))
    .map(({ remote }) => remote)
}

/** Whether kdr has seen that nothing keeps a connection to these addresses. False if it cannot read /proc. */
export const isWithoutClients = async (pid: number, addresses: readonly string[], clock: Clock): Promise<boolean> => {
  const ports = addresses.map((address) => Number(address.slice(address.lastIndexOf(':') + 1)))
  try {
    const first = await listPeers(pid, ports)
    if (first.length === 0) return true
    await clock.sleep(HANDSHAKE_MS)
    return !(await listPeers(pid, ports)).some((peer) => first.includes(peer))
  } catch {
    return false
  }
}
