{{- /* For the Prometheus Operator: the metrics of every process, and the alerts of the Compose cluster, limited to this release. */}}
{{- if .Values.monitoring.enabled }}
{{- $tier := merge (dict "tier" "monitoring") . }}
{{- $generated := printf "%s-secrets" .Release.Name }}
{{- $component := "__meta_kubernetes_pod_label_app_kubernetes_io_component" }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "alluvium.metadata" $tier | nindent 2 }}
    {{- with .Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels:
      {{- include "alluvium.releaseLabels" . | nindent 6 }}
    matchExpressions: [{key: app.kubernetes.io/component, operator: NotIn, values: [store, bucket, secrets]}]
  podMetricsEndpoints:
    {{- /* Pods are scraped by address, which is in no certificate. `control` has the clients' certificate, and the tiers the cluster's. */}}
    {{- $control := .Values.tls.clients.hosts | first | default (printf "%s-control.%s.svc" .Release.Name .Release.Namespace) }}
    {{- range $kind, $host := dict "clients" $control "cluster" (printf "metrics.%s" (include "alluvium.nodes" .)) }}
    {{- $own := (get $.Values.tls $kind).secretName }}
    - port: admin
      scheme: https
      interval: {{ $.Values.monitoring.interval }}
      tlsConfig:
        serverName: {{ quote $host }}
        ca: {secret: {name: {{ $own | default $generated }}, key: {{ if $own }}ca.crt{{ else }}{{ $kind }}-authority.pem{{ end }}}}
      relabelings:
        - {action: {{ eq $kind "clients" | ternary "keep" "drop" }}, sourceLabels: [{{ $component }}], regex: control}
        - {action: replace, targetLabel: tier, sourceLabels: [{{ $component }}]}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
        - {action: replace, targetLabel: job, replacement: alluvium}
        - {action: replace, targetLabel: release, replacement: {{ quote $.Release.Name }}}
    {{- end }}
    {{- /* Only gateways have this port, which has no TLS. */}}
    - port: status
      interval: {{ .Values.monitoring.interval }}
      relabelings:
        - {action: replace, targetLabel: tier, sourceLabels: [{{ $component }}]}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
        - {action: replace, targetLabel: job, replacement: alluvium}
        - {action: replace, targetLabel: release, replacement: {{ quote $.Release.Name }}}
---
{{- $rules := .Files.Get "files/rules.yml" | fromYaml }}
{{- $scope := dict "namespace" .Release.Namespace "release" .Release.Name }}
{{- $matchers := printf "namespace=%q, release=%q" .Release.Namespace .Release.Name }}
{{- range $rules.groups }}
{{- range $rule := .rules }}
{{- $expression := regexReplaceAll `\b(alluvium_\w+|up)\{` $rule.expr (printf "${1}{%s, " $matchers) }}
{{- $_ := set $rule "expr" (regexReplaceAll `\b(alluvium_\w+)([^\w{]|$)` $expression (printf "${1}{%s}${2}" $matchers)) }}
{{- $_ := set $rule "labels" (merge (dict) $scope ($rule.labels | default dict)) }}
{{- end }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "alluvium.metadata" $tier | nindent 2 }}
    {{- with .Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec: {{- toYaml $rules | nindent 2 }}
{{- end }}
