// The job for the metrics can write where the node exporter reads, and the exporter's folder stays as it is.
import { execFileSync } from 'node:child_process'
import { chmodSync, mkdirSync, readdirSync, readFileSync, readlinkSync, statSync, writeFileSync } from 'node:fs'
import { userInfo } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { writeOutputFile } from '../../../../../../src/cli/output/atomic-file.ts'
import { createKdrRunner } from '../../../../../helpers/kdr.ts'
import { createTestFolder } from '../../../../../helpers/temp-folder.ts'

const kdr = createKdrRunner()
afterAll(() => kdr.remove())
writeFileSync(
  join(kdr.home, 'kdr.yaml'),
  JSON.stringify({
    backup: { store: 'backups' },
    clusters: { prod: { kafka: { bootstrap: ['kafka.invalid:9092'] } } },
  }),
)

const install = async (part: string, scheduler: string, textfile: string) => {
  const printed = await kdr(['readiness', 'install', part, '--for', scheduler, '--textfile', textfile])
  expect(printed.code, printed.err).toBe(0)
  return printed
}

/** Runs the script with a strict umask and a temporary folder for the units. Returns its output and the job's file. */
const runScript = (script: string, mayEnter = true) => {
  const units = createTestFolder('units')
  const standIns = `exec 2>&1; umask 077; systemctl() { :; }; runuser() { ${mayEnter}; }`
  const input = `${standIns}\n${script.replaceAll('/etc/systemd/system', units)}`
  const output = execFileSync('sh', ['-e'], { input, encoding: 'utf8' })
  const [, file = ''] = /"--file" "(.+?)"/.exec(readFileSync(join(units, 'kdr-metrics.service'), 'utf8')) ?? []
  return { output, file }
}

const getMode = (path: string): number => statSync(path).mode & 0o7777

it('makes a missing folder, and leaves the mode and the files of an existing one', async () => {
  const folder = join(createTestFolder('metrics'), "it's", 'node exporter')
  const { out } = await install('protect', 'systemd', folder)
  expect(out).toContain(`chown -h ${userInfo().username} `)
  const { output, file } = runScript(out)
  expect([output, getMode(folder), getMode(join(folder, 'kdr-prod.d'))]).toEqual(['', 0o755, 0o755])
  expect(readlinkSync(join(folder, 'kdr-prod.prom'))).toBe('kdr-prod.d/kdr-prod.prom')
  writeOutputFile(file, 'kdr_up 1\n', true, 0o644)

  chmodSync(folder, 0o750)
  writeFileSync(join(folder, 'apt.prom'), '')
  expect(runScript(out, false).output).toContain(`may enter ${folder}`)
  expect(getMode(folder)).toBe(0o750)
  expect(readdirSync(folder).sort()).toEqual(['apt.prom', 'kdr-prod.d', 'kdr-prod.prom'])
  expect(readFileSync(join(folder, 'kdr-prod.prom'), 'utf8')).toBe('kdr_up 1\n')
})

it('writes directly to a folder that the user may write, also if its path is relative', async () => {
  const folder = join(kdr.home, 'writable')
  mkdirSync(folder)
  expect(runScript((await install('schedule', 'systemd', 'writable')).out).file).toBe(join(folder, 'kdr-prod.prom'))
  expect(readdirSync(folder)).toEqual([])
})

it('warns if the job of cron cannot write, with commands that end the warning', async () => {
  const folder = join(createTestFolder('metrics'), 'missing')
  const { out, err } = await install('schedule', 'cron', folder)
  expect(out).toContain(`--file ${folder}/kdr-prod.prom`)
  const own = join(folder, 'kdr-prod.d')
  expect(err.replaceAll(/\s+/g, ' ')).toContain(`--textfile ${own}`)
  execFileSync('sh', ['-e'], { input: err.match(/(?<=^ +sudo ).*/gm)?.join('\n') })

  const second = await install('schedule', 'cron', own)
  expect(second.err).toBe('')
  writeOutputFile(/--file (\S+)/.exec(second.out)?.[1] ?? '', 'kdr_up 1\n', true, 0o644)
  expect(readFileSync(join(folder, 'kdr-prod.prom'), 'utf8')).toBe('kdr_up 1\n')
})
