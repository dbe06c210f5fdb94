// `kdr diagnose` and `kdr recover` while the namespace or a claim is being deleted. The simulation has no namespaces, so
// the test supplies the platform's two calls, which test/kubernetes/keep-volumes.test.ts shows on a real API server.
import { describe, expect, it } from 'vitest'
import { KdrError } from '../../../src/errors.ts'
import { known } from '../../../src/model/known.ts'
import { listEndangeredVolumes, type VolumeDeletion } from '../../../src/model/volume-deletion.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { useCommandLine } from '../command-line.ts'

const openCommandLine = useCommandLine()
const NEXT = ['recover', '--cluster', 'prod']
const GRANT = '--non-interactive --allow change,restart,stop --confirm prod'

const openCluster = (namespace: string | null) => {
  const { deploy, kdr, configure } = openCommandLine()
  configure({ platform: { kubernetes: { namespace: 'kafka' } }, stability: { interval: '5s' } })
  const life = deploy()
  const policies = new Map(['pv-1', 'pv-2'].map((name) => [name, 'Delete']))
  const platform = { isDeleting: true, mayPatch: true, gone: [] as string[], error: null as Error | null }
  const volumeDeletion = async (): Promise<VolumeDeletion | null> => {
    const claims = [...policies].map(([volume, reclaim]) => ({ claim: `claim-of-${volume}`, volume, reclaim }))
    const endangered = listEndangeredVolumes({ claims })
    const command = endangered.length === 0 ? null : `kubectl patch pv ${endangered.join(' ')} -p RETAIN`
    return platform.isDeleting ? { namespace, claims, command } : null
  }
  const permissions = async (scope: string) =>
    scope === 'keep-volumes'
      ? [{ verb: 'patch', resource: 'persistentvolumes', namespace: null, allowed: known(platform.mayPatch, 'test') }]
      : []
  const retainVolumes = async (volumes: readonly string[]) => {
    if (platform.error !== null) throw platform.error
    for (const volume of volumes) policies.set(volume, 'Retain')
    return { gone: platform.gone }
  }
  // kdr resumes no run on a simulated platform.
  const identity = async () => ({ platform: 'kubernetes', cluster: 'prod', identity: 'context|server|uid' })
  Object.assign(life.ports.platform, { volumeDeletion, permissions, identity })
  Object.assign(life.write.platform, { retainVolumes })
  const killBroker = async () => {
    await life.faults.inject('kill-broker', { broker: 2 }, NO_ABORT)
    await life.ports.clock.sleep(30_000)
  }
  return { ...life, kdr, platform, killBroker, listPolicies: () => [...policies.values()] }
}

describe('a namespace that is being deleted', () => {
  it('is the whole diagnosis, whatever else has failed', async () => {
    const { kdr, killBroker } = openCluster('kafka')
    await killBroker()
    const { screen } = await kdr('diagnose')
    expect(screen).toMatch(/^Warning: namespace kafka is being deleted\n/)
    expect(screen).toContain('By hand: kubectl patch pv pv-1 pv-2 -p RETAIN\nNext:    kdr recover --cluster prod\n')
    expect(JSON.parse((await kdr('diagnose -o json')).out)).toMatchObject({
      verdict: 'complete-loss',
      because: expect.stringMatching(/^namespace kafka is being deleted; 2 volumes will be deleted/),
      volumeDeletion: { namespace: 'kafka' },
      next: NEXT,
    })
  })

  it.each(['recover', 'recover zookeeper', 'recover complete-loss', 'recover topic orders'])(
    'has its volumes kept by `kdr %s`, while another run has the lock and no node answers',
    async (command) => {
      const { kdr, listPolicies, lock, ports } = openCluster('kafka')
      await lock.acquire(await ports.platform.identity(NO_ABORT), 'another-run', null)
      const asked: string[] = []
      Object.assign(ports.platform, { members: async () => asked.push('members') })
      Object.assign(ports.kafka, { metadata: async () => asked.push('metadata') })

      expect((await kdr(`${command} --dry-run`)).code).toBe(0)
      expect((await kdr(command)).code).toBe(4)
      expect(listPolicies()).toEqual(['Delete', 'Delete'])
      const { code, text } = await kdr(`${command} ${GRANT}`)
      expect(text).toContain('NOT RECOVERED yet: 2 volumes are kept')
      expect(text).toContain('Next: wait until namespace kafka has gone')
      expect([code, listPolicies(), asked]).toEqual([20, ['Retain', 'Retain'], []])
    },
  )

  it('asks nothing once its volumes are kept, and starts no recovery', async () => {
    const { kdr, killBroker } = openCluster('kafka')
    expect(JSON.parse((await kdr(`recover ${GRANT} -o json`)).out)).toMatchObject({ end: 'volumes-kept', exitCode: 20 })
    await killBroker()
    for (const command of ['recover --dry-run', 'recover single-broker']) {
      const { code, text } = await kdr(command)
      expect(text).toContain('wait until namespace kafka has gone')
      expect(code).toBe(5)
    }
  })

  it('is waited for by a second `kdr recover`, which then goes on', async () => {
    const { kdr, platform, killBroker, ports } = openCluster('kafka')
    await kdr(`recover ${GRANT}`)
    await killBroker()
    const { members } = ports.platform
    const readAndEndDeletion = async (signal: AbortSignal) => {
      setTimeout(() => Object.assign(platform, { isDeleting: false }), 2000)
      return members(signal)
    }
    Object.assign(ports.platform, { members: readAndEndDeletion })
    const { code, text } = await kdr(`recover ${GRANT}`)
    expect(text).toContain('kdr waits: Kubernetes has yet to finish the deletion')
    expect(code).toBe(0)
  })

  it('gets one command for all volumes if kdr may not change them, or fails to', async () => {
    const { kdr, platform } = openCluster('kafka')
    platform.mayPatch = false
    const refused = await kdr('recover')
    Object.assign(platform, { mayPatch: true, error: new KdrError('a policy denies it', { code: 'forbidden' }) })
    const failed = await kdr(`recover ${GRANT}`)
    expect([refused.code, failed.code]).toEqual([5, 1])
    for (const { screen } of [refused, failed]) expect(screen).toContain('kubectl patch pv pv-1 pv-2 -p RETAIN\n')
    platform.error = null
    expect((await kdr(`runs resume ${GRANT}`)).text).toContain('2 volumes are kept')
  })

  it('does not call a volume kept for which kdr came too late', async () => {
    const { kdr, platform } = openCluster('kafka')
    platform.gone = ['pv-2']
    expect((await kdr(`recover ${GRANT}`)).text).toMatch(/1 of 2 volumes kept; .* of claim-of-pv-2 /)
  })

  it('is the obstacle of every node that is down', async () => {
    const { kdr, killBroker } = openCluster('kafka')
    await killBroker()
    expect(JSON.parse((await kdr('diagnose -o json')).out).causes).toMatchObject([
      { node: 'kafka2', because: 'namespace kafka is being deleted' },
    ])
  })

  it.each([
    ['recover', ['Retain', 'Retain']],
    ['recover single-broker', ['Delete', 'Delete']],
  ])('ends the wait of `kdr %s` at once', async (command, policies) => {
    const { kdr, platform, killBroker, write, ports, listPolicies } = openCluster('kafka')
    platform.isDeleting = false
    await killBroker()
    let deletedAt = 0
    // The pod can no longer be created.
    const start = async () => {
      platform.isDeleting = true
      deletedAt = ports.clock.now()
    }
    Object.assign(write.platform, { start })
    const { text } = await kdr(`${command} ${GRANT}`)
    expect(text).toContain('namespace kafka is being deleted')
    expect(listPolicies()).toEqual(policies)
    expect(text).toMatch(command === 'recover' ? /Next: wait until namespace/ : /Next: kdr recover --cluster prod $/)
    expect(ports.clock.now() - deletedAt).toBeLessThan(10_000)
  })
})

