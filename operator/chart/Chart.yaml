apiVersion: v2
name: callboard-operator
description: Runs Callboard, a platform for durable virtual actors, on Kubernetes
type: application
version: 0.3.0
appVersion: "0.3.0"
# The Pods use the `sleep` action in their preStop hooks.
kubeVersion: ">=1.30.0-0"
