{{- /* HAProxy, and the addresses of the branch main: RELEASE leads to its primary, and RELEASE-reads to its replicas. */}}
{{- $configuration := .Files.Get "files/haproxy.cfg" }}
{{- $tier := merge (dict "tier" "balancer" "own" .Values.balancer "annotations" (dict "alluvium/configuration" (sha256sum $configuration))) . }}
{{- $service := .Values.balancer.service }}
{{- range $port, $name := dict "writes" .Release.Name "reads" (printf "%s-reads" .Release.Name) }}
apiVersion: v1
kind: Service
metadata:
  {{- include "alluvium.metadata" (merge (dict "name" $name) $tier) | nindent 2 }}
  {{- with $service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ $service.type }}
  {{- /* Access rules and the limit on failed logins need the client's own address. */}}
  {{- if ne $service.type "ClusterIP" }}
  externalTrafficPolicy: Local
  {{- end }}
  selector: {{- include "alluvium.labels" $tier | nindent 4 }}
  ports: [{name: postgres, port: 5432, targetPort: {{ $port }}}]
---
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "alluvium.metadata" $tier | nindent 2 }}
data:
  haproxy.cfg: | {{- $configuration | nindent 4 }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "alluvium.metadata" $tier | nindent 2 }}
spec:
  replicas: {{ .Values.balancer.replicas }}
  selector:
    matchLabels: {{- include "alluvium.labels" $tier | nindent 6 }}
  template:
    {{- include "alluvium.pod" $tier | nindent 4 }}
      containers:
        - {{- include "alluvium.container" $tier | nindent 10 }}
          env:
            - {name: COMPUTES, value: {{ .Release.Name }}-compute.{{ include "alluvium.domain" . }}}
            - {name: REPLICAS, value: {{ .Release.Name }}-replica.{{ include "alluvium.domain" . }}}
          ports: [{name: writes, containerPort: 5432}, {name: reads, containerPort: 5433}, {name: probes, containerPort: 8404}]
          {{- /* Computes trust a new balancer only when they have found its address in DNS, where they look every two seconds. */}}
          readinessProbe: {httpGet: {path: /healthz, port: probes}, initialDelaySeconds: {{ add .Values.dnsCacheSeconds 3 }}, periodSeconds: 2, timeoutSeconds: 2}
          livenessProbe: {httpGet: {path: /healthz, port: probes}, periodSeconds: 10, timeoutSeconds: 10, failureThreshold: 6}
          {{- /* Connections arrive until every machine has removed the pod from the Services. */}}
          lifecycle: {preStop: {sleep: {seconds: 5}}}
          volumeMounts: [{name: configuration, mountPath: /usr/local/etc/haproxy, readOnly: true}]
      volumes: [{name: configuration, configMap: {name: {{ include "alluvium.name" $tier }}}}]
---
{{ include "alluvium.disruptionBudget" $tier }}
