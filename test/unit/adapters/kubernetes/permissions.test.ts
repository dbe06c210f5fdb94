// The shipped roles grant exactly the permissions that kdr checks.
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { describe, expect, it } from 'vitest'
import { parseAllDocuments } from 'yaml'
import { listRequiredRbacVerbs } from '../../../../src/adapters/kubernetes/permissions.ts'

interface Role {
  readonly kind: string
  readonly rules?: readonly {
    readonly apiGroups: readonly string[]
    readonly resources: readonly string[]
    readonly verbs: readonly string[]
  }[]
}

/** `deployments/scale` of API group `apps` → `deployments.apps/scale`. */
const named = (group: string, resource: string): string => {
  const [name, ...rest] = resource.split('/')
  return [group === '' ? name : `${name}.${group}`, ...rest].join('/')
}

const granted = (file: string): readonly string[] => {
  const text = readFileSync(path.join(import.meta.dirname, '..', '..', '..', '..', 'deploy', file), 'utf8')
  const roles = parseAllDocuments(text).map((document) => document.toJS() as Role)
  const verbs = roles.flatMap(({ kind, rules = [] }) =>
    rules.flatMap(({ apiGroups, resources, verbs: all }) =>
      apiGroups.flatMap((group) =>
        resources.flatMap((resource) => all.map((verb) => `${kind}: ${verb} ${named(group, resource)}`)),
      ),
    ),
  )
  return [...new Set(verbs)].sort()
}

const asked = (need: Parameters<typeof listRequiredRbacVerbs>[0]): readonly string[] =>
  [
    ...new Set(
      listRequiredRbacVerbs(need).map(
        ({ verb, resource, scope }) => `${scope === 'cluster' ? 'ClusterRole' : 'Role'}: ${verb} ${resource}`,
      ),
    ),
  ].sort()

describe('the RBAC roles in deploy/', () => {
  it('grants exactly the permissions for diagnosing in rbac-read-only.yaml', () =>
    expect(granted('rbac-read-only.yaml')).toEqual(asked('look')))
  it('grants exactly the permissions for recovery in rbac-recovery.yaml, plus optional ones for the disk pod and the search', () => {
    const optional = ['limitranges', 'services', 'daemonsets.apps', 'replicasets.apps', 'cronjobs.batch'].map(
      (each) => `Role: list ${each}`,
    )
    expect(granted('rbac-recovery.yaml')).toEqual(
      [...asked('everything'), ...optional, 'Role: patch pods/ephemeralcontainers'].sort(),
    )
  })
  it('grants the rebuild permissions cluster-wide in rbac-strimzi-rebuild.yaml, plus optional ones for Helm and GitOps', () => {
    const optional = [
      ...['configmaps', 'secrets'].map((resource) => `Role: patch ${resource}`),
      ...['patch kafkanodepools', 'patch kafkausers', 'list kafkaconnects', 'list kafkamirrormaker2s'].map(
        (each) => `Role: ${each}.kafka.strimzi.io`,
      ),
    ]
    expect(granted('rbac-strimzi-rebuild.yaml')).toEqual(
      [...asked('saved-resources'), ...optional].map((each) => each.replace(/^Role/, 'ClusterRole')).sort(),
    )
  })
  it('grants exactly the permission to keep volumes in rbac-keep-volumes.yaml', () =>
    expect(granted('rbac-keep-volumes.yaml')).toEqual(asked('keep-volumes')))
  it('grants the permissions for Jobs in rbac-workers.yaml, plus optional access to quotas and limit ranges', () => {
    const [all, isLimit] = [granted('rbac-workers.yaml'), (each: string) => /resourcequotas|limitranges/.test(each)]
    expect(all.filter((each) => !isLimit(each))).toEqual(asked('workers'))
    expect(all.filter(isLimit)).toHaveLength(2)
  })
})
