# The tiers accept connections only from the cluster's own pods, and on their admin ports from the namespace `monitoring`.
# The balancer and the admin API stay open: they ask for passwords and tokens.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: tiers}
spec:
  podSelector: {matchExpressions: [{key: app, operator: In, values: [log, pages, compactor, cache, compute]}]}
  policyTypes: [Ingress]
  ingress:
    - from: [{podSelector: {matchExpressions: [{key: app, operator: In, values: [log, pages, compactor, cache, compute, control, balancer]}]}}]
    - from: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
      ports: [{port: 8432}]
