// Which operator or tool manages a node, according to its metadata, and how to ask that tool for a change.
import { describe, expect, it } from 'vitest'
import { createKubectlScope, type KubectlScope } from '../../../../../src/adapters/kubernetes/kubectl-commands.ts'
import { detectManagingTool, type OwnerChainLink } from '../../../../../src/adapters/kubernetes/read/owners.ts'

const owned = (parts: Partial<OwnerChainLink> & { readonly kind?: string }): OwnerChainLink => ({
  kind: 'Pod',
  name: 'my-kafka-2',
  labels: {},
  annotations: {},
  fieldManagers: [],
  controller: null,
  ...parts,
})
const inNamespace = (namespace: string, context: string | null = null): KubectlScope =>
  createKubectlScope({ namespace, context, kubeconfig: null })
const set = (parts: Partial<OwnerChainLink>): OwnerChainLink => owned({ kind: 'StatefulSet', name: 'kafka', ...parts })

describe('detecting the operator or deployment tool that manages a pod', () => {
  it('finds no tool if no label, annotation or owner points to one', () => {
    expect(
      detectManagingTool(
        [owned({ labels: { app: 'kafka' } }), set({ labels: { app: 'kafka' } })],
        inNamespace('kafka'),
      ),
    ).toBeNull()
  })

  it('detects Strimzi by its labels', () => {
    expect(
      detectManagingTool(
        [owned({ labels: { 'strimzi.io/cluster': 'my', 'strimzi.io/kind': 'Kafka' } })],
        inNamespace('kafka'),
      ),
    ).toEqual({
      name: 'Strimzi',
      reconciles: 'restart',
      instead: expect.stringMatching(/kdr doctor.* annotate kafka my strimzi.io\/pause-reconciliation-$/),
      pause: null,
    })
  })

  it('advises restarting a Strimzi node by deleting its pod, instead of by an annotation that Strimzi may ignore', () => {
    const controller = { kind: 'StrimziPodSet', name: 'my-kafka', apiVersion: 'core.strimzi.io/v1' }
    const pod = owned({ controller, labels: { 'strimzi.io/cluster': 'my' } })
    expect(detectManagingTool([pod], inNamespace('kafka'))?.instead).toMatch(/kubectl -n kafka delete pod my-kafka-2$/)
    expect(detectManagingTool([pod], inNamespace('kafka', 'prod'))?.instead).toMatch(/--context prod delete pod/)
  })

  it('detects Strimzi by the owning StrimziPodSet alone', () => {
    const controller = { kind: 'StrimziPodSet', name: 'my-kafka', apiVersion: 'core.strimzi.io/v1beta2' }
    expect(detectManagingTool([owned({ controller })], inNamespace('kafka'))).toMatchObject({
      name: 'Strimzi',
      pause: null,
    })
  })

  it('detects Confluent for Kubernetes, and advises restarting brokers through its Kafka resource', () => {
    const controller = { kind: 'Kafka', name: 'kafka', apiVersion: 'platform.confluent.io/v1beta1' }
    const owner = detectManagingTool(
      [owned({ name: 'kafka-2', labels: { 'platform.confluent.io/type': 'kafka' } }), set({ controller })],
      inNamespace('confluent'),
    )
    expect(owner).toMatchObject({ name: 'Confluent for Kubernetes', reconciles: 'restart' })
    expect(owner?.instead).toContain('kubectl -n confluent patch kafka kafka --type merge')
    expect(owner?.instead).toContain('kafkacluster-manual-roll')
    expect(owner?.pause).toBe('kubectl -n confluent annotate kafka kafka platform.confluent.io/block-reconcile=true')
    expect(owner?.freeTopics).toBe(
      'kubectl -n confluent annotate kafkatopics --all platform.confluent.io/block-reconcile=true',
    )
  })

  it('detects an unknown operator by the custom resource that owns the pod or its StatefulSet', () => {
    const controller = { kind: 'KafkaCluster', name: 'events', apiVersion: 'kafka.example.com/v1beta1' }
    expect(detectManagingTool([owned({ controller })], inNamespace('kafka'))).toMatchObject({
      name: 'the operator of KafkaCluster events',
      reconciles: 'restart',
    })
    const ofSet = { kind: 'StatefulSet', name: 'kafka', apiVersion: 'apps/v1' }
    expect(detectManagingTool([owned({ controller: ofSet }), set({ controller })], inNamespace('kafka'))).toMatchObject(
      {
        reconciles: 'spec',
        instead: 'change it there: kubectl -n kafka edit kafkacluster.kafka.example.com events',
      },
    )
    expect(detectManagingTool([owned({ controller: ofSet }), set({})], inNamespace('kafka'))).toBeNull()
  })

  it('detects Argo CD by the label or the tracking id of the StatefulSet', () => {
    const pause = 'argocd app set streaming --sync-policy none'
    expect(
      detectManagingTool(
        [owned({}), set({ labels: { 'argocd.argoproj.io/instance': 'streaming' } })],
        inNamespace('kafka'),
      ),
    ).toMatchObject({
      name: 'Argo CD',
      reconciles: 'spec',
      pause,
    })
    const tracked = { 'argocd.argoproj.io/tracking-id': 'streaming:apps/StatefulSet:kafka/kafka' }
    expect(detectManagingTool([owned({}), set({ annotations: tracked })], inNamespace('kafka'))).toMatchObject({
      name: 'Argo CD',
      pause,
    })
  })

  it('detects Flux by the labels of a Kustomization or a HelmRelease', () => {
    const kustomize = {
      'kustomize.toolkit.fluxcd.io/name': 'streaming',
      'kustomize.toolkit.fluxcd.io/namespace': 'gitops',
    }
    expect(detectManagingTool([owned({}), set({ labels: kustomize })], inNamespace('kafka'))).toMatchObject({
      name: 'Flux',
      reconciles: 'spec',
      pause: 'flux suspend kustomization streaming -n gitops',
    })
    const release = {
      'helm.toolkit.fluxcd.io/name': 'kafka',
      'helm.toolkit.fluxcd.io/namespace': 'gitops',
      'app.kubernetes.io/managed-by': 'Helm',
    }
    expect(detectManagingTool([owned({}), set({ labels: release })], inNamespace('kafka'))).toMatchObject({
      name: 'Flux',
      pause: 'flux suspend helmrelease kafka -n gitops',
    })
  })

  it('detects Helm, and recognizes the Bitnami chart by its chart label', () => {
    const labels = {
      'helm.sh/chart': 'kafka-26.8.5',
      'app.kubernetes.io/managed-by': 'Helm',
      'app.kubernetes.io/instance': 'prod',
      'app.kubernetes.io/component': 'broker',
    }
    expect(detectManagingTool([owned({ labels }), set({ labels })], inNamespace('kafka'))).toMatchObject({
      name: 'the Bitnami chart (Helm)',
      reconciles: 'spec',
      pause: null,
    })
    const other = { 'app.kubernetes.io/managed-by': 'Helm' }
    const annotations = { 'meta.helm.sh/release-name': 'prod' }
    const owner = detectManagingTool([owned({}), set({ labels: other, annotations })], inNamespace('kafka'))
    expect(owner).toMatchObject({ name: 'Helm', reconciles: 'spec' })
    expect(owner?.instead).toContain('helm -n kafka upgrade prod')
  })

  it('names the context and the kubeconfig in the commands for Flux and Helm', () => {
    const scope = createKubectlScope({ namespace: 'kafka', context: 'eu', kubeconfig: '/etc/my config' })
    const detect = (labels: OwnerChainLink['labels']) => detectManagingTool([owned({}), set({ labels })], scope)

    expect(detect({ 'helm.toolkit.fluxcd.io/name': 'shop' })?.pause).toBe(
      "flux suspend helmrelease shop -n flux-system --context eu --kubeconfig '/etc/my config'",
    )
    expect(detect({ heritage: 'Helm', release: 'shop' })?.instead).toContain(
      "helm -n kafka --kube-context eu --kubeconfig '/etc/my config' upgrade shop",
    )
  })

  it('names both Strimzi and Argo CD if both manage a pod, and still expects Strimzi to restart the pod', () => {
    const labels = { 'strimzi.io/cluster': 'my', 'argocd.argoproj.io/instance': 'streaming' }
    expect(detectManagingTool([owned({ labels })], inNamespace('kafka'))).toMatchObject({
      name: 'Strimzi and Argo CD',
      reconciles: 'restart',
    })
  })

  it.each([
    ['argocd-controller', 'shop', 'argocd app set shop --sync-policy none'],
    ['argocd-application-controller', 'team_shop', 'argocd app set team/shop --sync-policy none'],
    ['helm', 'shop', undefined],
  ])(
    'detects Argo CD by the instance label only if Argo CD is also the field manager: %s',
    (manager, instance, pause) => {
      const synced = set({ labels: { 'app.kubernetes.io/instance': instance }, fieldManagers: [manager] })
      expect(detectManagingTool([owned({}), synced], inNamespace('kafka'))?.pause).toBe(pause)
    },
  )

  it("advises pausing the GitOps tool before the operator, because the GitOps tool would undo the operator's pause", () => {
    const labels = { 'platform.confluent.io/type': 'kafka', 'argocd.argoproj.io/instance': 'streaming' }
    expect(detectManagingTool([owned({}), set({ labels })], inNamespace('kafka'))).toMatchObject({
      pause: expect.stringMatching(/^argocd app set streaming .* && kubectl .*block-reconcile=true$/),
      pauseNote: expect.stringMatching(/ApplicationSet.*parent application with self-heal.*pause that parent first/),
    })
  })
})
