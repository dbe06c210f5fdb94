// The scripts that kdr runs on hosts, run by this machine's own sh, with a systemctl that answers what systemd would.
import { execFile } from 'node:child_process'
import { chmodSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { listHostNodes } from '../../../../src/adapters/hosts/nodes.ts'
import type { SshClient } from '../../../../src/adapters/hosts/ssh.ts'

let folder = ''
beforeEach(() => {
  folder = mkdtempSync(path.join(tmpdir(), 'kdr-hosts-'))
})
afterEach(() => rmSync(folder, { recursive: true, force: true }))

/** `dead` hosts do not answer; the others are this machine. */
const ssh = (dead: readonly string[] = []): SshClient => ({
  run: (host, [program = '', ...args], signal) =>
    new Promise((resolve, reject) => {
      if (dead.includes(host)) return reject(new Error(`ssh ${host} failed: no route to host`))
      const env = { PATH: `${folder}/bin:${process.env['PATH']}`, LC_ALL: 'C' }
      execFile(program, args, { signal, env, encoding: 'buffer' }, (error, stdout, stderr) =>
        resolve({ code: Number(error?.code ?? 0), stdout, stderr: stderr.toString('utf8') }),
      )
    }),
})

/** A stopped service, as `systemctl show` has it. */
const service = (
  settings: string,
  shown = 'ActiveState=failed\nResult=oom-kill\nExecMainCode=2\nExecMainStatus=9\nRestart=on-failure',
): void => {
  mkdirSync(path.join(folder, 'bin'), { recursive: true })
  const file = path.join(folder, 'server.properties')
  writeFileSync(file, settings)
  const answer = `Id=kafka.service\nLoadState=loaded\n${shown}\nMainPID=0\nControlGroup=\nExecStart={ path=/bin/sh ; argv[]=/bin/sh -c /opt/bin/kafka-server-start.sh ${file} ; }`
  writeFileSync(
    path.join(folder, 'bin', 'systemctl'),
    `#!/bin/sh\ncase $1 in list-*) echo 'kafka.service loaded'; echo 'kafka@.service x' ;; show) cat <<'X'\n${answer}\nX\n;; esac\n`,
  )
  chmodSync(path.join(folder, 'bin', 'systemctl'), 0o755)
}

const look = (hosts: readonly string[], dead?: readonly string[]) =>
  listHostNodes(ssh(dead), hosts, [], AbortSignal.timeout(20_000))

describe('a service of systemd', () => {
  it('is known by its settings and its disk, with the way in which it ended', async () => {
    const data = path.join(folder, 'data')
    mkdirSync(path.join(data, 'orders-0'), { recursive: true })
    writeFileSync(path.join(data, 'meta.properties'), 'version=0\ncluster.id=abc\nbroker.id=7\n')
    service(
      `broker.id=-1\nlog.dirs=${data}\nzookeeper.connect=zk:2181/kafka\nssl.key.password=hunter2\nlisteners=PLAINTEXT://kafka-1:9092\n`,
    )
    const [node, ...others] = await look(['kafka-1'])
    expect(others).toEqual([])
    expect(node?.view).toMatchObject({
      name: 'kafka-1/kafka',
      roles: ['broker'],
      id: { value: 7 },
      uid: { value: null },
      state: { value: 'stopped' },
      lastExit: { value: { signal: 'SIGKILL', oomKilled: true } },
      revives: 'crashes',
      addresses: ['kafka-1:9092'],
      zookeeperConnect: 'zk:2181/kafka',
      volumes: [{ path: data, state: { value: 'intact' }, clusterId: { value: 'abc' } }],
    })
    expect(JSON.stringify(node)).not.toContain('hunter2')
  })

  it('has unknown data where its folder is missing: a disk may not be mounted', async () => {
    service(`broker.id=1\nlog.dirs=${folder}/nowhere\nzookeeper.connect=zk:2181\n`)
    const [node] = await look(['kafka-1'])
    expect(node?.view.volumes).toMatchObject([{ state: { known: false } }])
  })

  it('is unknown on a host that does not answer, with the roles that it has elsewhere', async () => {
    service('broker.id=1\nzookeeper.connect=zk:2181\n')
    const nodes = await look(['kafka-1', 'kafka-2'], ['kafka-2'])
    expect(nodes.map(({ name }) => name)).toEqual(['kafka-1/kafka', 'kafka-2/kafka'])
    expect(nodes[1]?.view).toMatchObject({
      roles: ['broker'],
      state: { known: false, why: 'ssh kafka-2 failed: no route to host' },
    })
  })

  it('is not listed at all when no host answers', async () => {
    await expect(look(['kafka-1'], ['kafka-1'])).rejects.toThrow('no route to host')
  })
})
