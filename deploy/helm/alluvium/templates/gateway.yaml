{{- /* The gateways, and their addresses: RELEASE leads to the primary of a branch, and RELEASE-reads to its replicas. */}}
{{- $tier := merge (dict "tier" "gateway" "own" .Values.gateway) . }}
{{- $service := .Values.gateway.service }}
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
  ports:
    - {name: postgres, port: 5432, targetPort: {{ $port }}}
    {{- /* SQL over HTTPS and WebSocket. The gateway ends TLS itself, so a mesh or a balancer must pass it on as TCP. */}}
    - {name: tcp-web, port: 4444, targetPort: web-{{ $port }}}
---
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "alluvium.metadata" $tier | nindent 2 }}
spec:
  replicas: {{ .Values.gateway.replicas }}
  selector:
    matchLabels: {{- include "alluvium.labels" $tier | nindent 6 }}
  template:
    {{- include "alluvium.pod" $tier | nindent 4 }}
      containers:
        - {{- include "alluvium.container" $tier | nindent 10 }}
          args:
            - gateway
            - --computes={{ .Release.Name }}-compute.{{ include "alluvium.domain" . }}.:8432
            {{- /* The certificate of the tiers names only their pods. */}}
            - --cluster-tls-name=compute.{{ include "alluvium.nodes" . }}
            - --cluster-tls-authority=/secrets/cluster/authority.pem
            - --listen=0.0.0.0:5432
            - --read-listen=0.0.0.0:5433
            - --admin-listen=0.0.0.0:8432
            - --memory={{ .Values.gateway.memory }}
            - --max-connections={{ int .Values.gateway.maxConnections }}
            {{- with .Values.gateway.domain }}
            - --domain={{ . }}
            {{- end }}
          env: {{- include "alluvium.env" $tier | nindent 12 }}
          ports:
            - {name: writes, containerPort: 5432}
            - {name: reads, containerPort: 5433}
            - {name: web-writes, containerPort: 4444}
            - {name: web-reads, containerPort: 4445}
            - {name: status, containerPort: 8432}
          readinessProbe: {httpGet: {path: /readyz, port: status}, periodSeconds: 2, timeoutSeconds: 2}
          livenessProbe: {httpGet: {path: /healthz, port: status}, periodSeconds: 10, timeoutSeconds: 10, failureThreshold: 6}
          {{- /* Connections arrive until every machine has removed the pod from the Services. */}}
          lifecycle: {preStop: {sleep: {seconds: 5}}}
          volumeMounts: [{name: secrets, mountPath: /secrets, readOnly: true}]
      volumes:
        - {{- include "alluvium.secrets" $tier | nindent 10 }}
---
{{ include "alluvium.disruptionBudget" $tier }}
