{{- /*
The connections that each workload accepts. Outgoing ones are not limited: stores, subscriptions and imports may be anywhere.
A rule without peers would admit everything, so it is left out.
*/}}
{{- if .Values.networkPolicy.enabled }}
{{- $release := include "alluvium.releaseLabels" . | fromYaml }}
{{- $peers := pick .Values.networkPolicy "clients" "operators" "monitors" }}
{{- $_ := set $peers "members" (list (dict "podSelector" (dict "matchLabels" (merge (dict "alluvium/member" "true") $release)))) }}
{{- range list "gateway" "bucket" }}
{{- $_ := set $peers . (list (dict "podSelector" (dict "matchLabels" (merge (dict "app.kubernetes.io/component" .) $release)))) }}
{{- end }}
{{- $ports := `
log:       {members: [6300, 8432], monitors: [8432]}
pages:     {members: [6400, 8432], monitors: [8432]}
compactor: {members: [8432], monitors: [8432]}
cache:     {members: [6600, 8432], monitors: [8432]}
compute:   {members: [5432, 6500, 8432], gateway: [5432, 8432], monitors: [8432]}
replica:   {members: [5432, 6500, 8432], gateway: [5432, 8432], monitors: [8432]}
control:   {operators: [8430], monitors: [8430]}
gateway:   {members: [5432, 5433, 4444, 4445], clients: [5432, 5433, 4444, 4445], monitors: [8432]}
store:     {members: [9000], bucket: [9000]}
` }}
{{- range $name, $admitted := fromYaml $ports }}
{{- $tier := merge (dict "tier" $name) $ }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "alluvium.metadata" $tier | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "alluvium.labels" $tier | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    {{- range $kind, $numbers := $admitted }}
    {{- with get $peers $kind }}
    - from: {{ toJson . }}
      ports:
        {{- range $numbers }}
        - port: {{ . }}
        {{- end }}
    {{- end }}
    {{- end }}
{{- end }}
{{- end }}
