// The scripts that kdr runs on hosts, run by this machine's own sh, with a systemctl that answers what systemd would.
import { execFile } from 'node:child_process'
import { chmodSync, mkdirSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { beforeEach, describe, expect, it } from 'vitest'
import { listHostNodes, listHostPrecautions } from '../../../../src/adapters/hosts/nodes.ts'
import type { SshClient } from '../../../../src/adapters/hosts/ssh.ts'
import { countListedServers } from '../../../../src/model/quorum.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

let folder = ''
beforeEach(() => {
  folder = createTestFolder('hosts')
})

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
  listHostNodes(ssh(dead), hosts, { units: [], settings: {} }, AbortSignal.timeout(20_000))

describe('discovering a Kafka node that runs as a systemd service', () => {
  it("reads the node's settings, disk and last exit, and omits its passwords", async () => {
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
      restartPolicy: 'crashes',
      addresses: ['kafka-1:9092'],
      zookeeperConnect: 'zk:2181/kafka',
      volumes: [{ path: data, state: { value: 'intact' }, clusterId: { value: 'abc' } }],
    })
    expect(JSON.stringify(node)).not.toContain('hunter2')
  })

  it('reports the data as unknown if the log directory is missing, because a disk may be unmounted', async () => {
    service(`broker.id=1\nlog.dirs=${folder}/nowhere\nzookeeper.connect=zk:2181\n`)
    const [node] = await look(['kafka-1'])
    expect(node?.view.volumes).toMatchObject([{ state: { known: false } }])
  })

  it('reports an unknown state on an unreachable host, and assumes the roles found on the other hosts', async () => {
    service('broker.id=1\nzookeeper.connect=zk:2181\n')
    const nodes = await look(['kafka-1', 'kafka-2'], ['kafka-2'])
    expect(nodes.map(({ name }) => name)).toEqual(['kafka-1/kafka', 'kafka-2/kafka'])
    expect(nodes[1]?.view).toMatchObject({
      roles: ['broker'],
      state: { known: false, why: 'ssh kafka-2 failed: no route to host' },
    })
  })

  it('fails if no host is reachable', async () => {
    await expect(look(['kafka-1'], ['kafka-1'])).rejects.toThrow('no route to host')
  })
})

