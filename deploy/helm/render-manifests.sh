#!/bin/bash
# Generates the plain manifests from the chart. Run it after every change to the chart.
#
#   deploy/helm/render-manifests.sh > deploy/kubernetes/synod.yaml
set -euo pipefail
echo "# Generated from deploy/helm/synod by deploy/helm/render-manifests.sh. Do not edit."
# The spare Services allow `kubectl scale` to add two voters. Helm releases differ in the blank
# lines that they print.
helm template synod "$(dirname "${BASH_SOURCE[0]}")/synod" --namespace synod --no-hooks \
  --kube-version 1.34.0 --set nodes.spareServices=2 | sed '/^# Source: /d; /^$/d'
