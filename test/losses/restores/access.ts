// Who may read a topic, by Kafka's rules. Clients get and lose ACLs at random, on names, prefixes and the wildcard.
import { addSimAcls } from '../../../src/adapters/simulated/cluster.ts'
import { type AclBinding, ALLOW_EVERYONE_KEY, toAclKey } from '../../../src/model/contents.ts'
import { isAllowedByAcls, parseAcl } from '../../simulated/authorizer.ts'
import type { TypedStory } from '../typed-story.ts'

export const COPY_PREFIX = 'trial.'
/** `User:guest` never gets an ACL of its own. */
const CLIENTS = ['User:shop', 'User:vendor', 'User:guest']

const describeAcl = ({ permission, principal, operation, patternType, resourceName }: AclBinding): string =>
  `${permission} ${principal} ${operation} ${resourceName}${patternType === 'PREFIXED' ? '*' : ''}`

export class StoryAccess {
  readonly #story: TypedStory
  readonly #topics: readonly string[]
  /** The brokers' allow.everyone.if.no.acl.found. */
  readonly #allowsEveryone: boolean | undefined
  readonly hasAuthorizer: boolean
  /** The keys of the ACLs that the story has created and kdr has not. */
  readonly #granted = new Set<string>()

  constructor(story: TypedStory, topics: readonly string[]) {
    this.#story = story
    this.#topics = topics
    this.hasAuthorizer = story.cluster.isDrawn(0.65)
    this.#allowsEveryone = story.cluster.pick([undefined, true, true, false])
  }

  /** Call it for each new cluster. kdr is a super user there. */
  configureBrokers(): void {
    if (!this.hasAuthorizer) return
    const { security, hooks } = this.#story.state
    security.acls = new Map()
    if (this.#allowsEveryone !== undefined) hooks.files = { [ALLOW_EVERYONE_KEY]: String(this.#allowsEveryone) }
    this.#story.tell('authorizer', `that allows everyone: ${this.#allowsEveryone}`)
  }

  get acls(): readonly AclBinding[] {
    return [...(this.#story.state.security.acls?.values() ?? [])]
  }

  listReaders(topic: string, acls = this.acls): readonly string[] {
    const allowsEveryone = !this.hasAuthorizer || this.#allowsEveryone === true
    return CLIENTS.filter((client) => isAllowedByAcls(acls, client, allowsEveryone)('TOPIC', topic, 'READ'))
  }

  /** Lists the readers that an ALLOW lets in, without those of a topic that has no ACL. */
  listAdmitted(topic: string, acls = this.acls): readonly string[] {
    return CLIENTS.filter((client) => isAllowedByAcls(acls, client)('TOPIC', topic, 'READ'))
  }

  /** Lists the ALLOW ACLs that kdr has given to clients. */
  listCreatedAllows(): readonly string[] {
    const created = this.acls.filter((acl) => !this.#granted.has(toAclKey(acl)))
    return created
      .filter(({ permission, principal }) => permission === 'ALLOW' && [...CLIENTS, 'User:*'].includes(principal))
      .map(describeAcl)
  }

  /** A whole restore brings back every ACL of its backup. */
  adoptAcls(): void {
    for (const acl of this.acls) this.#granted.add(toAclKey(acl))
  }

  grant(): void {
    const { cluster, state } = this.#story
    if (state.security.acls === null) return
    const topic = cluster.pick(this.#topics)
    const name = cluster.pick([topic, topic, topic, topic, `${topic.slice(0, 3)}*`, `${COPY_PREFIX}*`, '*'])
    const permission = name.endsWith('*') || cluster.isDrawn(0.8) ? 'ALLOW' : 'DENY'
    const acl = parseAcl(
      `${permission} ${cluster.pick(CLIENTS.slice(0, 2))} ${cluster.pick(['READ', 'ALL'])} TOPIC ${name}`,
    )
    this.add(acl)
  }

  add(acl: AclBinding): void {
    addSimAcls(this.#story.state.security.acls ?? new Map(), [acl])
    this.#granted.add(toAclKey(acl))
    this.#story.tell('grant', describeAcl(acl))
  }

  remove(kind: string, acls: readonly AclBinding[]): void {
    for (const acl of acls) {
      this.#story.state.security.acls?.delete(toAclKey(acl))
      this.#granted.delete(toAclKey(acl))
      this.#story.tell(kind, describeAcl(acl))
    }
  }

  revoke(): void {
    const allows = this.acls.filter((acl) => acl.permission === 'ALLOW' && this.#granted.has(toAclKey(acl)))
    if (allows.length > 0) this.remove('revocation', [this.#story.cluster.pick(allows)])
  }

  /** Some tools delete a topic together with the ACLs that name it. */
  removeAclsOf(topic: string): void {
    this.remove(
      'ACL deleted with its topic',
      this.acls.filter(({ resourceName }) => resourceName === topic),
    )
  }
}