describe("choosing the cluster's nodes among the systemd services that a package installed", () => {
  const write = (name: string, text: string): string => {
    const file = path.join(folder, name)
    mkdirSync(path.dirname(file), { recursive: true })
    writeFileSync(file, text, { mode: 0o755 })
    return file
  }
  const OFF = 'ActiveState=inactive\nUnitFileState=disabled\nExecMainStartTimestampMonotonic=0'
  const CRASHED = 'ActiveState=failed\nUnitFileState=enabled\nExecMainStartTimestampMonotonic=5'
  const KRAFT = 'process.roles=broker\nnode.id=1\ncontroller.quorum.voters=9@kafka-9:9093\n'

  /** Each service has its state, and its settings or its command. */
  const install = (units: Readonly<Record<string, readonly [state: string, settings: string]>>): void => {
    for (const [name, [state, settings]] of Object.entries(units)) {
      const argv = settings.startsWith('/') ? settings : `/usr/bin/start ${write(`${name}.properties`, settings)}`
      write(`${name}.service`, `Id=${name}.service\n${state}\nExecStart={ path=/x ; argv[]=${argv} ; }\n`)
    }
    write('bin/systemctl', `#!/bin/sh\ncd ${folder}\ncase $1 in list-*) ls *.service ;; show) cat "$2" ;; esac\n`)
    write('bin/journalctl', '#!/bin/sh\n')
  }
  const listNames = async () => (await look(['h'])).map(({ name }) => name.slice(2))

  it('ignores services that are disabled, never ran and have no data', async () => {
    install({
      'confluent-server': [CRASHED, `${KRAFT}log.dirs=${folder}/data`],
      'confluent-zookeeper': [OFF, `dataDir=${folder}/zk\nclientPort=2181`],
      'confluent-kafka-connect': [OFF, 'bootstrap.servers=kafka-1:9092\ngroup.id=c\nconfig.storage.topic=c'],
      'confluent-kafka': [OFF, `broker.id=0\nzookeeper.connect=zk:2181\nlog.dirs=${folder}/sample`],
    })
    expect(await listNames()).toEqual(['confluent-server'])
  })

  it('ignores a disabled service whose data directory belongs to another service, and a disabled ZooKeeper left over from before KRaft', async () => {
    write('data/meta.properties', 'node.id=1\n')
    write('zk/version-2/snapshot.1', 'x')
    install({
      kafka: [CRASHED, `${KRAFT}log.dirs=${folder}/data`],
      'confluent-kafka': [OFF, `${KRAFT}log.dirs=${folder}/data/`],
      zookeeper: [OFF, `dataDir=${folder}/zk\nserver.1=zk-1:2888:3888`],
    })
    expect(await listNames()).toEqual(['kafka'])
  })

  it('includes disabled services that have data, have run before, or may only have an unmounted disk', async () => {
    write('zk/version-2/snapshot.1', 'x')
    install({
      kafka: [OFF, `broker.id=1\nzookeeper.connect=zk-1:2181\nlog.dirs=${folder}/unmounted`],
      zookeeper: [OFF, `dataDir=${folder}/zk`],
      'schema-registry': [OFF.replace(/0$/, '5'), 'kafkastore.bootstrap.servers=localhost:9092'],
    })
    expect(await listNames()).toEqual(['kafka', 'schema-registry', 'zookeeper'])
  })

  it('reads that a ZooKeeper server has a dynamic list of servers', async () => {
    install({ zookeeper: [CRASHED, `dataDir=${folder}/zk\ndynamicConfigFile=/etc/zoo.cfg.dynamic`] })
    expect((await look(['h'])).map(({ view }) => countListedServers(view))).toEqual([null])
    install({ zookeeper: [CRASHED, `dataDir=${folder}/zk`] })
    expect((await look(['h'])).map(({ view }) => countListedServers(view))).toEqual([0])
  })

  it('applies the --override options of a wrapper script, and omits the passwords among them', async () => {
    const file = write('node.properties', `${KRAFT}log.dirs=/sample`)
    const overrides = `--override ssl.key.password=hunter2 --override log.dirs=${folder}/data`
    const script = write('run', `#!/bin/sh\nexec /usr/bin/kafka-server-start ${file} ${overrides}\n`)
    install({ kafka: [`${CRASHED}\nEnvironment=STORE_PASSWORD=hunter2`, script] })
    const nodes = await look(['h'])
    expect(nodes[0]?.view.volumes).toMatchObject([{ path: `${folder}/data` }])
    expect(JSON.stringify(nodes)).not.toContain('hunter2')
  })

  it("reports a node's state as unknown if kdr cannot find the properties file in its start script, until the user configures the path", async () => {
    install({ kafka: [CRASHED, write('run', '#!/bin/sh\nexec /usr/bin/kafka-server-start $(choose)\n')] })
    expect((await look(['h']))[0]?.view).toMatchObject({
      roles: ['broker'],
      state: { known: false, why: expect.stringContaining('platform.hosts.settings: { kafka: PATH }') },
    })
    const settings = { kafka: '/elsewhere', 'h/kafka': write('node.properties', KRAFT) }
    const [node] = await listHostNodes(ssh(), ['h'], { units: [], settings }, AbortSignal.timeout(20_000))
    expect(node?.view).toMatchObject({ id: { value: 1 }, state: { value: 'stopped' } })
  })

  it.each([
    ['on-failure', true],
    ['always', true],
    ['on-abnormal', false],
    ['on-abort', false],
    ['on-success', false],
  ])('decides whether a service with Restart=%s restarts after Kafka halts: %s', async (restart, comesBack) => {
    install({ kafka: [`${CRASHED}\nRestart=${restart}`, KRAFT] })
    const nodes = await look(['h'])
    expect(nodes[0]?.view.restartPolicy).toBe(comesBack ? 'crashes' : 'never')
    expect(listHostPrecautions(nodes, () => '')).toMatchObject([{ restartsAfterError: comesBack }])
  })
})
