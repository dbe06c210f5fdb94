// What doctor and a stop make of a limited sudo. This machine's own sh runs the scripts, with an id, a sudo and a
// systemctl of this test.
import { execFile } from 'node:child_process'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { checkHostAccess } from '../../../../src/adapters/hosts/access.ts'
import { stopSystemdUnit } from '../../../../src/adapters/hosts/control.ts'
import { listHostNodes } from '../../../../src/adapters/hosts/nodes.ts'
import type { SshClient } from '../../../../src/adapters/hosts/ssh.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

const SELECTION = { units: ['kafka.service', 'zookeeper.service'], settings: {} }
const SETTINGS = { kafka: 'broker.id=1\nzookeeper.connect=h:2181\n', zookeeper: 'dataDir=/nonexistent\n' }
const WITH_PASSWORD = '(ALL : ALL) ALL'
const allow = (...calls: readonly string[]) =>
  `(root) NOPASSWD: ${calls.map((call) => `/usr/bin/systemctl ${call}`).join(', ')}`

/** `rules`: as sudo lists them. Asked about one command, this sudo agrees, as the real one does after `ALL`. */
const openHost = async (rules: readonly string[], properties: Readonly<Record<string, string>> = {}) => {
  const folder = createTestFolder('sudo')
  const write = (name: string, text: string) => writeFileSync(join(folder, name), text, { mode: 0o755 })
  const writeProgram = (name: string, text: string) => write(name, `#!/bin/sh\ncd ${folder}\n${text}\n`)
  for (const [name, settings] of Object.entries(SETTINGS)) {
    write(`${name}.properties`, settings)
    const start = `ExecStart={ path=/x ; argv[]=/x/${name}-server-start ${folder}/${name}.properties ; }`
    write(`${name}.service`, `Id=${name}.service\n${start}\n${properties[name] ?? ''}\nActiveState=failed\n`)
  }
  write('rules', `User ops may run the following commands on h:\n${rules.map((rule) => `    ${rule}\n`).join('')}`)
  writeProgram('id', 'if [ "$1" = -u ]; then echo 1000; else echo ops; fi')
  writeProgram('sudo', 'case $* in "-n -l") cat rules ;; "-n -l "*) ;; *) echo "$*" >> calls ;; esac')
  writeProgram('systemctl', '[ "$1" = show ] && cat "$2"')
  writeProgram('journalctl', '')
  const ssh: SshClient = {
    run: (_, [program = '', ...args]) =>
      new Promise((resolve) => {
        const env = { PATH: `${folder}:${process.env['PATH']}`, LC_ALL: 'C' }
        execFile(program, args, { env, encoding: 'buffer' }, (error, stdout, stderr) =>
          resolve({ code: Number(error?.code ?? 0), stdout, stderr: stderr.toString('utf8') }),
        )
      }),
  }
  const signal = AbortSignal.timeout(50_000)
  const nodes = await listHostNodes(ssh, ['h'], SELECTION, signal)
  return {
    findProblem: async (name: string) =>
      (await checkHostAccess(ssh, ['h'], nodes, SELECTION, signal)).find(
        ({ need, subject }) => need === 'control' && subject === `h/${name}`,
      )?.problem,
    stopBroker: async () => {
      for (const node of nodes.filter(({ name }) => name === 'h/kafka'))
        await stopSystemdUnit(ssh, node, [], { name: node.name, uid: null }, 1000, signal)
    },
    readCalls: () => (existsSync(join(folder, 'calls')) ? readFileSync(join(folder, 'calls'), 'utf8') : ''),
  }
}

it.each([
  [[WITH_PASSWORD, allow('status kafka')], false],
  [[allow('start kafka', 'stop kafka'), WITH_PASSWORD], false],
  [[`${allow('stop kafka')}, PASSWD: /usr/bin/systemctl start kafka*`], false],
  [[WITH_PASSWORD, '(kafka) NOPASSWD: ALL'], false],
  [[WITH_PASSWORD, allow('start kafka', 'stop kafka'), '(kafka) ALL'], true],
  [[WITH_PASSWORD, allow('* kafka.service')], true],
  [[WITH_PASSWORD, '(kafka, root) NOPASSWD: /bin/systemctl'], true],
  [['env_reset, !authenticate', '(root) /usr/bin/systemctl'], true],
])('decides from the sudo rules %j whether kdr may restart a node: %s', async (rules, works) => {
  expect((await (await openHost(rules)).findProblem('kafka')) === null).toBe(works)
})

it('kdr stops a systemd unit only if sudo also allows starting it again without a password', async () => {
  const both = await openHost([WITH_PASSWORD, allow('start kafka', 'stop kafka')])
  await both.stopBroker()
  expect(both.readCalls()).toBe('-n systemctl stop kafka\n')
  const one = await openHost([WITH_PASSWORD, allow('stop kafka')])
  await expect(one.stopBroker()).rejects.toThrow('ops may not start it again')
  expect(one.readCalls()).toBe('')
})

it('kdr suggests a sudo rule for stopping ZooKeeper without also stopping the broker unit that requires it, and accepts that rule once it is added', async () => {
  const ties = { zookeeper: 'RequiredBy=kafka.service' }
  const plain = await openHost([WITH_PASSWORD, allow('start zookeeper', 'stop zookeeper')], ties)
  const { fix = '' } = (await plain.findProblem('zookeeper')) ?? {}
  expect(fix).toContain('/usr/bin/systemctl stop --job-mode\\=ignore-requirements zookeeper.service')
  const printed = await openHost([WITH_PASSWORD, fix.split('ops ALL=')[1] ?? ''], ties)
  expect(await printed.findProblem('zookeeper')).toBeNull()
})

it.each([
  ['BoundBy=kafka.service', 'systemd would stop h/kafka together with h/zookeeper'],
  ['ExecStop={ path=/x/kafka-server-stop.sh ; }', 'its ExecStop also stops another node of the host'],
])('warns about a systemd service with %s, which a recovery would refuse to stop', async (property, text) => {
  const host = await openHost([allow('*')], { zookeeper: property })
  expect(await host.findProblem('zookeeper')).toMatchObject({ text })
})
