{{- /*
Headless Services, which only give names. They list pods that are not ready, because a tier needs the others to become ready.

  nodes    a name for each pod of the tiers
  proxies  the pods that may name a client's address: the gateways, and the console's SQL editor
  compute  the pods whose routes the gateways read, replicas included
*/}}
{{- $selectors := dict "nodes" (dict "alluvium/member" "true") "proxies" (dict "alluvium/proxy" "true") "compute" (dict "alluvium/compute" "true") }}
{{- range $name, $selector := $selectors }}
---
apiVersion: v1
kind: Service
metadata: {{- include "alluvium.metadata" (merge (dict "tier" $name) $) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "alluvium.releaseLabels" $ | nindent 4 }}
    {{- toYaml $selector | nindent 4 }}
{{- end }}
