#!/bin/bash
# Generates the plain manifests from the chart. Run it after every change to the chart.
#
#   deploy/helm/render-manifests.sh > deploy/kubernetes/synod.yaml
set -euo pipefail
echo "# Generated from deploy/helm/synod by deploy/helm/render-manifests.sh. Do not edit."
# The reconciler would remove the voters that `kubectl scale` adds. Helm releases differ in the blank
# lines that they print.
helm template synod "$(dirname "${BASH_SOURCE[0]}")/synod" --namespace synod \
  --kube-version 1.34.0 --set reconciler.enabled=false | sed '/^# Source: /d; /^ *$/d'
