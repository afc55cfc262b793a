apiVersion: v2
name: alluvium
description: A PostgreSQL-compatible database with separate compute, log and storage tiers
type: application
version: 0.6.0
appVersion: 0.6.0
# Start ordinals of StatefulSets, and the sleep action of containers.
kubeVersion: ">=1.31.0-0"
annotations:
  licenses: Apache-2.0
