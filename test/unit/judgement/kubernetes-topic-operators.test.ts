// kdr names operators that would undo a restore, with how to pause them, and names none if there is none.
import { describe, expect, it } from 'vitest'
import { listTopicOperatorWarnings } from '../../../src/judgement/kubernetes.ts'
import type { ClusterContents } from '../../../src/model/contents.ts'
import type { ManagingTool } from '../../../src/model/node.ts'
import type { Survey } from '../../../src/model/survey.ts'
import { asKnown, changeNode, makeHealthySurvey, UNKNOWN_VALUE } from '../../helpers/survey.ts'

const STORE = '__strimzi_store_topic'
const confluent: ManagingTool = {
  name: 'Confluent for Kubernetes',
  reconciles: 'restart',
  instead: 'x',
  pause: null,
  freeTopics: 'kubectl -n kafka annotate kafkatopics --all block-reconcile=true',
}
const argo: ManagingTool = { name: 'Argo CD', reconciles: 'spec', instead: 'x', pause: null }

const onKubernetes = (owner: ManagingTool | null): Survey => {
  const survey = makeHealthySurvey()
  const all = survey.members.known ? survey.members.value : []
  return all.reduce<Survey>((now, { name }) => changeNode(now, name, { owner: asKnown(owner) }), {
    ...survey,
    target: { ...survey.target, platform: 'kubernetes' as const },
  })
}

const holding = (survey: Survey, ...topics: readonly string[]): Survey => {
  const held = { partitions: [], replicationFactor: 1, overrides: asKnown(new Map<string, string>()) }
  const contents: ClusterContents = {
    brokers: 3,
    topics: new Map(topics.map((name) => [name, held])),
    complete: asKnown(true),
    defaults: UNKNOWN_VALUE,
  }
  return { ...survey, contents: asKnown(contents) }
}

describe('warnings about Kubernetes operators that manage topics', () => {
  it('are absent if there is no sign of such an operator', () => {
    expect(listTopicOperatorWarnings(holding(makeHealthySurvey(), 'orders'), ['orders'])).toEqual([])
    expect(listTopicOperatorWarnings(onKubernetes(null), ['orders'])).toEqual([])
    // It puts back what it declared, which are no topics.
    expect(listTopicOperatorWarnings(onKubernetes(argo), ['orders'])).toEqual([])
  })

  it('name the operator that runs the brokers in a single warning, with the command that stops it from managing topics', () => {
    const notes = listTopicOperatorWarnings(onKubernetes(confluent), [])
    expect(notes).toEqual([
      expect.stringMatching(
        /^Confluent for Kubernetes runs these brokers\. .*First: kubectl -n kafka annotate kafkatopics --all block-reconcile=true; /,
      ),
    ])
  })

  it('say that kdr cannot tell if the tool that runs the brokers is unknown', () => {
    const survey = onKubernetes(null)
    const broker = survey.members.known
      ? survey.members.value.find(({ roles }) => roles.includes('broker'))?.name
      : undefined
    expect(listTopicOperatorWarnings({ ...survey, members: UNKNOWN_VALUE }, [])).toEqual([
      expect.stringMatching(
        /kdr cannot tell whether an operator manages the topics: the port timed out; .*kubectl -n NAMESPACE get kafkatopics/,
      ),
    ])
    expect(listTopicOperatorWarnings(changeNode(survey, broker ?? '', { owner: UNKNOWN_VALUE }), [])).toEqual([
      expect.stringContaining('cannot tell whether'),
    ])
    expect(listTopicOperatorWarnings({ ...makeHealthySurvey(), members: UNKNOWN_VALUE }, [])).toEqual([])
  })

  it('are raised if the cluster or the backup has the topic __strimzi_store_topic', () => {
    expect(listTopicOperatorWarnings(holding(makeHealthySurvey(), 'orders', STORE), [STORE])).toEqual([
      expect.stringMatching(
        /^this cluster has __strimzi_store_topic: .*deletes topics .*stop Strimzi's Topic Operator/,
      ),
    ])
    expect(listTopicOperatorWarnings(holding(makeHealthySurvey(), 'orders'), ['orders', STORE])).toEqual([
      expect.stringMatching(/^the backup's cluster had __strimzi_store_topic/),
    ])
  })
})