describe('claims that are being deleted under running pods', () => {
  it('make a healthy cluster at-risk, also once their volumes are kept', async () => {
    const { kdr, listPolicies } = openCluster(null)
    const diagnose = async () => JSON.parse((await kdr('diagnose -o json')).out)
    expect(await diagnose()).toMatchObject({ verdict: 'at-risk', next: NEXT })
    const { code, text } = await kdr(`recover ${GRANT}`)
    expect(text).toContain('Next: a deleted claim goes when its pod ends')
    expect([code, listPolicies()]).toEqual([20, ['Retain', 'Retain']])
    expect(await diagnose()).toMatchObject({ verdict: 'at-risk', next: [], because: expect.stringContaining('kept') })
  })

  it.each([
    ['recover', true],
    ['recover', false],
    ['recover single-broker', true],
    ['recover single-broker', false],
  ])('do not keep `kdr %s` from repairing another failure (kdr may keep them: %s)', async (command, mayPatch) => {
    const { kdr, platform, killBroker, listPolicies } = openCluster(null)
    platform.mayPatch = mayPatch
    await killBroker()
    expect((await kdr('diagnose')).screen).toMatch(/^Warning: volume claims .* are being deleted\n/)
    const { text } = await kdr(`${command} ${GRANT}`)
    expect(text).toMatch(/being deleted.*RECOVERED and verified/)
    expect(listPolicies()).toEqual(Array(2).fill(mayPatch ? 'Retain' : 'Delete'))
  })
})

describe('released volumes that are still to be deleted', () => {
  it('get Retain, but are not called kept while their deletion may be under way', async () => {
    const { kdr, platform, ports, write } = openCluster(null)
    const claims = [{ claim: 'data-kafka-1', volume: 'pv-1', reclaim: 'Delete', isReleased: true }]
    const deletion = { namespace: null, claims, command: 'kubectl patch pv pv-1 -p RETAIN' }
    const retainVolumes = async (released: readonly string[]) => {
      platform.isDeleting = false
      return { gone: [], released }
    }
    Object.assign(ports.platform, { volumeDeletion: async () => (platform.isDeleting ? deletion : null) })
    Object.assign(write.platform, { retainVolumes })

    const diagnosis = JSON.parse((await kdr('diagnose -o json')).out)
    expect(diagnosis).toMatchObject({ because: expect.stringContaining('delete 1 released volume'), next: NEXT })
    const { text } = await kdr(`recover ${GRANT}`)
    expect(text).toContain('1 released volume now has the policy Retain')
    expect(text).not.toMatch(/(is|are) kept/)
    expect(JSON.parse((await kdr('diagnose -o json')).out)).toMatchObject({ verdict: 'healthy' })
  })
})
