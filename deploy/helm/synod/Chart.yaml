apiVersion: v2
name: synod
description: An etcd-compatible Multi-Paxos store behind its own load balancer
type: application
version: 2.1.0
appVersion: 2.1.0
# The balancer's preStop hook uses the sleep action, because the image has no shell.
kubeVersion: ">=1.30.0-0"
keywords: [etcd, paxos, key-value]
