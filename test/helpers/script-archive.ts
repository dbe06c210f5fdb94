// Packs a small archive as the old backup script did.
import { execFileSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { createTestFolder } from './temp-folder.ts'

/** `name` is like `full_backup_20250102_030405`. The topic has `value 0` to `value 2`, from offset 5 on. */
export const packScriptArchive = (name: string, topic: string, replicas = 1): Buffer => {
  const [type, date] = name.split('_backup_')
  const home = createTestFolder('script-archive')
  const folder = join(home, name, topic)
  mkdirSync(folder, { recursive: true })
  const lines = [0, 1, 2].map((n) => `CreateTime:170000000000${n}\tPartition:0\tOffset:${n + 5}\tk${n}\tvalue ${n}\n`)
  writeFileSync(
    join(folder, `${topic}-metadata.txt`),
    `Topic: ${topic}\tPartitionCount: 1\tReplicationFactor: ${replicas}\tConfigs: \n`,
  )
  writeFileSync(join(folder, `${topic}-data.jsonl.gz`), gzipSync(lines.join('')))
  const manifest = { backup_date: date, backup_type: type, kafka_brokers: 'k:9092', topics_count: 1, topics: [topic] }
  writeFileSync(join(home, name, `${type === 'full' ? 'backup' : type}-manifest.json`), JSON.stringify(manifest))
  return execFileSync('tar', ['-cz', '-C', home, name])
}
