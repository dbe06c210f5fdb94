// What kdr prints for Prometheus, cron, systemd and Kubernetes stays one value each, whatever names hold.
import { execFileSync } from 'node:child_process'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, it } from 'vitest'
import { listRequiredRbacVerbs } from '../../../../../../src/adapters/kubernetes/permissions.ts'
import { BACKUP_ROLE_RULES } from '../../../../../../src/cli/commands/readiness/install/permissions.ts'
import {
  formatCrontab,
  formatProtectServiceScript,
  formatSystemdScript,
  type HostSchedule,
  listScheduledJobs,
} from '../../../../../../src/cli/commands/readiness/install/schedule.ts'
import { formatPrometheusText } from '../../../../../../src/cli/commands/readiness/metrics.ts'
import { buildPodConfig } from '../../../../../../src/cli/jobs/pod-config.ts'
import { createRedactor } from '../../../../../../src/engine/redact.ts'
import { createTestFolder } from '../../../../../helpers/temp-folder.ts'

const ODD = `a "b" \\ $HOME 100% 'c' {{ x }} é`

describe('Prometheus metrics', () => {
  it('escape quotes, backslashes and control characters in label values', () => {
    const lines = formatPrometheusText([
      { name: 'lag', help: 'Lag.', samples: [{ labels: { group: 'a"b\\c\nd\u001b' }, value: 3 }] },
    ])
    expect(lines).toEqual(['# HELP lag Lag.', '# TYPE lag gauge', 'lag{group="a\\"b\\\\c\\\\u000ad\\\\u001b"} 3'])
  })

  it('contain each series once, and omit a metric without samples', () => {
    const samples = [1, 2].map((value) => ({ labels: {}, value }))
    expect(
      formatPrometheusText([
        { name: 'one', help: 'One.', samples },
        { name: 'none', help: 'None.', samples: [] },
      ]),
    ).toEqual(['# HELP one One.', '# TYPE one gauge', 'one 2'])
  })
})

describe('the kdr configuration for scheduled pods', () => {
  it('includes the other cluster of a failover pair, and takes its login from the Secret', () => {
    const clusters = { west: { kafka: { bootstrap: ['west:9092'], sasl: { password: { env: 'WEST' } } } } }
    const pairs = { pairs: { shop: { clusters: { a: 'east', b: 'west' } } }, clusters, unreachable: [] }
    const config = buildPodConfig('east', {}, { platform: {}, backup: {}, base: '/', home: null, pairs })
    expect(config).toMatchObject({ settings: { clusters, pairs: pairs.pairs }, variables: ['WEST'] })
  })
})

