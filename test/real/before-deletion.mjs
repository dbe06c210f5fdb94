// Preloaded into kdr: acts right before kdr sends its first request to delete the topic KDR_DELETED_TOPIC, which is after
// its last comparison. With KDR_LATE_ANSWER, kcat writes the record `late` through the broker KDR_LATE_BROKER, and that
// file gets `acknowledged` or the error. Otherwise kdr is killed.
import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { Socket } from 'node:net'

const { KDR_DELETED_TOPIC: topic, KDR_LATE_ANSWER: file, KDR_LATE_BROKER: broker } = process.env
const DELETE_TOPICS = 20
const { write } = Socket.prototype

Socket.prototype.write = function (data, ...rest) {
  if (Buffer.isBuffer(data) && data.length > 6 && data.readInt16BE(4) === DELETE_TOPICS && data.includes(topic)) {
    Socket.prototype.write = write
    if (file === undefined) process.kill(process.pid, 'SIGKILL')
    const args = ['-b', broker, '-P', '-t', topic, '-p', '0', '-X', 'acks=all']
    const { status, stderr } = spawnSync('kcat', args, { input: 'late\n', encoding: 'utf8', timeout: 30_000 })
    writeFileSync(file, status === 0 ? 'acknowledged' : stderr)
  }
  return write.call(this, data, ...rest)
}
