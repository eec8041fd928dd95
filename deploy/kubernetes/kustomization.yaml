# Deploys three Synod nodes and two balancers in the `synod` namespace:
#
#   kubectl apply -k deploy/kubernetes
#
# Clients inside the Kubernetes cluster connect to synod.synod.svc:2379. Use overlays to set the
# image, the storage class and the resources. After the first start, changing the replica count does
# not resize the Synod cluster, because the membership is part of the replicated state.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: synod
resources:
  - namespace.yaml
  - node.yaml
  - balancer.yaml
  - network-policy.yaml
images:
  - name: synod
    newName: synod
    newTag: 0.1.0