describe('scheduled jobs on a host', () => {
  const jobs = listScheduledJobs({ store: ODD, keepsByConfiguration: false, storeFlags: [], workers: null, lab: null })
  const plan = (kdr: readonly string[], more: Partial<HostSchedule> = {}): HostSchedule => ({
    jobs,
    kdr,
    selector: [],
    cluster: 'prod',
    variables: [],
    ...more,
  })

  it('receive arguments with special characters unchanged from the crontab', () => {
    const line = formatCrontab(plan(['printf', '%s\\n'])).find((each) => each.includes('prune')) ?? ''
    // As cron does: a percent sign without a backslash ends the command, and the backslash goes.
    const command = line.split(' ').slice(5).join(' ')
    expect(command).not.toMatch(/(?<!\\)%/)
    const said = execFileSync('sh', ['-c', command.replaceAll('\\%', '%')], { encoding: 'utf8' })
    expect(said.trimEnd().split('\n').at(-1)).toBe(ODD)
  })

  it('have quotes, dollar signs and percent signs escaped in their systemd units', () => {
    const script = formatSystemdScript(plan(['/usr/bin/kdr']), 'kdr').join('\n')
    expect(script).toContain(`"--confirm" "a \\"b\\" \\\\ $$HOME 100%% 'c' {{ x }} é"`)
    expect(script).toContain('OnCalendar=*-*-* *:5,35:00')
    expect(script).toContain('OnCalendar=Mon *-*-* 4:15:00')
  })

  const folder = (): string => createTestFolder('units')

  it('load credentials from an environment file, and list the required variables in a comment', () => {
    const home = folder()
    const secret = plan(['sh', '-c', 'echo "$KDR_PASSWORD"'], { variables: ['KDR_PASSWORD'] })
    const [note = '', line = ''] = formatCrontab(secret)
    expect(note).toMatch(/^# kdr: the jobs fail without KDR_PASSWORD\. Put each into \/etc\/kdr\/prod\.env/)
    writeFileSync(join(home, 'prod.env'), "KDR_PASSWORD='two words'\n")
    const command = line.split(' ').slice(5).join(' ').replace('/etc/kdr', home)
    expect(execFileSync('sh', ['-c', command], { encoding: 'utf8' })).toBe('two words\n')
    expect(
      formatSystemdScript(secret, 'kdr').filter((each) => each === 'EnvironmentFile=/etc/kdr/prod.env'),
    ).toHaveLength(jobs.length)
  })

  it('get separate systemd units for a second cluster, which leave those of the first unchanged', () => {
    const units = folder()
    const install = (cluster: string): string => {
      const selector = ['--config', "/etc/it's 100%.yaml", '--cluster', cluster]
      const script = formatSystemdScript(plan(['/usr/bin/kdr', ...selector], { cluster, selector }), 'kdr').join('\n')
      const harmless = script.replaceAll('/etc/systemd/system', units).replaceAll(/^systemctl /gm, 'echo ')
      return execFileSync('sh', ['-e'], { input: harmless, encoding: 'utf8' })
    }
    for (let round = 0; round < 2; round += 1) {
      expect(install('prod')).toContain('enable --now kdr-backup.timer')
      expect(install('prod-2')).toContain('enable --now kdr-prod-2-backup.timer')
    }
    expect(readdirSync(units)).toHaveLength(jobs.length * 4)
    expect(readFileSync(join(units, 'kdr-backup.service'), 'utf8')).toContain('"--cluster" "prod" "backup"')
  })

  it('keep the systemd unit names that an earlier release installed, also for kdr protect', () => {
    const units = folder()
    writeFileSync(join(units, 'kdr-backup.service'), 'ExecStart="node" "kdr" "--cluster" "prod" "backup" "create"\n')
    const install = (cluster: string): string => {
      const schedule = plan(['kdr', '--cluster', cluster], { cluster, selector: ['--cluster', cluster] })
      const script = formatProtectServiceScript(schedule, ['protect'], 'kdr').join('\n')
      const harmless = script.replaceAll('/etc/systemd/system', units).replaceAll(/^systemctl /gm, 'echo ')
      return execFileSync('sh', ['-e'], { input: harmless, encoding: 'utf8' })
    }
    expect(install('staging')).toContain('enable kdr-staging-protect.service')
    expect(install('prod')).toContain('enable kdr-protect.service')
  })

  it('refuse an argument with a line break, which a crontab cannot contain', () => {
    expect(() => formatCrontab(plan(['kdr\nrm']))).toThrow('control character')
  })

  it('include drills only if a lab cluster is given, and schedule each drill on a different day of the month', () => {
    expect(jobs.filter(({ name }) => name.startsWith('drill'))).toEqual([])
    const drills = listScheduledJobs({
      store: '/b',
      keepsByConfiguration: true,
      storeFlags: [],
      workers: null,
      lab: ['--cluster', 'lab'],
    }).filter(({ name }) => name.startsWith('drill'))
    expect(new Set(drills.map(({ at }) => at[2])).size).toBe(drills.length)
    expect(drills.length).toBeGreaterThan(4)
  })
})

describe('the kdr configuration inside a scheduled pod', () => {
  const cluster = {
    platform: { kubernetes: { namespace: 'kafka', context: 'prod', kubeconfig: '/home/me/.kube/config' } },
    kafka: {
      tls: { ca: 'ca.pem' },
      sasl: { mechanism: 'plain', username: 'kdr', password: { env: 'KAFKA_PASSWORD' } },
    },
    schemaRegistry: {
      urls: ['https://r:8081'],
      ca: 'registry/ca.pem',
      auth: { username: 'kdr', password: { file: '~/my secret' } },
    },
    notes: 'not needed there',
  }
  const { settings, variables, options } = buildPodConfig('prod', cluster, {
    platform: { kubernetes: { namespace: 'kafka' } },
    backup: { store: 's3://b' },
    base: '/etc/kdr',
    home: '/home/me',
  })

  it('refers to every file by its key in the Secret, and has no kubeconfig', () => {
    expect(settings).toEqual({
      clusters: {
        prod: {
          platform: { kubernetes: { namespace: 'kafka' } },
          kafka: { tls: { ca: 'ca.pem' }, sasl: cluster.kafka.sasl },
          schemaRegistry: {
            urls: ['https://r:8081'],
            ca: '2-ca.pem',
            auth: { username: 'kdr', password: { file: 'my_secret' } },
          },
          backup: { store: 's3://b' },
        },
      },
    })
    expect(variables).toEqual(['KAFKA_PASSWORD'])
  })

  it('comes with the kubectl options that create the Secret', () => {
    expect(options).toEqual([
      '--from-file=ca.pem""=/etc/kdr/ca.pem',
      '--from-file=2-ca.pem""=/etc/kdr/registry/ca.pem',
      `--from-file=my_secret""='/home/me/my secret'`,
      '--from-literal=KAFKA_PASSWORD""="$KAFKA_PASSWORD"',
    ])
    expect(createRedactor([])(options.join(' '))).toBe(options.join(' '))
  })
})

it("grants backup pods only the permissions to read the cluster's state and its lock Lease, without port-forwarding", () => {
  const granted = BACKUP_ROLE_RULES.flatMap(({ apiGroups: [group = ''], resources, verbs }) =>
    resources.flatMap((resource) => {
      const [name = '', ...rest] = resource.split('/')
      return verbs.map((verb) => `${verb} ${[group === '' ? name : `${name}.${group}`, ...rest].join('/')}`)
    }),
  )
  const needed = listRequiredRbacVerbs('look').filter(
    ({ scope, resource }) => scope === 'namespace' && resource !== 'pods/portforward',
  )
  expect(granted.sort()).toEqual(
    [...needed.map(({ verb, resource }) => `${verb} ${resource}`), 'get leases.coordination.k8s.io'].sort(),
  )
})
