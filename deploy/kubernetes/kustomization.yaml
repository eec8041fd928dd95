# Deploys three Synod nodes and two balancers in the `synod` namespace, without TLS:
#
#   kubectl apply -k deploy/kubernetes
#
# Pods in that namespace, and in those with the label synod.synod/client=true, connect to
# synod.synod.svc:2379. Use overlays to set the image, the storage class, the resources, and the
# pools and routes in the ConfigMap synod-balancer. The namespace is part of the members' addresses,
# so an overlay cannot change it. See docs/operating/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - namespace.yaml
  - synod.yaml
